/** Runs a walk over the sizes of records (mvcc/src/space) as a long read, and holds compactions back meanwhile. */
import type { RecordSizeScan } from "@quorate/mvcc";
import type { ServerCall } from "@quorate/rpc";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { type LongReads, SLICE_KEYS } from "./long-reads.ts";

export interface SpaceScanDeps {
  readonly longReads: LongReads;
  readonly state: Pick<StateMachine, "store" | "unpin">;
}

/** Why a walk has not come to its end: as for any long read, or a snapshot from the leader has replaced the store. */
export type SpaceScanFailure = "gone" | "tooMuch" | "stopped" | "replaced";

/** `walk` was made in this turn, from bytes that stay as they are. `done` is called once, in a later turn unless the walk is refused. */
export function runSpaceScan(
  { longReads, state }: SpaceScanDeps,
  walk: RecordSizeScan,
  caller: ServerCall | null,
  done: (failure: SpaceScanFailure | null) => void,
): void {
  const { store } = state;
  const end = (failure: SpaceScanFailure | null): false => {
    if (state.store === store) state.unpin(walk.compactRevision);
    done(failure);
    return false;
  };
  store.pin(walk.compactRevision);
  longReads.add({
    caller,
    get isWanted() {
      return caller?.isOpen ?? true;
    },
    heldBytes: 0,
    step: () => (state.store === store ? walk.step(SLICE_KEYS) || end(null) : end("replaced")),
    abandon: end,
  });
}
