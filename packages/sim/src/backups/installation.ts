/** The machines of one cluster in a backup run. There is no Raft: while a majority works, writes are appended to one list. */
import type { Prng } from "../engine/prng.ts";
import { BackupMember, type ClusterData, type Machine, type SavedRecords } from "./backup-member.ts";
import { Destination, DIRECTORY } from "./destination.ts";
import type { World } from "./world.ts";
import { liveAt, revisionOf } from "./writes.ts";

/** The disks of all machines at one instant. */
export interface Image {
  readonly data: Readonly<ClusterData>;
  /** A machine without an entry has no records. */
  readonly saved: readonly SavedRecords[];
}

const KEY_COUNT = 6;

export class Installation {
  readonly name: string;
  readonly machines: readonly Machine[];
  data: ClusterData;
  /** The image from which its disks were last written. */
  loaded: Image;
  /** The images to which it may be rolled back. */
  images: Image[] = [];
  isQuiet = false;
  readonly #world: World;

  constructor(world: World, name: string, image: Image, hasOldRelease: boolean) {
    const { memberCount, hasLocalDirectories } = world.features;
    this.#world = world;
    this.name = name;
    this.data = image.data;
    this.loaded = image;
    this.machines = Array.from({ length: memberCount }, (_each, at) => ({
      name: `${name}${at + 1}`,
      destination: hasLocalDirectories ? new Destination(DIRECTORY) : world.bucket,
      clockErrorMs: 0,
      hasOldRelease,
      saved: { series: [] },
      member: null,
    }));
    this.load(image);
  }

  get members(): BackupMember[] {
    return this.machines.flatMap(({ member }) => member ?? []);
  }

  /** The machines whose members run and do not lag; none unless they are a majority. */
  get working(): Machine[] {
    const working = this.machines.filter(({ member }) => member?.stuckRevision === null);
    return 2 * working.length > this.machines.length ? working : [];
  }

  image(): Image {
    return { data: { ...this.data }, saved: this.machines.map(({ saved }) => saved) };
  }

  /** Stops all members, and replaces their disks. */
  load(image: Image): void {
    this.loaded = image;
    this.data = { ...image.data };
    for (const [at, machine] of this.machines.entries()) {
      machine.member = null;
      machine.saved = image.saved[at] ?? { series: [] };
    }
  }

  reboot(machine: Machine): void {
    machine.member = null;
    machine.saved = { ...machine.saved, series: machine.saved.series.map((each) => ({ ...each, isInherited: true })) };
  }

  /** Starts these machines' members. Without a majority none could catch up, which its backups wait for. */
  start(machines: readonly Machine[]): void {
    const stopped = machines.filter(({ member }) => member === null);
    if (2 * (stopped.length + this.members.length) <= this.machines.length) return;

    for (const machine of stopped) {
      machine.member = new BackupMember(this.#world, machine, this.data, this.members);
      this.#world.sim.trace.line(machine.name, () => "starts");
    }
  }

  /** Lets one round pass. Any part of it may come too late for the next incident or command. */
  work(rng: Prng): void {
    const { isContinuous } = this.#world.features;
    if (!rng.oneIn(3)) this.start(this.machines.filter(() => !rng.oneIn(4)));
    for (const member of this.members) if (rng.oneIn(3)) member.stuckRevision = null;

    const { working, members } = this;
    if (working.length === 0) return;
    this.noteDisowned();

    const writeCount = this.isQuiet ? 0 : rng.below(3);
    for (let i = 0; i < writeCount; i++) this.#write(rng, rng.pick(working));

    const nowMs = this.#world.tick();
    const writer = working.find(({ member }) => member!.chain !== null);
    const next = (writer === undefined || rng.oneIn(3) ? rng.pick(working) : writer).member!;
    const needsChain = isContinuous && writer === undefined;
    if (next.isDueAt(nowMs) || needsChain) next.poll(members);
    if (next.isDueAt(nowMs) || needsChain) this.#backUp(next);

    for (const member of members) if (!rng.oneIn(4)) member.storeIncrement();
    for (const member of members) {
      const wantsReports = isContinuous || member.isDueAt(nowMs);
      if (wantsReports && !rng.oneIn(4)) member.poll(members);
    }
  }

  /** Counts a documented limit: the writer is down, and has not told the working members how far it had got. */
  noteDisowned(): void {
    const last = this.data.stored.at(-1);
    if (last === undefined || this.working.length === 0) return;

    const isVouchedFor = this.members.some((member) => member.vouchesFor(last));
    const isOnDisk = this.machines.some(
      ({ member, saved }) => member === null && saved.timelines?.some(({ id }) => id === last.timeline),
    );
    if (!isVouchedFor && isOnDisk) this.#world.sim.count("writesDisowned");
  }

  #backUp(next: BackupMember): void {
    next.backUp(this.members.length === this.machines.length);

    for (const former of this.members.filter((member) => member !== next)) {
      former.storeIncrement();
      former.chain = null;
    }
  }

  #write(rng: Prng, { name, clockErrorMs }: Machine): void {
    const { writes } = this.data;
    const revision = revisionOf(writes) + 1;
    const key = `k${rng.below(KEY_COUNT)}`;
    const isDeletion = rng.oneIn(5) && liveAt(writes, revision).some((write) => write.key === key);
    const value = isDeletion ? "" : `${name}-${this.#world.newId()}`;

    this.data.writes = [...writes, { revision, key, value, timeMs: this.#world.tick() + clockErrorMs }];
    this.#world.sim.trace.detail(name, () => `revision ${revision}: ${key}=${value}`);
  }
}
