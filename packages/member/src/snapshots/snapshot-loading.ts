/**
 * Loads the keys and leases of a received snapshot beside those in use, as far as the memory allows. The rest is only
 * checked, so that an unusable snapshot is still rejected while the old state is intact. It is loaded when the old
 * state has been released (snapshot-installation.ts).
 */
import { MEMORY_MARGIN_BYTES, MemoryMeter } from "@quorate/platform";
import type { ProcessMemory } from "../member-options.ts";
import type { AppliedState } from "../state-machine/applied-state.ts";

/**
 * Returns a meter that leaves `reservedBytes` free beyond the usual margin. It measures after the first slice, because
 * the old state may have filled the memory already.
 */
export function loadingMeter(memory: ProcessMemory, reservedBytes = 0): MemoryMeter {
  return new MemoryMeter(() => memory.freeBytes() - reservedBytes, 0);
}

/** Yields after every `sliceRecords` records. Throws like AppliedState.load. */
export function* loadWhatFits(state: AppliedState, memory: ProcessMemory, sliceRecords: number): Generator<void, void> {
  // The lessor loads all leases in one step, which the meter could not stop.
  const hasRoomForLeases = memory.freeBytes() - state.checkLeases() >= MEMORY_MARGIN_BYTES;
  yield;
  if (hasRoomForLeases) yield* loadMetered(state, loadingMeter(memory), sliceRecords);

  while (state.opening.check(sliceRecords)) yield;
}

function* loadMetered(state: AppliedState, meter: MemoryMeter, sliceRecords: number): Generator<void, void> {
  const loadedBytes = (): number => state.opening.indexBytes + state.lessor.usedBytes;

  while (!meter.isExhausted) {
    const beforeBytes = loadedBytes();
    if (!state.load(sliceRecords)) return;

    meter.allocated(loadedBytes() - beforeBytes);
    yield;
  }
}
