/** Runs `quorate access` for tests. */
import { type CommandResult, CTL_TIMEOUTS, runQuorate } from "./processes.ts";

export class AccessCommand {
  readonly #flags: readonly string[];

  /** `flags` say who logs in. */
  constructor(endpoint: string, ...flags: readonly string[]) {
    this.#flags = [`--endpoints=${endpoint}`, ...flags, ...CTL_TIMEOUTS];
  }

  run(...args: readonly string[]): Promise<CommandResult> {
    return runQuorate(["access", ...args, ...this.#flags]);
  }

  /** Applies a file with this text, without asking. */
  apply(input: string, ...flags: readonly string[]): Promise<CommandResult> {
    return runQuorate(["access", "apply", "-", "--yes", ...flags, ...this.#flags], { input });
  }
}
