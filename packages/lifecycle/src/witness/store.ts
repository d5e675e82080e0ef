/** The interface of the storage that holds witness records: a shared directory, or a prefix in an S3 bucket. */
import type { WitnessIdentity, WitnessRecord } from "@quorate/raft";

/**
 * One machine's access to a location. Each record has its own file or object, named after its identity, so no operation
 * on one witness can affect another. Operations may run concurrently, and a write is durable when it resolves.
 *
 * Every method settles within a time limit, and rejects with a user-facing Error that contains no credentials. A write
 * that rejects may still take effect later.
 */
export interface WitnessStore {
  /** Returns the identities of all records at the location. */
  list(): Promise<WitnessIdentity[]>;
  /** Stores the first record of a new identity. A missing directory is created, if its parent exists. */
  create(record: WitnessRecord): Promise<void>;
  /** Resolves with what is stored under the identity's name: null if nothing is, and "corrupt" if it is no record. */
  read(identity: WitnessIdentity): Promise<WitnessRecord | "corrupt" | null>;
  /**
   * Atomically replaces the record if it equals `expected` in every field, and resolves with true if this call did so.
   * Never creates a record.
   */
  compareAndSwap(expected: WitnessRecord, next: WitnessRecord): Promise<boolean>;
  /** Deletes the record, whatever it holds. Resolves with false if there was none. */
  delete(identity: WitnessIdentity): Promise<boolean>;
}

/** Returns the store at an absolute path or at s3://BUCKET/PREFIX. An unusable location fails each operation. */
export type WitnessStoreAt = (location: string) => WitnessStore;
