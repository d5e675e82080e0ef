/**
 * A file system that can stall or lose power: ext4 on a loop device, which is frozen, or shut down without a flush and
 * mounted again.
 *
 * A killed test leaves nothing behind. The mounts exist only in the test's own mount namespace, the image is in a tmpfs
 * below the ext4 mount, and `mount -o loop` detaches the device when it is no longer used. Only the main thread and the
 * processes that it starts are in that namespace, so tests must use the synchronous calls of `node:fs`.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import {
  closeSync,
  existsSync,
  fstatSync,
  mkdtempSync,
  openSync,
  readFileSync,
  rmdirSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { libc } from "../../packages/host/src/system/libc.ts";
import { RunningCommand, until } from "./processes.ts";
import { unless } from "./programs.ts";

/** The image is sparse. Snapshots and backups need 256 MiB of free space. */
const IMAGE_BYTES = 1024 ** 3;
const MKFS = "mkfs.ext4 -q -b 4096 -J size=16 -E lazy_itable_init,lazy_journal_init".split(" ");
/** No timer commits the journal, a commit writes no file's contents, and neither does a rename or a close. */
const MOUNT_OPTIONS = "loop,commit=3600,data=writeback,noauto_da_alloc,noinit_itable,noatime";
const CLONE_NEWNS = 0x20000;
const EXT4_IOC_SHUTDOWN = 0x8004587d;
const EXT4_GOING_FLAGS_NOLOGFLUSH = 2;

let hasOwnNamespace = false;

export class Volume {
  readonly path: string;
  /** The image and its copy are hidden while ext4 is mounted. */
  readonly #image: string;
  readonly #saved: string;
  #freezer: RunningCommand | null = null;

  /** Mounts an empty file system on an existing directory. */
  constructor(path: string) {
    this.path = path;
    this.#image = join(path, "image");
    this.#saved = join(path, "saved");
    enterOwnNamespace();
    run("mount", "-t", "tmpfs", "tmpfs", path);
    try {
      writeFileSync(this.#image, "");
      truncateSync(this.#image, IMAGE_BYTES);
      run(...MKFS, this.#image);
      this.#mount();
    } catch (error) {
      run("umount", "--lazy", path);
      throw error;
    }
  }

  /** Drops all that was not synced, and asserts that it does. The processes that use the volume must have been killed. */
  async losePower(): Promise<void> {
    const canary = join(this.path, "unsynced");
    writeFileSync(canary, "unsynced");
    this.#shutDown();
    await this.#remount(() => {});
    assert.ok(!existsSync(canary) || readFileSync(canary, "latin1") !== "unsynced", "the cut drops unsynced data");
    rmSync(canary, { force: true });
  }

  /** Blocks every write to the volume. Resolves with the function that ends the stall, and asserts that a write waited. */
  async stall(): Promise<() => Promise<void>> {
    closeSync(this.#openRoot());

    // Not even SIGKILL ends a process that waits for a frozen file system. So a shell in a session of its own thaws it
    // when its input closes, which also happens if this process is killed.
    const script = "trap '' PIPE INT TERM; fsfreeze --freeze . || exit; echo frozen; read _; fsfreeze --unfreeze .";
    const freezer = new RunningCommand("sh", ["-c", script], { cwd: this.path, detached: true });
    this.#freezer = freezer;
    await freezer.line();
    const canary = new RunningCommand("touch", ["."], { cwd: this.path });

    return async () => {
      const hasWaited = canary.child.exitCode === null;
      freezer.child.stdin!.end();
      await Promise.all([freezer.end(), canary.end()]);
      assert.ok(hasWaited, "the stall blocks writes");
    };
  }

  /** Keeps the volume's state for {@link revert}. No process may use the volume. */
  save(): Promise<void> {
    return this.#remount(() => run("cp", "--sparse=always", this.#image, this.#saved));
  }

  revert(): Promise<void> {
    return this.#remount(() => run("cp", "--sparse=always", "--remove-destination", this.#saved, this.#image));
  }

  dispose(): void {
    this.#freezer?.child.stdin?.destroy();
    // The first call removes ext4, and the second the tmpfs.
    for (let i = 0; i < 2; i++) spawnSync("umount", ["--lazy", this.path]);
  }

  /** Throws unless the volume is mounted. To freeze or shut down any other file system would take down the machine. */
  #openRoot(): number {
    const descriptor = openSync(this.path, "r");
    assert.equal(backingFileOf(descriptor), this.#image, "only the volume's own image gets a fault");
    return descriptor;
  }

  #shutDown(): void {
    const descriptor = this.#openRoot();
    try {
      const { ioctl } = libc({ ioctl: { arguments: ["int32", "uint64", "pointer"], return: "int32" } });
      assert.equal(ioctl(descriptor, BigInt(EXT4_IOC_SHUTDOWN), Uint32Array.of(EXT4_GOING_FLAGS_NOLOGFLUSH)), 0);
    } finally {
      closeSync(descriptor);
    }
  }

  async #remount(meanwhile: () => void): Promise<void> {
    // The volume is busy until the last killed process has closed its files.
    await until(`${this.path} is unmounted`, () => spawnSync("umount", [this.path]).status === 0);
    meanwhile();
    this.#mount();
  }

  #mount(): void {
    run("mount", "-t", "ext4", "-o", MOUNT_OPTIONS, this.#image, this.path);
  }
}

/** For the option `skip`: false if a volume can be made here, else why not. */
export function withoutVolumes(): string | false {
  if (process.platform !== "linux" || process.getuid!() !== 0) return "volumes need root on Linux";
  const directory = mkdtempSync(join(tmpdir(), "quorate-volume-"));
  try {
    return unless(() => new Volume(directory).dispose(), "ext4 cannot be made on a loop device here");
  } finally {
    rmdirSync(directory);
  }
}

/** Moves this process into a mount namespace of its own, unless it has one. */
export function enterOwnNamespace(): void {
  if (hasOwnNamespace) return;
  const { unshare } = libc({ unshare: { arguments: ["int32"], return: "int32" } });
  if (unshare(CLONE_NEWNS) !== 0) throw new Error("a mount namespace is not permitted");
  // Without this, new mounts would propagate to the machine's namespace.
  run("mount", "--make-rslave", "/");
  hasOwnNamespace = true;
}

/** Returns the image of the loop device that holds an open file. Throws if the file is on no loop device. */
function backingFileOf(descriptor: number): string {
  const { dev } = fstatSync(descriptor);
  const [major, minor] = [(dev >>> 8) & 0xfff, (dev & 0xff) | ((dev >>> 12) & 0xfff00)];
  return readFileSync(`/sys/dev/block/${major}:${minor}/loop/backing_file`, "utf8").trimEnd();
}

function run(...[program, ...args]: string[]): void {
  execFileSync(program!, args, { stdio: "pipe" });
}
