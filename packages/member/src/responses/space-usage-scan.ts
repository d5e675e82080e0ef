/**
 * Runs a scan that adds up record sizes (mvcc/src/space), spread over several event-loop turns. Compaction is blocked
 * during the scan.
 */
import type { RecordSizeScan } from "@quorate/mvcc";
import type { ServerCall } from "@quorate/rpc";
import type { StateMachine } from "../state-machine/state-machine.ts";
import { type LongReads, SLICE_KEYS } from "./long-reads.ts";

export interface SpaceScanDeps {
  readonly longReads: LongReads;
  readonly state: Pick<StateMachine, "store" | "unpin">;
}

/**
 * Why a scan did not complete: its client disconnected ("gone"), a limit on long reads was reached ("tooMuch"), the
 * member stopped ("stopped"), or a snapshot from the leader replaced the store ("replaced").
 */
export type SpaceScanFailure = "gone" | "tooMuch" | "stopped" | "replaced";

/**
 * Runs the scan. `walk` must have been created in this event-loop turn, from buffers that do not change. `done` is
 * called once. That happens in a later turn, unless the scan is rejected before it starts.
 */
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
