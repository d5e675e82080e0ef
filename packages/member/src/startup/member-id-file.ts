/**
 * Records in the member directory which member the database belongs to. With --wal-dir the WAL is elsewhere, and an
 * operator may swap the WALs of two members by mistake. The database would then apply the other member's entries and
 * never match its own WAL again.
 *
 *   owner      the member ID as 16 hexadecimal digits, and a line feed
 *
 * Data directories of earlier releases lack this file. It is created when they are opened.
 */
import { idText } from "@quorate/membership";
import { type Disk, type Log, readSmallFile, throwIfBroken, writeFileDurably } from "@quorate/platform";

const ID_TEXT = /^[0-9a-f]{16}\n$/;
const FILE_BYTES = 17;

export interface MemberIdFileOptions {
  readonly disk: Disk;
  /** The member directory, which contains the database. */
  readonly directory: string;
  readonly log: Log;
}

export class MemberIdFile {
  readonly #options: MemberIdFileOptions;
  readonly #path: string;

  constructor(options: MemberIdFileOptions) {
    this.#options = options;
    this.#path = `${options.directory}/owner`;
  }

  /**
   * Returns the ID of the member that owns the database, or null if it is unknown. Throws if the file cannot be read.
   */
  read(): bigint | null {
    const text = readSmallFile(this.#options.disk, this.#path, FILE_BYTES + 1) ?? "";
    return ID_TEXT.test(text) ? BigInt(`0x${text.trim()}`) : null;
  }

  /** Writes the file durably. A failure, such as a full disk, is only a warning, because the next start retries. */
  write(memberId: bigint): void {
    const { disk, log } = this.#options;
    try {
      writeFileDurably(disk, this.#path, `${memberId.toString(16).padStart(16, "0")}\n`);
    } catch (error) {
      throwIfBroken(error);
      log.warn("cannot record which member owns this database", { "local-member-id": idText(memberId), error });
    }
  }

  /**
   * Removes the file durably. Call before creating a new member's WAL, in case a deleted database left the file behind.
   */
  remove(): void {
    const { disk, directory } = this.#options;
    if (!disk.exists(this.#path)) return;
    disk.remove(this.#path);
    disk.syncDirectory(directory);
  }
}

/**
 * True if `owner`, the ID read from the file, matches this member. The file has no checksum, so an ID that differs in
 * one digit is treated as this member's ID with a corrupt digit. The chance that two distinct member IDs are that
 * similar is 1 in 10^17.
 */
export function isOwnedBy(owner: bigint | null, memberId: bigint): boolean {
  return owner === null || (owner ^ memberId).toString(16).replaceAll("0", "").length <= 1;
}
