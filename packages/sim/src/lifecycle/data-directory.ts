/** A machine's data directory: its mount point, the server's small state files, and copies of the whole directory. */
import type { UnmergedWrites } from "@quorate/health";
import type { Files, MemberPaths } from "@quorate/lifecycle";
import { type CachedMemberList, decodeCachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { SimDisk, systemError } from "@quorate/wal/testing";
import type { SimNode } from "../cluster/node.ts";
import { DATA } from "../cluster/supervisor-host.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { copyDirectory, filesOn, makeDurably, removeAll, writeFile } from "../recovery/file-operations.ts";

const WAL_DIRECTORY = `${MEMBER_DIRECTORY}/wal`;
const MEMBER_CACHE = `${MEMBER_DIRECTORY}/roster.json`;
const UNMERGED = `${DATA}/unmerged.json`;
/** Stands in for the real server's CA directory; see {@link DataDirectory.joinToken}. */
const JOIN_TOKEN = `${DATA}/join-token`;

export class DataDirectory {
  readonly paths: MemberPaths = { dataDirectory: DATA, walDirectory: WAL_DIRECTORY };
  /** Called when the whole directory has been replaced. */
  onReplaced: () => void = () => {};
  /** The mount point or symbolic link inside the data directory, or null if there is neither. */
  readonly mount: { readonly path: string; readonly kind: "mount" | "link" } | null;
  readonly #node: SimNode;
  readonly #sim: SimRun;
  /** False while the whole disk is being replaced, during which the mount point's restrictions are not enforced. */
  #isMounted = true;

  constructor(node: SimNode, sim: SimRun) {
    const { prngs } = sim;
    const path = prngs.parameter(`mount point of ${node.name}`, [null, null, MEMBER_DIRECTORY, WAL_DIRECTORY]);
    this.#node = node;
    this.#sim = sim;
    this.mount = path === null ? null : { path, kind: prngs.parameter("kind of mount", ["mount", "link"] as const) };
    if (path !== null) this.#mountAt(path);
  }

  get files(): Files {
    const { disk, process } = this.#node;
    const mountKindOf = (path: string) => (path === this.mount?.path ? this.mount.kind : null);
    return { ...filesOn(disk), clock: process, mountKindOf };
  }

  get memberCache(): CachedMemberList | null {
    return decodeCachedMemberList(this.#read(MEMBER_CACHE) ?? "");
  }

  /** Returns false if the disk is full. */
  saveMemberCache(encoded: string): boolean {
    if (Number.isFinite(this.#node.disk.capacityBytes)) return false;
    this.#node.diskCalls.unwatched(() => this.#write(MEMBER_CACHE, encoded));
    return true;
  }

  get unmerged(): readonly UnmergedWrites[] {
    return JSON.parse(this.#read(UNMERGED) ?? "[]") as UnmergedWrites[];
  }

  set unmerged(records: readonly UnmergedWrites[]) {
    this.#write(UNMERGED, JSON.stringify(records));
  }

  /** The machine's join token. Null if the machine was never admitted, and "" if it bootstrapped the cluster. */
  get joinToken(): string | null {
    return this.#read(JOIN_TOKEN);
  }

  set joinToken(token: string) {
    this.#write(JOIN_TOKEN, token);
  }

  /** Returns the current and the quarantined member directories that contain a WAL. */
  memberDirectories(): string[] {
    const found = this.#node.disk.paths().flatMap((path) => /^(.*\/member)\/wal\/[^/]+\.wal$/.exec(path)?.[1] ?? []);
    return [...new Set(found)];
  }

  /** Returns a snapshot of the VM's disk, as a killed process would leave it. */
  copy(): SimDisk {
    const copy = new SimDisk({ random: this.#sim.prngs.get("copies of disks") });
    makeDurably(copy, DATA);
    copyDirectory(this.#node.disk, DATA, copy, DATA);
    return copy;
  }

  /** Replaces the data directory with a copy. No process may be running on the disk. */
  revertTo(copy: SimDisk): void {
    const { disk } = this.#node;
    this.#isMounted = false;
    for (const name of disk.readDirectory(DATA)) removeAll(disk, `${DATA}/${name}`);
    copyDirectory(copy, DATA, disk, DATA);
    this.#isMounted = true;
    this.onReplaced();
  }

  /** Deletes everything except the mount point. No process may be running on the disk. */
  wipe(): void {
    const empty = new SimDisk({ random: this.#sim.prngs.get("copies of disks") });
    makeDurably(empty, this.mount?.path ?? DATA);
    this.revertTo(empty);
  }

  /**
   * Simulates the restrictions of a mount point: the kernel refuses to remove a mount point, or to rename a file across
   * one. Renaming a symbolic link, or a parent directory of a link or mount point, is rejected too, because the data
   * would end up on a different disk.
   */
  #mountAt(mountPoint: string): void {
    const { disk } = this.#node;
    const [rename, remove] = [disk.rename.bind(disk), disk.remove.bind(disk)];
    const isBelow = (path: string): boolean => path.startsWith(`${mountPoint}/`);
    const rejectIfBusy = (call: string, path: string): void => {
      if (this.#isMounted && `${mountPoint}/`.startsWith(`${path}/`)) throw systemError("EBUSY", call, path);
    };
    makeDurably(disk, mountPoint);
    disk.rename = (from, to) => {
      for (const path of [from, to]) rejectIfBusy("rename", path);
      if (isBelow(from) !== isBelow(to)) throw systemError("EXDEV", "rename", from);
      rename(from, to);
    };
    disk.remove = (path) => {
      rejectIfBusy("remove", path);
      remove(path);
    };
  }

  #read(path: string): string | null {
    const { disk } = this.#node;
    return disk.exists(path) ? Buffer.from(disk.contents(path)).toString() : null;
  }

  #write(path: string, text: string): void {
    const { disk } = this.#node;
    writeFile(disk, path, Buffer.from(text));
    disk.syncDirectory(path.slice(0, path.lastIndexOf("/")));
  }
}
