/** How full a member's database is: one judgement for the member, which looks for the cause from here on, the findings and the console. */

/** From this share of a limit on something should be done, as etcd's documentation advises for its quota. */
export const NEARLY_FULL = 0.8;

/** In bytes. A limit that is negative is none. */
export interface SpaceUsage {
  readonly liveBytes: number;
  readonly quotaBytes: number;
  readonly historyBytes: number;
  readonly historyLimitBytes: number;
  /** When this member leads, it compacts a history that nears its limit. */
  readonly compactsForSpace: boolean;
}

export interface SpaceReport extends SpaceUsage {
  /** Where the weight of each part lies. Absent while there is room, and if it lies under no prefix in particular. */
  readonly forRoot?: Readonly<Partial<Record<keyof Fullness, HeavyPrefix>>>;
}

export interface HeavyPrefix {
  /** As UTF-8. A long one is cut, and ends in "…". */
  readonly prefix: string;
  /** It is one key. */
  readonly isKey: boolean;
  readonly bytes: number;
}

/** Shares of the two limits; 0 where there is none, and for a history that makes room by itself. */
export interface Fullness {
  readonly live: number;
  readonly history: number;
}

export function fullnessOf(usage: SpaceUsage): Fullness {
  return {
    live: Math.max(0, usage.liveBytes / usage.quotaBytes),
    history: usage.compactsForSpace ? 0 : Math.max(0, usage.historyBytes / usage.historyLimitBytes),
  };
}
