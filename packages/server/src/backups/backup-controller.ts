/**
 * Schedules the backups of a member with --backup-to. At startup the member lists the destination to find the latest
 * backup. When that backup is one interval old, the member polls the other members. It then does one of three things:
 * it learns of a newer backup, waits for the member that is next in turn (schedule.ts), or makes the backup itself
 * (full-backups.ts). backup-records.ts keeps what it learns.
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
import { AlarmType } from "@quorate/api";
import { latestOf } from "@quorate/backups/catalog/retention";
import { type Backup, isEncryptedName } from "@quorate/backups/format/backup-names";
import { CHAIN_LIMITS } from "@quorate/backups/writing/chain-writer";
import { ContinuousBackup } from "@quorate/backups/writing/continuous-backup";
import {
  backoffMsAfter,
  type Candidate,
  encrypts,
  nextBackupMember,
  plaintextObstacle,
} from "@quorate/backups/writing/schedule";
import { type BackupsReport, FAR_BEHIND_ENTRIES, type LastBackup, type UnreadableFile } from "@quorate/health";
import { saveSettings } from "@quorate/host/backups/settings-file";
import { kindOf } from "@quorate/host/config/destination-kinds";
import { readMemorySync } from "@quorate/host/system/memory-gauge";
import type { BackupListing } from "@quorate/member";
import { idText } from "@quorate/membership";
import { assert, Intervals, sleep, throwIfBroken } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import { type AttemptResult, SHORT_TIMEOUT_MS } from "./backup-attempt.ts";
import { type BackupOptions, CAUSE_LENGTH_MAX, monotonicMs } from "./backup-options.ts";
import { BackupRecords } from "./backup-records.ts";
import { DestinationAccess } from "./destination-access.ts";
import { FullBackups } from "./full-backups.ts";
import { IncrementUploader } from "./increment-uploader.ts";
import { SMALL_WORK } from "./memory-guard.ts";
import { isUpToDate } from "./snapshot-capture.ts";

const POLL_INTERVAL_MS_MAX = 2000;
const VOLUME_CHECK_INTERVAL_MS = 60_000;
const STOP_RETRY_MS = 25;
const INCREMENT_TICK_MS = 500;
/** An upload to S3 holds an increment in memory, so in a small container they end at this share of the limit. */
const INCREMENT_SHARE_OF_MEMORY = 1 / 64;

export class BackupController {
  readonly #options: BackupOptions;
  readonly #access: DestinationAccess;
  readonly #records: BackupRecords;
  readonly #fullBackups: FullBackups;
  readonly #continuous: ContinuousBackup | null;
  readonly #intervals: Intervals;
  readonly #stopping = new AbortController();
  readonly #startedMs: number;
  #last: { readonly backup: Omit<LastBackup, "ageMs">; readonly atMs: number } | null = null;
  #failure: { readonly cause: string; readonly count: number; readonly atMs: number } | null = null;
  #removalProblem: string | null = null;
  #withoutCa: BackupsReport["withoutCa"];
  /** Why this member must not make unencrypted backups, as of the latest poll. */
  #plaintextObstacle: string | null = null;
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

  constructor(options: BackupOptions) {
    const { timers } = options.member.options;
    this.#options = options;
    this.#access = new DestinationAccess(options, this.#stopping.signal);
    this.#records = new BackupRecords(options, this.#access, this.#stopping.signal);
    this.#fullBackups = new FullBackups(options, this.#access, this.#records);
    this.#intervals = new Intervals(timers);
    this.#startedMs = monotonicMs(this.#options);
    const { continuousMs: everyMs, everyMs: backupEveryMs } = options.config;
    const newChainId = (): string => randomBytes(4).toString("hex");
    const openUploader = (): IncrementUploader => {
      this.#uploader = new IncrementUploader({
        config: options.config,
        scratch: this.#fullBackups.scratch,
        saveTimelines: () => this.#records.timelines!.save(),
        withWorker: (work, descriptor) => this.#access.withWorker(SMALL_WORK, work, descriptor),
        checkVolume: (callWorker) => this.#access.checkVolume(callWorker),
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
    const { config, dataDirectory } = this.#options;
    this.#isStarted = true;
    this.#records.start();
    void this.#work(async () => {
      await this.#fullBackups.removeScratch();
      saveSettings(dataDirectory, config.settings);
      await this.#records.ledger.save();
      const { clusterId } = this.#records.position();
      const listed = await this.#access.withWorker(SMALL_WORK, async (callWorker) => {
        await this.#access.checkVolume(callWorker);
        return callWorker(SHORT_TIMEOUT_MS, "prepare", config.destination, clusterId, this.#records.ledger.records);
      });
      await this.#records.noteListing(listed);
      await this.#records.checkEmptyStart(listed);
      const position = this.#records.position();
      const own = listed.filter((backup) => this.#records.isOwn(backup));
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
      this.#intervals.every(VOLUME_CHECK_INTERVAL_MS, () => {
        if (this.#workingSinceMs === null) this.#access.recheckVolume();
      });
    }
  }

  /** Call when a graceful stop begins. Without --backup-continuous nothing is left to store, so this is {@link stop}. */
  async prepareStop(): Promise<void> {
    if (this.#continuous === null || !this.#isStarted) return this.stop();

    this.#continuous.prepareStop({
      askOthers: (onReport, done) => void this.#records.askWhileStopping(onReport).then(done),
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
    this.#access.stop();
    await this.#uploader?.settled();
    await Promise.all([this.#records.settled(), this.#fullBackups.removeScratch().catch(() => {})]);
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
    const nowMs = monotonicMs(this.#options);
    const last = this.#last;
    const failure = this.#failure ?? this.#access.volumeFailure;
    const obstacle = this.#obstacle();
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
      ...(this.#access.isOnOwnDisk ? { isOnOwnDisk: true } : {}),
      ...(this.#continuous === null ? {} : { continuous: this.#continuous.report(obstacle !== null) }),
      ...this.#records.report(),
    };
  }

  /** Returns the records that could not be read at the start, and still cannot. */
  retryReads(): UnreadableFile[] {
    return this.#records.retryReads();
  }

  /** Lists the backups in the destination. Concurrent callers share one listing. */
  readonly list = (done: (listing: BackupListing) => void): void => this.#records.list(done);

  /** The final poll of a stopping member waits neither for its turn nor for the end of a backoff. */
  async #poll({ isFinal } = { isFinal: false }): Promise<void> {
    const { config, member } = this.#options;
    const continuous = this.#continuous;
    const isDue =
      this.#last === null || monotonicMs(this.#options) - this.#last.atMs >= config.everyMs || continuous?.wantsReports;
    if (!isDue || this.#isFetchingReports || this.#workingSinceMs !== null || this.#stopping.signal.aborted) return;
    this.#isFetchingReports = true;
    const reported = await this.#records.fetchPeerReports();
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
    const reason = plaintextObstacle(others, this.#records.reportOutcomes, this.#last?.backup.name);
    if (reason !== null && reason !== this.#plaintextObstacle)
      this.#options.log.warn("this member makes no backups", { reason });
    this.#plaintextObstacle = reason;
  }

  /** True if a backup of this name postpones this member's next backup. */
  #counts(name: string): boolean {
    return this.#options.config.encryption === null || isEncryptedName(name);
  }

  async #backUp(): Promise<void> {
    const { config, member, log } = this.#options;
    this.#isConfirmed = await isUpToDate(member);
    if (!this.#isConfirmed) {
      // No quorum has confirmed the read. That does not count as a failure, and the backoff lets another member try.
      this.#backoffUntilMs = monotonicMs(this.#options) + backoffMsAfter(1, config.everyMs);
      return;
    }
    const beganMs = monotonicMs(this.#options);
    const { backup, listed, removalProblem, caProblem } = await this.#attempt().catch((error: unknown) => {
      this.#continuous?.attempted(null);
      throw error;
    });
    this.#continuous?.attempted(backup);
    const tookMs = monotonicMs(this.#options) - beganMs;
    if (config.encryption === null && isEncryptedName(this.#last?.backup.name ?? "")) {
      log.warn("backups are unencrypted from this one on, because no member has --backup-encrypt-to", {
        name: backup.name,
      });
    }
    this.#last = { backup: summaryOf(backup), atMs: beganMs };
    this.#records.setListing(listed, monotonicMs(this.#options));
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
    await this.#records.checkEmptyStart(listed);
  }

  #attempt(): Promise<AttemptResult> {
    assert(this.#isConfirmed, "a quorum has confirmed the state of a member that makes or deletes a backup");
    return this.#fullBackups.attempt({ chain: this.#continuous ?? undefined, lastFailure: this.#failure?.cause });
  }

  /** Runs `work`, and records and logs its failure. Rejects only for a broken invariant. */
  async #work(work: () => Promise<void>): Promise<void> {
    const { config, log } = this.#options;
    this.#workingSinceMs = monotonicMs(this.#options);
    try {
      await work();
    } catch (error) {
      throwIfBroken(error);
      if (this.#stopping.signal.aborted) return;
      const cause = (error as Error).message.slice(0, CAUSE_LENGTH_MAX);
      this.#failureCount++;
      this.#failure = { cause, count: (this.#failure?.count ?? 0) + 1, atMs: monotonicMs(this.#options) };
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
    const atMs = monotonicMs(this.#options) - ageMs;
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
}

function summaryOf({ name, timeMs, revision }: Backup): Omit<LastBackup, "ageMs"> {
  return { name, timeMs, revision };
}
