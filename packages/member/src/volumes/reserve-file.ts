/**
 * The ballast file `reserve` in the member directory, which holds disk space that other programs cannot take. Its
 * contents are meaningless, and it is safe to delete. It is released in pieces, because a program that is filling the
 * volume takes whatever the member does not use immediately.
 *
 * Failures are only logged: the member just has a smaller reserve.
 */
import { type Disk, type DiskFile, isNoSpace, type Log, throwIfBroken, withFile } from "@quorate/platform";

const SLICE_BYTES = 256 * 1024;
const PIECE_SHARE = 1 / 4;

/**
 * Shrinks the reserve file (a ballast file) by one piece if the volume has less free space than that piece. Call before
 * the databases and the WAL are opened: both rewrite their last bytes, which needs space on a copy-on-write file
 * system. Failures are ignored here, and surface when the databases and the WAL are opened.
 */
export function freeSpaceForStart(disk: Disk, memberDirectory: string, log: Log): void {
  const reserve = new ReserveFile(disk, memberDirectory, log);
  if (reserve.sizeBytes === 0) return;
  try {
    if (disk.spaceOf(memberDirectory).writableBytes < Math.max(reserve.sizeBytes * PIECE_SHARE, SLICE_BYTES))
      reserve.releasePiece(SLICE_BYTES);
  } catch (error) {
    throwIfBroken(error);
  }
}

export class ReserveFile {
  readonly #disk: Disk;
  readonly #path: string;
  readonly #log: Log;
  #sizeBytes = 0;
  #wantedBytes = 0;
  /** The open reserve file, while the next part is being appended to it; otherwise null. */
  #growing: DiskFile | null = null;
  #hasWarned = false;

  constructor(disk: Disk, memberDirectory: string, log: Log) {
    this.#disk = disk;
    this.#path = `${memberDirectory}/reserve`;
    this.#log = log;
    this.refresh();
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Rereads the size from the disk, because an operator may have deleted the file. */
  refresh(): void {
    if (this.#growing !== null) return;
    this.#sizeBytes = 0;
    this.#attempt(() => {
      if (!this.#disk.exists(this.#path)) return;
      this.#sizeBytes = withFile(this.#disk.open(this.#path, "write"), (file) => file.sizeBytes());
    });
  }

  /**
   * Grows the reserve file to this size in the background, unless a later call sets another size. A size of 0 stops the
   * growth, and does not shrink the file.
   */
  growTo(sizeBytes: number): void {
    this.#wantedBytes = sizeBytes;
    if (this.#growing !== null || sizeBytes <= this.#sizeBytes) return;
    this.refresh();
    this.#attempt(() => {
      this.#growing = this.#disk.open(this.#path, this.#disk.exists(this.#path) ? "write" : "create");
      this.#writeSlice(this.#growing, incompressible(Math.min(SLICE_BYTES, sizeBytes)));
    });
  }

  /** Frees a quarter of the file, and at least `leastBytes`. Returns false if nothing was freed. */
  releasePiece(leastBytes: number): boolean {
    this.refresh();
    const before = this.#sizeBytes;
    this.shrinkTo(Math.max(0, before - Math.ceil(Math.max(before * PIECE_SHARE, leastBytes))));
    return this.#sizeBytes < before;
  }

  shrinkTo(sizeBytes: number): void {
    this.#wantedBytes = 0;
    if (this.#growing !== null || sizeBytes >= this.#sizeBytes) return;
    if (sizeBytes > 0) this.#withFile((file) => file.truncate(sizeBytes));
    else this.#attempt(() => this.#disk.remove(this.#path));
    this.refresh();
  }

  #writeSlice(file: DiskFile, slice: Uint8Array): void {
    const length = Math.min(slice.length, this.#wantedBytes - this.#sizeBytes);
    file.writeDurably(slice, 0, length, this.#sizeBytes, (error) => {
      if (error === null) this.#sizeBytes += length;
      else this.#warn(error);
      if (error === null && this.#sizeBytes < this.#wantedBytes) return this.#writeSlice(file, slice);
      this.#growing = null;
      this.#attempt(() => file.close());
    });
  }

  #withFile(use: (file: DiskFile) => void): void {
    this.#attempt(() => withFile(this.#disk.open(this.#path, "write"), use));
  }

  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      throwIfBroken(error);
      this.#warn(error);
    }
  }

  #warn(error: unknown): void {
    if (this.#hasWarned || isNoSpace(error)) return;
    this.#hasWarned = true;
    this.#log.warn("cannot maintain the disk space reserve file", { path: this.#path, error });
  }
}

/** Returns pseudo-random bytes, because zeroes would take no space on a compressing file system. */
function incompressible(sizeBytes: number): Uint8Array {
  const words = new Int32Array(Math.ceil(sizeBytes / 4));
  for (let i = 0, state = 1; i < words.length; i++) {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    words[i] = state;
  }
  return new Uint8Array(words.buffer);
}
