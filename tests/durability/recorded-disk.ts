/**
 * A real directory that can tell what a power failure would lose now, if the file system kept only what POSIX promises:
 *
 *   a file's contents         as they were at its last fsync or fdatasync, plus later writes with O_DSYNC
 *   a directory's entries     as they were at its last fsync; an fsync of a file does not persist the file's name
 *
 * Only syncs are recorded (sync-hooks.ts), and compared with the real files. So a change cannot escape, whichever call
 * makes it. A test file must import this module before any module that keeps a function of `node:fs` in a variable.
 */
import fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative } from "node:path";
import type { TestContext } from "node:test";
import { deserialize } from "node:v8";
import {
  capture,
  type Entries,
  entriesOf,
  idOf,
  isDirectory,
  type Step,
  type SyncRecord,
  stepListeners,
  walk,
} from "./sync-hooks.ts";

// Threads and child processes inherit the environment.
process.env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ""} --import=${import.meta.resolve("./sync-hooks.ts")}`;

export class RecordedDisk {
  /** The directory under test, which is empty and durable at first. */
  readonly root: string;
  readonly #recording: string = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "quorate-recorded-")));
  readonly #records = new Map<string, SyncRecord>();

  /**
   * Records this thread, and the threads and processes that start from now on, until the test ends. `stop` ends those
   * processes before their files are removed.
   */
  constructor(t: TestContext, stop?: () => Promise<unknown>) {
    this.root = join(this.#recording, "files");
    for (const name of ["files", "records"]) fs.mkdirSync(join(this.#recording, name));
    this.release();
    process.env.QUORATE_RECORDED_DISK = this.#recording;
    t.after(async () => {
      await stop?.();
      delete process.env.QUORATE_RECORDED_DISK;
      stepListeners.clear();
      fs.rmSync(this.#recording, { recursive: true });
    });
  }

  path(name: string): string {
    return join(this.root, name);
  }

  /** Creates these files with their directories, and then declares everything durable, as `sync` would. */
  given(files: Readonly<Record<string, string | Uint8Array>> = {}): void {
    for (const [name, contents] of Object.entries(files)) {
      fs.mkdirSync(dirname(this.path(name)), { recursive: true });
      fs.writeFileSync(this.path(name), contents);
    }
    for (const [path, id] of walk(this.root)) capture(this.#recording, path, id)();
  }

  /** Returns what a power failure could lose now: "name of PATH", "contents of PATH" and "removal of PATH". */
  lost(): string[] {
    const durable = this.#durable();
    const lost: string[] = [];
    for (const [path, id] of walk(this.root)) {
      const shown = relative(this.root, path);
      if (isDirectory(id)) {
        const [now, kept] = [entriesOf(path), durable.entries(id)];
        for (const [name, each] of now) if (kept.get(name) !== each) lost.push(`name of ${join(shown, name)}`);
        for (const name of kept.keys()) if (!now.has(name)) lost.push(`removal of ${join(shown, name)}`);
      } else if (!durable.contents(id)?.equals(fs.readFileSync(path))) lost.push(`contents of ${shown}`);
    }
    return lost.sort();
  }

  /** Returns a list that gains the result of {@link lost} before each such step of this thread on `name`. */
  lostBefore(step: Step, name: string): string[][] {
    const moments: string[][] = [];
    stepListeners.add((each, path) => each === step && path === this.path(name) && moments.push(this.lost()));
    return moments;
  }

  /** Builds what a power failure would leave of the directory `name`, and returns its path. It lasts until the next call. */
  afterPowerFailure(name: string): string {
    const durable = this.#durable();
    const build = (path: string, id: string): void => {
      if (!isDirectory(id)) return fs.writeFileSync(path, durable.contents(id) ?? "");
      fs.mkdirSync(path);
      for (const [entry, each] of durable.entries(id)) build(join(path, entry), each);
    };
    let id: string | undefined = idOf(fs.statSync(this.root, { bigint: true }));
    for (const entry of name.split("/")) id &&= durable.entries(id).get(entry);
    const path = join(this.#recording, "left");
    fs.rmSync(path, { recursive: true, force: true });
    if (id === undefined) fs.mkdirSync(path);
    else build(path, id);
    return path;
  }

  /** Makes all syncs fail with EIO from now on. */
  failSyncs(): void {
    fs.writeFileSync(join(this.#recording, "fail"), "");
  }

  /** Keeps the durable writes to this file from beginning, until {@link release}. */
  hold(name: string): void {
    fs.rmSync(join(this.#recording, "held"), { force: true });
    fs.writeFileSync(join(this.#recording, "hold"), this.path(name));
  }

  get isWriteWaiting(): boolean {
    return fs.existsSync(join(this.#recording, "held"));
  }

  release(): void {
    fs.writeFileSync(join(this.#recording, "hold"), "");
  }

  #durable(): { entries(id: string): Entries; contents(id: string): Buffer | undefined } {
    const directory = join(this.#recording, "records");
    const records = fs
      .readdirSync(directory)
      .sort()
      .map((name) => {
        if (!this.#records.has(name)) this.#records.set(name, deserialize(fs.readFileSync(join(directory, name))));
        return this.#records.get(name)!;
      });
    const byInode = Map.groupBy(records, ({ id }) => id);
    return {
      entries: (id) => byInode.get(id)?.findLast((record) => "entries" in record)?.entries ?? new Map(),
      contents(id) {
        const writes = byInode.get(id)?.filter((record) => "bytes" in record);
        if (writes === undefined) return undefined;
        const lastWhole = writes.findLastIndex(({ position }) => position === undefined);
        const parts = writes.slice(Math.max(0, lastWhole));
        const contents = Buffer.alloc(Math.max(...parts.map(({ bytes, position = 0 }) => position + bytes.length)));
        for (const { bytes, position } of parts) contents.set(bytes, position);
        return contents;
      },
    };
  }
}
