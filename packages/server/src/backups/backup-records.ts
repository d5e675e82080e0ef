import { type Review, review } from "@quorate/backups/catalog/expiry";
import { type ListingFacts, listingFactsOf } from "@quorate/backups/catalog/listing-facts";
import { isRecorded } from "@quorate/backups/catalog/ownership";
import type { ClusterPosition } from "@quorate/backups/catalog/retention";
import type { Backup } from "@quorate/backups/format/backup-names";
import type { PeerReport, PolledQuorum } from "@quorate/backups/writing/drain";
import { type Candidate, encrypts } from "@quorate/backups/writing/schedule";
import { lacksOpenTimeline } from "@quorate/backups/writing/timelines";
import type { AbandonedHistory, BackupsReport, UnreadableFile } from "@quorate/health";
import { Ledger } from "@quorate/host/backups/ledger";
import { TimelineFile } from "@quorate/host/backups/timeline-file";
import { locationOf } from "@quorate/host/data-directory/directory-location";
import type { ReportOutcome } from "@quorate/host/peers/peer-client";
import { type Lineage, lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import { type BackupListing, fanOut } from "@quorate/member";
import { idText } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { SHORT_TIMEOUT_MS } from "./backup-attempt.ts";
import { type BackupOptions, monotonicMs } from "./backup-options.ts";
import type { DestinationAccess } from "./destination-access.ts";
import { SMALL_WORK } from "./memory-guard.ts";
import { polledQuorum } from "./polled-quorum.ts";
import type { CallWorker } from "./worker-process.ts";

const REPORT_TIMEOUT_MS = 2000;
const STOP_REPORT_TIMEOUT_MS = 1000;

export class BackupRecords {
  readonly ledger: Ledger;
  /** Both are null until the member has caught up with its cluster. */
  timelines: TimelineFile | null = null;
  #lineage: Lineage | null = null;
  /** The latest listing of the destination. */
  #lastListing: {
    readonly listed: readonly Backup[];
    readonly kept: Review["kept"];
    readonly facts: ListingFacts;
    readonly atMs: number;
  } | null = null;
  /** The result of the latest request for each other member's status report. */
  reportOutcomes: readonly (ReportOutcome["kind"] | undefined)[] = [];
  /** True if every other member responded to that request with its report. */
  hasAllReports = false;
  #listing: Promise<BackupListing> | null = null;
  readonly #options: BackupOptions;
  readonly #access: DestinationAccess;
  readonly #stopping: AbortSignal;
  readonly #startedMs: number;

  /** After `stopping` has aborted, nothing more is saved. */
  constructor(options: BackupOptions, access: DestinationAccess, stopping: AbortSignal) {
    this.#options = options;
    this.#access = access;
    this.#stopping = stopping;
    this.#startedMs = monotonicMs(options);

    const { dataDirectory } = options;
    const isForked = options.isForked || options.hasBootstrapped;
    const { clusterId } = this.position();
    this.ledger = new Ledger({ dataDirectory, clusterId, location: locationOf(dataDirectory), isForked });
  }

  /** Call when the member has caught up with its cluster. */
  start(): void {
    const { dataDirectory, member, hasBootstrapped } = this.#options;
    this.timelines = new TimelineFile(dataDirectory, member, hasBootstrapped);
    this.#lineage = lineageOf(member.state);
    // This tells whether the timeline goes on, which must not wait for a destination that hangs.
    void this.fetchPeerReports();
  }

  /** Resolves when the writes to the data directory have ended. */
  async settled(): Promise<void> {
    await Promise.all([this.ledger.settled(), this.timelines?.settled()]);
  }

  /** Returns this part of the member's status report. */
  report(): Partial<BackupsReport> {
    const seen = this.#lastListing;
    const records = {
      series: this.ledger.records,
      earlierSeries: this.ledger.earlierSeries,
      timelines: this.timelines?.records,
      replaces: this.#lineage?.replaces,
    };
    if (seen === null) return records;

    const ageMs = monotonicMs(this.#options) - seen.atMs;
    return { ...records, ...seen.facts, kept: { count: 0, sizeBytes: 0, isShared: false, ...seen.kept, ageMs } };
  }

  /** Returns the records that could not be read at the start, and still cannot. */
  retryReads(): UnreadableFile[] {
    const before = this.timelines?.abandoned;
    const unreadable = this.timelines?.retryRead() ?? [];

    const listing = this.#lastListing;
    if (listing !== null && this.timelines?.abandoned !== before) this.setListing(listing.listed, listing.atMs);
    return unreadable;
  }

  /** Lists the backups in the destination. Concurrent callers share one listing. */
  readonly list = (done: (listing: BackupListing) => void): void => {
    const { destination } = this.#options.config;
    this.#listing ??= this.#access
      .withWorker(SMALL_WORK, async (callWorker) => {
        await this.#access.checkVolume(callWorker);
        return callWorker(SHORT_TIMEOUT_MS, "list", destination);
      })
      .then(
        async (listed) => {
          await this.noteListing(listed);
          return {
            place: destination,
            problem: "",
            backups: listed.map((backup) => ({ ...backup, isOwn: this.isOwn(backup) })),
          };
        },
        (error: Error) => ({ place: destination, problem: error.message, backups: [] }),
      )
      .finally(() => {
        this.#listing = null;
      });
    void this.#listing.then(done);
  };

  /**
   * Stores a listing of the backup destination, and asks the other members which backups they wrote. They are asked
   * after the listing, so that their responses include every listed backup that they made.
   */
  async noteListing(listed: readonly Backup[]): Promise<void> {
    const atMs = monotonicMs(this.#options);
    await this.fetchPeerReports();
    this.setListing(listed, atMs);
  }

  setListing(listed: readonly Backup[], atMs: number): void {
    const abandoned = this.timelines?.abandoned ?? null;
    const lineage = this.#lineage;
    const hasOldDestination = lineage?.backups?.to === this.#options.config.destination;
    const facts = listingFactsOf(listed, {
      position: this.position(),
      records: this.ledger.records,
      earlierSeries: this.ledger.earlierSeries,
      abandoned: abandoned === "unchecked" ? null : abandoned,
      recoveredMs: hasOldDestination ? lineage.atMs : null,
    });
    this.#lastListing = { listed, kept: this.review(listed).kept, facts, atMs };
  }

  /** Once after an empty start, finds the backups that an earlier cluster has left among `listed`. */
  async checkEmptyStart(listed: readonly Backup[]): Promise<void> {
    const timelines = this.timelines!;
    if (timelines.abandoned !== "unchecked") return;

    const { destination } = this.#options.config;
    const { clusterId } = this.position();
    const records = { series: this.ledger.records, timelines: timelines.records };
    const find = (callWorker: CallWorker): Promise<AbandonedHistory | null> =>
      callWorker(SHORT_TIMEOUT_MS, "findAbandoned", destination, clusterId, records);

    const hasForeign = listed.some((backup) => !this.isOwn(backup));
    timelines.abandoned = hasForeign ? await this.#access.withWorker(SMALL_WORK, find) : null;
    this.setListing(listed, monotonicMs(this.#options));
    if (!this.#stopping.aborted) await timelines.save();
  }

  review(listed: readonly Backup[]): Review {
    const runningMs = monotonicMs(this.#options) - this.#startedMs;
    return review(listed, this.ledger.records, this.position(), this.#options.config, runningMs);
  }

  isOwn(backup: Backup): boolean {
    return backup.clusterId === this.position().clusterId && isRecorded(backup, this.ledger.records);
  }

  /**
   * Fetches the other members' status reports, and adds the backups that they report to the ledger (this member's
   * record of which backups the cluster wrote). The result omits members that run etcd, lack
   * --backup-to, or do not respond.
   */
  async fetchPeerReports(): Promise<Candidate[]> {
    const { member, client } = this.#options;
    const { membership } = member.state;
    const others = membership.members().filter(({ id }) => id !== member.id);
    const { answers } = await fanOut(others, (other) => client.report(other, membership.clusterId, REPORT_TIMEOUT_MS));
    const candidates = [...answers.values()].flatMap((answer) => {
      if (answer.kind !== "reported") return [];
      const { id, backups } = answer.report;
      return isValidReport(backups) ? [{ id, backups }] : [];
    });
    this.reportOutcomes = others.map((other) => answers.get(other)?.kind);
    this.hasAllReports = this.reportOutcomes.every((kind) => kind === "reported");
    const news = candidates.filter(({ backups }) => this.ledger.learn(backups.series));
    if (news.length > 0 && !this.#stopping.aborted) {
      if (this.#lastListing !== null) this.setListing(this.#lastListing.listed, this.#lastListing.atMs);
      // Ignore a failure to save the ledger (the file that records which backups this cluster wrote). The next backup
      // saves it again and reports the error.
      await this.ledger.save().catch(() => {});
    }

    for (const { backups } of candidates) this.timelines?.learn(backups.timelines);
    // Older records stay true, so a failure is left to the next backup or increment, which saves them again.
    if (!this.#stopping.aborted) await this.timelines?.save().catch(throwIfBroken);
    return candidates;
  }

  /** Passes each report on as it arrives, so that a dead member does not delay the stop. */
  async askWhileStopping(onReport: (report: PeerReport) => void): Promise<PolledQuorum> {
    const { config, member, client } = this.#options;
    const { membership } = member.state;
    const others = membership.members().filter(({ id }) => id !== member.id);

    const answers = new Map<bigint, ReportOutcome>();
    const requests = others.map(async (other) => {
      const answer = await client.report(other, membership.clusterId, STOP_REPORT_TIMEOUT_MS);
      answers.set(other.id, answer);
      if (answer.kind !== "reported") return;

      const { id, backups } = answer.report;
      if (!isValidReport(backups) || !backups.continuous) return;

      const lacksTimeline = lacksOpenTimeline(this.timelines?.records ?? [], backups.timelines);
      if (config.encryption === null || encrypts({ id, backups })) onReport({ ...backups, lacksTimeline });
    });
    await Promise.all(requests);
    return polledQuorum(membership, member.id, answers);
  }

  position(): ClusterPosition {
    const { state, options } = this.#options.member;
    return {
      clusterId: idText(state.membership.clusterId),
      revision: state.store.revision,
      nowMs: options.clock.wallMs(),
    };
  }
}

/**
 * Validates another member's backup status report, which may come from another release. A malformed report must neither
 * crash this member nor stop it from making backups.
 */
function isValidReport(backups: BackupsReport | undefined): backups is BackupsReport {
  if (typeof backups?.everyMs !== "number") return false;
  if (backups.last !== undefined && typeof backups.last?.name !== "string") return false;
  return [backups.last, backups.failure].every((each) => each === undefined || typeof each?.ageMs === "number");
}
