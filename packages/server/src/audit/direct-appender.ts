/**
 * Appends large batches of lines to a file with direct I/O, on Linux. Filling the page cache is the largest cost of a
 * busy audit log (bench/audit-log.ts), and would evict the database's files.
 *
 * Direct I/O takes only whole blocks. So the last line of a batch is padded with spaces before its line feed, which
 * JSON allows. A batch is still one append of whole lines, so other processes can append to the same file.
 *
 * A direct write must also begin at a page boundary, although most disks accept any sector. Otherwise a reader can
 * cache the file's last page during the write, and then gets zeros in place of the first new lines.
 */
import { constants } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { pageAligned } from "@quorate/member/audit";

const BLOCK_BYTES = 4096;
const SPACE = 0x20;
const LINE_FEED = 0x0a;

/** The file's second descriptor, and the memory for the padded end of a batch. */
interface Direct {
  readonly file: FileHandle;
  readonly buffer: Uint8Array;
}

export interface Appended {
  /** How many bytes of the lines were written. */
  readonly lineBytes: number;
  /** The number of spaces at the end of the file if the write ended inside the padding, and otherwise 0. */
  readonly cutPaddingBytes: number;
}

export class DirectAppender {
  readonly #file: FileHandle;
  /** Checked ahead of the first batch, whose duration would otherwise suggest a slow disk. */
  readonly #isSupported = process.platform === "linux" && isPageOneBlock().catch(() => false);
  /** Undefined before the first batch. Null if the system has no direct I/O for the file. */
  #direct: Direct | null | undefined;

  /** `file` is a regular file that is open for appending. The caller keeps owning it. */
  constructor(file: FileHandle) {
    this.#file = file;
  }

  /**
   * Appends `lines`, which begin at a page boundary in memory and end with a line feed, and resolves with what was
   * written. Resolves with null, and writes nothing, if direct I/O cannot be used. Rejects with the system error. Calls
   * must not overlap.
   */
  async append(lines: Uint8Array): Promise<Appended | null> {
    if (this.#direct === undefined) this.#direct = (await this.#isSupported) ? await openDirect(this.#file) : null;
    if (this.#direct === null) return null;
    const { file, buffer } = this.#direct;
    const { size } = await this.#file.stat();
    // An ordinary write has left the file's end inside a block. Another one moves the end to a block boundary.
    if (size % BLOCK_BYTES > 0) return appendPadded(this.#file, buffer, lines, size % BLOCK_BYTES);
    try {
      return await appendPadded(file, buffer, lines, 0);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "EINVAL") throw error;
    }
    // Unless another process has moved the file's end meanwhile, the system rejects these blocks.
    if ((await this.#file.stat()).size === size) await this.close();
    return null;
  }

  /** Closes the second descriptor. Later batches are not written. */
  async close(): Promise<void> {
    const direct = this.#direct;
    this.#direct = null;
    await direct?.file.close();
  }
}

/** Opens the same file again, even if it was renamed. Resolves with null if that is not possible with direct I/O. */
async function openDirect({ fd }: FileHandle): Promise<Direct | null> {
  const flags = constants.O_WRONLY | constants.O_APPEND | constants.O_DIRECT;
  const file = await open(`/proc/self/fd/${fd}`, flags).catch(() => null);
  return file === null ? null : { file, buffer: pageAligned(2 * BLOCK_BYTES) };
}

/** Says whether a page of memory has the size of a block. Some kernels for ARM and POWER have larger pages. */
async function isPageOneBlock(): Promise<boolean> {
  const file = await open("/proc/self/smaps");
  // The first mapping is enough. Reading them all would walk the page tables of the whole process.
  const { buffer } = await file.read(Buffer.alloc(1024)).finally(() => file.close());
  return Number(/^KernelPageSize:\s+(\d+) kB$/m.exec(buffer.toString("latin1"))?.[1]) * 1024 === BLOCK_BYTES;
}

/** Appends `lines` so that a file which ends at `offsetInBlock` ends at a block boundary afterwards. */
async function appendPadded(
  file: FileHandle,
  buffer: Uint8Array,
  lines: Uint8Array,
  offsetInBlock: number,
): Promise<Appended> {
  const paddedBytes = Math.ceil((offsetInBlock + lines.length) / BLOCK_BYTES) * BLOCK_BYTES - offsetInBlock;
  // The whole blocks before the last line feed are written from where they are.
  const wholeBytes = Math.floor((lines.length - 1) / BLOCK_BYTES) * BLOCK_BYTES;
  const end = buffer.subarray(0, paddedBytes - wholeBytes).fill(SPACE);
  end.set(lines.subarray(wholeBytes, -1));
  end[end.length - 1] = LINE_FEED;
  const { bytesWritten } = await file.writev(wholeBytes > 0 ? [lines.subarray(0, wholeBytes), end] : [end]);
  if (bytesWritten === paddedBytes) return { lineBytes: lines.length, cutPaddingBytes: 0 };
  const lineBytes = Math.min(bytesWritten, lines.length - 1);
  return { lineBytes, cutPaddingBytes: bytesWritten - lineBytes };
}
