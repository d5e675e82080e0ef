/**
 * The format of a transcript, which is both the script and its expected output.
 *
 *   # A comment.
 *   $ quorate watch a --rev 1           a command line for bash
 *   > after "PUT": kill -INT $PID       a step while it runs: once it has printed this, another command line
 *   > after "[y/N]": type "y\n"         or a JSON string for its standard input
 *   | PUT                               standard output
 *   ! Error: context canceled           standard error
 *   ! <lines 2-9 of: quorate get -x>    the same lines as in that earlier command's output
 *   |\ text                             output that does not end with a newline
 *   exit 1                              the exit code or signal, unless it is 0
 *
 * Control characters and a space at the end of a line are written as \xNN.
 */
import type { CommandResult } from "../harness/processes.ts";

export interface Step {
  /** The output to wait for. */
  readonly after: string;
  readonly action: string;
}

export interface Entry {
  /** The lines that a person has written: blank lines and comments, the command line, and its steps. */
  readonly script: string[];
  readonly command: string;
  readonly steps: Step[];
  /** The lines that were recorded. */
  readonly outcome: string[];
}

/** Throws if a line has no meaning in the format. */
export function parseTranscript(text: string): Entry[] {
  const entries: Entry[] = [];
  let comments: string[] = [];

  for (const line of text.trimEnd().split("\n")) {
    const step = /^> after "(.+?)": (.+)$/.exec(line);
    if (line === "" || line.startsWith("#")) {
      comments.push(line);
    } else if (line.startsWith("$ ")) {
      entries.push({ script: [...comments, line], command: line.slice(2), steps: [], outcome: [] });
      comments = [];
    } else if (step !== null) {
      entries.at(-1)!.script.push(line);
      entries.at(-1)!.steps.push({ after: step[1]!, action: step[2]! });
    } else if (/^([|!]|exit )/.test(line)) {
      entries.at(-1)!.outcome.push(line);
    } else {
      throw new Error(`a transcript cannot have this line: ${line}`);
    }
  }
  return entries;
}

/** A shorter repetition is easier to read than a reference to it. */
const REPEATED_LINES_MIN = 6;

interface Repetition {
  readonly command: string;
  readonly start: number;
  readonly count: number;
}

/** Formats the outcomes of one transcript's commands, in their order. */
export class OutcomeFormatter {
  readonly #earlier: { readonly command: string; readonly lines: readonly string[] }[] = [];

  format(command: string, { stdout, stderr, code }: CommandResult): string[] {
    const exit = code === 0 ? [] : [`exit ${code}`];
    return [...this.#formatStream(command, "|", stdout), ...this.#formatStream(command, "!", stderr), ...exit];
  }

  #formatStream(command: string, mark: string, text: string): string[] {
    const lines = text.split("\n").map(escapeInvisible);
    const unfinished = lines.pop()!;

    const formatted: string[] = [];
    for (let at = 0; at < lines.length;) {
      const { command: source, start, count } = this.#longestRepetition(lines.slice(at));
      const isRepeated = count >= REPEATED_LINES_MIN;
      const line = isRepeated ? `<lines ${start + 1}-${start + count} of: ${source}>` : lines[at]!;
      formatted.push(line === "" ? mark : `${mark} ${line}`);
      at += isRepeated ? count : 1;
    }
    if (unfinished !== "") formatted.push(`${mark}\\ ${unfinished}`);

    this.#earlier.push({ command, lines });
    return formatted;
  }

  #longestRepetition(wanted: readonly string[]): Repetition {
    let longest: Repetition = { command: "", start: 0, count: 0 };
    for (const { command, lines } of this.#earlier) {
      for (let start = 0; start < lines.length; start++) {
        let count = 0;
        while (count < wanted.length && lines[start + count] === wanted[count]) count++;
        if (count > longest.count) longest = { command, start, count };
      }
    }
    return longest;
  }
}

function escapeInvisible(line: string): string {
  return line.replace(/\p{Cc}| $/gu, (character) => `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`);
}
