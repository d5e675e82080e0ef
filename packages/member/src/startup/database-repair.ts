/**
 * Replaces a member's corrupt database with an intact copy from a peer, called the donor. The member keeps its
 * identity, because its WAL is intact and has all acknowledged entries and its vote. The member is stopped during the
 * repair. Fetching only the corrupt records would not work, because the peers may have compacted records that this
 * member still needs. server/src/recovery/database-repair.ts runs this over sockets, and the simulator over its
 * network.
 *
 *   in member/
 *     damaged    marker file: a running member found corruption. The member keeps running and polls its peers until {@link mayStopToRepair}
 *     mending/   the donor's database is downloaded and checked here; discarded after a crash
 *     mended/    the same database, complete and durable. Once this directory exists, every start performs the remaining steps:
 *                  adjust the WAL to the new database ─▶ move the corrupt one into mended/ ─▶ move the new one out ─▶ remove mended/
 *
 * Guarantees, which tests/faults/bit-rot.test.ts checks:
 * - the corrupt database is untouched until an intact database is durable next to it, and the WAL can continue from
 *   that database;
 * - a corrupt database is never passed on. A member that knows of its corruption declines to be a donor, and any other
 *   member notices the corruption while writing the snapshot. So no data is lost even if all members are corrupt.
 */

import { corruptionIn } from "@quorate/health";
import type { Storage } from "@quorate/mvcc";
import { type Disk, settled, sleep, throwIfBroken } from "@quorate/platform";
import { fanOut } from "../peers/fan-out.ts";
import type { Failed, Unreachable } from "../peers/peer-requests.ts";
import { type DatabaseSet, databasesIn, removeTree } from "./database-set.ts";
import type { OfflineWal } from "./offline-wal.ts";
import { isDatabaseCorruption, type Platform } from "./open-member.ts";

/**
 * A peer's response to a request for its database. "behind" means that the peer lags and may be able to provide the
 * database a little later.
 */
export type DatabaseOffer = { readonly kind: "offered" } | { readonly kind: "behind" } | Failed | Unreachable;

/**
 * A peer that can be asked for a copy of its database, to replace this member's corrupt database. In both methods,
 * `leastIndex` is the lowest applied Raft index that the copy may have.
 */
export interface Donor {
  readonly peerUrls: readonly string[];
  offer(leastIndex: number): Promise<DatabaseOffer>;
  /** Downloads a snapshot to `path`, and resolves with its applied index. */
  download(leastIndex: number, path: string): Promise<number>;
}

export interface DatabaseRepairOptions {
  readonly memberDirectory: string;
  /** The stopped member's WAL. The caller keeps ownership and closes the WAL. */
  readonly wal: OfflineWal;
  readonly platform: Platform;
  /** Creates a database set in a directory other than the member directory. */
  readonly databasesAt: (directory: string) => Pick<DatabaseSet, "open" | "receive">;
}

export interface RetryPolicy {
  /** True if the member can run despite the corruption. It then waits only briefly for a peer to provide a database. */
  readonly canRun: boolean;
  /** True to retry without a deadline while no peer has responded at all. */
  readonly waitsForPeers: boolean;
  /** Checked after each round of requests; true cancels the fetch. */
  readonly isCanceled: () => boolean;
}

const POLL_INTERVAL_MS = 250;
/**
 * How long to wait for unreachable or lagging peers to provide a database. {@link RetryPolicy} can shorten this timeout
 * (`canRun`) or lift it (`waitsForPeers`).
 */
const TIMEOUT_MS = 10_000;
const WARN_INTERVAL_MS = 30_000;

/**
 * True if a member that is still running with a corrupt database should stop now to repair it. Stopping requires a peer
 * that offers its database, and enough other voters to form a quorum. If several members are corrupt, the one with the
 * lowest ID goes first. The quorum requirement is waived in a cluster of one or two voters. Such a cluster never has a
 * quorum without this member, so the cluster has to pause for the repair. `answers` are the responses of the connected
 * peers.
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

/**
 * True if a crash interrupted a repair, which {@link DatabaseRepair.finish} must complete before the member is opened.
 */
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

  /**
   * Polls the peers for an intact database. Resolves with true once a peer has provided its database, or false if all
   * peers rejected the request or failed. Call {@link finish} next.
   */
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
   * Replaces the corrupt database with the downloaded database in `mended/`. Each step is idempotent. Resolves with
   * false if no database was downloaded, or if the download has become unusable. Rejects with the WAL's or the
   * operating system's error.
   */
  async finish(): Promise<boolean> {
    const { wal, platform, databasesAt } = this.#options;
    const disk = this.#disk;
    removeTree(disk, this.#stagingDirectory);
    if (!disk.exists(this.#readyDirectory)) return false;
    // Fsync the member directory: a killed process may not have made the downloaded database's directory entry durable,
    // and the WAL is about to depend on that database.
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

  /**
   * Downloads the database of the peer `donor` into the directory `mended/`. Resolves with null on success, or with an
   * error message.
   */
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
      const storage = await settled<Storage>((done) => databasesAt(directory).receive(path, index, done));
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

  /** Replaces all of the member's databases with the one at the path `intact`. */
  #swapIn(intact: string): void {
    const disk = this.#disk;
    const nameOf = (path: string): string => path.slice(path.lastIndexOf("/") + 1);
    // Also remove `index`, the saved copy of the key index. It belongs to the corrupt database, which may have been
    // compacted differently than the new database.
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

  /**
   * Removes `mended/`, the directory of the downloaded replacement database. It is first renamed atomically and
   * durably, so that a start after a crash never finds it partly deleted.
   */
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
