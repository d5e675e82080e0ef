/** How a chain (chain.ts) reaches its destination. The server and the simulator each implement it. */
import type { Increment } from "../format/increment-names.ts";

export type Done = (error: Error | null) => void;

/** An increment whose body is complete in the spool. `isRetry` is true if an earlier attempt may have stored it. */
export interface SpooledIncrement {
  readonly increment: Omit<Increment, "name">;
  readonly sizeBytes: number;
  readonly isRetry: boolean;
}

/** The backup that a chain continues has been deleted, so further increments would be useless. */
export class BaseMissingError extends Error {
  readonly kind = "BaseMissing";
}

/** Takes one chain's increments to the destination. Calls do not overlap, and `done` is never called synchronously. */
export interface Uploader {
  /** Writes a part of a body into the spool, which holds one increment. `slice` is borrowed until `done`. */
  spool(slice: Uint8Array, position: number, done: Done): void;
  /**
   * Stores the spooled increment durably. After a failure the spool still has it. Now and then it checks that the full
   * backup `baseName` still exists, and fails with {@link BaseMissingError} if not.
   */
  store(spooled: SpooledIncrement, baseName: string | null, done: Done): void;
  /** May be called at any time. */
  close(): void;
}
