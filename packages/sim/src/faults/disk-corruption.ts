/**
 * Bytes change on a disk, under a running member or a stopped one. A cluster promises to outlive that on a minority, so a member is
 * written off first. A damaged database is repaired (cluster/database-repair.ts), and a member with a damaged log is replaced. Files that are not
 * what a start expects are here too.
 */
import { CompareResult, CompareTarget } from "@quorate/api";
import { TxnRequest } from "@quorate/api/messages";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { SECTOR_BYTES } from "@quorate/wal/testing";
import { hasRottenDatabase, type SimNode } from "../cluster/node.ts";
import type { Fault, Strike } from "./fault.ts";

/** A byte of a file, and what it is changed to. */
interface Flip {
  readonly path: string;
  readonly at: number;
  readonly from: number;
  readonly to: number;
}

const REVISION_FILE = /^db[^/]*\/\w+\.rev$/;
const MANIFEST = /^db[^/]*\/manifest$/;
/** No start can do without a manifest's first edit, which begins here (mvcc/src/storage/manifest.ts). */
const FIRST_EDIT_AT = 4100;
const STAMP_BYTES = 12;
const LOG_DAMAGE = ["WalCorrupt", "WalVersion"];

export const ROT_FAULTS: readonly Fault[] = [
  {
    name: "rottenDatabase",
    themes: ["storage"],
    strike(strike) {
      const { victim, dice } = strike;
      const pattern = dice.oneIn(4) ? MANIFEST : REVISION_FILE;
      if (!hasRottenDatabase(victim) && !writeOff(strike)) return false;
      const isUnderEntry =
        pattern === REVISION_FILE && strike.cluster.world.chance.trait("rot under an entry", [true, false]);
      return isUnderEntry ? rotUnderEntry(strike) : rotFiles(strike, pattern);
    },
  },
  {
    name: "rottenLog",
    themes: ["storage"],
    strike(strike) {
      const { cluster, victim, dice } = strike;
      // A replacement keeps the operator busy for long.
      if (!dice.oneIn(3) || !writeOff(strike)) return false;
      const isReplaced = (error: unknown): boolean => {
        if (!LOG_DAMAGE.includes((error as { kind: string }).kind)) return false;
        cluster.world.count("logsRefused");
        cluster.world.time.after(0, () => cluster.operator.replace(victim));
        return true;
      };
      cluster.listen({
        opening(node) {
          if (node === victim) cluster.serviceManager.excuse(node, isReplaced);
        },
      });
      return rotFiles(strike, /\.wal$/);
    },
  },
  {
    // The file is a cache, so this may strike any member.
    name: "rottenCheckpoint",
    themes: ["storage"],
    strike: (strike) => rotFiles(strike, /^index$/),
  },
  {
    // The start is refused, or the log has all that it had: durability.ts sees to that.
    name: "misreadLog",
    themes: ["storage"],
    strike(strike) {
      const flipOf = (): Flip | null => randomFlip(strike, randomSegment(strike));
      forNextStart(strike, flipOf, LOG_DAMAGE, () => {});
    },
  },
  {
    name: "newerFormat",
    themes: [],
    strike(strike) {
      const { cluster, victim } = strike;
      const flipOf = (): Flip | null => {
        const [path] = pathsOf(victim, /^db[^/]*\/version$/);
        if (path === undefined || hasRottenDatabase(victim)) return null;
        const bytes = victim.disk.contents(path);
        const at = bytes.length - 2;
        return { path, at, from: bytes[at]!, to: bytes[at]! + 1 };
      };
      forNextStart(strike, flipOf, ["StorageVersion"], () => {
        throw cluster.world.verdict.broken(
          "versions",
          "a database of a newer format is refused",
          `${victim.name} starts`,
        );
      });
    },
  },
  {
    name: "foreignFile",
    themes: [],
    strike({ cluster, victim }) {
      const path = `${victim.machine.settings.walDirectory}/lost+found`;
      if (victim.state !== "up" || victim.disk.exists(path)) return false;
      cluster.world.trace.line(victim.name, () => `GETS ${path}`);
      victim.calls.unwatched(() => victim.disk.makeDirectory(path));
      return true;
    },
  },
];

/** Writes the victim off for as long as it has rot in its log or database. False if the cluster cannot do without it. */
function writeOff({ cluster, victim }: Strike): boolean {
  const { world, operator } = cluster;
  const { theme, electionMs } = world.scenario;
  if (victim.state !== "up" || (theme !== "storage" && theme !== "everything") || !operator.writeOff(victim))
    return false;
  const look = (): void => {
    const isRotten = victim.disk.paths("damaged").some((path) => !path.endsWith("/index"));
    if (isRotten && world.phase === "faults") world.time.after(electionMs, look);
    else operator.keep(victim);
  };
  world.time.after(0, look);
  return true;
}

/** Rots files whose paths fit, and may end the member as well, so that its next start meets the rot. False if there are none. */
function rotFiles(strike: Strike, pattern: RegExp): boolean {
  const { cluster, victim, dice, lastsMs } = strike;
  if (pathsOf(victim, pattern).length === 0) return false;
  if (dice.oneIn(3)) cluster.serviceManager.end(victim, dice.pick(["crash", "kill"]), lastsMs);
  for (let left = dice.pick([1, 1, 3]); left > 0; left--) {
    const flip = randomFlip(strike, dice.pickIfAny(pathsOf(victim, pattern)));
    if (flip !== null) change(strike, flip);
  }
  return true;
}

/** Needs a leader, and a member whose older records have left its memory. The nemesis strikes with it in worlds that are otherwise calm. */
export const ROT_UNDER_ENTRY: Fault = {
  name: "rotUnderEntry",
  themes: ["storage"],
  strike: (strike) => strike.cluster.leader() !== null && writeOff(strike) && rotUnderEntry(strike),
};

/** Rots every revision file, and writes by a transaction that reads all values. The victim meets the rot while it applies that entry. */
function rotUnderEntry(strike: Strike): boolean {
  const { cluster, victim } = strike;
  const paths = pathsOf(victim, REVISION_FILE);
  for (const path of paths) {
    const flip = randomFlip(strike, path);
    if (flip !== null) change(strike, flip);
  }
  const everything = Buffer.of(0);
  const put = [{ requestPut: { key: Buffer.from("rot"), value: everything } }];
  const compare = {
    key: everything,
    rangeEnd: everything,
    target: CompareTarget.VALUE,
    result: CompareResult.NOT_EQUAL,
    value: Buffer.of(255),
  };
  const request = { compare: [compare], success: put, failure: put };
  const at = cluster.leader() ?? victim;
  cluster.world.trace.line(at.name, () => "is sent a write that compares the values of all keys");
  cluster.calls.call(at, "/etcdserverpb.KV/Txn", TxnRequest, request, cluster.world.scenario.electionMs, () => {});
  return paths.length > 0;
}

/** The victim loses power, and its database rots so that it cannot be opened. False if the cluster cannot do without it. */
export function ruinDatabase(strike: Strike): boolean {
  const { cluster, victim } = strike;
  if (!writeOff(strike)) return false;
  cluster.serviceManager.end(victim, "crash", 0);
  for (const path of pathsOf(victim, MANIFEST)) {
    const from = victim.disk.contents(path)[FIRST_EDIT_AT];
    if (from !== undefined) change(strike, { path, at: FIRST_EDIT_AT, from, to: from ^ 1 });
  }
  return true;
}

/**
 * Kills the victim, and shows its next start a changed byte, for which that may be refused with an error of these kinds. Otherwise
 * `accepted` is called. Then the byte is as before, as when a cable was loose, so the start after it shows that a refusal breaks nothing.
 */
function forNextStart(strike: Strike, flipOf: () => Flip | null, kinds: readonly string[], accepted: () => void): void {
  const { cluster, victim, lastsMs, undoLater } = strike;
  const { world, serviceManager } = cluster;
  const { disk } = victim;
  let flip: Flip | null = null;
  let hasOpened = false;
  const undo = (): void => {
    if (flip === null) return;
    const { path, at, from, to } = flip;
    flip = null;
    if (!disk.exists(path)) return;
    if (victim.calls.unwatched(() => disk.contents(path))[at] === to) disk.damage(path, at, Uint8Array.of(from));
    disk.forgetDamage(path);
  };
  const end = cluster.listen({
    opening(node) {
      if (node !== victim || hasOpened) return;
      hasOpened = true;
      flip = disk.paths("damaged").length === 0 && node.disk === disk ? flipOf() : null;
      // Putting the byte back would bring it onto the medium alone, ahead of the write that it belongs to.
      if (flip !== null && !disk.isSynced(flip.path)) flip = null;
      if (flip === null) return;
      change(strike, flip);
      serviceManager.excuse(node, (error) => {
        const isRefusal = kinds.includes((error as { kind: string }).kind);
        if (isRefusal) world.count("startsRefused");
        return isRefusal;
      });
    },
    started(node) {
      if (node !== victim || flip === null) return;
      accepted();
      undo();
    },
    ended(node) {
      if (node === victim) undo();
    },
  });
  serviceManager.end(victim, "kill", lastsMs);
  undoLater(() => {
    end();
    undo();
  }, lastsMs + 10_000);
}

/** The pattern is matched with the path below the member's directory. */
function pathsOf({ disk }: SimNode, pattern: RegExp): string[] {
  const prefix = `${MEMBER_DIRECTORY}/`;
  return disk.paths().filter((path) => path.startsWith(prefix) && pattern.test(path.slice(prefix.length)));
}

/**
 * Files have holes and unused ends, so it takes a byte that is not zero, or one just behind it. Half of the time that is one of the
 * last written, where damage looks most like the trace of a crash.
 */
function randomFlip({ victim, dice }: Strike, path: string | null): Flip | null {
  if (path === null) return null;
  const bytes = victim.disk.contents(path);
  const end = path.endsWith(".wal") ? writtenBytesOf(victim, path) || bytes.length : bytes.length;
  const places: number[] = [];
  for (let at = 0; at < end; at++) if (bytes[at] !== 0) places.push(at);
  if (places.length === 0) return null;
  const place = dice.pick(dice.oneIn(2) ? places : places.slice(path.endsWith(".wal") ? -150 : -30));
  const at = Math.min(place + dice.below(2), bytes.length - 1);
  const mask = dice.oneIn(2) ? 1 << dice.below(8) : 1 + dice.below(255);
  return { path, at, from: bytes[at]!, to: bytes[at]! ^ mask };
}

/** How far the sectors of a segment bear its own number in their stamps (wal/src/format.ts). */
function writtenBytesOf({ disk }: SimNode, path: string): number {
  const bytes = Buffer.from(disk.contents(path).buffer);
  const sequence = Number.parseInt(path.slice(path.lastIndexOf("/") + 1), 16);
  let end = 0;
  while (end + SECTOR_BYTES <= bytes.length && bytes.readUInt32LE(end + SECTOR_BYTES - STAMP_BYTES) === sequence)
    end += SECTOR_BYTES;
  return end;
}

/** Mostly the segment that is being written, and otherwise any, spares included. */
function randomSegment({ victim, dice }: Strike): string | null {
  const paths = pathsOf(victim, /\.wal$/);
  return dice.oneIn(3) ? dice.pickIfAny(paths) : (paths.findLast((path) => writtenBytesOf(victim, path) > 0) ?? null);
}

function change({ cluster, victim }: Strike, { path, at, from, to }: Flip): void {
  const name = path.slice(MEMBER_DIRECTORY.length + 1);
  cluster.world.trace.line(victim.name, () => `BYTE ${at} OF ${name} CHANGES from ${from} to ${to}`);
  victim.disk.damage(path, at, Uint8Array.of(to));
}
