/**
 * Remembers in the member's directory which member its database belongs to. With --wal-dir the log lies elsewhere, and an operator
 * may exchange the logs of two members by mistake. The database would then take up the other member's entries, and never fit its
 * own log again.
 *
 *   owner.tmp ── written and synced ──▶ owner      16 hexadecimal digits, the member's id, and a line feed
 *
 * Directories of earlier releases have no such file. They get it when they are opened.
 */
import { idText } from "@quorate/membership";
import { type Disk, type Log, throwIfBroken } from "@quorate/platform";

const ID_TEXT = /^[0-9a-f]{16}\n$/;
const FILE_BYTES = 17;

export interface MemberIdFileOptions {
  readonly disk: Disk;
  /** The member's directory, in which the database lies. */
  readonly directory: string;
  readonly log: Log;
}

export class MemberIdFile {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #path: string;
  readonly #log: Log;

  constructor({ disk, directory, log }: MemberIdFileOptions) {
    this.#disk = disk;
    this.#directory = directory;
    this.#path = `${directory}/owner`;
    this.#log = log;
  }

  /** The id of the member that the database belongs to; null if it is not known. Throws if the file cannot be read. */
  read(): bigint | null {
    if (!this.#disk.exists(this.#path)) return null;
    const file = this.#disk.open(this.#path, "read");
    try {
      const bytes = Buffer.alloc(FILE_BYTES + 1);
      const text = bytes.toString("latin1", 0, file.read(bytes, bytes.length, 0));
      return ID_TEXT.test(text) ? BigInt(`0x${text.trim()}`) : null;
    } finally {
      file.close();
    }
  }

  /** Writes the file durably. A failure, such as a full disk, is a warning: the next start writes the file. */
  write(memberId: bigint): void {
    const temporary = `${this.#path}.tmp`;
    const bytes = Buffer.from(`${memberId.toString(16).padStart(16, "0")}\n`, "latin1");
    try {
      if (this.#disk.exists(temporary)) this.#disk.remove(temporary);
      const file = this.#disk.open(temporary, "create");
      try {
        file.write(bytes, 0, bytes.length, 0);
        file.sync();
      } finally {
        file.close();
      }
      this.#disk.rename(temporary, this.#path);
      this.#disk.syncDirectory(this.#directory);
    } catch (error) {
      throwIfBroken(error);
      this.#log.warn("cannot record which member owns this database", { "local-member-id": idText(memberId), error });
    }
  }

  /** Forgets the owner durably, before a new member's log is created beside a file that a removed database has left. */
  remove(): void {
    if (!this.#disk.exists(this.#path)) return;
    this.#disk.remove(this.#path);
    this.#disk.syncDirectory(this.#directory);
  }
}

/**
 * Whether the file, which names `owner`, is that of this member. It has no checksum, so an id that differs in one digit counts as a
 * corrupt copy of the member's: the ids of two members are that alike once in 10^17 times.
 */
export function isOwnedBy(owner: bigint | null, memberId: bigint): boolean {
  return owner === null || (owner ^ memberId).toString(16).replaceAll("0", "").length <= 1;
}
