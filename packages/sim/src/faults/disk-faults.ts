/**
 * Disk faults: slow disks, hangs, failed reads, writes and fsyncs, and full disks. crash-points.ts and
 * disk-corruption.ts have the other disk faults.
 */
import { isCorruption } from "@quorate/lifecycle";
import { systemError } from "@quorate/wal/testing";
import type { CallFault } from "../cluster/disk-interceptor.ts";
import { AWAITS_CALL_MS, CRASH_POINT_FAULTS, describeCall, failPowerAfterNextStart } from "./crash-points.ts";
import { CORRUPTION_FAULTS, writeOffRevisionFiles } from "./disk-corruption.ts";
import type { Fault, FaultContext } from "./fault.ts";

/**
 * Patterns that select the disk call at which a failing disk starts to fail. Without the patterns, that call would
 * nearly always be a WAL write, by far the most frequent call.
 */
const FIRST_FAILURES: readonly RegExp[] = [
  /./,
  /^writeDurably /,
  /^sync .*manifest/,
  /^sync .*manifest$/,
  /^sync .*manifest$/,
  /^sync .*\.rev/,
  /^syncDirectory .*\/wal/,
  /^syncDirectory /,
  /^write /,
];

const RECORDS = /\.rev$/;
/** Patterns that select the reads that fail. Without them, the reads of the WAL and of records would hide the others. */
const FAILED_READS: Readonly<Record<string, RegExp>> = {
  anyReadsFailed: /./,
  logReadsFailed: /\.wal$/,
  recordReadsFailed: RECORDS,
  manifestReadsFailed: /manifest$/,
  snapshotReadsFailed: /\/snap\/|outgoing-|\/mending\//,
  smallFileReadsFailed: /^(open|read) .*\/(?!manifest|crc-cache)[a-z-]+$/,
  listingsFailed: /^readDirectory /,
};

const COPIES = /^write .*(\.rev, tidying|manifest\.new, tidying|\/outgoing-|\/index\.tmp)/;

export const DISK_FAULTS: readonly Fault[] = [
  ...CRASH_POINT_FAULTS,
  ...CORRUPTION_FAULTS,
  {
    name: "slowDisk",
    profiles: ["elections", "members", "storage"],
    inject({ cluster, victim, rng, undoLater }) {
      const { machine } = cluster.sim.config;
      const factor = 10 + rng.below(190);
      cluster.sim.trace.line(victim.name, () => `DISK ${factor} TIMES SLOWER`);
      Object.assign(victim.timing, { diskMs: machine.diskMs * factor, storageMs: machine.storageMs * factor });
      undoLater(() => Object.assign(victim.timing, { diskMs: machine.diskMs, storageMs: machine.storageMs }));
    },
  },
  {
    // The WAL and the database may be on different disks, so sometimes only the WAL hangs.
    name: "hungDisk",
    profiles: ["storage"],
    inject({ cluster, victim, rng, lastsMs, undoLater }) {
      const what = rng.pick(["WAL", "DISK"]);
      cluster.sim.trace.line(victim.name, () => `${what} HANGS for ${lastsMs.toFixed(0)} ms`);
      undoLater(victim.process.hangDisk());
      if (what === "DISK") undoLater(victim.process.hangStorage());
    },
  },
  {
    name: "hungDatabase",
    profiles: ["storage"],
    inject({ cluster, victim, lastsMs, undoLater }) {
      cluster.sim.trace.line(victim.name, () => `DATABASE HANGS for ${lastsMs.toFixed(0)} ms`);
      undoLater(victim.process.hangStorage());
    },
  },
  {
    name: "failedSync",
    profiles: ["storage"],
    inject(context) {
      const { cluster, victim, rng, lastsMs } = context;
      const { sim, serviceManager } = cluster;
      const first = rng.pick(FIRST_FAILURES);
      const failsForMs = rng.oneIn(4) ? lastsMs : 0;
      let untilMs: number | null = null;
      inEveryProcess(context, AWAITS_CALL_MS, () =>
        victim.diskCalls.intercept((call, path) => {
          if (!/^(write|sync)/.test(call)) return null;
          if (untilMs === null ? !first.test(describeCall(victim, call, path)) : sim.time.nowMs >= untilMs) return null;
          untilMs ??= sim.time.nowMs + failsForMs;
          const error = systemError("EIO", call, path);
          sim.trace.line(victim.name, () => `DISK FAILS: ${call} ${path}`);
          sim.count("callsFailed");
          sim.coverage.reach(`failed ${call} ${path.replace(/[0-9a-f]{6,}|\d+/g, "")}`);
          serviceManager.allowFailure(victim, (thrown) => mentions(thrown, error.message));
          return error;
        }),
      );
      // After a failed fsync the bytes are still readable from the page cache, so only a power failure reveals the
      // loss.
      if (!rng.oneIn(3)) failPowerAfterNextStart(context);
    },
  },
  {
    name: "fullDisk",
    profiles: ["storage"],
    inject(context) {
      const { cluster, victim, rng, lastsMs, undoLater } = context;
      const { sim, serviceManager } = cluster;
      const { disk } = victim;
      if (Number.isFinite(disk.capacityBytes)) return false;
      // Choose how much free disk space remains. A new database file begins with a sparse region of 128 kB, which the
      // simulated disk counts as used space.
      const leftBytes = rng.below(rng.pick([1, 2000, 200_000, 1_000_000]));
      sim.trace.line(victim.name, () => `DISK IS FULL except for ${leftBytes} bytes`);
      disk.capacityBytes = disk.usedBytes + leftBytes;
      const isFull = (error: unknown): boolean => mentions(error, "ENOSPC: simulated");
      inEveryProcess(context, lastsMs, () => serviceManager.allowFailure(victim, isFull));
      undoLater(() => {
        sim.trace.line(victim.name, () => "DISK HAS FREE SPACE AGAIN");
        disk.capacityBytes = Number.POSITIVE_INFINITY;
      });
      return true;
    },
  },
  {
    // Fails one write with ENOSPC, on a file that is only a copy of existing data (matched by COPIES), such as an
    // outgoing snapshot. A member can work without those files, so this fault must not make the member exit.
    name: "noRoomForCopy",
    profiles: ["storage"],
    inject({ cluster, victim, undoLater }) {
      const disarm = victim.diskCalls.intercept((call, path) => {
        if (!COPIES.test(describeCall(victim, call, path))) return null;
        disarm();
        cluster.sim.trace.line(victim.name, () => `DISK HAS NO SPACE for ${path}`);
        cluster.sim.count("copiesRefused");
        return systemError("ENOSPC", call, path);
      });
      undoLater(disarm, AWAITS_CALL_MS);
    },
  },
];

/**
 * Fails one read with EIO, or all similar reads for a while. The member may exit with that error. The oracles check that
 * it serves nothing wrong, and that it has all of its data when the reads work again.
 */
export const FAILED_READ: Fault = {
  name: "failedRead",
  profiles: ["storage", "members", "recovery", "everything", "lifecycle"],
  inject(context) {
    const { cluster, victim, rng, lastsMs } = context;
    const { sim, serviceManager } = cluster;
    const [name, pattern] = rng.pick(Object.entries(FAILED_READS));
    const failsForMs = rng.oneIn(3) ? lastsMs : 0;
    let passingCount = rng.below(rng.pick([1, 1, 4, 12]));
    let untilMs = Number.POSITIVE_INFINITY;
    if (pattern === RECORDS) writeOffRevisionFiles(context);
    const fault: CallFault = (call, path) => {
      if (sim.time.nowMs >= untilMs || !pattern.test(`${call} ${path}`)) return null;
      const hasRecords = RECORDS.test(path);
      if ((hasRecords && !victim.disk.paths("damaged").includes(path)) || passingCount-- > 0) return null;
      untilMs = Math.min(untilMs, sim.time.nowMs + failsForMs);
      const error = systemError("EIO", call, path);
      sim.trace.line(victim.name, () => `DISK FAILS: ${call} ${path}`);
      sim.count(name);
      sim.coverage.reach(`failed ${call} ${path.replace(/[0-9a-f]{6,}|\d+/g, "")} while ${victim.state}`);
      // An error that claims corruption would make the supervisor give up files that may be intact.
      const isExplained = (thrown: unknown): boolean =>
        mentions(thrown, error.message) && (hasRecords || !isCorruption(thrown));
      serviceManager.allowFailure(victim, isExplained);
      return error;
    };
    inEveryProcess(context, AWAITS_CALL_MS, () => victim.diskCalls.intercept(fault, "reads"));
    // Most files are read only at startup.
    if (victim.state === "up" && rng.oneIn(3)) serviceManager.end(victim, rng.pick(["crash", "kill"]), lastsMs / 4);
  },
};

/**
 * Calls `arm` for the victim's current process and for each process that starts within `forMs`. Afterwards calls the
 * function that `arm` last returned, if any.
 */
function inEveryProcess({ cluster, victim, undoLater }: FaultContext, forMs: number, arm: () => unknown): void {
  let disarm = arm();
  const end = cluster.listen({
    opening: (node) => {
      if (node === victim) disarm = arm();
    },
  });
  undoLater(() => {
    end();
    if (typeof disarm === "function") disarm();
  }, forMs);
}

/**
 * True if the message of the error or of one of its causes contains the text. An error from another thread keeps only
 * its message.
 */
function mentions(error: unknown, text: string): boolean {
  return error instanceof Error && (error.message.includes(text) || mentions(error.cause, text));
}
