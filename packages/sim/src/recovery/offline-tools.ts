/**
 * The machine that runs the operator's offline recovery tools. It runs no member. Its disk has latency, and loses
 * unsynced data in a crash.
 */

import { buildMember, type Contents } from "@quorate/lifecycle/disaster-recovery/restored-member";
import { applyWholeLog, type CopyContents } from "@quorate/lifecycle/disaster-recovery/wal-replay";
import { type Bootstrap, type MemberOptions, openMember, type Platform as ToolWorld } from "@quorate/member";
import { MEMBER_DIRECTORY, SimulatedMachine } from "@quorate/member/testing";
import { singleThreadPlatform } from "@quorate/mvcc";
import type { SimDisk } from "@quorate/wal/testing";
import { SimProcess } from "../cluster/process.ts";
import type { Prng } from "../engine/prng.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { copyDirectory, makeDurably, writeFile } from "./file-operations.ts";
import { openSnapshot } from "./snapshot-file.ts";

const SNAPSHOT_PATH = "/data/snapshot.db";
const BUILT_DIRECTORY = "/data/built";

export class OfflineTools {
  readonly #sim: SimRun;
  readonly #rng: Prng;
  readonly #process: SimProcess;
  readonly #machine: SimulatedMachine;
  readonly #tools: ToolWorld;

  constructor(sim: SimRun, rng: Prng) {
    const { time, config } = sim;
    const { settings, segmentBytes, fileBytes } = config;
    const timing = { ...config.machine, stallOneIn: 0 };
    // The tools are asynchronous, so microtasks must run after each event.
    const process = new SimProcess(time, rng, { timing, clock: { rate: 1, wallAheadMs: 0 } }, () =>
      time.wantMicrotasks(),
    );
    const defer = (run: () => void): void => process.diskDone(run);
    this.#sim = sim;
    this.#rng = rng;
    this.#process = process;
    this.#machine = new SimulatedMachine({ random: rng, settings, segmentBytes, fileBytes, defer });
    this.#tools = this.#machine.platformOf({ clock: process, timers: process });
  }

  get wallMs(): number {
    return this.#process.wallMs();
  }

  /** Puts a snapshot file on the disk, and returns its path. */
  putSnapshot(file: Uint8Array): string {
    writeFile(this.#machine.disk, SNAPSHOT_PATH, file);
    return SNAPSHOT_PATH;
  }

  /**
   * Copies a member's files in their current state, and applies its whole WAL to the copy. `options` are that member's
   * options.
   */
  async readCopy(
    from: SimDisk,
    options: MemberOptions,
    path: string = MEMBER_DIRECTORY,
  ): Promise<CopyContents & { readonly file: Buffer }> {
    const { disk, databases, settings } = this.#machine;
    copyDirectory(from, path, disk, MEMBER_DIRECTORY);
    let lastIndex = 0;
    const open = async () => {
      const parts = await openMember({
        settings,
        storages: databases.open((run) => this.#process.storageDone(run)),
        databases,
        memberDirectory: MEMBER_DIRECTORY,
        platform: this.#tools,
        created: null,
        identify: () => Promise.reject(new Error("the copy has no entries")),
        findSurvivors: () => Promise.resolve([]),
      });
      lastIndex = parts.logStorage.lastIndex();
      return { parts, locks: [] };
    };
    const copy = await applyWholeLog(open, { ...options, ...this.#tools }, SNAPSHOT_PATH);
    const file = Buffer.from(disk.contents(SNAPSHOT_PATH));
    const { appliedIndex } = openSnapshot(file).backend;
    if (appliedIndex < lastIndex) {
      const rule = "a rescue takes every entry that its survivor has stored";
      throw this.#sim.verdict.violate("nothing-lost", rule, `the copy has ${appliedIndex} of ${lastIndex}`);
    }
    return { ...copy, file };
  }

  /**
   * Builds a member of a new cluster, and copies its files to `to`. Half of the time the power fails as soon as the
   * tool reports the files as durable.
   */
  async build(contents: Contents, bootstrap: Bootstrap, to: SimDisk, toPath: string = MEMBER_DIRECTORY): Promise<void> {
    const { disk } = this.#machine;
    const storage = singleThreadPlatform({ disk, schedule: (run) => this.#process.storageDone(run) });
    makeDurably(disk, `${BUILT_DIRECTORY}/wal`);
    await buildMember(BUILT_DIRECTORY, `${BUILT_DIRECTORY}/wal`, contents, bootstrap, { ...this.#tools, storage });
    disk.syncDirectory(BUILT_DIRECTORY);
    if (this.#rng.oneIn(2)) {
      this.#sim.trace.line("op", () => "has built a member, and the POWER FAILS");
      this.#sim.count("crashesAfterBuilding");
      disk.crash();
    }
    copyDirectory(disk, BUILT_DIRECTORY, to, toPath);
  }
}
