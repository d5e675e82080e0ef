/**
 * Continuous backup in the runs "c42". Each member runs the real ContinuousBackup against a destination in memory that
 * is slow, fails, and loses responses. Only the scheduling of full backups is a stand-in. At the end, the real readers
 * restore random revisions, which must equal the reference history, and none that was stored may be refused.
 */

import { type Catalog, catalogOf } from "@quorate/backups/catalog/catalog";
import { refusalLines } from "@quorate/backups/catalog/explanations";
import type { OwnCluster } from "@quorate/backups/catalog/own-cluster";
import { planReading } from "@quorate/backups/catalog/reading-plan";
import { planRestore } from "@quorate/backups/catalog/restore-plan";
import { type Backup, backupName } from "@quorate/backups/format/backup-names";
import { incrementName, incrementOf, linkText } from "@quorate/backups/format/increment-names";
import type { BackupFiles } from "@quorate/backups/reading/backup-files";
import { visitRevisions } from "@quorate/backups/reading/past-revisions";
import { storeAt } from "@quorate/backups/reading/past-store";
import { listingOf } from "@quorate/backups/testing/listing";
import { ContinuousBackup, type Uploader } from "@quorate/backups/writing/continuous-backup";
import type { PeerReport, PolledQuorum } from "@quorate/backups/writing/drain";
import { Timelines } from "@quorate/backups/writing/timelines";
import type { TimelineRecord } from "@quorate/health";
import {
  encodeMetadataRows,
  type Storage,
  StorageCorruptError,
  writeDatabase,
  writeTrailerSection,
} from "@quorate/mvcc";
import { silentLog } from "@quorate/platform";
import { type Actor, Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { EqualState } from "../oracles/equal-state.ts";
import {
  describeEvents,
  isSameEvent,
  isSameList,
  type KeyEvent,
  keyStateOf,
  textOf,
} from "../oracles/revision-ledger.ts";
import { differenceOfKeys, keysOf, openSnapshot } from "./snapshot-file.ts";

const RESTORES = 12;
const CAPTURE_ELECTIONS_MAX = 5;

export class ContinuousBackups extends Checker<Cluster> implements Actor {
  protected readonly oracle = "nothing-lost";
  readonly #equalState: EqualState;
  readonly #rng: Prng;
  readonly #members = new Map<SimNode, ContinuousBackup>();
  readonly #backups: (Backup & { readonly file: Buffer; readonly atMs: number })[] = [];
  readonly #increments = new Map<string, Buffer>();
  /** The revisions that a member has reported as stored, as the ranges from each base on. */
  readonly #promised = new Map<string, { first: number; last: number }>();
  readonly #working = new Set<SimNode>();
  /** The timelines of the running members that have caught up, and the records that each member has saved. */
  readonly #timelines = new Map<SimNode, Timelines>();
  readonly #saved = new Map<SimNode, TimelineRecord[]>();
  #awayUntilMs = 0;

  constructor(cluster: Cluster, equalState: EqualState) {
    super(cluster);
    this.#equalState = equalState;
    this.#rng = this.sim.prngs.get("continuous backup");
    const { electionMs } = this.sim.config;
    this.sim.every("destination", 8 * electionMs, (rng) => {
      this.#awayUntilMs = this.sim.time.nowMs + rng.between(0, 6 * electionMs);
    });
  }

  started(node: SimNode): void {
    if (node.isObserver) return;
    const { config, prngs } = this.sim;
    const { electionMs } = config;
    const limits = {
      incrementBytes: prngs.parameter("increment bytes", [500, 5000, 1e9]),
      sliceBytes: prngs.parameter("increment slices", [1, 1000, 1e6]),
      journalBytes: prngs.parameter("increment journal", [5000, 1e9, 1e9]),
      stalledMs: 3 * electionMs,
    };
    const backupEveryMs = prngs.parameter("full backups", [3, 10, 1000]) * electionMs;
    const warnings: string[] = [];
    const log = { ...silentLog, warn: (message: string) => void warnings.push(message) };
    const continuous: ContinuousBackup = new ContinuousBackup({
      everyMs: electionMs / 2,
      backupEveryMs,
      member: node.member,
      log,
      limits,
      newChainId: () => (0x10000000 + this.#rng.below(2 ** 30)).toString(16),
      openUploader: () => this.#uploaderOf(node, () => this.#runs(node, continuous)),
    });
    this.#members.set(node, continuous);
    node.drainBackups = (done) => this.#drain(node, continuous, warnings, done);
    const tick = (): void => {
      if (!this.#runs(node, continuous)) return;
      continuous.tick();
      this.#poll(node, continuous, backupEveryMs);
      node.process.after(electionMs / 4, tick);
    };
    node.process.after(electionMs / 4, tick);
  }

  /** Stops a member's part gracefully. Unless a running member has responded, it must store what it has applied, or warn. */
  #drain(node: SimNode, continuous: ContinuousBackup, warnings: readonly string[], done: () => void): void {
    if (!this.#runs(node, continuous)) return done();

    const { state } = node.member;
    const { revision } = state.store;
    let mayRelyOnAnother = false;
    const respond = (onReport: (report: PeerReport) => void): PolledQuorum => {
      let respondingCount = 0;
      let runningCount = 0;
      for (const [other, each] of this.#members) {
        if (other === node || other.process.isSuspended || other.member.isStopping) continue;

        const report = each.report(false);
        const isWriter = continuous.report(false).stopping === "storing";
        if (report.stopping === undefined && !isWriter) mayRelyOnAnother = true;
        respondingCount++;
        if (report.stopping === undefined) runningCount++;
        onReport({ continuous: report });
      }

      const half = state.membership.members().length / 2;
      return { holdsNow: respondingCount + 1 > half, outlastsStop: runningCount > half };
    };

    continuous.prepareStop({
      obstacle: () => state.corruption.text,
      isBackingUp: () => this.#working.has(node),
      backUp: (attempted) => {
        const hasCaughtUp = this.#timelines.has(node);
        if (hasCaughtUp) this.#backUp(node, continuous, attempted);
        else attempted();
      },
      askOthers: (onReport, asked) => {
        node.process.after(this.#rng.between(0, 20), () => asked(respond(onReport)));
      },
    });

    const storedRevision = (): number =>
      Math.max(1, ...this.#backups.map((backup) => backup.revision), ...this.#incrementEnds());
    const wasStored = storedRevision() >= revision;
    continuous.drain(() => {
      const isStored = storedRevision() >= revision;
      const hasWarned = warnings.some((message) => message.startsWith("the last changes"));
      if (!isStored && !hasWarned && !mayRelyOnAnother)
        this.fail("a stop stores the last increment, or warns", `${node.name} at revision ${revision}`);
      if (isStored && !wasStored) this.sim.count("lastIncrementsStored");

      this.ended(node);
      done();
    });
  }

  /** Returns the last revision of each stored increment whose chain has a full backup. */
  #incrementEnds(): number[] {
    const increments = [...this.#increments.keys()].map((name) => incrementOf(name)!);
    return increments.filter(({ chain }) => this.#promised.has(chain)).map(({ revision }) => revision);
  }

  /** Stops the member's part if the member or the run is stopping. */
  #runs(node: SimNode, continuous: ContinuousBackup): boolean {
    if (this.#members.get(node) !== continuous) return false;
    const isOpen = node.state === "up" || node.state === "stopping";
    if (this.sim.phase !== "stopped" && isOpen && !node.member.isStopping) return true;
    continuous.stop();
    this.ended(node);
    return false;
  }

  ended(node: SimNode): void {
    this.#members.delete(node);
    this.#timelines.delete(node);
    this.#working.delete(node);
  }

  async verifyLater(): Promise<void> {
    const { ledger } = this.cluster;
    if (this.#backups.length === 0) return;

    const increments = this.#increments;
    const listing = listingOf(
      "/backups",
      this.#backups,
      [...increments.keys()].map((name) => ({ name })),
    );
    const catalog = catalogOf({ sources: [listing], cluster: this.#ownCluster() });
    const files: BackupFiles = {
      open: async ({ name }) => sourceOf(this.#backups.find((each) => each.name === name)!.file),
      async *load(wanted) {
        for (const { name } of wanted) yield () => increments.get(name)!;
      },
    };
    const first = Math.min(...this.#backups.map(({ revision }) => revision));
    const ofFilesAlone = catalogOf({ sources: [listing], cluster: null });
    for (let i = 0; i < RESTORES; i++) {
      const revision = first + this.#rng.below(ledger.revision - first + 1);
      const alone = planRestore(ofFilesAlone, { revision });
      const needsRecords = alone.kind === "refusal" && alone.cause.kind === "ambiguous";
      await this.#restore(needsRecords ? catalog : ofFilesAlone, files, revision);
    }

    const found = new Map<number, KeyEvent[]>();
    const plan = planReading(catalog);
    if (plan.kind === "refusal")
      return this.fail("the backups of one cluster are one history", refusalLines(plan).join(" "));
    const read = await visitRevisions(plan, {}, files, (record) => {
      const event = { key: textOf(record.key), state: record.createRevision === 0 ? null : keyStateOf(record) };
      found.set(record.modRevision, [...(found.get(record.modRevision) ?? []), event]);
    });
    for (let revision = read.compactRevision + 1; revision <= read.revision; revision++) {
      const [own, expected] = [found.get(revision) ?? [], ledger.change(revision)?.events ?? []];
      if (read.gaps.some(({ after, until }) => after < revision && revision <= until)) this.sim.count("incrementGaps");
      else if (!isSameList(own, expected, isSameEvent))
        this.fail(
          "backups have each revision once",
          `${revision}: ${describeEvents(own)}, expected ${describeEvents(expected)}`,
        );
    }
  }

  /** After a crash of all members, only their records may tell that the writer's last increments were not undone. */
  #ownCluster(): OwnCluster {
    const { clusterId } = this.#backups[0]!;
    const saved = [...this.#saved.values()].map((timelines) => ({ timelines }));
    return { clusterId, replaces: [], members: [], silent: [], saved, isSharedByAll: () => true };
  }

  async #restore(catalog: Catalog, files: BackupFiles, revision: number): Promise<void> {
    const { ledger } = this.cluster;
    const plan = planRestore(catalog, { revision });
    const store = plan.kind === "plan" ? await storeAt(plan, files) : plan;
    if (store.kind === "refusal") {
      if ([...this.#promised.values()].some(({ first, last }) => first <= revision && revision <= last))
        this.fail(
          "a revision that was reported as stored can be restored",
          `${revision}: ${refusalLines(store).join(" ")}`,
        );
      return this.sim.count("momentsRefused");
    }
    const state = openSnapshot(bytesOf((sink) => store.write(sink)));
    const keys = state.store.revision === revision ? keysOf(state.store) : [];
    const difference = differenceOfKeys(keys, ledger.keysAt(revision));
    if (difference !== null) this.fail("a restored moment has the keys of its revision", `${revision} ${difference}`);
    const orphan = keys.find(({ lease }) => lease !== 0n && !state.lessor.exists(lease));
    if (orphan !== undefined) this.fail("a restored key has its lease", `${orphan.key} at revision ${revision}`);
    const isFromIncrements = revision > store.backup.revision;
    this.sim.count(isFromIncrements ? "momentsRestored" : "momentsFromBackups");
    if (isFromIncrements) this.#equalState.compareLeasesAndUsers(state, ledger.change(revision)!.index);
  }

  #poll(node: SimNode, continuous: ContinuousBackup, backupEveryMs: number): void {
    const { time } = this.sim;
    const last = this.#backups.at(-1);
    if (node.machine.isReady) this.#exchangeTimelines(node);
    if (continuous.wantsReports) {
      const others = [...this.#members].filter(
        ([other]) => other !== node && other.state === "up" && !other.process.isSuspended && !this.#rng.oneIn(6),
      );
      continuous.observe(
        others.map(([, each]) => ({ continuous: each.report(false) })),
        last,
      );
    }
    const isDue = continuous.needsChain || time.nowMs - (last?.atMs ?? 0) >= backupEveryMs;
    const isBusy = this.#working.has(node) || (this.#working.size > 0 && !this.#rng.oneIn(10));
    if (!isDue || isBusy || !continuous.isReady || time.nowMs < this.#awayUntilMs || !node.machine.isReady) return;
    this.#backUp(node, continuous);
  }

  #backUp(node: SimNode, continuous: ContinuousBackup, done?: () => void): void {
    const { time, config } = this.sim;
    this.#working.add(node);
    const link = continuous.link();
    const { state, options } = node.member;
    let isOver = false;
    const end = (backup: Backup | null): void => {
      if (isOver || !this.#runs(node, continuous)) return;
      isOver = true;
      this.#working.delete(node);
      continuous.attempted(backup);
      done?.();
    };
    node.process.after(CAPTURE_ELECTIONS_MAX * config.electionMs, () => end(null));
    state.whenFlushed(() => {
      const captured = isOver || node.member.isStopping ? null : capture(state.backend.storage, linkText(link));
      if (captured === null) return end(null);
      const clusterId = state.membership.clusterId.toString(16);
      const origin = this.#originOfBackup(node);
      const backup = { ...captured, clusterId, series: "5e71e500", link, origin, sizeBytes: 0 };
      node.process.after(this.#rng.between(0, config.electionMs), () => {
        if (isOver || !this.#runs(node, continuous)) return;
        continuous.claimed(link);
        node.process.after(this.#rng.between(0, config.electionMs), () => {
          if (isOver || time.nowMs < this.#awayUntilMs) return end(null);
          let timeMs = Math.floor(options.clock.wallMs());
          while (this.#backups.some(({ name }) => name === backupName({ ...backup, timeMs }))) timeMs += 1000;
          const stored = { ...backup, name: backupName({ ...backup, timeMs }), timeMs, atMs: time.nowMs };
          this.#backups.push(stored);
          if (!this.#promised.has(link.chain))
            this.#promised.set(link.chain, { first: backup.revision, last: backup.revision });
          end(stored);
        });
      });
    });
  }

  #exchangeTimelines(node: SimNode): void {
    const { revision } = node.member.state.store;
    const saved = this.#saved.get(node) ?? [];
    const timelines = this.#timelines.get(node) ?? new Timelines({ saved, revision, beganEmpty: revision === 1 });
    this.#timelines.set(node, timelines);

    for (const [other, each] of this.#timelines) {
      if (other.state === "up" && !other.process.isSuspended)
        timelines.learn(each.recordsAt(other.member.state.store.revision));
    }
    this.#saveTimelines(node);
  }

  #originOfBackup(node: SimNode): Backup["origin"] {
    const newId = (): string => (0x10000000 + this.sim.prngs.get("timelines").below(2 ** 30)).toString(16);
    const origin = this.#timelines.get(node)?.originAt(node.member.state.store.revision, [], newId);
    this.#saveTimelines(node);
    return origin;
  }

  #saveTimelines(node: SimNode): void {
    const timelines = this.#timelines.get(node);
    if (timelines !== undefined) this.#saved.set(node, timelines.recordsAt(node.member.state.store.revision));
  }

  #uploaderOf(node: SimNode, runs: () => boolean): Uploader {
    const { process } = node;
    const { time, config } = this.sim;
    let body = Buffer.alloc(0);
    return {
      spool: (slice, position, done) => {
        process.after(this.#rng.between(0, 2), () => {
          if (!runs()) return;
          body = Buffer.concat([body.subarray(0, position), slice]);
          done(this.#rng.oneIn(300) ? new Error("no space left") : null);
        });
      },
      store: ({ increment }, _baseName, done) => {
        process.after(this.#rng.between(0, config.electionMs / 2), () => {
          if (!runs()) return;
          if (time.nowMs < this.#awayUntilMs) return done(new Error("the destination is away"));
          this.#saveTimelines(node);
          this.#increments.set(incrementName(increment, false), body);
          if (this.#rng.oneIn(15)) return done(new Error("the response was lost"));
          const promised = this.#promised.get(increment.chain);
          if (promised !== undefined) promised.last = Math.max(promised.last, increment.revision);
          this.sim.count("incrementsStored");
          done(null);
        });
      },
      close: () => this.sim.count("chainsEnded"),
    };
  }
}

/** Returns a full backup of what `storage` has committed, or null if that is corrupt. */
function capture(storage: Storage, link: string): { file: Buffer; revision: number } | null {
  let revision = 0;
  try {
    const file = bytesOf((sink) => {
      const written = writeDatabase(storage, sink, () => {});
      const stamps = encodeMetadataRows((visit) => storage.scan("stamps", visit));
      revision = written.revision;
      return writeTrailerSection(
        sink,
        writeTrailerSection(sink, written.sizeBytes, "stamps", stamps),
        "chain",
        Buffer.from(link),
      );
    });
    return { file, revision };
  } catch (error) {
    if (error instanceof StorageCorruptError) return null;
    throw error;
  }
}

type Sink = Parameters<typeof writeDatabase>[1];

/** Returns the file that `write` writes, whose size it returns. */
export function bytesOf(write: (sink: Sink) => number): Buffer {
  const parts: [position: number, bytes: Buffer][] = [];
  const file = Buffer.alloc(
    write({ write: (from, start, end, at) => parts.push([at, Buffer.from(from.subarray(start, end))]) }),
  );
  for (const [position, bytes] of parts) bytes.copy(file, position);
  return file;
}

export function sourceOf(file: Buffer): Awaited<ReturnType<BackupFiles["open"]>> {
  return { sizeBytes: () => file.length, read: (into, length, at) => file.copy(into, 0, at, at + length) };
}
