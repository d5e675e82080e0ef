/**
 * A terminal in which etcdctl is used against one server. What was printed comes back as a transcript in which everything
 * that names the server is replaced, so that two of them can be compared.
 */
import { mkdirSync } from "node:fs";
import { sleep, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { Etcdctl } from "../harness/third-party-clients.ts";
import type { Line } from "./command-lines.ts";

/**
 * Types the same lines into several terminals and tells where their answers differ, in a text for people; "" if they differ nowhere.
 * `terminals`: by the names that the text has for their answers.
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

/** How long a command that prints nothing gets to do its work. */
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

  /** A command to its end. */
  async run(line: string, input: string): Promise<string> {
    const { code, stdout, stderr } = await this.#etcdctl.run(this.#argumentsOf(line), input);
    return this.#transcript.of(code, stdout, stderr);
  }

  /** A command that goes on, interrupted after so many lines; "end": one that ends by itself, whatever it prints. */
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
    // How it ends when it is interrupted is between it and the signal.
    return this.#transcript.of(0, lines.join("\n"), "");
  }

  /** Words as a shell would see them: spaces part them, single quotes hold them together, $NAME stands for a value. */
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
 * What a command printed, with everything replaced that differs between two servers in the same state: ids become ID1,
 * ID2, ... in the order in which they first appear, addresses, sizes, hashes of raft's doing, times and durations their
 * names.
 */
class Transcript {
  readonly #endpoint: string;
  readonly #directory: string;
  /** Ids in hex as they were printed, in the order of their first appearance. */
  readonly #ids: string[] = [];

  constructor(endpoint: string, directory: string) {
    this.#endpoint = endpoint;
    this.#directory = directory;
  }

  of(code: number | string, stdout: string, stderr: string): string {
    return `exit ${code}\n--- stdout\n${this.#normal(stdout)}\n--- stderr\n${this.#normal(stderr)}`;
  }

  /** The id that was named so. */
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
        // How the program calls itself.
        .replaceAll("quorate ctl", "etcdctl")
        .split("\n")
        // The client's own log: which attempts it made, not what came of the command. And stty, which etcdctl runs to ask a password.
        // etcdctl tells causes there, and quorate ctl behind the error.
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
