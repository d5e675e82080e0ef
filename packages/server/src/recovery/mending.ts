/**
 * A member whose database is damaged gets a whole one from another member, and stays the member that it is: its log, with all that it
 * has confirmed and promised, is whole. It does not run meanwhile. Fetching only the damaged records would not do, because the others
 * may have compacted them away while this member still needs them.
 *
 *   in member/
 *          damaged     a running member has found damage; it goes on, and asks the others until one could give (watch.ts)
 *          mending/    the other member's database arrives and is checked here; a crash leaves nothing that counts
 *          mended/     the same, whole and durable. From here on every start takes the remaining steps:
 *                      the log takes the database up ─▶ the damaged one is moved in here ─▶ the new one out ─▶ this is removed
 *
 * Invariants:
 *  - the damaged database is untouched until a whole one is durable beside it, from which the log can go on;
 *  - a member that knows of damage in its own database gives it to nobody, and one that does not finds it while it writes the file. So
 *    where all are damaged nobody loses anything.
 */
import { existsSync, readdirSync, renameSync, rmSync } from "node:fs";
import { isDatabaseDamage, LogOfMember, type World } from "@quorate/member";
import { VERSIONS } from "@quorate/membership";
import type { Storage } from "@quorate/mvcc";
import { throwIfBroken } from "@quorate/world";
import type { Config } from "../config/config.ts";
import { makeDurably } from "../opening/data-directory.ts";
import { DatabaseDirectories } from "../opening/database-directories.ts";
import type { LocalIdentity } from "../peers/compatibility.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { DirectoryLock } from "../world/directory-lock.ts";
import { clientOf } from "./comeback.ts";
import { markPath, mendedPath, successorIn } from "./directories.ts";
import { readRoster } from "./roster.ts";

const ASK_EVERY_MS = 250;
/** How long a member waits for others that are silent or behind, if it has something else to go on with. */
const PATIENCE_MS = 10_000;
const TELL_EVERY_MS = 30_000;
const DATABASE = /^db(\.|$)/;

/**
 * Resolves with true if the directory is to be opened anew: it is mended, or a successor waits in it. With false it is as it was, and
 * the log says why. A member that `canRun` with its damage gives up soon. Another one waits for as long as no other member answers at
 * all, as it would wait for them to elect a leader.
 */
export async function mend(config: Config, world: World, { canRun }: { readonly canRun: boolean }): Promise<boolean> {
  const others = othersOf(config);
  if (others.length === 0) return false;
  try {
    return await withLog(config, world, async (log) => {
      // With a secret the machine has to tell newcomers that there is a cluster, which it does while it waits for an invitation.
      const waitsOn = !canRun && !config.forceNewCluster && !config.authority?.gathering;
      const fetching = new Fetching(config, world, log);
      if (!(await fetching.fromAny(others, { waitsOn, patienceMs: canRun ? PATIENCE_MS / 5 : PATIENCE_MS }))) {
        return successorIn(config.dataDirectory) !== null;
      }
      return putInPlace(config, world, log);
    });
  } catch (error) {
    throwIfBroken(error);
    world.log.warn("cannot mend the database", { error });
    return false;
  }
}

/** Takes the steps that a crash has left, if `mended/` is there. Rejects with DirectoryLockError, the log's error or the system's. */
export async function finishMending(config: Config, world: World): Promise<void> {
  await withLog(config, world, (log) => putInPlace(config, world, log));
}

/** The peer URLs of each. */
function othersOf(config: Config): (readonly string[])[] {
  const roster = readRoster(config.dataDirectory);
  // A member that was started with other URLs than the roster has would wait for itself.
  const known = roster?.members.length ? roster.members.filter(({ id }) => id !== roster.memberId) : null;
  return (known ?? config.initialCluster)
    .map(({ peerUrls }) => peerUrls)
    .filter((urls) => !urls.some((url) => config.advertisePeerUrls.includes(url)));
}

async function withLog<T>(config: Config, world: World, work: (log: LogOfMember) => Promise<T>): Promise<T> {
  const locks = [await DirectoryLock.acquire(`${config.dataDirectory}/member`)];
  let log: LogOfMember | null = null;
  try {
    locks.push(await DirectoryLock.acquire(config.walDirectory));
    log = new LogOfMember(config.walDirectory, world);
    return await work(log);
  } finally {
    log?.close();
    for (const lock of locks) lock.release();
  }
}

/** Makes `mended/` of another member's database. */
class Fetching {
  readonly #config: Config;
  readonly #world: World;
  readonly #log: LogOfMember;
  readonly #client: ReturnType<typeof clientOf>;
  readonly #local: LocalIdentity;
  readonly #directory: string;

  constructor(config: Config, world: World, log: LogOfMember) {
    this.#config = config;
    this.#world = world;
    this.#log = log;
    this.#client = clientOf(config, world);
    const versions = { serverVersion: VERSIONS.etcd, minClusterVersion: VERSIONS.minCluster };
    this.#local = { ...log.identity, ...versions, peerUrls: config.advertisePeerUrls };
    this.#directory = `${config.dataDirectory}/member/mending`;
  }

  /** Asks until one has given, or all have refused or failed to. `waitsOn`: patience does not end while nobody has. */
  async fromAny(others: readonly (readonly string[])[], { waitsOn, patienceMs }: Waiting): Promise<boolean> {
    const { clock, timers, log } = this.#world;
    const startedMs = clock.monotonicMs();
    let toldMs = startedMs + patienceMs - TELL_EVERY_MS;
    const open = new Set(others);
    for (;;) {
      const asked = [...open].map(async (urls) => ({
        urls,
        offer: await this.#client.databaseOffer(urls, this.#local, this.#log.leastIndex),
      }));
      for (const { urls, offer } of await Promise.all(asked)) {
        if (offer.kind === "unreachable" || offer.kind === "behind") continue;
        const problem = offer.kind === "offered" ? await this.#from(urls) : offer.message;
        if (problem === null) return true;
        log.warn("another member cannot give its database", { "remote-peer-urls": urls, error: problem });
        open.delete(urls);
      }
      if (open.size === 0 || successorIn(this.#config.dataDirectory) !== null) return false;
      const nowMs = clock.monotonicMs();
      if (nowMs - toldMs >= TELL_EVERY_MS) {
        toldMs = nowMs;
        const fields = { "remote-peer-urls": [...open].flat(), "least-index": this.#log.leastIndex };
        log.warn(
          'no other member answers with a database that is recent enough; if none is left, "quorate cluster restore" makes a cluster of a backup',
          fields,
        );
      }
      if (nowMs - startedMs >= patienceMs && !(waitsOn && open.size === others.length)) return false;
      await new Promise<void>((resolve) => timers.after(ASK_EVERY_MS, resolve));
    }
  }

  /** Resolves with null, or with what went wrong. */
  async #from(urls: readonly string[]): Promise<string | null> {
    const directory = this.#directory;
    const world = this.#world;
    world.log.info("getting a whole database from another member", { "remote-peer-urls": urls });
    try {
      rmSync(directory, { recursive: true, force: true });
      makeDurably(directory, world);
      const path = `${directory}/snapshot`;
      const index = await this.#client.database(urls, this.#local, this.#log.leastIndex, path);
      const storage = await new Promise<Storage>((resolve, reject) => {
        const databases = databasesIn(directory, this.#config, world);
        databases.receive(path, index, (error, made) => (made === null ? reject(error) : resolve(made)));
      });
      await closing(storage, () => this.#log.check(storage));
      world.disk.syncDirectory(directory);
      renameSync(directory, mendedPath(this.#config.dataDirectory));
      world.disk.syncDirectory(`${this.#config.dataDirectory}/member`);
      return null;
    } catch (error) {
      throwIfBroken(error);
      rmSync(directory, { recursive: true, force: true });
      return (error as Error).message;
    }
  }
}

interface Waiting {
  readonly waitsOn: boolean;
  readonly patienceMs: number;
}

/** Takes the steps from `mended/` on; each may have been taken before. False if its database has become useless since. */
async function putInPlace(config: Config, world: World, log: LogOfMember): Promise<boolean> {
  const { disk } = world;
  const member = `${config.dataDirectory}/member`;
  const mended = mendedPath(config.dataDirectory);
  const [name] = databaseNamesIn(mended);
  if (name !== undefined) {
    try {
      const storage = databasesIn(mended, config, world).open()[0]!;
      await closing(storage, () => log.takeUp(storage));
    } catch (error) {
      if (!isDatabaseDamage(error) && (error as { kind?: string }).kind !== "UselessSnapshot") throw error;
      world.log.warn("the database that another member gave is of no use", { error });
      remove(mended, member);
      return false;
    }
    // The checkpoint of the key index is of the damaged database, which may have been compacted otherwise.
    for (const file of [`${member}/index`, markPath(config.dataDirectory, "damaged")]) rmSync(file, { force: true });
    for (const old of databaseNamesIn(member)) {
      rmSync(`${mended}/damaged-${old}`, { recursive: true, force: true });
      renameSync(`${member}/${old}`, `${mended}/damaged-${old}`);
    }
    for (const directory of [mended, member]) disk.syncDirectory(directory);
    renameSync(`${mended}/${name}`, `${member}/${name}`);
    for (const directory of [member, mended]) disk.syncDirectory(directory);
  }
  remove(mended, member);
  world.log.info("the database is mended, with that of another member");
  return true;
}

/** In one step, so that no start finds a part of it. */
function remove(mended: string, member: string): void {
  rmSync(`${member}/mending`, { recursive: true, force: true });
  renameSync(mended, `${member}/mending`);
  rmSync(`${member}/mending`, { recursive: true });
}

function databaseNamesIn(directory: string): string[] {
  return existsSync(directory) ? readdirSync(directory).filter((name) => DATABASE.test(name)) : [];
}

function databasesIn(directory: string, { isSynced }: Config, world: World): DatabaseDirectories {
  return new DatabaseDirectories(directory, directory, world.log, storageMachine(isSynced, world.disk));
}

async function closing(storage: Storage, work: () => unknown): Promise<void> {
  try {
    await work();
  } finally {
    await new Promise((closed) => storage.close(closed));
  }
}
