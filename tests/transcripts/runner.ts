/**
 * Runs the commands of a transcript (format.ts) with the built `quorate`, and compares what they print with the file.
 * With QUORATE_REWRITE_TRANSCRIPTS=1, it rewrites the file instead.
 *
 * The commands share an empty working directory, and get none of the caller's variables. $ETCDCTL_ENDPOINTS is a closed
 * port unless the test names a member, so that no command reaches a cluster that runs on this machine.
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { diff } from "node:util";
import {
  CHEAP_PASSWORDS,
  type CommandResult,
  freePorts,
  NODE,
  RunningCommand,
  WAIT_TIMEOUT_MS,
} from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { type Entry, OutcomeFormatter, parseTranscript } from "./format.ts";
import { type Mask, maskOutput, STANDARD_MASKS } from "./masks.ts";

const ROOT = join(import.meta.dirname, "../..");
const IS_REWRITING = process.env.QUORATE_REWRITE_TRANSCRIPTS === "1";

export const MEMBER_IS_READY = "ready to serve client requests";

/** For the option `skip`. The transcripts have Linux's error messages, and use its /dev/full. */
export const WITHOUT_TRANSCRIPTS: string | false =
  process.platform === "linux" ? without("bash") : "the transcripts are those of Linux";

/** The transcripts' own programs. */
const PROGRAMS: Readonly<Record<string, string>> = {
  // Standard output is a pipe whose reader has gone. With `| head`, that would be a race.
  unread: '#!/usr/bin/env bash\nexec 3> >(:)\nwait $!\nexec "$@" >&3 3>&-\n',
  // `quorate lease grant` cannot choose the ID.
  "grant-lease": `#!/usr/bin/env node
const body = JSON.stringify({ ID: Number.parseInt(process.argv[2], 16), TTL: 900 });
fetch("http://" + process.env.MEMBER + "/v3/lease/grant", { method: "POST", body }).then(({ ok }) => process.exit(ok ? 0 : 1));
`,
  // All three streams are a terminal of 100 columns, whose screen is recorded as standard output.
  "on-terminal": `#!/usr/bin/env python3
import os, pty, sys
status = pty.spawn(["sh", "-c", 'stty cols 100 rows 40; exec "$@"', "-", *sys.argv[1:]])
code = os.waitstatus_to_exitcode(status)
sys.exit(code if code >= 0 else 128 - code)
`,
};

/** A temporary directory and an environment, in which commands run. */
export class Sandbox implements AsyncDisposable {
  readonly #root: string = realpathSync(mkdtempSync(join(tmpdir(), "quorate-transcript-")));
  readonly #directory: string = join(this.#root, "work");
  readonly #environment: Record<string, string>;
  readonly #masks: Mask[] = [
    [this.#directory, "$PWD"],
    [realpathSync(ROOT), "$INSTALLATION"],
  ];
  readonly #started: RunningCommand[] = [];

  private constructor() {
    const programs = join(this.#root, "bin");
    mkdirSync(programs);
    mkdirSync(this.#directory);

    symlinkSync(NODE, join(programs, "node"));
    for (const name of ["quorate", "etcdctl", "etcd"]) symlinkSync(join(ROOT, "dist/quorate.js"), join(programs, name));
    for (const [name, text] of Object.entries(PROGRAMS)) writeFileSync(join(programs, name), text, { mode: 0o755 });

    this.#environment = {
      PATH: `${programs}${delimiter}${process.env.PATH}`,
      HOME: this.#directory,
      TMPDIR: this.#root,
      TZ: "UTC",
      TERM: "xterm",
      ETCD_DATA_DIR: "data",
    };
  }

  /** Its commands have $CLOSED, an address at which nothing listens. */
  static async create(): Promise<Sandbox> {
    const sandbox = new Sandbox();
    const { client } = await freePorts();
    sandbox.define("CLOSED", `127.0.0.1:${client}`);
    sandbox.#environment.ETCDCTL_ENDPOINTS = `127.0.0.1:${client}`;
    return sandbox;
  }

  /** Sets a variable for the commands. Its value is recorded as its name. */
  define(name: string, value: string): void {
    this.#environment[name] = value;
    this.#masks.push([value, `$${name}`]);
  }

  /** Makes these the commands' endpoints, with timeouts that a pause of the machine does not use up. */
  connectTo(endpoints: string): void {
    this.#environment.ETCDCTL_ENDPOINTS = endpoints;
    this.#environment.ETCDCTL_COMMAND_TIMEOUT = "30s";
    this.#environment.ETCDCTL_DIAL_TIMEOUT = "30s";
  }

  /**
   * Starts a member at $MEMBER, with the data directory `data`, and connects the commands to it. Its peer URL is a
   * socket in the working directory, so the IDs of the member and its cluster are the same in every run.
   */
  async startMember(flags = ""): Promise<RunningCommand> {
    if (this.#environment.MEMBER === undefined) this.define("MEMBER", `127.0.0.1:${(await freePorts()).client}`);
    this.connectTo(this.#environment.MEMBER!);

    const clients = "--listen-client-urls=http://$MEMBER --advertise-client-urls=http://$MEMBER";
    const peers = "--listen-peer-urls=unix://peer:0 --initial-advertise-peer-urls=unix://peer:0";
    return this.startServer(`quorate serve ${clients} ${peers} ${CHEAP_PASSWORDS} ${flags}`, MEMBER_IS_READY);
  }

  /** Starts a command that runs beside the transcripts, and waits until it has printed `ready`. */
  async startServer(command: string, ready: string): Promise<RunningCommand> {
    const running = this.#start(`exec ${command}`);
    await running.until(`${command} prints "${ready}"`, () => running.output.includes(ready));
    return running;
  }

  /** Runs a command line without recording it. Throws if it fails. */
  async prepare(command: string): Promise<void> {
    const { code, stdout, stderr } = await this.#run({ command, steps: [] });
    assert.equal(code, 0, `${command}\n${stdout}${stderr}`);
  }

  /** Runs the transcript of this name, such as "help.txt". Throws with a diff if any outcome differs. */
  async replay(name: string, masks: readonly Mask[] = []): Promise<void> {
    const path = join(import.meta.dirname, name);
    const formatter = new OutcomeFormatter();
    const allMasks = [...this.#masks, ...STANDARD_MASKS, ...masks];
    const rewritten: string[] = [];
    const differences: string[] = [];

    for (const entry of parseTranscript(readFileSync(path, "utf8"))) {
      const { stdout, stderr, code } = await this.#run(entry);
      const masked = { stdout: maskOutput(stdout, allMasks), stderr: maskOutput(stderr, allMasks), code };
      const outcome = formatter.format(entry.command, masked);

      rewritten.push(...entry.script, ...outcome);
      if (outcome.join("\n") !== entry.outcome.join("\n")) differences.push(formatDifference(entry, outcome));
    }

    if (IS_REWRITING) {
      writeFileSync(path, `${rewritten.join("\n")}\n`);
    } else if (differences.length > 0) {
      assert.fail(`${name} differs (- recorded, + now):\n\n${differences.join("\n\n")}\n`);
    }
  }

  async #run({ command, steps }: Pick<Entry, "command" | "steps">): Promise<CommandResult> {
    // A step's signal must reach the command, and not a shell that waits for it.
    const running = this.#start(steps.length > 0 ? `exec ${command}` : `exec </dev/null; ${command}`);
    const timer = setTimeout(() => running.child.kill("SIGKILL"), WAIT_TIMEOUT_MS).unref();

    for (const { after, action } of steps) {
      await running.until(`${command} prints "${after}"`, () => running.output.includes(after));
      if (action.startsWith("type ")) {
        running.write(JSON.parse(action.slice("type ".length)));
      } else {
        await this.prepare(`PID=${running.child.pid}; ${action}`);
      }
    }
    return running.end().finally(() => clearTimeout(timer));
  }

  #start(command: string): RunningCommand {
    const options = { cwd: this.#directory, env: this.#environment };
    const running = new RunningCommand("bash", ["--norc", "-o", "pipefail", "-c", command], options);
    this.#started.push(running);
    return running;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#started.map((running) => running.stop()));
    rmSync(this.#root, { recursive: true, force: true, maxRetries: 5 });
  }
}

const CONTEXT_LINES = 2;

function formatDifference({ command, outcome: recorded }: Entry, now: readonly string[]): string {
  const marks = { 1: "-", 0: " ", [-1]: "+" } as const;
  const lines = diff(recorded, [...now]);
  const isNearChange = (at: number): boolean =>
    lines.slice(Math.max(at - CONTEXT_LINES, 0), at + CONTEXT_LINES + 1).some(([change]) => change !== 0);

  const shown = lines.filter((_line, at) => isNearChange(at)).map(([change, line]) => `${marks[change]} ${line}`);
  return [`  $ ${command}`, ...shown].join("\n");
}
