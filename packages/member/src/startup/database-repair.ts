/**
 * A member whose database is damaged gets a whole one from another member, and stays the member that it is: its log, with all that it
 * has confirmed and promised, is whole. It does not run meanwhile. Fetching only the damaged records would not do, because the others
 * may have compacted them away while this member still needs them. server/src/recovery/database-repair.ts runs this over sockets, and the
 * simulator over its network.
 *
 *   in member/
 *          damaged     a running member has found damage; it goes on, and asks the others until {@link mayStopToMend}
 *          mending/    the other member's database arrives and is checked here; a crash leaves nothing that counts
 *          mended/     the same, whole and durable. From here on every start takes the remaining steps:
 *                      the log takes the database up ─▶ the damaged one is moved in here ─▶ the new one out ─▶ this is removed
 *
 * Invariants:
 *  - the damaged database is untouched until a whole one is durable beside it, from which the log can go on;
 *  - a member that knows of damage in its own database gives it to nobody, and one that does not finds it while it writes the file. So
 *    where all are damaged nobody loses anything.
 */

import { damageIn } from "@quorate/health";
import type { Storage } from "@quorate/mvcc";
import { type Disk, sleep, throwIfBroken } from "@quorate/platform";
import { askAll } from "../peers/fan-out.ts";
import type { Failed, Unreachable } from "../peers/peer-requests.ts";
import { type DatabaseSet, databasesIn, removeTree } from "./database-set.ts";
import type { LogOfMember } from "./offline-wal.ts";
import { isDatabaseDamage, type Platform } from "./open-member.ts";

/** "behind": the database may be given a little later. */
export type DatabaseOffer = { readonly kind: "offered" } | { readonly kind: "behind" } | Failed | Unreachable;

/** Another member, which is asked for a database that has applied the entry at `leastIndex`. */
export interface Giver {
  readonly peerUrls: readonly string[];
  offer(leastIndex: number): Promise<DatabaseOffer>;
  /** Writes a snapshot to `path`, and resolves with the index that it is at. */
  give(leastIndex: number, path: string): Promise<number>;
}

export interface MendingOptions {
  readonly memberDirectory: string;
  /** Stays the caller's. */
  readonly log: LogOfMember;
  readonly world: Platform;
  /** Keeps databases in another directory than the member's. */
  readonly databasesAt: (directory: string) => Pick<DatabaseSet, "open" | "receive">;
}

export interface Patience {
  /** The member can run with its damage, and so gives up soon. */
  readonly canRun: boolean;
  /** Patience does not end while no other member has answered at all. */
  readonly waitsOn: boolean;
  /** Asked after each round; true ends the asking. */
  readonly isCalledOff: () => boolean;
}

const ASK_EVERY_MS = 250;
/** How long a member waits for others that are silent or behind, if it has something else to go on with. */
const PATIENCE_MS = 10_000;
const TELL_EVERY_MS = 30_000;

/**
 * Whether a member that can run with its damage should stop for mending: a database is offered, and the voters that stay are a
 * majority. Of several damaged ones the lowest id goes first. Among one or two voters the others never are a majority, so there the
 * cluster has to pause. `answers` are those of the members that it is connected with.
 */
export function mayStopToMend(
  memberId: bigint,
  voters: readonly bigint[],
  answers: readonly { readonly id: bigint; readonly offer: DatabaseOffer }[],
): boolean {
  if (!answers.some(({ offer }) => offer.kind === "offered")) return false;
  if (voters.length <= 2 || !voters.includes(memberId)) return true;
  const staying = answers.filter(({ id, offer }) => {
    if (!voters.includes(id) || offer.kind === "unreachable" || offer.kind === "behind") return false;
    return offer.kind === "offered" || damageIn(offer.message) === undefined || id > memberId;
  });
  return staying.length > voters.length / 2;
}

/** Whether a crash has left steps of a mending, which {@link Mending.finish} has to take before the member is opened. */
export function isMendingUnfinished(disk: Disk, memberDirectory: string): boolean {
  return disk.exists(`${memberDirectory}/mended`) || disk.exists(`${memberDirectory}/mending`);
}

export class Mending {
  readonly #options: MendingOptions;
  readonly #disk: Disk;
  readonly #member: string;
  readonly #mending: string;
  readonly #mended: string;

  constructor(options: MendingOptions) {
    this.#options = options;
    this.#disk = options.world.disk;
    this.#member = options.memberDirectory;
    this.#mending = `${options.memberDirectory}/mending`;
    this.#mended = `${options.memberDirectory}/mended`;
  }

  /** Asks until one has given its database, which is true, or all have refused or failed to. {@link finish} follows. */
  async fetch(givers: readonly Giver[], { canRun, waitsOn, isCalledOff }: Patience): Promise<boolean> {
    const { clock, timers, log } = this.#options.world;
    const { leastIndex } = this.#options.log;
    const patienceMs = canRun ? PATIENCE_MS / 5 : PATIENCE_MS;
    const startedMs = clock.monotonicMs();
    let toldMs = startedMs + patienceMs - TELL_EVERY_MS;
    const open = new Set(givers);
    for (;;) {
      const { answers } = await askAll(open, (giver) => giver.offer(leastIndex));
      for (const [giver, offer] of answers) {
        if (offer.kind === "behind") continue;
        const problem = offer.kind === "offered" ? await this.#fetchFrom(giver) : offer.message;
        if (problem === null) return true;
        log.warn("another member cannot give its database", { "remote-peer-urls": giver.peerUrls, error: problem });
        open.delete(giver);
      }
      if (open.size === 0 || isCalledOff()) return false;
      const nowMs = clock.monotonicMs();
      if (nowMs - toldMs >= TELL_EVERY_MS) {
        toldMs = nowMs;
        log.warn(
          'no other member answers with a database that is recent enough; if none is left, stop this one: "quorate cluster rescue" salvages its directory, and "quorate cluster restore" makes a cluster of a backup',
          { "remote-peer-urls": [...open].flatMap(({ peerUrls }) => peerUrls), "least-index": leastIndex },
        );
      }
      if (nowMs - startedMs >= patienceMs && !(waitsOn && open.size === givers.length)) return false;
      await sleep(timers, ASK_EVERY_MS);
    }
  }

  /**
   * Takes the steps from `mended/` on; each may have been taken before. False if there is no database, or it has become useless
   * since. Rejects with the log's error or the system's.
   */
  async finish(): Promise<boolean> {
    const { log, world, databasesAt } = this.#options;
    const disk = this.#disk;
    removeTree(disk, this.#mending);
    if (!disk.exists(this.#mended)) return false;
    // A killed process may not have synced the name, and the log is about to rely on the database.
    disk.syncDirectory(this.#member);
    const [whole] = databasesIn(disk, this.#mended);
    if (whole !== undefined) {
      try {
        const storage = databasesAt(this.#mended).open()[0]!;
        await closing(storage, () => log.takeUp(storage));
      } catch (error) {
        if (!isDatabaseDamage(error) && (error as { kind?: string }).kind !== "UselessSnapshot") throw error;
        world.log.warn("the database that another member gave is of no use", { error });
        this.#removeMended();
        return false;
      }
      this.#exchangeFor(whole);
    }
    this.#removeMended();
    world.log.info("the database is mended, with that of another member");
    return true;
  }

  /** Makes `mended/` of the giver's database. Resolves with null, or with what went wrong. */
  async #fetchFrom(giver: Giver): Promise<string | null> {
    const { log, world, databasesAt } = this.#options;
    const disk = this.#disk;
    const directory = this.#mending;
    world.log.info("getting a whole database from another member", { "remote-peer-urls": giver.peerUrls });
    try {
      removeTree(disk, directory);
      disk.makeDirectory(directory);
      disk.syncDirectory(this.#member);
      const path = `${directory}/snapshot`;
      const index = await giver.give(log.leastIndex, path);
      const storage = await new Promise<Storage>((resolve, reject) => {
        databasesAt(directory).receive(path, index, (error, made) => (made === null ? reject(error) : resolve(made)));
      });
      await closing(storage, () => log.check(storage));
      disk.syncDirectory(directory);
      disk.rename(directory, this.#mended);
      return null;
    } catch (error) {
      throwIfBroken(error);
      removeTree(disk, directory);
      return (error as Error).message;
    }
  }

  /** Puts the database at the path `whole` in the place of all that the member has. */
  #exchangeFor(whole: string): void {
    const disk = this.#disk;
    const nameOf = (path: string): string => path.slice(path.lastIndexOf("/") + 1);
    // The checkpoint of the key index is of the damaged database, which may have been compacted otherwise.
    for (const name of ["index", "damaged"]) removeTree(disk, `${this.#member}/${name}`);
    for (const old of databasesIn(disk, this.#member)) {
      const aside = `${this.#mended}/damaged-${nameOf(old)}`;
      removeTree(disk, aside);
      disk.rename(old, aside);
    }
    for (const directory of [this.#mended, this.#member]) disk.syncDirectory(directory);
    disk.rename(whole, `${this.#member}/${nameOf(whole)}`);
    for (const directory of [this.#member, this.#mended]) disk.syncDirectory(directory);
  }

  /** Removes it in one durable step, so that no start finds a part of it. */
  #removeMended(): void {
    this.#disk.rename(this.#mended, this.#mending);
    this.#disk.syncDirectory(this.#member);
    removeTree(this.#disk, this.#mending);
  }
}

async function closing(storage: Storage, work: () => unknown): Promise<void> {
  try {
    await work();
  } finally {
    await new Promise((closed) => storage.close(closed));
  }
}
