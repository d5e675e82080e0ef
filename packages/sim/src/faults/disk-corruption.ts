/**
 * Bytes change on a disk, under a running member or a stopped one. A cluster promises to outlive that on a minority, so a member is
 * written off first. A damaged database is repaired (cluster/database-repair.ts), and a member with a damaged log is replaced. Files that are not
 * what a start expects are here too.
 */
import { CompareResult, CompareTarget } from "@quorate/api";
import { TxnRequest } from "@quorate/api/messages";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { SECTOR_BYTES } from "@quorate/wal/testing";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";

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
const WAL_ERRORS = ["WalCorrupt", "WalVersion"];

export const CORRUPTION_FAULTS: readonly Fault[] = [
  {
    name: "rottenDatabase",
    profiles: ["storage"],
    inject(context) {
      const { victim, rng } = context;
      const pattern = rng.oneIn(4) ? MANIFEST : REVISION_FILE;
      if (!hasCorruptDatabase(victim) && !writeOff(context)) return false;
      const isDuringApply =
        pattern === REVISION_FILE && context.cluster.sim.prngs.parameter("rot under an entry", [true, false]);
      return isDuringApply ? corruptDuringApply(context) : corruptFiles(context, pattern);
    },
  },
  {
    name: "rottenLog",
    profiles: ["storage"],
    inject(context) {
      const { cluster, victim, rng } = context;
      // A replacement keeps the operator busy for long.
      if (!rng.oneIn(3) || !writeOff(context)) return false;
      const isReplaced = (error: unknown): boolean => {
        if (!WAL_ERRORS.includes((error as { kind: string }).kind)) return false;
        cluster.sim.count("logsRefused");
        cluster.sim.time.after(0, () => cluster.operator.replace(victim));
        return true;
      };
      cluster.listen({
        opening(node) {
          if (node === victim) cluster.serviceManager.allowFailure(node, isReplaced);
        },
      });
      return corruptFiles(context, /\.wal$/);
    },
  },
  {
    // The file is a cache, so this may strike any member.
    name: "rottenCheckpoint",
    profiles: ["storage"],
    inject: (context) => corruptFiles(context, /^index$/),
  },
  {
    // The start is refused, or the log has all that it had: durability.ts sees to that.
    name: "misreadLog",
    profiles: ["storage"],
    inject(context) {
      const flipOf = (): Flip | null => randomFlip(context, randomSegment(context));
      forNextStart(context, flipOf, WAL_ERRORS, () => {});
    },
  },
  {
    name: "newerFormat",
    profiles: [],
    inject(context) {
      const { cluster, victim } = context;
      const flipOf = (): Flip | null => {
        const [path] = pathsOf(victim, /^db[^/]*\/version$/);
        if (path === undefined || hasCorruptDatabase(victim)) return null;
        const bytes = victim.disk.contents(path);
        const at = bytes.length - 2;
        return { path, at, from: bytes[at]!, to: bytes[at]! + 1 };
      };
      forNextStart(context, flipOf, ["StorageVersion"], () => {
        throw cluster.sim.verdict.violate(
          "versions",
          "a database of a newer format is refused",
          `${victim.name} starts`,
        );
      });
    },
  },
  {
    name: "foreignFile",
    profiles: [],
    inject({ cluster, victim }) {
      const path = `${victim.machine.settings.walDirectory}/lost+found`;
      if (victim.state !== "up" || victim.disk.exists(path)) return false;
      cluster.sim.trace.line(victim.name, () => `GETS ${path}`);
      victim.diskCalls.unwatched(() => victim.disk.makeDirectory(path));
      return true;
    },
  },
];

/** Writes the victim off for as long as it has rot in its log or database. False if the cluster cannot do without it. */
function writeOff({ cluster, victim }: FaultContext): boolean {
  const { sim, operator } = cluster;
  const { profile, electionMs } = sim.config;
  if (victim.state !== "up" || (profile !== "storage" && profile !== "everything") || !operator.writeOff(victim))
    return false;
  const poll = (): void => {
    const isCorrupt = victim.disk.paths("damaged").some((path) => !path.endsWith("/index"));
    if (isCorrupt && sim.phase === "faults") sim.time.after(electionMs, poll);
    else operator.keep(victim);
  };
  sim.time.after(0, poll);
  return true;
}

/** Rots files whose paths fit, and may end the member as well, so that its next start meets the rot. False if there are none. */
function corruptFiles(context: FaultContext, pattern: RegExp): boolean {
  const { cluster, victim, rng, lastsMs } = context;
  if (pathsOf(victim, pattern).length === 0) return false;
  if (rng.oneIn(3)) cluster.serviceManager.end(victim, rng.pick(["crash", "kill"]), lastsMs);
  for (let left = rng.pick([1, 1, 3]); left > 0; left--) {
    const flip = randomFlip(context, rng.pickIfAny(pathsOf(victim, pattern)));
    if (flip !== null) change(context, flip);
  }
  return true;
}

/** Needs a leader, and a member whose older records have left its memory. The nemesis strikes with it in worlds that are otherwise calm. */
export const CORRUPTION_DURING_APPLY: Fault = {
  name: "rotUnderEntry",
  profiles: ["storage"],
  inject: (context) => context.cluster.leader() !== null && writeOff(context) && corruptDuringApply(context),
};

/** Rots every revision file, and writes by a transaction that reads all values. The victim meets the rot while it applies that entry. */
function corruptDuringApply(context: FaultContext): boolean {
  const { cluster, victim } = context;
  const paths = pathsOf(victim, REVISION_FILE);
  for (const path of paths) {
    const flip = randomFlip(context, path);
    if (flip !== null) change(context, flip);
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
  cluster.sim.trace.line(at.name, () => "is sent a write that compares the values of all keys");
  cluster.calls.call(at, "/etcdserverpb.KV/Txn", TxnRequest, request, cluster.sim.config.electionMs, () => {});
  return paths.length > 0;
}

/** The victim loses power, and its database rots so that it cannot be opened. False if the cluster cannot do without it. */
export function destroyDatabase(context: FaultContext): boolean {
  const { cluster, victim } = context;
  if (!writeOff(context)) return false;
  cluster.serviceManager.end(victim, "crash", 0);
  for (const path of pathsOf(victim, MANIFEST)) {
    const from = victim.disk.contents(path)[FIRST_EDIT_AT];
    if (from !== undefined) change(context, { path, at: FIRST_EDIT_AT, from, to: from ^ 1 });
  }
  return true;
}

/**
 * Kills the victim, and shows its next start a changed byte, for which that may be refused with an error of these kinds. Otherwise
 * `accepted` is called. Then the byte is as before, as when a cable was loose, so the start after it shows that a refusal breaks nothing.
 */
function forNextStart(
  context: FaultContext,
  flipOf: () => Flip | null,
  kinds: readonly string[],
  accepted: () => void,
): void {
  const { cluster, victim, lastsMs, undoLater } = context;
  const { sim, serviceManager } = cluster;
  const { disk } = victim;
  let flip: Flip | null = null;
  let hasOpened = false;
  const undo = (): void => {
    if (flip === null) return;
    const { path, at, from, to } = flip;
    flip = null;
    if (!disk.exists(path)) return;
    if (victim.diskCalls.unwatched(() => disk.contents(path))[at] === to) disk.damage(path, at, Uint8Array.of(from));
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
      change(context, flip);
      serviceManager.allowFailure(node, (error) => {
        const isRejection = kinds.includes((error as { kind: string }).kind);
        if (isRejection) sim.count("startsRefused");
        return isRejection;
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
function randomFlip({ victim, rng }: FaultContext, path: string | null): Flip | null {
  if (path === null) return null;
  const bytes = victim.disk.contents(path);
  const end = path.endsWith(".wal") ? writtenBytesOf(victim, path) || bytes.length : bytes.length;
  const offsets: number[] = [];
  for (let at = 0; at < end; at++) if (bytes[at] !== 0) offsets.push(at);
  if (offsets.length === 0) return null;
  const offset = rng.pick(rng.oneIn(2) ? offsets : offsets.slice(path.endsWith(".wal") ? -150 : -30));
  const at = Math.min(offset + rng.below(2), bytes.length - 1);
  const mask = rng.oneIn(2) ? 1 << rng.below(8) : 1 + rng.below(255);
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
function randomSegment({ victim, rng }: FaultContext): string | null {
  const paths = pathsOf(victim, /\.wal$/);
  return rng.oneIn(3) ? rng.pickIfAny(paths) : (paths.findLast((path) => writtenBytesOf(victim, path) > 0) ?? null);
}

function change({ cluster, victim }: FaultContext, { path, at, from, to }: Flip): void {
  const name = path.slice(MEMBER_DIRECTORY.length + 1);
  cluster.sim.trace.line(victim.name, () => `BYTE ${at} OF ${name} CHANGES from ${from} to ${to}`);
  victim.disk.damage(path, at, Uint8Array.of(to));
}
