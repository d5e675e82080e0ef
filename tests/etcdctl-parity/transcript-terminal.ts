/**
 * Runs etcdctl commands against one server. Server-specific values in the output are replaced by placeholders, so that
 * the transcripts of two servers can be compared.
 */
import { mkdirSync } from "node:fs";
import { sleep, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { Etcdctl } from "../harness/third-party-clients.ts";
import type { Line } from "./command-lines.ts";

/**
 * Runs the same command lines in several terminals. Returns a readable report of the differences, or "" if there are
 * none. The keys of `terminals` label the outputs in the report.
 */
export async function differencesIn(
  lines: readonly Line[],
  terminals: Readonly<Record<string, Terminal>>,
): Promise<string> {
  const names = Object.keys(terminals);
  const differences: string[] = [];
  for (const line of lines) {
    const { type, input = "", until } = typeof line === "string" ? { type: line } : line;
    const answers = await Promise.all(
      Object.values(terminals).map((terminal) =>
        until === undefined ? terminal.run(type, input) : terminal.runUntil(type, until),
      ),
    );
    if (answers.every((answer) => answer === answers[0])) continue;
    differences.push(`${type}\n${answers.map((answer, i) => `=== ${names[i]}: ${answer}\n`).join("")}`);
  }
  return differences.join("\n");
}

/** How long a command without output runs before it is interrupted. */
const QUIET_MS = 3000;

export class Terminal {
  readonly #etcdctl: Etcdctl;
  readonly #transcript: Transcript;
  readonly #variables: Readonly<Record<string, string>>;

  /** `program`: etcdctl, or another program with its commands, and the words that come before them. */
  constructor(program: readonly string[], endpoint: string, directory: string) {
    mkdirSync(directory, { recursive: true });
    this.#etcdctl = new Etcdctl(endpoint, [], program);
    this.#transcript = new Transcript(endpoint, directory);
    this.#variables = { ENDPOINT: endpoint, DIR: directory };
  }

  /** Runs a command until it exits, and returns its transcript. */
  async run(line: string, input: string): Promise<string> {
    const { code, stdout, stderr } = await this.#etcdctl.run(this.#argumentsOf(line), input);
    return this.#transcript.of(code, stdout, stderr);
  }

  /**
   * Runs a long-running command and interrupts it after `until` lines of output. With "end", waits for the command to
   * exit instead.
   */
  async runUntil(line: string, until: number | "end"): Promise<string> {
    const command = this.#etcdctl.start(this.#argumentsOf(line));
    if (until === "end") {
      let hasEnded = false;
      const end = command.end().finally(() => {
        hasEnded = true;
      });
      const deadline = Date.now() + WAIT_TIMEOUT_MS;
      while (!hasEnded && Date.now() < deadline) await sleep(10);
      if (!hasEnded) {
        await command.stop();
        throw new Error(`${line} did not end`);
      }
      const { code, stdout, stderr } = await end;
      return this.#transcript.of(code, stdout, stderr);
    }
    const lines: string[] = [];
    while (lines.length < until) lines.push(await command.line());
    if (until === 0) await sleep(QUIET_MS);
    await command.stop();
    // The exit status of an interrupted command is not compared.
    return this.#transcript.of(0, lines.join("\n"), "");
  }

  /** Splits a line into arguments like a shell: on spaces, except within single quotes, and with $NAME expanded. */
  #argumentsOf(line: string): string[] {
    const words = line.match(/(?:'[^']*'|[^\s'])+/g) ?? [];
    return words.map((word) =>
      word
        .replaceAll("'", "")
        .replace(/\$([A-Z]+\d*)/g, (_, name: string) => this.#variables[name] ?? this.#transcript.valueOf(name)),
    );
  }
}

/**
 * Normalizes command output so that two servers in the same state compare equal. IDs become ID1, ID2, ... in order of
 * first appearance. Addresses, sizes, Raft-dependent values and durations become placeholders.
 */
class Transcript {
  readonly #endpoint: string;
  readonly #directory: string;
  /** The hexadecimal IDs seen so far, in order of first appearance. */
  readonly #ids: string[] = [];

  constructor(endpoint: string, directory: string) {
    this.#endpoint = endpoint;
    this.#directory = directory;
  }

  of(code: number | string, stdout: string, stderr: string): string {
    return `exit ${code}\n--- stdout\n${this.#normal(stdout)}\n--- stderr\n${this.#normal(stderr)}`;
  }

  /** Returns the ID behind a placeholder such as "ID1". */
  valueOf(name: string): string {
    const id = this.#ids[Number(name.slice(2)) - 1];
    if (!name.startsWith("ID") || id === undefined) throw new Error(`no ${name} has been printed`);
    return id;
  }

  #normal(text: string): string {
    // Protobuf: a header full of ids.
    if (/[^\P{Cc}\s]/u.test(text)) return "BINARY";
    return (
      text
        .replaceAll(this.#endpoint, "ENDPOINT")
        .replaceAll(this.#directory, "DIR")
        // The program's own name in its output.
        .replaceAll("quorate ctl", "etcdctl")
        .split("\n")
        // Drop the client's retry log, messages from stty (which etcdctl runs to prompt for a password), and the
        // "cause:" lines that quorate ctl prints where etcdctl logs the cause.
        .filter((line) => !/^stty: |^cause: |^\{"level":|^\d{4}[-/]\d\d[-/]\d\d[ T]/.test(line))
        .join("\n")
        // Columns of a table are as wide as an id.
        .replace(/^(\+[-+]+\+|[┌├└][─┬┼┴]+[┐┤┘])$/gm, "BORDER")
        .replace(/^[|│].*[|│]$/gm, (row) => row.replace(/ +/g, " "))
        .replace(/127\.0\.0\.1:\d+/g, "ADDRESS")
        .replace(/endpoint:\/\/client-[0-9a-f-]+/g, "endpoint://client")
        .replace(/\b(\d+(\.\d+)?(ns|µs|ms|s|m|h))+\b/g, "DURATION")
        .replace(
          /"(cluster_id|member_id|ID|raft_term|raftTerm|raft_index|raftAppliedIndex|dbSize|dbSizeInUse)":\d+/g,
          '"$1":N',
        )
        .replace(
          /"(ClusterID|MemberID|RaftTerm|Leader|RaftIndex|RaftAppliedIndex|DBSize|DBSizeInUse|\w*Id)" : \d+/g,
          '"$1" : N',
        )
        .replace(/\b[0-9a-f]{12,16}\b/g, (id) => this.#nameOf(id))
        .trimEnd()
    );
  }

  #nameOf(id: string): string {
    if (!this.#ids.includes(id)) this.#ids.push(id);
    return `ID${this.#ids.indexOf(id) + 1}`;
  }
}
