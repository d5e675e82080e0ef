/** Runs the state machine for one process: it has a host carry out each action, and reports the outcome back. */
import { assert, type Disk, throwIfBroken } from "@quorate/platform";
import { inspect } from "../directory/inspect.ts";
import type { MemberPaths } from "../directory/layout.ts";
import type { Action, Exit, Outcome } from "./actions.ts";
import { type Admission, initialState, next, type State } from "./state-machine.ts";

/** The process around a member, real or simulated. */
export interface Host {
  readonly disk: Disk;
  readonly paths: MemberPaths;
  /** Whether a data directory of etcd is converted in place. Default: false, and it is refused. */
  readonly importsEtcd?: boolean;
  /** Carries out one action; the next is not asked for before it has settled. A rejection counts as the outcome "failed". */
  perform(action: Exclude<Action, { kind: "exit" }>): Promise<Outcome>;
}

export class Supervisor {
  readonly #host: Host;
  #state: State;

  constructor(host: Host, admission: Admission) {
    this.#host = host;
    this.#state = initialState(admission, host.importsEtcd);
  }

  /** Call once. Resolves with the reason to exit; the caller closes the member. Rejects only with a broken invariant. */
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

  /** No member is opened after this call. The action under way is not interrupted. */
  stop(): void {
    this.#state = { ...this.#state, isStopping: true };
  }
}
