import assert from "node:assert/strict";
import { posix } from "node:path";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { SeededRandom } from "@quorate/platform/simulated";
import { SimDisk } from "@quorate/wal/testing";
import { beginConversion, commitConversion, FENCE_NAME, finishConversion } from "./etcd-conversion.ts";
import type { Files } from "./file-operations.ts";
import { inspect } from "./inspect.ts";
import type { MemberPaths } from "./layout.ts";

/** The files of a member by their path below member/, with the WAL in wal/. Each file's text is its path. */
const FORMATS = {
  etcd: [
    "snap/0000000000000002-0000000000000009.snap",
    "snap/db",
    "wal/0.tmp",
    "wal/0000000000000000-0000000000000000.wal",
    "wal/0000000000000001-0000000000000007.wal",
  ],
  quorate: ["db/catalog", "db/records", "owner", "wal/0000000000000001.wal", "wal/0000000000000002.wal"],
} as const;
type Format = keyof typeof FORMATS;

const LAYOUTS = [
  { walDirectory: "/data/member/wal", mount: null },
  { walDirectory: "/data/member/wal", mount: "/data" },
  { walDirectory: "/data/member/wal", mount: "/data/member" },
  { walDirectory: "/data/member/wal", mount: "/data/member/wal" },
  { walDirectory: "/fast/wal", mount: "/fast/wal" },
] as const;

const errorOf = (code: string): Error => Object.assign(new Error(code), { code });

/** A simulated disk that, like the kernel, neither renames across a mount point nor removes one. */
class MountedDisk extends SimDisk {
  mountPoint: string | null = null;

  override rename(from: string, to: string): void {
    assert.notEqual(from, this.mountPoint);
    if (from.startsWith(`${this.mountPoint}/`) !== to.startsWith(`${this.mountPoint}/`)) throw errorOf("EXDEV");
    super.rename(from, to);
  }

  override remove(path: string): void {
    if (path === this.mountPoint) throw errorOf("EBUSY");
    super.remove(path);
  }
}

class Machine {
  readonly disk: MountedDisk;
  readonly paths: MemberPaths;
  readonly files: Files;
  readonly from: Format;
  readonly to: Format;

  constructor(from: Format, { walDirectory, mount }: (typeof LAYOUTS)[number], seed = 1) {
    const disk = new MountedDisk({ random: new SeededRandom(seed) });
    disk.mountPoint = mount;
    this.disk = disk;
    this.from = from;
    this.to = from === "etcd" ? "quorate" : "etcd";
    this.paths = { dataDirectory: "/data", walDirectory };
    const makeDurably = (directory: string): void => {
      if (!disk.exists(posix.dirname(directory))) makeDurably(posix.dirname(directory));
      if (!disk.exists(directory)) disk.makeDirectory(directory);
      disk.syncDirectory(posix.dirname(directory));
    };
    const removeAll = (path: string): void => {
      for (const name of this.#namesIn(path) ?? []) removeAll(`${path}/${name}`);
      if (disk.exists(path)) disk.remove(path);
    };
    const copyFile = (source: string, target: string): void => this.write(target, disk.contents(source));
    const clock = { monotonicMs: () => 0, wallMs: () => 0 };
    this.files = { disk, clock, log: silentLog, makeDurably, removeAll, copyFile, isLockName: () => false };
    this.#fill(from, "/data/member", walDirectory);
  }

  write(path: string, bytes: Uint8Array): void {
    if (this.disk.exists(path)) this.disk.remove(path);
    const file = this.disk.open(path, "create");
    file.write(bytes, 0, bytes.length, 0);
    file.sync();
    file.close();
  }

  convert(verify = (): void => {}): void {
    const built = beginConversion(this.paths, this.files);
    this.#fill(this.to, built, `${built}/wal`);
    commitConversion(this.paths, this.from, this.files, verify);
    this.finish();
  }

  finish(): void {
    finishConversion(this.paths, this.files);
  }

  /**
   * Crashes or kills the process before disk call number `callCount` of `work`. Returns false if `work` makes fewer
   * calls.
   */
  interrupts(callCount: number, how: "crash" | "kill", work: () => void): boolean {
    const ended = new Error("the process has ended");
    let count = 0;
    this.disk.onCall = () => (++count >= callCount ? ended : null);
    try {
      work();
    } catch (error) {
      if (error !== ended) throw error;
    }
    this.disk.onCall = null;
    this.disk[how]();
    return count >= callCount;
  }

  get isFenced(): boolean {
    return this.disk.exists(`${this.paths.walDirectory}/${FENCE_NAME}`);
  }

  /** The format of which the member has exactly the files, with their contents; null if neither. Empty files are left out. */
  formatIn(member = "/data/member", wal = this.paths.walDirectory): Format | null {
    const texts = [
      ...this.#textsBelow(member, "").filter((text) => !/^(wal|conversion)\//.test(text)),
      ...this.#textsBelow(wal, "wal/"),
    ];
    const fits = (format: Format): boolean =>
      texts.sort().join() ===
      FORMATS[format]
        .map((path) => `${path}=${path}`)
        .sort()
        .join();
    return (["etcd", "quorate"] as const).find(fits) ?? null;
  }

  #fill(format: Format, member: string, wal: string): void {
    for (const name of FORMATS[format]) {
      const path = name.startsWith("wal/") ? `${wal}/${name.slice(4)}` : `${member}/${name}`;
      this.files.makeDurably(posix.dirname(path));
      this.write(path, Buffer.from(name));
      this.disk.syncDirectory(posix.dirname(path));
    }
  }

  #textsBelow(directory: string, prefix: string): string[] {
    return this.disk.readDirectory(directory).flatMap((name) => {
      const path = `${directory}/${name}`;
      if (this.#namesIn(path) !== null) return this.#textsBelow(path, `${prefix}${name}/`);
      const text = Buffer.from(this.disk.contents(path)).toString();
      return text === "" ? [] : [`${prefix}${name}=${text}`];
    });
  }

  #namesIn(path: string): string[] | null {
    try {
      return this.disk.readDirectory(path);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === undefined) throw error;
      return null;
    }
  }
}

/** Checks what either program would find after an interruption, and lets an etcd try the directory. */
function checkInterrupted(machine: Machine, story: string): void {
  const { disk, paths } = machine;
  assert.ok(
    disk.readDirectory(paths.walDirectory).some((name) => name.endsWith(".wal")),
    `etcd would bootstrap: ${story}`,
  );
  if (!machine.isFenced) return assert.notEqual(machine.formatIn(), null, story);
  assert.equal(inspect(disk, paths).kind, "conversionUnfinished", story);
  machine.files.makeDurably("/data/member/snap");
  if (!disk.exists("/data/member/snap/db")) machine.write("/data/member/snap/db", new Uint8Array(0));
}

for (const from of ["etcd", "quorate"] as const) {
  test(`a conversion from ${from} that is interrupted before any call, and again while it resumes, loses no file and mixes none`, () => {
    for (const layout of LAYOUTS) {
      let isInterrupted = true;
      for (let callCount = 1; isInterrupted; callCount++) {
        for (const how of ["crash", "kill"] as const) {
          const story = `${how} before call ${callCount}, mount ${layout.mount}`;
          const machine = new Machine(from, layout, callCount);
          isInterrupted = machine.interrupts(callCount, how, () => machine.convert());
          checkInterrupted(machine, story);
          const unfenced = machine.isFenced ? null : machine.formatIn();
          machine.interrupts(1 + ((callCount * 7) % 40), "crash", () => machine.finish());
          checkInterrupted(machine, story);
          machine.finish();
          // A program may have written to a directory without a fence, so its files must stay.
          if (unfenced !== null) assert.equal(machine.formatIn(), unfenced, story);
          if (machine.formatIn() === from) machine.convert();
          machine.disk.crash();
          assert.equal(machine.formatIn(), machine.to, story);
          assert.equal(machine.isFenced, false, story);
          assert.equal(inspect(machine.disk, machine.paths).kind, from === "etcd" ? "member" : "etcd", story);
          const aside = `/data/aside/${machine.disk.readDirectory("/data/aside").at(-1)}/member`;
          assert.equal(machine.formatIn(aside, `${aside}/wal`), from, story);
          assert.ok(machine.disk.exists(`${aside}/wal/${FENCE_NAME}`), story);
        }
      }
    }
  });
}

test("a copy of the WAL that --wal-dir has left in member/wal ends up behind a fence, wherever the conversion is interrupted", () => {
  const segment = FORMATS.etcd.at(-1)!.slice("wal/".length);
  for (let callCount = 1, isInterrupted = true; isInterrupted; callCount++) {
    const machine = new Machine("etcd", LAYOUTS[4], callCount);
    const { disk } = machine;
    machine.files.makeDurably("/data/member/wal");
    machine.write(`/data/member/wal/${segment}`, Buffer.from("stale"));
    disk.syncDirectory("/data/member/wal");
    isInterrupted = machine.interrupts(callCount, callCount % 2 === 0 ? "kill" : "crash", () => machine.convert());
    machine.finish();
    if (machine.formatIn() === "etcd") machine.convert();
    disk.crash();
    assert.deepEqual(disk.readDirectory("/data/member/wal"), [], `call ${callCount}`);
    const aside = `/data/aside/${disk.readDirectory("/data/aside").at(-1)}/member`;
    assert.deepEqual(disk.readDirectory(`${aside}/wal.leftover`), [segment, FENCE_NAME], `call ${callCount}`);
  }
});

test("a conversion is undone if etcd has run meanwhile, which is checked behind the fence", () => {
  const machine = new Machine("etcd", LAYOUTS[0]);
  const verify = (): void => {
    throw new Error(machine.isFenced ? "etcd has run" : "no fence");
  };
  assert.throws(() => machine.convert(verify), /etcd has run/);
  machine.finish();
  assert.equal(machine.formatIn(), "etcd");
  assert.equal(machine.isFenced, false);
  assert.deepEqual(machine.disk.readDirectory("/data"), ["member"]);
  assert.deepEqual(machine.disk.readDirectory("/data/member"), ["snap", "wal"]);
});

test("resuming without the --wal-dir of the conversion never strands its fence or its files", () => {
  let refusalCount = 0;
  for (let callCount = 1; ; callCount++) {
    const machine = new Machine("etcd", LAYOUTS[4]);
    if (!machine.interrupts(callCount, "kill", () => machine.convert())) break;
    try {
      finishConversion({ dataDirectory: "/data", walDirectory: "/data/member/wal" }, machine.files);
    } catch (error) {
      assert.match((error as Error).message, /give the --wal-dir with which it began/);
      refusalCount++;
    }
    machine.finish();
    assert.equal(machine.isFenced, false, `call ${callCount}`);
    assert.notEqual(machine.formatIn(), null, `call ${callCount}`);
  }
  assert.ok(refusalCount > 0);
});
