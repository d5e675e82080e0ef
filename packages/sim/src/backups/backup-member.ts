/** A running member of a backup run. It drives the real records and retention as server/src/backups/backup-controller.ts does. */
import { review } from "@quorate/backups/catalog/expiry";
import { type ListingFacts, listingFactsOf } from "@quorate/backups/catalog/listing-facts";
import { checkedOrigin, isRecorded, merged, seriesToContinue } from "@quorate/backups/catalog/ownership";
import { type ClusterPosition, latestOf } from "@quorate/backups/catalog/retention";
import { type Backup, backupName } from "@quorate/backups/format/backup-names";
import { type ChainLink, incrementName } from "@quorate/backups/format/increment-names";
import { Timelines } from "@quorate/backups/writing/timelines";
import type { BackupSeries, BackupsReport, TimelineRecord } from "@quorate/health";
import type { Destination } from "./destination.ts";
import type { World } from "./world.ts";
import { encodeBackup, encodeIncrement, revisionOf, type Write } from "./writes.ts";

/** A backup, or an increment with the revisions after `afterRevision`. */
export interface StoredFile {
  readonly name: string;
  readonly destination: Destination;
  /** The ID of the timeline that its writer had open. */
  readonly timeline: string | undefined;
  readonly afterRevision: number;
  readonly revision: number;
}

/** The replicated state, and the truth about its backups. The arrays are replaced, so a shallow copy is a snapshot. */
export interface ClusterData {
  readonly clusterId: string;
  /** The clusters that this one has replaced, the latest first. */
  readonly replaced: readonly ClusterData[];
  /** The revision with which it has begun. */
  readonly firstRevision: number;
  writes: readonly Write[];
  compactRevision: number;
  /** All files that were stored on the way to this state, including deleted ones. */
  stored: readonly StoredFile[];
}

export interface SavedRecords {
  readonly series: readonly BackupSeries[];
  readonly timelines?: readonly TimelineRecord[] | undefined;
}

export interface Machine {
  readonly name: string;
  readonly destination: Destination;
  clockErrorMs: number;
  hasOldRelease: boolean;
  saved: SavedRecords;
  member: BackupMember | null;
}

export class BackupMember {
  /** The revision at which it is stuck while it lags; otherwise null. */
  stuckRevision: number | null = null;
  /** The next increment that it will write; null unless it is the writer. */
  chain: { readonly link: ChainLink; readonly afterRevision: number } | null = null;
  readonly #world: World;
  readonly #machine: Machine;
  readonly #data: ClusterData;
  readonly #timelines: Timelines | null;
  readonly #startedMs: number;
  #last: { readonly backup: Backup; readonly atMs: number } | null = null;
  #storedRevision = 0;
  #facts: ListingFacts = {};

  constructor(world: World, machine: Machine, data: ClusterData, peers: readonly BackupMember[]) {
    this.#world = world;
    this.#machine = machine;
    this.#data = data;
    this.#startedMs = world.tick();

    const saved = machine.saved.timelines;
    const revision = this.#revision;
    const beganEmpty = saved === undefined && revision === 1;
    this.#timelines = machine.hasOldRelease ? null : new Timelines({ saved: saved ?? [], revision, beganEmpty });
    this.poll(peers);

    const position = this.#positionAt(this.#startedMs);
    const latest = latestOf(
      this.list().filter(({ isOwn }) => isOwn),
      position,
    );
    if (latest !== null) this.#learn(latest, this.#startedMs - Math.max(0, position.nowMs - latest.timeMs));
  }

  isDueAt(nowMs: number): boolean {
    return this.#last === null || nowMs - this.#last.atMs >= this.#world.features.policy.everyMs;
  }

  /** True if its records cover a file. */
  vouchesFor(file: StoredFile): boolean {
    const records = this.#timelines?.recordsAt(Infinity) ?? [];
    return records.some(({ id, revision }) => id === file.timeline && revision >= file.revision);
  }

  poll(peers: readonly BackupMember[]): void {
    let { series } = this.#machine.saved;
    for (const peer of peers) {
      series = merged(series, peer.#machine.saved.series);
      this.#timelines?.learn(peer.#timelines?.recordsAt(peer.#revision));
      this.#storedRevision = Math.max(this.#storedRevision, peer.#storedRevision);
      if (peer.#last !== null) this.#learn(peer.#last.backup, peer.#last.atMs);
    }
    this.#save(series);
  }

  list(): (Backup & { isOwn: boolean })[] {
    const { destination, saved, hasOldRelease } = this.#machine;
    const listed = destination.backups();
    const position = this.#positionAt(this.#world.tick());
    const lister = { position, records: saved.series, abandoned: null, recoveredMs: null };
    if (!hasOldRelease) this.#facts = listingFactsOf(listed, lister);

    const isOwn = (backup: Backup): boolean =>
      backup.clusterId === position.clusterId && isRecorded(backup, saved.series);
    return listed.map((backup) => ({ ...backup, isOwn: isOwn(backup) }));
  }

  report(nowMs: number, hasQuorum: boolean): BackupsReport {
    const { policy, isContinuous } = this.#world.features;
    const isReady = hasQuorum && this.stuckRevision === null;
    const stored = { revision: this.#storedRevision, timeMs: nowMs, ageMs: 0 };
    const continuous = { everyMs: 10_000, isWriting: isReady && this.chain !== null, lagMs: 0, stored };
    return {
      place: this.#machine.destination.place,
      everyMs: policy.everyMs,
      watchedMs: nowMs - this.#startedMs,
      isReady,
      series: this.#machine.saved.series,
      timelines: this.#timelines?.recordsAt(this.#revision),
      ...this.#facts,
      ...(!isReady && { obstacle: "it knows no leader" }),
      ...(isContinuous && { continuous }),
      ...(this.#last !== null && { last: { ...this.#last.backup, ageMs: nowMs - this.#last.atMs } }),
    };
  }

  backUp(hasAllReports: boolean): void {
    const world = this.#world;
    const { destination, saved } = this.#machine;
    const { clusterId, replaced, writes, compactRevision } = this.#data;
    const atMs = world.tick();
    const { revision, nowMs: timeMs } = this.#positionAt(atMs);
    const name = backupName({ clusterId, revision, timeMs });
    if (destination.files.has(name)) return;

    const known = this.#timelines?.originAt(
      revision,
      replaced.map((each) => each.clusterId),
      () => world.newId(),
    );
    const origin = known && checkedOrigin(known, saved.series, destination.backups(), hasAllReports);
    const series = seriesToContinue(saved.series, destination.backups(), hasAllReports) ?? world.newId();
    const record = {
      id: series,
      lastTimeMs: timeMs,
      lastRevision: revision,
      isInherited: false,
      ...world.features.policy,
    };
    this.#save(merged(saved.series, [record]));

    if (world.features.isContinuous)
      this.chain ??= { link: { chain: world.newId(), sequence: 0 }, afterRevision: revision };
    const link = this.chain?.link;
    const backup = { name, clusterId, revision, timeMs, series, link, origin, sizeBytes: 0 };
    destination.store(backup, () => encodeBackup(writes, compactRevision, link));
    this.#noteStored(name, revision - 1);
    world.sim.trace.line("", () => JSON.stringify({ series, link, origin }));
    this.#learn(backup, atMs);

    this.#expire(atMs);
    this.list();
  }

  storeIncrement(): void {
    if (this.chain === null || this.chain.afterRevision === this.#revision) return;

    const { link, afterRevision } = this.chain;
    const { clusterId, revision, nowMs } = this.#positionAt(this.#world.tick());
    const writes = this.#data.writes.filter((write) => write.revision > afterRevision && write.revision <= revision);
    const timeMs = Math.min(nowMs, writes.at(-1)!.timeMs);
    const name = incrementName({ ...link, clusterId, timeMs, afterRevision, revision }, false);

    this.#save(this.#machine.saved.series);
    this.#machine.destination.files.set(name, () => encodeIncrement(writes, nowMs));
    this.#noteStored(name, afterRevision);
    this.chain = { link: { chain: link.chain, sequence: link.sequence + 1 }, afterRevision: revision };
  }

  #expire(nowMs: number): void {
    const { sim, features } = this.#world;
    const { destination, saved, name } = this.#machine;
    const position = this.#positionAt(nowMs);
    const { expired, released } = review(
      destination.backups(),
      saved.series,
      position,
      features.policy,
      nowMs - this.#startedMs,
    );

    for (const backup of released) {
      destination.release(backup);
      sim.count("backupsReleased");
    }
    for (const backup of expired) {
      destination.files.delete(backup.name);
      destination.deleteMarkers(backup);
      sim.count("backupsExpired");
      sim.trace.line(name, () => `deletes ${backup.name}`);
    }
  }

  #noteStored(name: string, afterRevision: number): void {
    const revision = this.#revision;
    const timeline = this.#machine.saved.timelines?.[0]?.id;
    this.#data.stored = [
      ...this.#data.stored,
      { name, timeline, destination: this.#machine.destination, afterRevision, revision },
    ];
    this.#storedRevision = Math.max(this.#storedRevision, revision);
    this.#world.sim.trace.line(this.#machine.name, () => `stores ${name}`);
  }

  #learn(backup: Backup, atMs: number): void {
    const isNewer = this.#last === null || (backup.name !== this.#last.backup.name && atMs > this.#last.atMs);
    if (isNewer) this.#last = { backup, atMs };
  }

  #save(series: readonly BackupSeries[]): void {
    this.#machine.saved = { series, timelines: this.#timelines?.recordsAt(this.#revision) };
  }

  #positionAt(trueMs: number): ClusterPosition {
    return { clusterId: this.#data.clusterId, revision: this.#revision, nowMs: trueMs + this.#machine.clockErrorMs };
  }

  get #revision(): number {
    return this.stuckRevision ?? revisionOf(this.#data.writes);
  }
}
