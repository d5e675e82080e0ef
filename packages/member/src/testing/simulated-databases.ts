/**
 * The databases of a simulated machine, in place of server/src/opening/database-directories.ts. Images stand for the files: they
 * survive the process, and the storages that use them do not. A discarded image stays until its storage has closed, so that
 * a crash may leave it behind.
 */
import { Backend, MemoryImage, MemoryStorage, type Storage } from "@quorate/mvcc";
import type { SimDisk } from "@quorate/wal/testing";
import type { Databases, OutgoingFile } from "../state/databases.ts";

type Schedule = (complete: () => void) => void;

export class SimulatedDatabases implements Databases {
  readonly #disk: SimDisk;
  readonly #directory: string;
  readonly #images: MemoryImage[] = [];
  #storages: MemoryStorage[] = [];
  #schedule: Schedule | undefined;
  #outgoingCount = 0;
  /** The free space that the disk reports. */
  roomBytes: number = Number.POSITIVE_INFINITY;
  /** Databases that are being made from snapshots. */
  #readings: ReturnType<typeof MemoryStorage.readSnapshot>[] = [];
  /** Reads of snapshot files under way. */
  readonly #reads: (() => void)[] = [];

  constructor(disk: SimDisk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /** The image of the oldest database. */
  get image(): MemoryImage {
    return this.#images[0]!;
  }

  /** The number of images, including discarded ones that have not closed yet. */
  get count(): number {
    return this.#images.length;
  }

  /** Called when a process starts: opens a storage on each complete image. */
  open(schedule?: Schedule): Storage[] {
    this.#schedule = schedule;
    if (this.#images.length === 0) this.#images.push(new MemoryImage());
    this.#storages = this.#images.map((image) => this.#over(image));
    const unfinished = this.#storages.slice(1).filter((storage) => new Backend({ storage }).flushedIndex === 0);
    for (const storage of unfinished) this.#forget(storage);
    return [...this.#storages];
  }

  receive(path: string, _index: number, done: (error: Error | null, storage: Storage | null) => void): void {
    const schedule = this.#schedule === undefined ? {} : { schedule: this.#schedule };
    const reading = MemoryStorage.readSnapshot({ path, disk: this.#disk, ...schedule }, (error, storage) => {
      this.#readings = this.#readings.filter((each) => each !== reading);
      this.removeFile(path);
      if (storage !== null) {
        this.#images.push(storage.image);
        this.#storages.push(storage);
      }
      done(error, storage);
    });
    this.#readings.push(reading);
  }

  discard(storage: Storage): void {
    storage.close(() => this.#forget(storage as MemoryStorage));
  }

  outgoingPath(): string {
    this.#outgoingCount++;
    return `${this.#directory}/outgoing-${this.#outgoingCount}.db`;
  }

  openOutgoing(path: string): OutgoingFile {
    const file = this.#disk.open(path, "read");
    const bytes = Buffer.alloc(file.sizeBytes());
    file.read(bytes, bytes.length, 0);
    file.close();
    this.removeFile(path);
    let isClosed = false;
    return {
      read: (into, position, done) => {
        const complete = (): void => {
          if (!isClosed) done(null, bytes.copy(into, 0, position));
        };
        if (this.#schedule === undefined) this.#reads.push(complete);
        else this.#schedule(complete);
      },
      close: () => {
        isClosed = true;
      },
    };
  }

  removeFile(path: string): void {
    if (this.#disk.exists(path)) this.#disk.remove(path);
  }

  freeBytes(): number {
    return this.roomBytes;
  }

  /** Completes one read, commit or other work under way; false if there is none. */
  step(): boolean {
    const read = this.#reads.shift();
    read?.();
    return (
      read !== undefined || this.#storages.some((each) => each.step()) || this.#readings.some((each) => each.step())
    );
  }

  /** Called when the process ends: nothing under way is completed. */
  crash(): void {
    for (const storage of this.#storages) storage.crash();
    for (const reading of this.#readings) reading.cancel();
    this.#storages = [];
    this.#readings = [];
    this.#reads.length = 0;
  }

  #over(image: MemoryImage): MemoryStorage {
    return new MemoryStorage({
      image,
      disk: this.#disk,
      ...(this.#schedule === undefined ? {} : { schedule: this.#schedule }),
    });
  }

  #forget(storage: MemoryStorage): void {
    this.#storages = this.#storages.filter((each) => each !== storage);
    this.#images.splice(this.#images.indexOf(storage.image), 1);
  }
}
