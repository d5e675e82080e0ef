/**
 * A member whose database is damaged gets a whole one from another member, and stays the member that it is: its log, with all that it
 * has confirmed and promised, is whole. It does not run meanwhile. Fetching only the damaged records would not do, because the others
 * may have compacted them away while this member still needs them. server/src/recovery/database-repair.ts runs this over sockets, and the
 * simulator over its network.
 *
 *   in member/
 *          damaged     a running member has found damage; it goes on, and asks the others until {@link mayStopToRepair}
 *          mending/    the other member's database arrives and is checked here; a crash leaves nothing that counts
 *          mended/     the same, whole and durable. From here on every start takes the remaining steps:
 *                      the log takes the database up ─▶ the damaged one is moved in here ─▶ the new one out ─▶ this is removed
 *
 * Invariants:
 *  - the damaged database is untouched until a whole one is durable beside it, from which the log can go on;
 *  - a member that knows of damage in its own database gives it to nobody, and one that does not finds it while it writes the file. So
 *    where all are damaged nobody loses anything.
 */

import { corruptionIn } from "@quorate/health";
import type { Storage } from "@quorate/mvcc";
import { type Disk, sleep, throwIfBroken } from "@quorate/platform";
import { fanOut } from "../peers/fan-out.ts";
import type { Failed, Unreachable } from "../peers/peer-requests.ts";
import { type DatabaseSet, databasesIn, removeTree } from "./database-set.ts";
import type { OfflineWal } from "./offline-wal.ts";
import { isDatabaseCorruption, type Platform } from "./open-member.ts";

/** "behind": the database may be given a little later. */
export type DatabaseOffer = { readonly kind: "offered" } | { readonly kind: "behind" } | Failed | Unreachable;

/** Another member, which is asked for a database that has applied the entry at `leastIndex`. */
export interface Donor {
  readonly peerUrls: readonly string[];
  offer(leastIndex: number): Promise<DatabaseOffer>;
  /** Writes a snapshot to `path`, and resolves with the index that it is at. */
  download(leastIndex: number, path: string): Promise<number>;
}

export interface DatabaseRepairOptions {
  readonly memberDirectory: string;
  /** Stays the caller's. */
  readonly wal: OfflineWal;
  readonly platform: Platform;
  /** Keeps databases in another directory than the member's. */
  readonly databasesAt: (directory: string) => Pick<DatabaseSet, "open" | "receive">;
}

export interface RetryPolicy {
  /** The member can run with its damage, and so gives up soon. */
  readonly canRun: boolean;
  /** Patience does not end while no other member has answered at all. */
  readonly waitsForPeers: boolean;
  /** Asked after each round; true ends the asking. */
  readonly isCanceled: () => boolean;
}

const POLL_INTERVAL_MS = 250;
/** How long a member waits for others that are silent or behind, if it has something else to go on with. */
const TIMEOUT_MS = 10_000;
const WARN_INTERVAL_MS = 30_000;

/**
 * Whether a member that can run with its damage should stop for mending: a database is offered, and the voters that stay are a
 * majority. Of several damaged ones the lowest id goes first. Among one or two voters the others never are a majority, so there the
 * cluster has to pause. `answers` are those of the members that it is connected with.
 */
export function mayStopToRepair(
  memberId: bigint,
  voters: readonly bigint[],
  answers: readonly { readonly id: bigint; readonly offer: DatabaseOffer }[],
): boolean {
  if (!answers.some(({ offer }) => offer.kind === "offered")) return false;
  if (voters.length <= 2 || !voters.includes(memberId)) return true;
  const staying = answers.filter(({ id, offer }) => {
    if (!voters.includes(id) || offer.kind === "unreachable" || offer.kind === "behind") return false;
    return offer.kind === "offered" || corruptionIn(offer.message) === undefined || id > memberId;
  });
  return staying.length > voters.length / 2;
}

/** Whether a crash has left steps of a mending, which {@link Mending.finish} has to take before the member is opened. */
export function isRepairUnfinished(disk: Disk, memberDirectory: string): boolean {
  return disk.exists(`${memberDirectory}/mended`) || disk.exists(`${memberDirectory}/mending`);
}

export class DatabaseRepair {
  readonly #options: DatabaseRepairOptions;
  readonly #disk: Disk;
  readonly #member: string;
  readonly #stagingDirectory: string;
  readonly #readyDirectory: string;

  constructor(options: DatabaseRepairOptions) {
    this.#options = options;
    this.#disk = options.platform.disk;
    this.#member = options.memberDirectory;
    this.#stagingDirectory = `${options.memberDirectory}/mending`;
    this.#readyDirectory = `${options.memberDirectory}/mended`;
  }

  /** Asks until one has given its database, which is true, or all have refused or failed to. {@link finish} follows. */
  async fetch(donors: readonly Donor[], { canRun, waitsForPeers, isCanceled }: RetryPolicy): Promise<boolean> {
    const { clock, timers, log } = this.#options.platform;
    const { leastIndex } = this.#options.wal;
    const timeoutMs = canRun ? TIMEOUT_MS / 5 : TIMEOUT_MS;
    const startedMs = clock.monotonicMs();
    let warnedMs = startedMs + timeoutMs - WARN_INTERVAL_MS;
    const open = new Set(donors);
    for (;;) {
      const { answers } = await fanOut(open, (donor) => donor.offer(leastIndex));
      for (const [donor, offer] of answers) {
        if (offer.kind === "behind") continue;
        const problem = offer.kind === "offered" ? await this.#fetchFrom(donor) : offer.message;
        if (problem === null) return true;
        log.warn("another member cannot provide its database", { "remote-peer-urls": donor.peerUrls, error: problem });
        open.delete(donor);
      }
      if (open.size === 0 || isCanceled()) return false;
      const nowMs = clock.monotonicMs();
      if (nowMs - warnedMs >= WARN_INTERVAL_MS) {
        warnedMs = nowMs;
        log.warn(
          'no other member offers a database that is recent enough; if none is left, stop this member: "quorate cluster rescue" salvages its directory, and "quorate cluster restore" creates a cluster from a backup',
          { "remote-peer-urls": [...open].flatMap(({ peerUrls }) => peerUrls), "least-index": leastIndex },
        );
      }
      if (nowMs - startedMs >= timeoutMs && !(waitsForPeers && open.size === donors.length)) return false;
      await sleep(timers, POLL_INTERVAL_MS);
    }
  }

  /**
   * Takes the steps from `mended/` on; each may have been taken before. False if there is no database, or it has become useless
   * since. Rejects with the log's error or the system's.
   */
  async finish(): Promise<boolean> {
    const { wal, platform, databasesAt } = this.#options;
    const disk = this.#disk;
    removeTree(disk, this.#stagingDirectory);
    if (!disk.exists(this.#readyDirectory)) return false;
    // A killed process may not have synced the name, and the log is about to rely on the database.
    disk.syncDirectory(this.#member);
    const [intact] = databasesIn(disk, this.#readyDirectory);
    if (intact !== undefined) {
      try {
        const storage = databasesAt(this.#readyDirectory).open()[0]!;
        await closing(storage, () => wal.adopt(storage));
      } catch (error) {
        if (!isDatabaseCorruption(error) && (error as { kind?: string }).kind !== "UselessSnapshot") throw error;
        platform.log.warn("the database fetched from another member is unusable", { error });
        this.#removeReadyDirectory();
        return false;
      }
      this.#swapIn(intact);
    }
    this.#removeReadyDirectory();
    platform.log.info("repaired the database with a copy from another member");
    return true;
  }

  /** Makes `mended/` of the giver's database. Resolves with null, or with what went wrong. */
  async #fetchFrom(donor: Donor): Promise<string | null> {
    const { wal, platform, databasesAt } = this.#options;
    const disk = this.#disk;
    const directory = this.#stagingDirectory;
    platform.log.info("fetching an intact database from another member", { "remote-peer-urls": donor.peerUrls });
    try {
      removeTree(disk, directory);
      disk.makeDirectory(directory);
      disk.syncDirectory(this.#member);
      const path = `${directory}/snapshot`;
      const index = await donor.download(wal.leastIndex, path);
      const storage = await new Promise<Storage>((resolve, reject) => {
        databasesAt(directory).receive(path, index, (error, made) => (made === null ? reject(error) : resolve(made)));
      });
      await closing(storage, () => wal.check(storage));
      disk.syncDirectory(directory);
      disk.rename(directory, this.#readyDirectory);
      return null;
    } catch (error) {
      throwIfBroken(error);
      removeTree(disk, directory);
      return (error as Error).message;
    }
  }

  /** Puts the database at the path `intact` in the place of all that the member has. */
  #swapIn(intact: string): void {
    const disk = this.#disk;
    const nameOf = (path: string): string => path.slice(path.lastIndexOf("/") + 1);
    // The checkpoint of the key index is of the damaged database, which may have been compacted otherwise.
    for (const name of ["index", "damaged"]) removeTree(disk, `${this.#member}/${name}`);
    for (const old of databasesIn(disk, this.#member)) {
      const quarantined = `${this.#readyDirectory}/damaged-${nameOf(old)}`;
      removeTree(disk, quarantined);
      disk.rename(old, quarantined);
    }
    for (const directory of [this.#readyDirectory, this.#member]) disk.syncDirectory(directory);
    disk.rename(intact, `${this.#member}/${nameOf(intact)}`);
    for (const directory of [this.#member, this.#readyDirectory]) disk.syncDirectory(directory);
  }

  /** Removes it in one durable step, so that no start finds a part of it. */
  #removeReadyDirectory(): void {
    this.#disk.rename(this.#readyDirectory, this.#stagingDirectory);
    this.#disk.syncDirectory(this.#member);
    removeTree(this.#disk, this.#stagingDirectory);
  }
}

async function closing(storage: Storage, work: () => unknown): Promise<void> {
  try {
    await work();
  } finally {
    await new Promise((closed) => storage.close(closed));
  }
}
