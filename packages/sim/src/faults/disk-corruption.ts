/**
 * Corrupts bytes on the disk of a running or stopped member. A cluster only has to survive corruption on a minority, so
 * the simulated operator first counts that member as lost (Operator.writeOff). A corrupt database is repaired
 * (cluster/database-repair.ts), and a member with a corrupt WAL is replaced. This file also has the faults that alter a
 * member's files for a single start.
 */
import { CompareResult, CompareTarget } from "@quorate/api";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { SECTOR_BYTES } from "@quorate/wal/testing";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";

/** A change of one byte in a file. */
interface Flip {
  readonly path: string;
  readonly at: number;
  readonly from: number;
  readonly to: number;
}

const REVISION_FILE = /^db[^/]*\/\w+\.rev$/;
const MANIFEST = /^db[^/]*\/manifest$/;
/**
 * The file offset of the first record in the manifest (the database's journal of commits). The database cannot be
 * opened without that record (mvcc/src/storage/manifest.ts).
 */
export const FIRST_EDIT_AT = 4100;
const TRAILER_BYTES = 12;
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
      // Inject this fault less often, because the resulting member replacement blocks the operator for a long time.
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
    // Corrupts the saved copy of the key index. That file is only a cache, so it may be corrupted on any member.
    name: "rottenCheckpoint",
    profiles: ["storage"],
    inject: (context) => corruptFiles(context, /^index$/),
  },
  {
    // Changes one WAL byte for the member's next start only. That start must either fail or find all of the WAL's data
    // intact. oracles/durability.ts checks this.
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
          "a database of a newer format is rejected",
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

/**
 * Tells the operator to count the victim member as lost for as long as its WAL or database is corrupt. Returns false if
 * the cluster cannot tolerate losing the victim.
 */
function writeOff({ cluster, victim }: FaultContext): boolean {
  const { sim, operator } = cluster;
  const { profile, electionMs } = sim.config;
  if (victim.state !== "up" || !["storage", "everything"].includes(profile) || !operator.writeOff(victim)) return false;
  const poll = (): void => {
    const isCorrupt = victim.disk.paths("damaged").some((path) => !path.endsWith("/index"));
    if (isCorrupt && sim.phase === "faults") sim.time.after(electionMs, poll);
    else operator.keep(victim);
  };
  sim.time.after(0, poll);
  return true;
}

/**
 * Corrupts the victim's files whose paths match `pattern`, and may also crash the victim so that its restart reads
 * those files. Returns false if no file matches.
 */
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

/**
 * The fault that corrupts a member's database just before the member applies an entry. It needs a leader, and a member
 * whose older records are not cached. It is injected in simulation runs with few other faults.
 */
export const CORRUPTION_DURING_APPLY: Fault = {
  name: "rotUnderEntry",
  profiles: ["storage"],
  inject: (context) => context.cluster.leader() !== null && writeOff(context) && corruptDuringApply(context),
};

/**
 * Corrupts every revision file, and sends a transaction that compares all values. The victim hits the corruption while
 * it applies that entry.
 */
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
  cluster.calls.send(at, "Txn", request, cluster.sim.config.electionMs);
  return paths.length > 0;
}

/**
 * Counts the victim's revision files as corrupt without changing a byte, because a member takes a failed read of one for
 * corruption. Does nothing if the cluster cannot tolerate losing the victim.
 */
export function writeOffRevisionFiles(context: FaultContext): void {
  const { victim } = context;
  if (!writeOff(context)) return;
  for (const path of pathsOf(victim, REVISION_FILE)) victim.disk.damage(path, 0, new Uint8Array(0));
}

/**
 * Cuts the victim's power and corrupts its database so that it cannot be opened. Returns false if the cluster cannot
 * tolerate losing it.
 */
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
 * Kills the victim, and changes one byte on its disk for its next start only, like a transient read error. That start
 * is allowed to fail with an error of one of these `kinds`. If the start succeeds, `accepted` is called. The byte is
 * restored afterwards. The following start therefore shows whether a failed start did any harm.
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
      // Skip files with unsynced writes: restoring the corrupted byte later would make that byte durable before the
      // rest of its write.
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

/** Returns the files whose paths, relative to the member directory, match the pattern. */
function pathsOf({ disk }: SimNode, pattern: RegExp): string[] {
  const prefix = `${MEMBER_DIRECTORY}/`;
  return disk.paths().filter((path) => path.startsWith(prefix) && pattern.test(path.slice(prefix.length)));
}

/**
 * Chooses a byte to corrupt. Files contain unwritten, zero-filled regions, so this picks a nonzero byte or the byte
 * after one. Half of the time it picks among the last bytes written, where corruption looks most like a torn write.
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

/**
 * Returns the number of bytes written to a WAL segment. A sector counts as written if its trailer carries the segment's
 * sequence number (wal/src/format.ts). Counting stops at the first sector that does not.
 */
function writtenBytesOf({ disk }: SimNode, path: string): number {
  const bytes = Buffer.from(disk.contents(path).buffer);
  const sequence = Number.parseInt(path.slice(path.lastIndexOf("/") + 1), 16);
  let end = 0;
  while (end + SECTOR_BYTES <= bytes.length && bytes.readUInt32LE(end + SECTOR_BYTES - TRAILER_BYTES) === sequence)
    end += SECTOR_BYTES;
  return end;
}

/** Returns a random WAL segment: usually the active one, otherwise any, including spares. */
function randomSegment({ victim, rng }: FaultContext): string | null {
  const paths = pathsOf(victim, /\.wal$/);
  return rng.oneIn(3) ? rng.pickIfAny(paths) : (paths.findLast((path) => writtenBytesOf(victim, path) > 0) ?? null);
}

function change({ cluster, victim }: FaultContext, { path, at, from, to }: Flip): void {
  const name = path.slice(MEMBER_DIRECTORY.length + 1);
  cluster.sim.trace.line(victim.name, () => `BYTE ${at} OF ${name} CHANGES from ${from} to ${to}`);
  victim.disk.damage(path, at, Uint8Array.of(to));
}
