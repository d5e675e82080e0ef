import type { BackupConfig } from "@quorate/host/config/backups";
import type { PeerClient } from "@quorate/host/peers/peer-client";
import type { MemberView } from "@quorate/member";
import type { Log } from "@quorate/platform";

type BackedUpMember = Pick<
  MemberView,
  "consensus" | "counters" | "id" | "isLearner" | "isStopping" | "longReads" | "options" | "state"
>;

export interface BackupOptions {
  readonly config: BackupConfig;
  readonly dataDirectory: string;
  /** True if the member was started with --force-new-cluster. */
  readonly isForked: boolean;
  /** True if the member has begun its cluster at this start. */
  readonly hasBootstrapped: boolean;
  readonly member: BackedUpMember;
  readonly client: Pick<PeerClient, "report">;
  readonly log: Log;
}

/** Error messages are truncated to this length, because they are included in every status report. */
export const CAUSE_LENGTH_MAX = 400;

/** The times of backups are monotonic, so that a wall-clock change neither triggers nor delays one. */
export function monotonicMs({ member }: BackupOptions): number {
  return Math.round(member.options.clock.monotonicMs());
}
