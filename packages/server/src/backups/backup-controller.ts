/**
 * Schedules the backups of a member with --backup-to. At startup the member lists the destination to find the latest
 * backup. When that backup is one interval old, the member polls the other members. It then does one of three things:
 * it learns of a newer backup, waits for the member that is next in turn (schedule.ts), or makes the backup itself
 * (backup-attempt.ts).
 *
 * Invariants:
 * - the member's process never accesses the destination, and shutdown waits for it only to store the last changes;
 * - a member creates or deletes a backup only right after a quorum has confirmed its state;
 * - only a backup that the ledger records counts as the cluster's latest, or is deleted;
 * - every file with a backup's name has been verified, has matched the member's hash, and was complete when it got
 *   that name.
 * The second is asserted here and the third in backups/src/catalog/expiry.ts. tests/backups.test.ts checks the first, and
 * backup-attempt.test.ts the last.
 *
 * Members may differ in --backup-encrypt-to. One that has the flag disregards unencrypted backups and the members that
 * make them, so that it encrypts a backup in every interval. One that lacks the flag leaves backups to those that have
 * it. Likewise, a member with --backup-continuous disregards the members that lack that flag.
 */
import { randomBytes } from "node:crypto";
import { close } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { resolve } from "node:path";
import { AlarmType } from "@quorate/api";
import { type Review, review } from "@quorate/backups/catalog/expiry";
import { type ListingFacts, listingFactsOf } from "@quorate/backups/catalog/listing-facts";
import { isRecorded } from "@quorate/backups/catalog/ownership";
import { type ClusterPosition, latestOf } from "@quorate/backups/catalog/retention";
import { type Backup, isEncryptedName } from "@quorate/backups/format/backup-names";
import { CHAIN_LIMITS } from "@quorate/backups/writing/chain-writer";
import { ContinuousBackup } from "@quorate/backups/writing/continuous-backup";
import type { PeerReport, PolledQuorum } from "@quorate/backups/writing/drain";
import {
  backoffMsAfter,
  type Candidate,
  encrypts,
  nextBackupMember,
  plaintextObstacle,
} from "@quorate/backups/writing/schedule";
import { lacksOpenTimeline } from "@quorate/backups/writing/timelines";
import {
  type AbandonedHistory,
  type BackupsReport,
  FAR_BEHIND_ENTRIES,
  type LastBackup,
  type UnreadableFile,
} from "@quorate/health";
import { Ledger } from "@quorate/host/backups/ledger";
import { saveSettings } from "@quorate/host/backups/settings-file";
import { TimelineFile } from "@quorate/host/backups/timeline-file";
import type { BackupConfig } from "@quorate/host/config/backups";
import { kindOf } from "@quorate/host/config/destination-kinds";
import { locationOf } from "@quorate/host/data-directory/directory-location";
import type { PeerClient, ReportOutcome } from "@quorate/host/peers/peer-client";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { readMemory, readMemorySync } from "@quorate/host/system/memory-gauge";
import { openUnlinked } from "@quorate/host/system/unlinked-file";
import { checkWritableInBackground } from "@quorate/host/system/write-fence";
import { type Lineage, lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import { type BackupListing, fanOut, type MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import { assert, Intervals, type Log, sleep, throwIfBroken } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import { type AttemptResult, attemptBackup, SHORT_TIMEOUT_MS } from "./backup-attempt.ts";
import { carriedCaOf } from "./carried-ca.ts";
import { IncrementUploader } from "./increment-uploader.ts";
import { FULL_BACKUP, MemoryGuard, type MemoryNeed, SMALL_WORK } from "./memory-guard.ts";
import { polledQuorum } from "./polled-quorum.ts";
import { capture, isUpToDate, truncate, type UnlinkedTarget } from "./snapshot-capture.ts";
import { BackupWorkers, type CallWorker } from "./worker-process.ts";

type BackupControllerMember = Pick<
  MemberView,
  "consensus" | "counters" | "id" | "isLearner" | "isStopping" | "longReads" | "options" | "state"
>;

export interface BackupControllerOptions {
  readonly config: BackupConfig;
  readonly dataDirectory: string;
  /** True if the member was started with --force-new-cluster. */
  readonly isForked: boolean;
  /** True if the member has begun its cluster at this start. */
  readonly hasBootstrapped: boolean;
  readonly member: BackupControllerMember;
  readonly client: Pick<PeerClient, "report">;
  readonly log: Log;
}

const POLL_INTERVAL_MS_MAX = 2000;
const VOLUME_CHECK_INTERVAL_MS = 60_000;
const REPORT_TIMEOUT_MS = 2000;
const STOP_REPORT_TIMEOUT_MS = 1000;
const STOP_RETRY_MS = 25;
/** Error messages are truncated to this length, because they are included in every status report. */
const CAUSE_LENGTH_MAX = 400;
const INCREMENT_TICK_MS = 500;
/** An upload to S3 holds an increment in memory, so in a small container they end at this share of the limit. */
const INCREMENT_SHARE_OF_MEMORY = 1 / 64;

/** All times in this class are monotonic, so that a wall-clock change neither triggers nor delays a backup. */
export class BackupController {
  readonly #options: BackupControllerOptions;
  readonly #scratch: string;
  readonly #ca: BuiltInCa;
  readonly #workers: BackupWorkers;
  readonly #ledger: Ledger;
  readonly #memory: MemoryGuard;
  readonly #continuous: ContinuousBackup | null;
  readonly #intervals: Intervals;
  readonly #stopping = new AbortController();
  readonly #startedMs: number;
  #last: { readonly backup: Omit<LastBackup, "ageMs">; readonly atMs: number } | null = null;
  #failure: { readonly cause: string; readonly count: number; readonly atMs: number } | null = null;
  #removalProblem: string | null = null;
  #withoutCa: BackupsReport["withoutCa"];
  #isOnOwnDisk = false;
  /** Why the latest check of the destination's volume failed, and since when the checks fail. */
  #volumeFailure: { readonly cause: string; readonly atMs: number } | null = null;
  /** The latest listing of the destination. */
  #lastListing: {
    readonly listed: readonly Backup[];
    readonly kept: Review["kept"];
    readonly facts: ListingFacts;
    readonly atMs: number;
  } | null = null;
  /** The result of the latest request for each other member's status report. */
  #reportOutcomes: readonly (ReportOutcome["kind"] | undefined)[] = [];
  /** True if every other member responded to that request with its report. */
  #hasAllReports = false;
  /** Why this member must not make unencrypted backups, as of the latest poll. */
  #plaintextObstacle: string | null = null;
  /** Both are null until the member has caught up with its cluster. */
  #timelines: TimelineFile | null = null;
  #lineage: Lineage | null = null;
  #failureCount = 0;
  #backoffUntilMs = 0;
  /**
   * When the current backup or initial listing of the destination started, or null if idle. The initial listing counts
   * because the other members must wait for its result.
   */
  #workingSinceMs: number | null = null;
  /**
   * True if a linearizable read has confirmed that this member is up to date since the current backup or listing
   * started.
   */
  #isConfirmed = false;
  /** The uploader of the latest chain. */
  #uploader: IncrementUploader | null = null;
  #isStarted = false;
  #isFetchingReports = false;
  #listing: Promise<BackupListing> | null = null;

  constructor(options: BackupControllerOptions) {
    const { timers } = options.member.options;
    this.#options = options;
    this.#scratch = resolve(options.dataDirectory, "backing-up");
    this.#ca = new BuiltInCa(resolve(options.dataDirectory, "authority"));
    this.#workers = new BackupWorkers(timers);
    this.#memory = new MemoryGuard(timers, () => readMemory({ isShared: true }));
    const { dataDirectory } = options;
    const isForked = options.isForked || options.hasBootstrapped;
    const { clusterId } = this.#position();
    this.#ledger = new Ledger({ dataDirectory, clusterId, location: locationOf(dataDirectory), isForked });
    this.#intervals = new Intervals(timers);
    this.#startedMs = this.#nowMs();
    const { continuousMs: everyMs, everyMs: backupEveryMs } = options.config;
    const newChainId = (): string => randomBytes(4).toString("hex");
    const openUploader = (): IncrementUploader => {
      this.#uploader = new IncrementUploader({
        config: options.config,
        scratch: this.#scratch,
        saveTimelines: () => this.#timelines!.save(),
        withWorker: (work, descriptor) => this.#withWorker(SMALL_WORK, work, descriptor),
        checkVolume: (callWorker) => this.#checkVolume(callWorker),
      });
      return this.#uploader;
    };
    const affordableBytes = INCREMENT_SHARE_OF_MEMORY * readMemorySync({ isShared: true }).limitBytes;
    const limits = { ...CHAIN_LIMITS, incrementBytes: Math.min(CHAIN_LIMITS.incrementBytes, affordableBytes) };
    this.#continuous =
      everyMs === null
        ? null
        : new ContinuousBackup({ ...options, everyMs, backupEveryMs, limits, newChainId, openUploader });
  }

  /** The number of failed attempts since the member started. */
  get failureCount(): number {
    return this.#failureCount;
  }

  /** Starts scheduling backups. Call it when the member has caught up with its cluster. */
  start(): void {
    const { config, dataDirectory, member, hasBootstrapped } = this.#options;
    this.#isStarted = true;
    this.#timelines = new TimelineFile(dataDirectory, member, hasBootstrapped);
    this.#lineage = lineageOf(member.state);
    // This tells whether the timeline goes on, which must not wait for a destination that hangs.
    void this.#fetchPeerReports();
    void this.#work(async () => {
      await this.#removeScratch();
      saveSettings(dataDirectory, config.settings);
      await this.#ledger.save();
      const { clusterId } = this.#position();
      const listed = await this.#withWorker(SMALL_WORK, async (callWorker) => {
        await this.#checkVolume(callWorker);
        return callWorker(SHORT_TIMEOUT_MS, "prepare", config.destination, clusterId, this.#ledger.records);
      });
      await this.#noteListing(listed);
      await this.#checkEmptyStart(listed);
      const position = this.#position();
      const own = listed.filter((backup) => this.#isOwn(backup));
      const latest = latestOf(
        own.filter(({ name }) => this.#counts(name)),
        position,
      );
      if (latest !== null) this.#learn({ ...summaryOf(latest), ageMs: Math.max(0, position.nowMs - latest.timeMs) });
    }).then(() => this.#poll());
    this.#intervals.every(Math.min(POLL_INTERVAL_MS_MAX, config.everyMs / 4), () => void this.#poll());
    if (this.#continuous !== null)
      this.#intervals.every(INCREMENT_TICK_MS, () => this.#continuous!.tick(this.#dataObstacle()));
    if (kindOf(config.destination).isOnFileSystem) {
      this.#intervals.every(VOLUME_CHECK_INTERVAL_MS, () => this.#recheckVolume());
    }
  }

  /** Call when a graceful stop begins. Without --backup-continuous nothing is left to store, so this is {@link stop}. */
  async prepareStop(): Promise<void> {
    if (this.#continuous === null || !this.#isStarted) return this.stop();

    this.#continuous.prepareStop({
      askOthers: (onReport, done) => void this.#askWhileStopping(onReport).then(done),
      obstacle: () => this.#dataObstacle(),
      isBackingUp: () => this.#isConfirmed && this.#dataObstacle() === null,
      backUp: (done) => void this.#backUpWhileStopping().then(done),
    });
  }

  /**
   * Tries for a few seconds to store the last increment, and then stops. Call it after {@link prepareStop}, when the member
   * acknowledges no more writes and its database is still open.
   */
  async drain(): Promise<void> {
    const continuous = this.#continuous;
    const hasStopped = this.#stopping.signal.aborted;
    if (continuous !== null && !hasStopped) await new Promise<void>((resolve) => continuous.drain(resolve));
    await this.stop();
  }

  /** Aborts any running attempt. Resolves when its writes to the data directory have ended, and its temporary files are removed. */
  async stop(): Promise<void> {
    this.#continuous?.stop();
    this.#stopping.abort();
    this.#intervals.stop();
    this.#workers.stop();
    await this.#uploader?.settled();
    await Promise.all([this.#ledger.settled(), this.#timelines?.settled(), this.#removeScratch().catch(() => {})]);
  }

  /** Passes each report on as it arrives, so that a dead member does not delay the stop. */
  async #askWhileStopping(onReport: (report: PeerReport) => void): Promise<PolledQuorum> {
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

      const lacksTimeline = lacksOpenTimeline(this.#timelines?.records ?? [], backups.timelines);
      if (config.encryption === null || encrypts({ id, backups })) onReport({ ...backups, lacksTimeline });
    });
    await Promise.all(requests);
    return polledQuorum(membership, member.id, answers);
  }

  /** Waits for the initial listing, and for the change of leader that a stop may cause. The drain limits the time. */
  async #backUpWhileStopping(): Promise<void> {
    const { member } = this.#options;
    if (member.isLearner) return;

    while (!this.#stopping.signal.aborted && !member.isStopping) {
      const hasQuorum = await isUpToDate(member);
      const isIdle = this.#workingSinceMs === null && !this.#isFetchingReports;
      if (hasQuorum && isIdle) return this.#poll({ isFinal: true });
      await sleep(member.options.timers, STOP_RETRY_MS);
    }
  }

  report(): BackupsReport {
    const { destination, everyMs, settings } = this.#options.config;
    const nowMs = this.#nowMs();
    const last = this.#last;
    const failure = this.#failure ?? this.#volumeFailure;
    const obstacle = this.#obstacle();
    const seen = this.#lastListing;
    const workingSinceMs = this.#workingSinceMs;
    return {
      place: destination,
      everyMs,
      settings,
      watchedMs: nowMs - this.#startedMs,
      isReady:
        obstacle === null &&
        workingSinceMs === null &&
        this.#continuous?.isReady !== false &&
        nowMs >= this.#backoffUntilMs,
      ...(obstacle === null ? {} : { obstacle }),
      ...(workingSinceMs === null ? {} : { workingMs: nowMs - workingSinceMs }),
      ...(last === null ? {} : { last: { ...last.backup, ageMs: nowMs - last.atMs } }),
      ...(failure === null ? {} : { failure: { cause: failure.cause, ageMs: nowMs - failure.atMs } }),
      ...(this.#removalProblem === null ? {} : { removalProblem: this.#removalProblem }),
      ...(this.#withoutCa === undefined ? {} : { withoutCa: this.#withoutCa }),
      ...(this.#isOnOwnDisk ? { isOnOwnDisk: true } : {}),
      ...(this.#continuous === null ? {} : { continuous: this.#continuous.report(obstacle !== null) }),
      series: this.#ledger.records,
      earlierSeries: this.#ledger.earlierSeries,
      timelines: this.#timelines?.records,
      replaces: this.#lineage?.replaces,
      ...seen?.facts,
      ...(seen === null
        ? {}
        : { kept: { count: 0, sizeBytes: 0, isShared: false, ...seen.kept, ageMs: nowMs - seen.atMs } }),
    };
  }

  /** Returns the records that could not be read at the start, and still cannot. */
  retryReads(): UnreadableFile[] {
    const before = this.#timelines?.abandoned;
    const unreadable = this.#timelines?.retryRead() ?? [];

    const listing = this.#lastListing;
    if (listing !== null && this.#timelines?.abandoned !== before) this.#setListing(listing.listed, listing.atMs);
    return unreadable;
  }

  /** Lists the backups in the destination. Concurrent callers share one listing. */
  readonly list = (done: (listing: BackupListing) => void): void => {
    const { destination } = this.#options.config;
    this.#listing ??= this.#withWorker(SMALL_WORK, async (callWorker) => {
      await this.#checkVolume(callWorker);
      return callWorker(SHORT_TIMEOUT_MS, "list", destination);
    })
      .then(
        async (listed) => {
          await this.#noteListing(listed);
          return {
            place: destination,
            problem: "",
            backups: listed.map((backup) => ({ ...backup, isOwn: this.#isOwn(backup) })),
          };
        },
        (error: Error) => ({ place: destination, problem: error.message, backups: [] }),
      )
      .finally(() => {
        this.#listing = null;
      });
    void this.#listing.then(done);
  };

  /** The final poll of a stopping member waits neither for its turn nor for the end of a backoff. */
  async #poll({ isFinal } = { isFinal: false }): Promise<void> {
    const { config, member } = this.#options;
    const continuous = this.#continuous;
    const isDue = this.#last === null || this.#nowMs() - this.#last.atMs >= config.everyMs || continuous?.wantsReports;
    if (!isDue || this.#isFetchingReports || this.#workingSinceMs !== null || this.#stopping.signal.aborted) return;
    this.#isFetchingReports = true;
    const reported = await this.#fetchPeerReports();
    const others = config.encryption === null ? reported : reported.filter(encrypts);
    this.#isFetchingReports = false;
    const equals = continuous === null ? others : others.filter(({ backups }) => backups.continuous);
    for (const { backups } of equals) if (backups.last !== undefined) this.#learn(backups.last);
    continuous?.observe(
      equals.map(({ backups }) => backups),
      this.#last?.backup,
    );
    if (config.encryption === null) this.#notePlaintextObstacle(others);
    const id = idText(member.id);
    const next = nextBackupMember([...equals, { id, backups: this.report() }], continuous?.needsChain);
    const isAble = this.#dataObstacle() === null;
    const shouldBackUp = isFinal ? isAble && continuous?.needsChain : next === id;
    if (this.#stopping.signal.aborted || !shouldBackUp) return;
    await this.#work(() => this.#backUp());
  }

  #notePlaintextObstacle(others: readonly Candidate[]): void {
    const reason = plaintextObstacle(others, this.#reportOutcomes, this.#last?.backup.name);
    if (reason !== null && reason !== this.#plaintextObstacle)
      this.#options.log.warn("this member makes no backups", { reason });
    this.#plaintextObstacle = reason;
  }

  /** True if a backup of this name postpones this member's next backup. */
  #counts(name: string): boolean {
    return this.#options.config.encryption === null || isEncryptedName(name);
  }

  /**
   * Stores a listing of the backup destination, and asks the other members which backups they wrote. They are asked
   * after the listing, so that their responses include every listed backup that they made.
   */
  async #noteListing(listed: readonly Backup[]): Promise<void> {
    const atMs = this.#nowMs();
    await this.#fetchPeerReports();
    this.#setListing(listed, atMs);
  }

  #setListing(listed: readonly Backup[], atMs: number): void {
    const abandoned = this.#timelines?.abandoned ?? null;
    const lineage = this.#lineage;
    const hasOldDestination = lineage?.backups?.to === this.#options.config.destination;
    const facts = listingFactsOf(listed, {
      position: this.#position(),
      records: this.#ledger.records,
      earlierSeries: this.#ledger.earlierSeries,
      abandoned: abandoned === "unchecked" ? null : abandoned,
      recoveredMs: hasOldDestination ? lineage.atMs : null,
    });
    this.#lastListing = { listed, kept: this.#review(listed).kept, facts, atMs };
  }

  /** Once after an empty start, finds the backups that an earlier cluster has left among `listed`. */
  async #checkEmptyStart(listed: readonly Backup[]): Promise<void> {
    const timelines = this.#timelines!;
    if (timelines.abandoned !== "unchecked") return;

    const { destination } = this.#options.config;
    const { clusterId } = this.#position();
    const records = { series: this.#ledger.records, timelines: timelines.records };
    const find = (callWorker: CallWorker): Promise<AbandonedHistory | null> =>
      callWorker(SHORT_TIMEOUT_MS, "findAbandoned", destination, clusterId, records);

    const hasForeign = listed.some((backup) => !this.#isOwn(backup));
    timelines.abandoned = hasForeign ? await this.#withWorker(SMALL_WORK, find) : null;
    this.#setListing(listed, this.#nowMs());
    if (!this.#stopping.signal.aborted) await timelines.save();
  }

  #review(listed: readonly Backup[]): Review {
    const runningMs = this.#nowMs() - this.#startedMs;
    return review(listed, this.#ledger.records, this.#position(), this.#options.config, runningMs);
  }

  #isOwn(backup: Backup): boolean {
    return backup.clusterId === this.#position().clusterId && isRecorded(backup, this.#ledger.records);
  }

  /**
   * Fetches the other members' status reports, and adds the backups that they report to the ledger (this member's
   * record of which backups the cluster wrote). The result omits members that run etcd, lack
   * --backup-to, or do not respond.
   */
  async #fetchPeerReports(): Promise<Candidate[]> {
    const { member, client } = this.#options;
    const { membership } = member.state;
    const others = membership.members().filter(({ id }) => id !== member.id);
    const { answers } = await fanOut(others, (other) => client.report(other, membership.clusterId, REPORT_TIMEOUT_MS));
    const candidates = [...answers.values()].flatMap((answer) => {
      if (answer.kind !== "reported") return [];
      const { id, backups } = answer.report;
      return isValidReport(backups) ? [{ id, backups }] : [];
    });
    this.#reportOutcomes = others.map((other) => answers.get(other)?.kind);
    this.#hasAllReports = this.#reportOutcomes.every((kind) => kind === "reported");
    const news = candidates.filter(({ backups }) => this.#ledger.learn(backups.series));
    if (news.length > 0 && !this.#stopping.signal.aborted) {
      if (this.#lastListing !== null) this.#setListing(this.#lastListing.listed, this.#lastListing.atMs);
      // Ignore a failure to save the ledger (the file that records which backups this cluster wrote). The next backup
      // saves it again and reports the error.
      await this.#ledger.save().catch(() => {});
    }

    for (const { backups } of candidates) this.#timelines?.learn(backups.timelines);
    // Older records stay true, so a failure is left to the next backup or increment, which saves them again.
    if (!this.#stopping.signal.aborted) await this.#timelines?.save().catch(throwIfBroken);
    return candidates;
  }

  async #backUp(): Promise<void> {
    const { config, member, log } = this.#options;
    this.#isConfirmed = await isUpToDate(member);
    if (!this.#isConfirmed) {
      // No quorum has confirmed the read. That does not count as a failure, and the backoff lets another member try.
      this.#backoffUntilMs = this.#nowMs() + backoffMsAfter(1, config.everyMs);
      return;
    }
    const beganMs = this.#nowMs();
    const { backup, listed, removalProblem, caProblem } = await this.#attempt().catch((error: unknown) => {
      this.#continuous?.attempted(null);
      throw error;
    });
    this.#continuous?.attempted(backup);
    const tookMs = this.#nowMs() - beganMs;
    if (config.encryption === null && isEncryptedName(this.#last?.backup.name ?? "")) {
      log.warn("backups are unencrypted from this one on, because no member has --backup-encrypt-to", {
        name: backup.name,
      });
    }
    this.#last = { backup: summaryOf(backup), atMs: beganMs };
    this.#setListing(listed, this.#nowMs());
    this.#failure = null;
    this.#removalProblem = removalProblem?.slice(0, CAUSE_LENGTH_MAX) ?? null;
    this.#withoutCa =
      caProblem === null ? undefined : { name: backup.name, cause: caProblem.slice(0, CAUSE_LENGTH_MAX) };
    if (caProblem !== null) log.warn("this backup lacks the CA", { name: backup.name, error: caProblem });
    log.info("made a backup", {
      place: config.destination,
      name: backup.name,
      "total-bytes": backup.sizeBytes,
      "took-ms": tookMs,
    });
    // The listing at the start may have failed.
    await this.#checkEmptyStart(listed);
  }

  async #attempt(): Promise<AttemptResult> {
    assert(this.#isConfirmed, "a quorum has confirmed the state of a member that makes or deletes a backup");
    if (this.#options.config.encryption === null) return this.#attemptWith(null);
    await checkWritableInBackground(this.#scratch);
    await mkdir(this.#scratch, { recursive: true, mode: 0o700 });
    const plaintext = { descriptor: openUnlinked(this.#scratch), directory: this.#scratch };
    try {
      return await this.#attemptWith(plaintext);
    } finally {
      // Truncating frees the space even if a hung worker still has the file open.
      await truncate(plaintext).catch(() => {});
      close(plaintext.descriptor, () => {});
    }
  }

  #attemptWith(plaintext: UnlinkedTarget | null): Promise<AttemptResult> {
    const { config, member, log } = this.#options;
    return this.#withWorker(
      FULL_BACKUP,
      (callWorker, signal) =>
        attemptBackup({
          config,
          scratch: this.#scratch,
          callWorker,
          log,
          records: this.#ledger.records,
          position: () => this.#position(),
          checkVolume: () => this.#checkVolume(callWorker),
          review: (listed) => this.#review(listed),
          chain: this.#continuous ?? undefined,
          record: async (snapshot, listed) => {
            signal.throwIfAborted();
            const origin = await this.#timelines!.originOfBackup();
            return this.#ledger.add({ ...snapshot, origin }, config, listed, this.#hasAllReports);
          },
          capture: (path) => capture(member, plaintext ?? path, config.settings, signal),
          fitsTestRestore: () => this.#fitsTestRestore(),
          carriedCa: () => carriedCaOf(this.#ca),
        }),
      plaintext?.descriptor,
    );
  }

  /** After a failure the estimate is not trusted, because it may be what has failed. */
  async #fitsTestRestore(): Promise<boolean> {
    const hasLackedMemory = /not enough memory|when memory runs out/.test(this.#failure?.cause ?? "");
    return !hasLackedMemory && this.#memory.fitsTestRestore(this.#options.member.state.store.index.memoryBytes());
  }

  async #checkVolume(callWorker: CallWorker): Promise<void> {
    const { config, dataDirectory } = this.#options;
    try {
      // The worker records the volume in the data directory.
      await checkWritableInBackground(dataDirectory);
      this.#isOnOwnDisk = await callWorker(SHORT_TIMEOUT_MS, "checkVolume", config.destination, resolve(dataDirectory));
      // From now on the worker writes only while the directory that it has found stays, so that must be the member's.
      await checkWritableInBackground(dataDirectory);
      this.#volumeFailure = null;
    } catch (error) {
      const cause = (error as Error).message.slice(0, CAUSE_LENGTH_MAX);
      this.#volumeFailure = { cause, atMs: this.#volumeFailure?.atMs ?? this.#nowMs() };
      throw error;
    }
  }

  /** The next backup may be a day away, and status would vouch until then for backups on a volume that is gone. */
  #recheckVolume(): void {
    if (this.#workingSinceMs !== null || (this.#isOnOwnDisk && this.#volumeFailure === null)) return;
    this.#withWorker(SMALL_WORK, (callWorker) => this.#checkVolume(callWorker)).catch(throwIfBroken);
  }

  #withWorker<Result>(
    need: MemoryNeed,
    work: (callWorker: CallWorker, signal: AbortSignal) => Promise<Result>,
    sharedDescriptor?: number,
  ): Promise<Result> {
    return this.#memory.run(need, this.#stopping.signal, (signal) =>
      this.#workers.with((callWorker) => work(callWorker, signal), signal, sharedDescriptor),
    );
  }

  /** Runs `work`, and records and logs its failure. Rejects only for a broken invariant. */
  async #work(work: () => Promise<void>): Promise<void> {
    const { config, log } = this.#options;
    this.#workingSinceMs = this.#nowMs();
    try {
      await work();
    } catch (error) {
      throwIfBroken(error);
      if (this.#stopping.signal.aborted) return;
      const cause = (error as Error).message.slice(0, CAUSE_LENGTH_MAX);
      this.#failureCount++;
      this.#failure = { cause, count: (this.#failure?.count ?? 0) + 1, atMs: this.#nowMs() };
      this.#backoffUntilMs = this.#failure.atMs + backoffMsAfter(this.#failure.count, config.everyMs);
      log.warn("failed to make a backup", { place: config.destination, error: cause });
    } finally {
      this.#workingSinceMs = null;
      this.#isConfirmed = false;
    }
  }

  /**
   * Stores which backup is the cluster's latest. If that backup is already known, its stored time is not updated.
   * Otherwise members that report the backup to each other would keep resetting its age.
   */
  #learn({ ageMs, ...backup }: LastBackup): void {
    if (!this.#counts(backup.name)) return;
    const atMs = this.#nowMs() - ageMs;
    if (this.#last === null || (backup.name !== this.#last.backup.name && atMs > this.#last.atMs))
      this.#last = { backup, atMs };
  }

  #obstacle(): string | null {
    const { consensus, isLearner } = this.#options.member;
    if (!this.#isStarted) return "it is starting";
    if (isLearner) return "it is a learner";
    if (consensus.leader === NO_NODE) return "it knows no leader";
    if (consensus.commitIndex - consensus.appliedIndex > FAR_BEHIND_ENTRIES) return "it is lagging";
    return this.#dataObstacle();
  }

  /** Returns why this member's data must not be stored, however current it is, or null. */
  #dataObstacle(): string | null {
    const { id, state } = this.#options.member;
    if (state.corruption.text !== null) return "its database is corrupt";
    const isCorrupt = state.alarms.list(AlarmType.CORRUPT).some(({ memberId }) => memberId === id);
    return isCorrupt ? "its data differ from the others'" : this.#plaintextObstacle;
  }

  #position(): ClusterPosition {
    const { state, options } = this.#options.member;
    return {
      clusterId: idText(state.membership.clusterId),
      revision: state.store.revision,
      nowMs: options.clock.wallMs(),
    };
  }

  async #removeScratch(): Promise<void> {
    await checkWritableInBackground(this.#scratch);
    await rm(this.#scratch, { recursive: true, force: true, maxRetries: 2 });
  }

  #nowMs(): number {
    return Math.round(this.#options.member.options.clock.monotonicMs());
  }
}

function summaryOf({ name, timeMs, revision }: Backup): Omit<LastBackup, "ageMs"> {
  return { name, timeMs, revision };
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
