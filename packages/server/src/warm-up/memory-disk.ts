/**
 * An in-memory disk for the WAL of the JIT warm-up. Writes complete immediately but call back in the next event-loop
 * turn, like a real disk.
 */
import { Buffer } from "node:buffer";
import { type Disk, type DiskFile, type Timers, UNLIMITED_VOLUME, type VolumeSpace } from "@quorate/platform";

export class MemoryDisk implements Disk {
  readonly #files = new Map<string, Content>();
  readonly #directories = new Set<string>();
  readonly #timers: Pick<Timers, "nextTurn">;

  constructor(timers: Pick<Timers, "nextTurn">) {
    this.#timers = timers;
  }

  makeDirectory(path: string): void {
    this.#directories.add(path);
  }

  readDirectory(path: string): string[] {
    const inside = [...this.#files.keys()].filter((each) => each.startsWith(`${path}/`));
    return inside.map((each) => each.slice(path.length + 1)).sort();
  }

  exists(path: string): boolean {
    return this.#directories.has(path) || this.#files.has(path);
  }

  spaceOf(): VolumeSpace {
    return UNLIMITED_VOLUME;
  }

  spaceInBackground(_directory: string, done: (error: null, space: VolumeSpace) => void): void {
    done(null, UNLIMITED_VOLUME);
  }

  rename(from: string, to: string): void {
    this.#files.set(to, this.#files.get(from)!);
    this.#files.delete(from);
  }

  renameInBackground(from: string, to: string, done: (error: null) => void): void {
    this.rename(from, to);
    this.#timers.nextTurn(() => done(null));
  }

  remove(path: string): void {
    this.#files.delete(path);
  }

  removeInBackground(path: string, done: (error: null) => void): void {
    this.remove(path);
    this.#timers.nextTurn(() => done(null));
  }

  createInBackground(path: string, done: (error: null, file: DiskFile) => void): void {
    const file = this.open(path, "create");
    this.#timers.nextTurn(() => done(null, file));
  }

  syncDirectory(): void {}

  syncDirectoryInBackground(_path: string, done: (error: Error | null) => void): void {
    this.#timers.nextTurn(() => done(null));
  }

  open(path: string, mode: "read" | "write" | "create"): DiskFile {
    if (mode === "create") this.#files.set(path, { bytes: Buffer.alloc(0) });
    return new MemoryFile(path, this.#files.get(path)!, this.#timers);
  }
}

/** The bytes of a file. All open handles of the file share this object, even after the file has been renamed. */
interface Content {
  bytes: Buffer;
}

class MemoryFile implements DiskFile {
  readonly path: string;
  readonly #timers: Pick<Timers, "nextTurn">;
  readonly #content: Content;
  #done: ((error: Error | null) => void) | null = null;
  readonly #onDurable = (): void => {
    const done = this.#done!;
    this.#done = null;
    done(null);
  };

  constructor(path: string, content: Content, timers: Pick<Timers, "nextTurn">) {
    this.path = path;
    this.#content = content;
    this.#timers = timers;
  }

  sizeBytes(): number {
    return this.#content.bytes.length;
  }

  read(into: Uint8Array, length: number, position: number): number {
    return this.#content.bytes.copy(into, 0, position, position + length);
  }

  write(from: Uint8Array, start: number, end: number, position: number): void {
    this.#growTo(position + end - start);
    this.#content.bytes.set(from.subarray(start, end), position);
  }

  sync(): void {}

  writeDurably(
    from: Uint8Array,
    start: number,
    end: number,
    position: number,
    done: (error: Error | null) => void,
  ): void {
    this.write(from, start, end, position);
    this.#done = done;
    this.#timers.nextTurn(this.#onDurable);
  }

  truncate(sizeBytes: number): void {
    this.#growTo(sizeBytes);
    this.#content.bytes = this.#content.bytes.subarray(0, sizeBytes);
  }

  truncateDurably(sizeBytes: number, done: (error: null) => void): void {
    this.truncate(sizeBytes);
    this.#timers.nextTurn(() => done(null));
  }

  close(): void {}

  #growTo(sizeBytes: number): void {
    if (sizeBytes <= this.#content.bytes.length) return;
    const grown = Buffer.alloc(sizeBytes);
    this.#content.bytes.copy(grown);
    this.#content.bytes = grown;
  }
}
