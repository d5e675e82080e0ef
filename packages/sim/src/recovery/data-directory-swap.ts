/**
 * Simulates the last step of `cluster rescue` (recovery from quorum loss): a surviving member's data directory is
 * swapped for the newly built one. The swap runs the production code (the supervisor and staging.ts). Power failures
 * and kills are injected between any two disk calls, and each restart must resume the swap. In some simulation runs the
 * WAL has a separate directory, as with --wal-dir.
 *
 * At the end, the new member's files must be in place and the survivor's old files must have been moved aside. Both are
 * compared byte for byte.
 */

import { adopt, type Files, type Host, type MemberPaths, Supervisor, stage } from "@quorate/lifecycle";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { SimDisk } from "@quorate/wal/testing";
import { ProcessEnded } from "../cluster/process.ts";
import type { Prng } from "../engine/prng.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { copyDirectory, filesOn, makeDurably } from "./file-operations.ts";

const DATA = "/data";
const WAL = `${MEMBER_DIRECTORY}/wal`;
const BUILT = `${DATA}/recovering/member`;
const CRASHED_ATTEMPTS = 8;

/**
 * Runs the swap on a scratch disk. The disks `survivor` and `successor` hold the two member directories, and are only
 * read.
 */
export async function swapDataDirectory(sim: SimRun, rng: Prng, survivor: SimDisk, successor: SimDisk): Promise<void> {
  const disk = new SimDisk({ random: rng });
  const walDirectory = rng.pick([WAL, "/log"]);
  makeDurably(disk, MEMBER_DIRECTORY);
  copyDirectory(survivor, MEMBER_DIRECTORY, disk, MEMBER_DIRECTORY);
  if (walDirectory !== WAL) {
    disk.rename(WAL, walDirectory);
    disk.syncDirectory("/");
  }
  makeDurably(disk, BUILT);
  copyDirectory(successor, MEMBER_DIRECTORY, disk, BUILT);

  const files = filesOn(disk);
  let isOffered = false;
  const proceed = async (): Promise<void> => {
    // The operator reruns `cluster rescue` (recovery from quorum loss) until the command reports success.
    if (!isOffered && disk.exists(BUILT)) {
      stage(BUILT, DATA, "rescued", files);
      isOffered = true;
    }
    await startUntilOpen(sim, { dataDirectory: DATA, walDirectory }, files);
  };
  for (let attempt = 0; attempt < CRASHED_ATTEMPTS; attempt++) await crashDuring(sim, rng, disk, proceed);
  await proceed();
  disk.crash();

  const quarantines = disk.exists(`${DATA}/aside`) ? disk.readDirectory(`${DATA}/aside`) : [];
  const quarantined =
    quarantines.map((name) => `${DATA}/aside/${name}/member`).find((path) => disk.exists(path)) ?? "/nowhere";
  const lacking = (original: SimDisk, targetOf: (path: string) => string): string[] =>
    original.paths().filter((path) => {
      if (!path.startsWith(`${MEMBER_DIRECTORY}/`) || (path.startsWith(`${WAL}/`) && !path.endsWith(".wal")))
        return false;
      const target = targetOf(path);
      return !disk.exists(target) || Buffer.compare(disk.contents(target), original.contents(path)) !== 0;
    });
  const wrong = [
    ...lacking(successor, (path) => path.replace(WAL, walDirectory)).map((path) => `the new ${path} is not in place`),
    ...lacking(survivor, (path) => path.replace(MEMBER_DIRECTORY, quarantined)).map(
      (path) => `the old ${path} is not kept`,
    ),
    ...disk
      .readDirectory(walDirectory)
      .flatMap((name) =>
        name.endsWith(".wal") && !successor.exists(`${WAL}/${name}`) ? `the old ${name} is in the new log` : [],
      ),
  ];
  if (wrong.length === 0) return;
  throw sim.verdict.violate(
    "nothing-lost",
    "the rescued member's files are installed, and the old files are quarantined",
    wrong.join(", "),
  );
}

/** Runs the supervisor's startup, up to the point at which it would open the member. */
async function startUntilOpen({ time }: SimRun, paths: MemberPaths, files: Files): Promise<void> {
  const perform: Host["perform"] = async (action) => {
    time.wantMicrotasks();
    files.makeDurably(MEMBER_DIRECTORY);
    if (action.kind === "adopt") adopt(paths, action.staged, files);
    else if (action.kind === "open") supervisor.stop();
    else throw new Error(`a rescued member is asked to ${action.kind}`);
    return { kind: "done" };
  };
  const supervisor = new Supervisor({ disk: files.disk, paths, perform }, "flags");
  const exit = await supervisor.run();
  if ("error" in exit) throw exit.error;
}

/** Runs `work`, and crashes it before a randomly chosen disk write, unless it completes first. */
async function crashDuring(sim: SimRun, rng: Prng, disk: SimDisk, work: () => Promise<void>): Promise<void> {
  let left = rng.below(rng.pick([8, 30]));
  let cut = "";
  disk.onCall = (call, path) => {
    if (call === "read" || call === "readDirectory" || left-- > 0) return null;
    if (cut !== "") return new ProcessEnded();
    cut = `${call} ${path}`;
    if (rng.oneIn(3)) disk.kill();
    else disk.crash();
    return new ProcessEnded();
  };
  try {
    await work();
  } catch (error) {
    if (cut === "") throw error;
    sim.trace.line("op", () => `the rescued member is put in place, and CRASHES before ${cut}`);
    sim.count("takeOversCut");
  }
  disk.onCall = null;
}
