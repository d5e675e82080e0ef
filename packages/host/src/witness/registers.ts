/** The interface between a WitnessStore and the storage, and the messages that carry it to the worker process. */
import type { ServerSideEncryption } from "../config/backups.ts";

/**
 * The durable, linearizable registers at one location. The methods are those of WitnessStore, on encoded keys and
 * records (record-codec.ts). They may block indefinitely, so only the worker process calls them.
 *
 * A value begins with its key and a dot, and a register never returns to an earlier value.
 */
export interface Registers {
  /** Returns the keys that begin with {@link KEY_PREFIX}. */
  list(): Promise<string[]>;
  /** Rejects if the key exists. */
  create(key: string, value: string): Promise<void>;
  /** Resolves with null if the key does not exist. A corrupt register yields a text that is no record. */
  read(key: string): Promise<string | null>;
  /** Resolves with false only if this call has changed nothing, or the key has been deleted. */
  compareAndSwap(key: string, expected: string, next: string): Promise<boolean>;
  delete(key: string): Promise<boolean>;
}

export const KEY_PREFIX = "quorate-witness-";

export const RECORD_EXISTS = "the witness already has a record";
export const OUTCOME_UNKNOWN = "the storage did not confirm the write, which may have taken effect";

export interface RegisterRequest {
  readonly id: number;
  /** The same in all requests to one worker, as is `serverSideEncryption`. */
  readonly location: string;
  readonly serverSideEncryption: ServerSideEncryption | null;
  readonly method: keyof Registers;
  readonly args: readonly string[];
}

export interface RegisterResponse {
  readonly id: number;
  readonly result?: unknown;
  readonly problem?: string;
}
