/** One run of the real `quorate ctl`, as a simulated process with its own client, timers and stdin. */
import { Readable } from "node:stream";
import type { ClientPlatform } from "@quorate/client/cluster";
import type { Timer } from "@quorate/platform";
import { EXIT, UsageError } from "../../../packages/cli/src/command/errors.ts";
import { flagUsages } from "../../../packages/cli/src/command/go-dialect.ts";
import { runProgram } from "../../../packages/cli/src/command/run.ts";
import { del, get, put } from "../../../packages/cli/src/commands/ctl/key-value.ts";
import { lease } from "../../../packages/cli/src/commands/ctl/lease.ts";
import { lock } from "../../../packages/cli/src/commands/ctl/lock-and-elect.ts";
import { txn } from "../../../packages/cli/src/commands/ctl/txn.ts";
import { watch } from "../../../packages/cli/src/commands/ctl/watch.ts";
import { history } from "../../../packages/cli/src/commands/keys/history.ts";
import { ls } from "../../../packages/cli/src/commands/keys/ls.ts";
import { revert } from "../../../packages/cli/src/commands/keys/revert.ts";
import { undelete } from "../../../packages/cli/src/commands/keys/undelete.ts";
import { ctlDialect } from "../../../packages/cli/src/session/ctl-dialect.ts";
import { SHARED_FLAGS } from "../../../packages/cli/src/session/global-flags.ts";
import { type CommandIo, outputOf } from "../../../packages/cli/src/session/session.ts";
import { type CtlCommand, inSession } from "../../../packages/cli/src/session/session-command.ts";
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import { SimProcess } from "../../../packages/sim/src/cluster/process.ts";
import type { CommandContext } from "../node/current-command.ts";
import type { Output } from "../protocol.ts";
import type { ClientPorts } from "./client-ports.ts";
import { endpointOf } from "./cluster-setup.ts";
import { argumentsOf } from "./typed-line.ts";

const PROGRAM = "quorate ctl";

const options: CtlCommand = {
  name: "options",
  summary: "Show the global command-line flags",
  run: async (session) => session.printLine(flagUsages(SHARED_FLAGS)),
};

/** What `quorate cluster` does in the playground. */
export interface ClusterControl {
  statusText(): string;
  /** Starts the members that are killed or without power, and returns their names. */
  start(): readonly string[];
}

function clusterCommand(control: ClusterControl): CtlCommand {
  return {
    name: "cluster",
    operands: "status|start",
    summary: "Show the members and diagnose problems, or start those that are down",
    async run(session, operands) {
      const words = operands.join(" ");
      if (words === "status") return session.printLine(control.statusText().trimEnd());
      if (words === "start") return session.printLine(`starting: ${control.start().join(", ") || "none is down"}`);
      throw new UsageError(
        'the playground has only "cluster status" and "cluster start". "Undo faults" ends every fault',
      );
    },
  };
}

export type Print = (kind: Output["kind"], text: string) => void;

export class CommandProcess extends SimProcess implements CommandContext {
  readonly platform: ClientPlatform;
  onInterrupt: (() => void) | null = null;
  exitCode: number | null = null;
  readonly #ports: ClientPorts;
  readonly #print: Print;
  /** Receives the next line of stdin, or null at its end. Null unless the command waits for input. */
  #reader: ((line: string | null) => void) | null = null;

  constructor({ sim, nodes }: Cluster, ports: ClientPorts, control: ClusterControl, line: string, print: Print) {
    const random = sim.prngs.get("commands");
    const machine = { timing: sim.config.machine, clock: { rate: 1, wallAheadMs: 0 } };
    super(sim.time, random, machine, () => sim.time.wantMicrotasks());
    this.#ports = ports;
    this.#print = print;
    this.platform = { clock: this, timers: this, random, dial: (endpoint) => ports.dial(this, endpoint).asDuplex() };
    const io = this.#ioOf(nodes.map(({ name }) => endpointOf(name)));
    this.deliver(() =>
      runLine(line, io, clusterCommand(control)).then(
        (code) => this.exit(code),
        (error) => this.fail(error),
      ),
    );
  }

  get isReading(): boolean {
    return this.#reader !== null;
  }

  /** As in Node, a timer takes at least a millisecond, even if a flag has given a negative timeout. */
  override after(delayMs: number, fire: () => void): Timer {
    return super.after(Math.max(1, delayMs), fire);
  }

  /** Passes a line to stdin, or closes it. */
  input(line: string | null): void {
    const reader = this.#reader;
    this.#reader = null;
    if (line !== null) this.#print("stdin", line);
    this.deliver(() => reader?.(line));
  }

  /** Sends SIGINT. A second one ends a command that handles the first. */
  interrupt(): void {
    this.#print("stdin", "^C");
    this.deliver(this.onInterrupt ?? (() => this.exit(EXIT.interrupted)));
    this.onInterrupt = null;
  }

  fail(error: unknown): void {
    this.#print("stderr", `${error}\n`);
    this.exit(EXIT.error);
  }

  exit(code: number): void {
    this.exitCode ??= code;
    this.end();
    this.#ports.closeAllOf(this);
  }

  #ioOf(endpoints: readonly string[]): CommandIo {
    return {
      environment: {},
      stdin: Object.assign(new Readable(), { [Symbol.asyncIterator]: () => this.#lines() }),
      showsHints: true,
      isInteractive: true,
      progress: { columns: null, write() {} },
      out: (bytes) => this.#print("stdout", new TextDecoder().decode(bytes)),
      err: (text) => this.#print("stderr", text),
      askPassword: async () => "",
      localClusterFlags: async () => [`--endpoints=${endpoints.join()}`],
    };
  }

  async *#lines(): AsyncGenerator<Buffer> {
    for (;;) {
      const line = await new Promise<string | null>((resolve) => {
        this.#reader = resolve;
      });
      if (line === null) return;
      yield Buffer.from(`${line}\n`);
    }
  }
}

async function runLine(line: string, io: CommandIo, cluster: CtlCommand): Promise<number> {
  const all = [put, get, del, watch, txn, lease, lock, ls, history, undelete, revert, cluster, options];
  const commands = all.map((each) => inSession(each, io));
  const root = { name: "ctl", summary: "These commands have the syntax of etcdctl.", commands };
  const names = commands.map(({ name }) => name).join(", ");
  const sections = [{ title: "Commands", commands }];
  const dialect = {
    ...ctlDialect({ program: PROGRAM, globalFlags: SHARED_FLAGS, showsHints: true, sections }),
    // The usual message suggests commands that the playground lacks.
    unknownCommand: (word: string) => ({
      text: `Error: unknown command ${JSON.stringify(word)}\nThe playground has only these commands: ${names}, help.\n`,
      code: EXIT.error,
    }),
  };
  return runProgram({ root, path: PROGRAM, globalFlags: SHARED_FLAGS, dialect }, argumentsOf(line), outputOf(io));
}
