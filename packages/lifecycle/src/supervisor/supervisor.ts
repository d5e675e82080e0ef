/**
 * Runs the lifecycle state machine (state-machine.ts) for one process: passes each action to a host (the real or
 * simulated server), and feeds the outcome back.
 */
import { assert, type Disk, throwIfBroken } from "@quorate/platform";
import { inspect } from "../directory/inspect.ts";
import type { MemberPaths } from "../directory/layout.ts";
import type { Action, Exit, Outcome } from "./actions.ts";
import { type Admission, initialState, next, type State } from "./state-machine.ts";

/** The process that hosts a member, real or simulated. */
export interface Host {
  readonly disk: Disk;
  readonly paths: MemberPaths;
  /** True to convert an etcd data directory in place. Default: false, which rejects such a directory. */
  readonly importsEtcd?: boolean;
  /**
   * Performs one action. The next action is not requested before this one has settled. A rejection counts as the
   * outcome "failed".
   */
  perform(action: Exclude<Action, { kind: "exit" }>): Promise<Outcome>;
}

export class Supervisor {
  readonly #host: Host;
  #state: State;

  constructor(host: Host, admission: Admission) {
    this.#host = host;
    this.#state = initialState(admission, host.importsEtcd);
  }

  /**
   * Runs the state machine, and resolves with the reason to exit. Call only once. The caller closes the member
   * afterwards. Rejects only if an invariant is broken.
   */
  async run(): Promise<Exit> {
    assert(this.#state.action === null, "a supervisor runs once");
    const host = this.#host;
    let outcome: Outcome = { kind: "done" };
    for (;;) {
      const step = next(this.#state, { outcome, directory: inspect(host.disk, host.paths) });
      this.#state = step;
      if (step.action.kind === "exit") return step.action.exit;
      try {
        outcome = await host.perform(step.action);
      } catch (error) {
        throwIfBroken(error);
        outcome = { kind: "failed", error: error as Error };
      }
    }
  }

  /** Requests a stop: no member is opened after this call. The action in progress is not interrupted. */
  stop(): void {
    this.#state = { ...this.#state, isStopping: true };
  }
}
