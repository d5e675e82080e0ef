/**
 * Registers in a directory, on a local or network file system. A register is one empty file, whose name is the value.
 * rename(expected, next) is the compare-and-swap: the file server executes it atomically, and only if the old name
 * exists. There is no lock that a paused or dead process could hold, and no client's cache takes part in the decision.
 *
 * A read is a listing, which has three hazards:
 * - A client may serve it from a cache. So the reader first creates a probe file, and the listing must contain it.
 * - During a rename, it may show neither name or both. So it is repeated unless it shows exactly one.
 * - It may show a rename that is not durable yet. So the reader fsyncs the directory too.
 *
 * Members never open the file, so they need permissions only on the directory. Only `create` makes the directory,
 * and not its parents, nor where a volume is known to be missing. On any other share that is not mounted, the storage test
 * fails, because the other members see nothing.
 */
import { randomBytes } from "node:crypto";
import { access, constants, mkdir, open, readdir, rename, stat, statfs, unlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { syncDirectory } from "../system/directory-sync.ts";
import { checkMounted, expectedMounts, placementOf } from "../system/mount-points.ts";
import { areRivals } from "./record-codec.ts";
import { KEY_PREFIX, OUTCOME_UNKNOWN, RECORD_EXISTS, type Registers } from "./registers.ts";

/** Linux's statfs types of ext4, XFS, Btrfs, ZFS, tmpfs and overlayfs. Any other file system counts as remote. */
const LOCAL_TYPES = [0xef53, 0x58465342, 0x9123683e, 0x2fc12fc1, 0x01021994, 0x794c7630];
/** SMB renames an open handle instead of a name, so two clients that have both opened the old name both succeed. */
const SMB_TYPES = [0x517b, 0xff534d42, 0xfe534d42];

/** The number of consecutive listings that must agree. To mislead a reader, each would have to overlap a rename. */
const AGREEING_LISTINGS = 16;
const STICKY = 0o1000;
const ATTEMPTS_MAX = 64;
const PROBE = /^\.quorate-probe-[0-9a-f]{16}$/i;
/** Another process's probe is deleted after this time. If the probe is still in use, that process's read fails. */
const ABANDONED_MS = 60_000;

const CAUSES: Readonly<Record<string, string>> = {
  ENOENT: "does not exist; if it is on a share, check that the share is mounted",
  ENOTDIR: "is not a directory; name the directory in which the members keep the witness's file",
  EROFS: "is on a read-only file system; a systemd service needs it in ReadWritePaths=",
  EACCES: "is not readable and writable for this user; the users of all members need that, for example through a group",
  EPERM: "does not let this user change its files; with the sticky bit, only a file's owner may rename it",
  ENOSPC: "is on a full file system",
  EDQUOT: "is over its disk quota",
  ESTALE: "has a stale file handle; the share may have to be mounted again",
};

export class DirectoryRegisters implements Registers {
  readonly #path: string;
  /** The probes in the last listing, each with the monotonic time at which it was first seen. */
  #probesSeenAtMs = new Map<string, number>();

  constructor(path: string) {
    this.#path = path;
  }

  list(): Promise<string[]> {
    return this.#explained(() =>
      this.#withListings(async (list) => {
        const keys = new Set<string>();
        for (let count = 0; count < AGREEING_LISTINGS; count++) for (const name of await list()) keys.add(keyOf(name));
        return [...keys].filter((key) => key.startsWith(KEY_PREFIX));
      }),
    );
  }

  create(key: string, value: string): Promise<void> {
    return this.#explained(async () => {
      if (!(await wasFound(access(this.#path)))) await this.#makeDirectory();
      if ((await this.#namesOf(key)).length > 0) throw new Error(RECORD_EXISTS);
      await writeFile(join(this.#path, value), "", { flag: "wx", flush: true });
      await syncDirectory(this.#path);
    });
  }

  read(key: string): Promise<string | null> {
    return this.#explained(async () => {
      const names = await this.#namesOf(key);
      await syncDirectory(this.#path);
      return valueIn(names);
    });
  }

  compareAndSwap(key: string, expected: string, next: string): Promise<boolean> {
    return this.#explained(() =>
      this.#withListings(async (list, isLocal) => {
        // A backup that is copied over the directory adds an old name, which the rename alone would accept.
        const before = await settledNames(key, list);
        if (valueIn(before) !== expected) return false;
        const isRenamed = await wasFound(rename(join(this.#path, before[0]!), join(this.#path, next)));
        if (!isRenamed) {
          // NFS may retransmit a rename that has succeeded, and report that the second one found no file.
          if (isLocal || areRivals(valueIn(await this.#namesOf(key)) ?? "", next)) return false;
          throw new Error(OUTCOME_UNKNOWN);
        }
        await syncDirectory(this.#path);
        // The backup may also have been copied while this process was paused before the rename.
        if ((await settledNames(key, list)).length > 1) throw new Error("the witness has more than one file");
        return true;
      }),
    );
  }

  delete(key: string): Promise<boolean> {
    return this.#explained(async () => {
      // A member may rename the file between the listing and the unlink.
      for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
        const names = await this.#namesOf(key);
        // The guard file may go only after the other removals are durable.
        await syncDirectory(this.#path);
        if (names.length === 0) return attempt > 0;
        await this.#unlinkAll(key, names);
      }
      throw new Error(KEEPS_CHANGING);
    });
  }

  async #makeDirectory(): Promise<void> {
    const place = await placementOf(this.#path);
    checkMounted(place, await expectedMounts(place));
    await mkdir(this.#path);
    // Some shares have no modes. The storage test shows whether every member has access.
    await shareLikeParent(this.#path).catch(() => {});
    await syncDirectory(dirname(this.#path));
  }

  async #unlinkAll(key: string, names: readonly string[]): Promise<void> {
    // A member would accept the last of several files as the record. The guard file keeps the key corrupt until all are gone.
    const guard = `${key}.deleting`;
    if (names.length > 1 && !names.includes(guard)) {
      await writeFile(join(this.#path, guard), "", { flush: true });
      await syncDirectory(this.#path);
    }
    for (const name of names) if (name !== guard || names.length === 1) await wasFound(unlink(join(this.#path, name)));
  }

  #namesOf(key: string): Promise<string[]> {
    return this.#withListings((list) => settledNames(key, list));
  }

  /** Gives `work` a function whose listings are no older than this call. Rejects unless the directory is writable. */
  async #withListings<Result>(work: (list: List, isLocal: boolean) => Promise<Result>): Promise<Result> {
    // The trailing slash makes the call fail for a file. The type is not cached, because mounts change.
    const type = Number(BigInt.asUintN(32, (await statfs(`${this.#path}/`, { bigint: true })).type));
    if (SMB_TYPES.includes(type)) {
      throw new Error(`${this.#path} is on an SMB share, where two conflicting writes can both succeed; use NFS or S3`);
    }
    if (LOCAL_TYPES.includes(type)) {
      await access(this.#path, constants.W_OK);
      return work(() => readdir(this.#path), true);
    }
    const probe = `.quorate-probe-${randomBytes(8).toString("hex")}`;
    await writeFile(join(this.#path, probe), "", { flag: "wx" });
    try {
      return await work(() => this.#listWith(probe), false);
    } finally {
      await this.#removeProbe(probe);
    }
  }

  async #listWith(probe: string): Promise<string[]> {
    const names = await readdir(this.#path);
    const probes = names.filter((name) => PROBE.test(name));
    if (!probes.some((name) => name.toLowerCase() === probe)) {
      throw new Error(`the listing of ${this.#path} is outdated: it lacks a file that was just created`);
    }
    const nowMs = performance.now();
    this.#probesSeenAtMs = new Map(probes.map((name) => [name, this.#probesSeenAtMs.get(name) ?? nowMs]));
    for (const [name, atMs] of this.#probesSeenAtMs) if (nowMs - atMs > ABANDONED_MS) await this.#removeProbe(name);
    return names;
  }

  /** Ignores errors, because a later listing finds the probe again. */
  #removeProbe(name: string): Promise<void> {
    return unlink(join(this.#path, name)).catch(() => {});
  }

  #explained<Result>(work: () => Promise<Result>): Promise<Result> {
    return work().catch((cause: NodeJS.ErrnoException) => {
      if (cause.code === undefined) throw cause;
      if (cause.code === "EEXIST") throw new Error(RECORD_EXISTS, { cause });
      throw new Error(`${this.#path} ${CAUSES[cause.code] ?? `cannot be accessed (${cause.code})`}`, { cause });
    });
  }
}

type List = () => Promise<string[]>;

const KEEPS_CHANGING = "the witness's file keeps changing";

/**
 * Opens a new directory to those who may change its parent, whatever this process's umask, because members may run as
 * different users. In a parent with the sticky bit, such as /tmp, users may not change each other's files, so it adds nothing.
 * If the parent has an ACL, its mask becomes the permissions of the new directory's group, so the manual tells
 * operators to create the directory themselves there.
 */
async function shareLikeParent(path: string): Promise<void> {
  const parent = await stat(dirname(path));
  if ((parent.mode & STICKY) !== 0) return;
  await using directory = await open(path, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);

  // A sandbox may deny chown. The directory then has the parent's group only if the parent has the setgid bit.
  await directory.chown(-1, parent.gid).catch(() => {});
  const { gid, mode } = await directory.stat();
  const others = parent.mode & 0o007;
  const group = gid === parent.gid ? parent.mode & 0o070 : others << 3;
  // The setgid bit is dropped, because systemd's DynamicUser= rejects a chmod with it. The files' group does not matter.
  await directory.chmod((mode & 0o777) | group | others);
  await directory.sync();
}

/** Returns the names of the key's files. */
async function settledNames(key: string, list: List): Promise<string[]> {
  let previous = "";
  let agreeingCount = 0;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const names = [...new Set(await list())].filter((name) => keyOf(name) === key).sort();
    agreeingCount = names.join("/") === previous ? agreeingCount + 1 : 1;
    if (names.length === 1 || agreeingCount === AGREEING_LISTINGS) return names;
    previous = names.join("/");
  }
  throw new Error(KEEPS_CHANGING);
}

/** Names are compared in lowercase, because a share may not preserve their case. */
function keyOf(name: string): string {
  return name.toLowerCase().split(".", 1)[0]!;
}

function valueIn(names: readonly string[]): string | null {
  return names.length > 1 ? "" : (names[0]?.toLowerCase() ?? null);
}

/** Resolves with false instead of rejecting with ENOENT. */
async function wasFound(call: Promise<void>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    return false;
  }
}
