/** A witness store in memory, for tests. */
import { MemoryWitness } from "@quorate/member/testing";
import type { WitnessStore } from "../witness/store.ts";

/** Returns one machine's access to `witnesses`, whose keys are witness IDs. Each operation waits for `delay` first. */
export function memoryWitnessStore(witnesses: Map<bigint, MemoryWitness>, delay: () => Promise<void>): WitnessStore {
  return {
    list: () => delay().then(() => [...witnesses.values()].flatMap(({ record }) => record ?? [])),
    create: (record) => delay().then(() => void witnesses.set(record.witnessId, new MemoryWitness(record))),
    read: ({ witnessId }) => delay().then(() => witnesses.get(witnessId)?.record ?? null),
    compareAndSwap: (expected, next) =>
      delay().then(() => witnesses.get(expected.witnessId)?.swap(expected, next) ?? false),
    async delete({ witnessId }) {
      await delay();
      const stored = witnesses.get(witnessId);
      if (stored === undefined || stored.record === null) return false;
      stored.record = null;
      return true;
    },
  };
}
