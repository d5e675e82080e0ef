/** The witness's part of a member's health report. */

/** One member's view of the cluster's witness. */
export interface WitnessReport {
  readonly id: string;
  /** An absolute path, or s3://BUCKET/PREFIX. */
  readonly location: string;
  /**
   * Why this member cannot use the witness; null if its last operation succeeded. An observer reports "unchecked". A member
   * with "old data" has an old copy of its data directory, or an empty one, and takes part in no election.
   */
  readonly problem: "unchecked" | "unreachable" | "missing" | "foreign" | "corrupt" | "rolled back" | "old data" | null;
  /** The storage's error, if `problem` is "unreachable". */
  readonly error?: string;
  /** Present if the storage responds, but too slowly for a reliable failover. */
  readonly isSlow?: true;
  /** True if this member leads, and commits writes with the witness instead of a quorum of members. */
  readonly isEngaged: boolean;
  /**
   * Present if the witness would not vote for this member, according to the record as last read: the ID of the member
   * that may have committed writes which this member lacks.
   */
  readonly lacksWritesOf?: string;
}
