/** The work on a data directory whose crash points crash-points.ts enumerates, with what each crash may leave. */
import assert from "node:assert/strict";
import { posix } from "node:path";
import type { DiskImage } from "@quorate/wal/testing";
import type { MemberPaths } from "../directory/layout.ts";
import * as current from "../index.ts";
import type { Machine, Scenario } from "./crash-points.ts";

/** The code of this release, or of another. */
export type Release = Pick<
  typeof current,
  "adopt" | "quarantine" | "stagedIn" | "beginConversion" | "commitConversion" | "finishConversion"
>;

export interface Layout extends MemberPaths {
  readonly mountPoints: readonly string[];
}

const MEMBER = "/data/member";
const WAL = `${MEMBER}/wal`;
const layout = (walDirectory: string, ...mountPoints: string[]): Layout => ({
  dataDirectory: "/data",
  walDirectory,
  mountPoints,
});
export const LAYOUTS: Readonly<Record<string, Layout>> = {
  "one volume": layout(WAL, "/data"),
  "--wal-dir on another volume": layout("/log", "/log"),
  "a volume at member": layout(WAL, MEMBER),
  "a volume at member/wal": layout(WAL, WAL),
  "volumes at member and member/wal": layout(WAL, MEMBER, WAL),
  "a volume at member, and --wal-dir outside": layout("/log", MEMBER),
  "a volume at member, and --wal-dir inside": layout(`${MEMBER}/log`, MEMBER),
};

/** The files of a member by their path below member/, with the WAL in wal/. Each file's text is the key. */
const MEMBERS = {
  old: ["db/data", "superseded", "wal/1.wal", "wal/2.wal"],
  new: ["db/data", "wal/1.wal"],
  etcd: ["snap/db", "wal/0.tmp", "wal/0000000000000000-0000000000000000.wal"],
  quorate: ["db/manifest", "owner", "wal/0000000000000001.wal"],
  none: [],
} as const;
type Whose = keyof typeof MEMBERS;

export function filesOf(whose: Whose, member: string, wal = `${member}/wal`): Record<string, string> {
  const pathOf = (name: string): string => (name.startsWith("wal/") ? wal + name.slice(3) : `${member}/${name}`);
  return Object.fromEntries(MEMBERS[whose].map((name) => [pathOf(name), whose]));
}

/** Returns whose files the member has, exactly; else a list of them. Journals and empty files do not count. */
export function whoseIn(image: DiskImage, member: string, wal = `${member}/wal`): string {
  const found: string[] = [];
  for (const [path, text] of image) {
    if (!text || path.endsWith(".partial")) continue;
    const name = path.startsWith(`${wal}/`) ? `wal${path.slice(wal.length)}` : path.slice(member.length + 1);
    const isOwn = path.startsWith(`${wal}/`) || path.startsWith(`${member}/`);
    if (isOwn && !/^(aside|swap|conversion|wal\.(copied|leftover))\b/.test(name)) found.push(`${name} ${text}`);
  }
  const list = found.sort().join();
  const fits = ([whose, names]: [string, readonly string[]]): boolean =>
    names.map((name) => `${name} ${whose}`).join() === list;
  return Object.entries(MEMBERS).find(fits)?.[0] ?? list;
}

/** Returns the quarantined member directories that hold exactly these files. */
function quarantined(image: DiskImage, whose: Whose): string[] {
  return [...image.keys()].filter((path) => /\/aside\/[^/]+\/member$/.test(path) && whoseIn(image, path) === whose);
}

/** The swap at a start. `first` is the release that begins it, and `later` the one that runs after an interruption. */
export function swap(name: string, isStaged: boolean, first: Release = current, later: Release = first): Scenario {
  const paths = LAYOUTS[name]!;
  const { walDirectory, mountPoints } = paths;
  const result = isStaged ? "new" : "none";
  const isPending = (image: DiskImage): boolean =>
    [`${MEMBER}/swap`, "/data/member.restored", "/data/member.following"].some((path) => image.has(path));
  return {
    name: `${isStaged ? "a replacement" : "a quarantine"} with ${name}`,
    mountPoints,
    files: {
      ...filesOf("old", MEMBER, walDirectory),
      ...(isStaged && { ...filesOf("new", "/data/member.restored"), [`${MEMBER}/forced`]: "" }),
    },
    run(machine, isFirst) {
      const { adopt, quarantine, stagedIn } = isFirst ? first : later;
      const { files } = machine;
      const isSuperseded = (): boolean => machine.exists(`${MEMBER}/superseded`);
      // Opening the member fsyncs these. A process that has swapped must not depend on that.
      if (stagedIn("/data", machine) === null && !isSuperseded())
        for (const directory of [MEMBER, walDirectory]) files.makeDurably(directory);
      for (let kind = stagedIn("/data", machine); kind !== null; kind = stagedIn("/data", machine)) {
        if (!machine.exists(MEMBER)) files.makeDurably(MEMBER);
        adopt(paths, kind, files);
      }
      if (isSuperseded()) quarantine(paths, "superseded", files);
      if (!machine.exists(MEMBER) || machine.exists(`${MEMBER}/swap.unfinished`)) files.makeDurably(`${MEMBER}/snap`);
    },
    checkInterrupted(image) {
      const whose = whoseIn(image, MEMBER, walDirectory);
      if (image.has("/data/member.restored")) {
        assert.ok(whose === "old" && !image.has(`${MEMBER}/swap`), "a rescue that can still be withdrawn has begun");
      }
      assert.doesNotMatch(whose, /old.*new|new.*old/, "old and new files are mixed");
      if (!isPending(image)) assert.ok(whose === result || (whose === "old" && !isStaged), `a start opens ${whose}`);
    },
    checkDone(image) {
      assert.ok(!isPending(image), "the swap would be repeated");
      assert.equal(whoseIn(image, MEMBER, walDirectory), result);
      assert.equal(quarantined(image, "old").length, 1, "the old files are quarantined together");
      assert.equal(image.has(`${MEMBER}/forced`), isStaged, "--force-new-cluster would take effect again");
    },
  };
}

/** Runs a conversion, with `verify` as for `commitConversion`. */
export function convert(
  machine: Machine,
  paths: MemberPaths,
  from: "etcd" | "quorate",
  release: Release = current,
  verify = (): void => {},
): void {
  const { files } = machine;
  const built = release.beginConversion(paths, files);
  for (const [path, text] of Object.entries(filesOf(from === "etcd" ? "quorate" : "etcd", built))) {
    const directory = posix.dirname(path);
    const isOwn = !machine.exists(directory);
    if (isOwn) machine.makeDirectory(directory);
    machine.write(path, text);
    // `commitConversion` fsyncs the directories that `beginConversion` has made.
    if (isOwn) machine.syncDirectory(directory);
  }
  release.commitConversion(paths, from, files, verify);
  release.finishConversion(paths, files);
}

/** A conversion, which is repeated if an interruption undoes it. Someone tries to start etcd after each interruption. */
export function conversion(
  name: string,
  from: "etcd" | "quorate",
  first: Release = current,
  later: Release = first,
): Scenario {
  const paths = LAYOUTS[name]!;
  const { walDirectory, mountPoints } = paths;
  const fence = `${walDirectory}/${current.FENCE_NAME}`;
  const formatIn = (image: DiskImage): string => whoseIn(image, MEMBER, walDirectory);
  return {
    name: `a conversion from ${from} with ${name}`,
    mountPoints,
    files: filesOf(from, MEMBER, walDirectory),
    run(machine, isFirst) {
      if (isFirst) return convert(machine, paths, from, first);
      const unfenced = machine.exists(fence) ? null : formatIn(machine.image());
      if (unfenced === null && !machine.exists(`${MEMBER}/snap/db`)) {
        if (!machine.exists(`${MEMBER}/snap`)) machine.makeDirectory(`${MEMBER}/snap`);
        machine.open(`${MEMBER}/snap/db`, "create").close();
      }
      if (machine.exists(`${MEMBER}/conversion`)) later.finishConversion(paths, machine.files);
      // Opening the member fsyncs member/.
      else machine.syncDirectory(MEMBER);
      const format = formatIn(machine.image());
      assert.equal(format, unfenced ?? format, "a server may have written to the files, so they stay");
      if (format === from) convert(machine, paths, from, later);
    },
    checkInterrupted(image) {
      const isSegment = (path: string): boolean => posix.dirname(path) === walDirectory && path.endsWith(".wal");
      assert.ok([...image.keys()].some(isSegment), "etcd would bootstrap");
      if (image.has(fence)) assert.ok(image.has(`${MEMBER}/conversion`), "nothing would remove the fence");
      else assert.match(formatIn(image), /^(etcd|quorate)$/);
    },
    checkDone(image) {
      assert.equal(formatIn(image), from === "etcd" ? "quorate" : "etcd");
      assert.ok(!image.has(fence) && !image.has(`${MEMBER}/conversion`), "the conversion is unfinished");
      const fences = quarantined(image, from).map((member) => image.has(`${member}/wal/${current.FENCE_NAME}`));
      assert.deepEqual(fences, [true], "the old files are quarantined together, behind a fence");
    },
  };
}
