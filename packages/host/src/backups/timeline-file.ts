/**
 * Keeps a member's timeline records (backups/src/writing/timelines.ts) in the file `backup-timelines`. It is inside
 * `member/`, so that whatever copies, rolls back or quarantines the data does the same to it.
 */
import { randomBytes } from "node:crypto";
import { join } from "node:path";
import type { Origin } from "@quorate/backups/format/backup-names";
import { Timelines, timelinesIn } from "@quorate/backups/writing/timelines";
import type { AbandonedHistory, TimelineRecord, UnreadableFile } from "@quorate/health";
import { lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import type { MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import { textIfPresent } from "../system/file-lookup.ts";
import { StateFile } from "./state-file.ts";

export interface StoredTimelines {
  /** The cluster ID, in hexadecimal. */
  readonly clusterId: string;
  readonly timelines: readonly TimelineRecord[];
  /** What the destination had when the cluster began empty; "unchecked" until it has been listed. */
  readonly abandoned: AbandonedHistory | "unchecked" | null;
}

export class TimelineFile {
  abandoned: StoredTimelines["abandoned"];
  readonly #member: Pick<MemberView, "state">;
  readonly #clusterId: string;
  readonly #timelines: Timelines;
  readonly #file: StateFile<StoredTimelines>;
  readonly #dataDirectory: string;
  readonly #startRevision: number;
  /** Why the file could not be read. It is not overwritten until it could. */
  #problem: string | null = null;

  /** Call when the member has caught up with its cluster. `hasBootstrapped` is true if it has begun that cluster now. */
  constructor(dataDirectory: string, member: Pick<MemberView, "state">, hasBootstrapped: boolean) {
    const { revision } = member.state.store;
    this.#member = member;
    this.#clusterId = idText(member.state.membership.clusterId);
    this.#file = new StateFile(pathIn(dataDirectory));
    this.#dataDirectory = dataDirectory;
    this.#startRevision = revision;

    const stored = hasBootstrapped ? null : this.#read();
    const beganEmpty = hasBootstrapped || (stored === null && revision === 1);
    this.#timelines = new Timelines({ saved: stored?.timelines ?? [], revision, beganEmpty });
    this.abandoned = beganEmpty ? "unchecked" : (stored?.abandoned ?? null);
  }

  get records(): TimelineRecord[] {
    return this.#timelines.recordsAt(this.#member.state.store.revision);
  }

  /** Returns the file if it still cannot be read. Otherwise takes its records, so that a repair needs no restart. */
  retryRead(): UnreadableFile[] {
    const stored = this.#problem === null ? null : this.#read();
    if (stored !== null) {
      const revision = this.#startRevision;
      this.learn(new Timelines({ saved: stored.timelines, revision, beganEmpty: false }).recordsAt(revision));
      this.abandoned ??= stored.abandoned;
    }

    const problem = this.#problem;
    return problem === null ? [] : [{ holds: "backup-timelines", path: pathIn(this.#dataDirectory), problem }];
  }

  /** Takes the records in another member's report, in memory only. */
  learn(reported: unknown): void {
    this.#timelines.learn(reported);
  }

  /** Resolves with the origin of a backup that is about to be stored, once that is saved. Rejects like {@link save}. */
  async originOfBackup(): Promise<Origin> {
    const { state } = this.#member;
    const lineage = lineageOf(state);
    const replaces = lineage?.replaces ?? [];
    const origin = this.#timelines.originAt(state.store.revision, replaces, () => randomBytes(4).toString("hex"));

    await this.save();
    return lineage === null ? origin : { ...origin, recoveredMs: Math.floor(lineage.atMs) };
  }

  /** Durably records what the member has applied by now. Rejects with file system errors. */
  async save(): Promise<void> {
    if (this.#problem !== null) return;

    await this.#file.save({ clusterId: this.#clusterId, timelines: this.records, abandoned: this.abandoned });
  }

  settled(): Promise<void> {
    return this.#file.settled();
  }

  #read(): StoredTimelines | null {
    try {
      const stored = readTimelines(this.#dataDirectory, this.#clusterId);
      this.#problem = null;
      return stored;
    } catch (error) {
      this.#problem = error instanceof SyntaxError ? "it is corrupt" : (error as Error).message;
      return null;
    }
  }
}

/** Returns null if the file is missing or of another cluster. Throws file system errors, or SyntaxError. */
export function readTimelines(dataDirectory: string, clusterId: string): StoredTimelines | null {
  const stored = JSON.parse(textIfPresent(pathIn(dataDirectory)) ?? "null");
  if (stored?.clusterId !== clusterId) return null;

  return { clusterId, timelines: timelinesIn(stored.timelines), abandoned: stored.abandoned ?? null };
}

function pathIn(dataDirectory: string): string {
  return join(dataDirectory, "member", "backup-timelines");
}
