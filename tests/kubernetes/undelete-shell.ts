/** An administrator's shell with `quorate`, `kubectl` and `helm`, in which the tests of an undo type the guide's commands. */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { isAbsolute, join } from "node:path";
import { type CommandResult, MAIN, NODE, RunningCommand } from "../harness/processes.ts";
import { pathOf } from "../harness/programs.ts";
import { line } from "./container.ts";

const GUIDE = readFileSync(join(import.meta.dirname, "../../docs/guides/undelete-kubernetes.md"), "utf8");
const ON_A_TERMINAL = "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))";

/** Returns the guide's first command that contains `text`. */
export function shown(text: string): string {
  return GUIDE.match(/(?<=```sh\n).*/g)!.find((each) => each.includes(text)) ?? assert.fail(`the guide lacks ${text}`);
}

export class Shell {
  /** The commands' TMPDIR. */
  readonly temporary: string;
  readonly #options: { cwd: string; env: NodeJS.ProcessEnv };

  constructor(directory: string, cluster: { kubeconfig: string; endpoint: string }, programs: ("kubectl" | "helm")[]) {
    const bin = join(directory, "bin");
    this.temporary = join(directory, "tmp");
    for (const each of [bin, this.temporary]) mkdirSync(each);

    // Any other is on PATH already.
    const installed = programs.filter((program) => isAbsolute(pathOf(program)));
    for (const program of installed) symlinkSync(pathOf(program), join(bin, program));
    writeFileSync(join(bin, "quorate"), `#!/bin/sh\nexec ${line(NODE, MAIN)} "$@"\n`, { mode: 0o755 });

    const env = {
      PATH: `${bin}:${process.env.PATH}`,
      HOME: directory,
      TMPDIR: this.temporary,
      KUBECONFIG: cluster.kubeconfig,
      ETCDCTL_ENDPOINTS: cluster.endpoint,
      ETCDCTL_COMMAND_TIMEOUT: "30s",
    };
    this.#options = { cwd: directory, env };
  }

  /** Runs a command line, and asserts its exit code. A pipe fails if any of its commands does. */
  async type(command: string, code = 0): Promise<CommandResult> {
    const result = await new RunningCommand("bash", ["-o", "pipefail", "-c", command], this.#options).end();
    assert.equal(result.code, code, `${command}\n${result.stdout.slice(-5000)}${result.stderr}`);
    return result;
  }

  /** Starts a command on a terminal, and resolves when it asks whether to go on. */
  async untilAsked(command: string): Promise<RunningCommand> {
    const running = new RunningCommand("python3", ["-c", ON_A_TERMINAL, "bash", "-c", command], this.#options);
    await running.until("it asks", () => running.output.includes("Go on?"));
    return running;
  }
}
