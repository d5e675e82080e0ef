/** Starts a process for each line of the prompt, and collects the output. Commands run side by side. */
import { assert } from "@quorate/platform";
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import { LINE_LENGTH_MAX, OUTPUT_LENGTH_MAX, OUTPUTS_MAX, RUNNING_COMMANDS_MAX } from "../limits.ts";
import { currentCommand } from "../node/current-command.ts";
import type { CommandView, Output } from "../protocol.ts";
import type { ClientPorts } from "./client-ports.ts";
import { type ClusterControl, CommandProcess, type Print } from "./command-process.ts";

type Command = Output["command"] & { readonly process: CommandProcess };

export class Shell {
  readonly #cluster: Cluster;
  readonly #ports: ClientPorts;
  readonly #control: ClusterControl;
  readonly #output: Output[] = [];
  #commands: Command[] = [];
  #lastId = 0;

  constructor(cluster: Cluster, ports: ClientPorts, control: ClusterControl) {
    this.#cluster = cluster;
    this.#ports = ports;
    this.#control = control;
    currentCommand.get = () => {
      const { process } = cluster.sim.time;
      assert(process instanceof CommandProcess, "only commands use Node's globals");
      return process;
    };
  }

  /** Passes a typed line to the command that waits for input, or else runs it. */
  enter(line: string): void {
    const reader = this.#reader();
    if (line.length > LINE_LENGTH_MAX) this.#refuse(line, `a line may have ${LINE_LENGTH_MAX} characters here`);
    else if (reader !== undefined) reader.input(line);
    else if (line.trim() === "") return;
    else if (this.#running().length < RUNNING_COMMANDS_MAX) this.run(line.trim());
    else this.#refuse(line, `${RUNNING_COMMANDS_MAX} commands are running: stop one first`);
  }

  run(line: string): CommandProcess {
    const process = new CommandProcess(this.#cluster, this.#ports, this.#control, line, this.#echo(line));
    this.#commands.push({ id: this.#lastId, line, process });
    return process;
  }

  endInput(): void {
    this.#reader()?.input(null);
  }

  interrupt(commandId: number): void {
    this.#running()
      .find(({ id }) => id === commandId)
      ?.process.interrupt();
  }

  killAll(): void {
    for (const { process } of this.#running()) process.exit(1);
  }

  views(): CommandView[] {
    return this.#running().map(({ id, line, process }) => ({ id, line, isReading: process.isReading }));
  }

  takeOutput(): Output[] {
    return this.#output.splice(0);
  }

  #running(): readonly Command[] {
    this.#commands = this.#commands.filter(({ process }) => !process.isEnded);
    return this.#commands;
  }

  #reader(): CommandProcess | undefined {
    return this.#running().find(({ process }) => process.isReading)?.process;
  }

  #refuse(line: string, reason: string): void {
    this.#echo(line.slice(0, LINE_LENGTH_MAX))("stderr", `Error: ${reason}\n`);
  }

  /** Prints a new command's line, and returns the function for its output. */
  #echo(line: string): Print {
    const command = { id: ++this.#lastId, line };
    const print: Print = (kind, whole) => {
      if (whole === "" && kind !== "stdin") return;
      const text = whole.length > OUTPUT_LENGTH_MAX ? `${whole.slice(0, OUTPUT_LENGTH_MAX)}… (truncated)\n` : whole;
      if (this.#output.push({ command, kind, text }) > OUTPUTS_MAX) this.#output.shift();
    };
    print("command", line);
    return print;
  }
}
