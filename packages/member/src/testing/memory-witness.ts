/** A witness's storage in memory, for tests and the simulator. */
import type { WitnessRecord, WitnessStorage } from "@quorate/raft";

/**
 * Carries one operation to the storage. Calling `execute` applies the operation, and returns the function that delivers
 * its response. Calling `fail` delivers an error instead. A link may call each of them late or never, but not
 * synchronously.
 */
export type WitnessLink = (operation: { readonly isWrite: boolean; execute(): () => void; fail(): void }) => void;

export class MemoryWitness {
  /** A test may delete or replace the record. */
  record: WitnessRecord | null;

  constructor(record: WitnessRecord) {
    this.record = record;
  }

  /** Returns one member's access to this witness. */
  storageOver(link: WitnessLink): WitnessStorage {
    const run = <Result>(isWrite: boolean, apply: () => Result, done: (result: Result | Error) => void): void =>
      link({
        isWrite,
        execute: () => {
          const result = apply();
          return () => done(result);
        },
        fail: () => done(new Error("the connection to the storage has broken")),
      });
    return {
      read: (done) => run(false, () => this.record, done),
      compareAndSwap: (expected, next, done) => run(true, () => this.swap(expected, next), done),
    };
  }

  swap(expected: WitnessRecord, next: WitnessRecord): boolean {
    const fields = Object.keys(expected) as (keyof WitnessRecord)[];
    if (!fields.every((field) => this.record?.[field] === expected[field])) return false;
    this.record = next;
    return true;
  }
}
