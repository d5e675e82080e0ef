/**
 * Detects, by their first bytes, files that users mistake for snapshots: archives, encrypted files and failed
 * downloads.
 */
import { closeSync, openSync, readSync, statSync } from "node:fs";

/** The number of leading bytes that is enough to detect all formats here. */
export const HEAD_BYTES = 1024;

/** bbolt's magic number, in the first meta page. */
const DATABASE_MAGIC = "\xed\xda\x0c\xed";
const DATABASE_MAGIC_OFFSET = 16;

/**
 * A file type, and the advice to give a user who has passed such a file as a snapshot. `fits` returns true if a file is
 * of this type, given the file's first bytes as a Latin-1 string.
 */
interface Format {
  readonly name: string;
  readonly advice: string;
  fits(head: string): boolean;
}

const beginning =
  (...magics: readonly string[]) =>
  (head: string): boolean =>
    magics.some((magic) => head.startsWith(magic));

const text =
  (pattern: RegExp) =>
  (head: string): boolean =>
    pattern.test(head.replace(/^\xef\xbb\xbf/, "").trimStart());

const isGzipHead = beginning("\x1f\x8b\x08");
const isAgeHead = text(/^(age-encryption\.org\/|-----BEGIN AGE ENCRYPTED FILE)/);
const unpack = (command: string): string => `unpack it with "${command}", and name the result`;
const extract = (command: string): string =>
  `extract it with "${command}", and name the snapshot or data directory in it`;
const DOWNLOAD = "a download has probably failed and saved the server's answer, which says why";

const FORMATS: readonly Format[] = [
  { name: "a tar archive", advice: extract("tar -xf"), fits: (head) => head.startsWith("ustar", 257) },
  { name: "a zip archive", advice: extract("unzip"), fits: beginning("PK\x03\x04", "PK\x05\x06", "PK\x07\x08") },
  { name: "a 7z archive", advice: extract("7z x"), fits: beginning("7z\xbc\xaf\x27\x1c") },
  { name: "compressed with gzip", advice: unpack("gunzip"), fits: isGzipHead },
  // A file compressed with pzstd begins with a skippable frame, whose magic number differs from zstd's.
  { name: "compressed with zstd", advice: unpack("zstd -d"), fits: beginning("\x28\xb5\x2f\xfd", "\x50\x2a\x4d\x18") },
  { name: "compressed with xz", advice: unpack("xz -d"), fits: beginning("\xfd7zXZ\x00") },
  { name: "compressed with bzip2", advice: unpack("bzip2 -d"), fits: (head) => /^BZh[1-9]/.test(head) },
  { name: "compressed with lz4", advice: unpack("lz4 -d"), fits: beginning("\x04\x22\x4d\x18") },
  {
    name: "encrypted with age",
    advice:
      'decrypt it with "umask 077; age -d", and name the result; "cluster restore" and "undelete" take --identity instead',
    fits: isAgeHead,
  },
  { name: "encrypted with OpenPGP", advice: 'decrypt it with "gpg -d", and name the result', fits: isOpenPgp },
  {
    name: "encrypted with OpenSSL",
    advice: 'decrypt it with "openssl enc -d" and its cipher, and name the result',
    fits: beginning("Salted__", "U2FsdGVkX1"),
  },
  { name: "an HTML page", advice: DOWNLOAD, fits: text(/^<(!doctype html|html|head|body|title|h1|a href)/i) },
  { name: "an XML document", advice: DOWNLOAD, fits: text(/^<(\?xml|[a-z][\w:-]*[\s>])/i) },
  { name: "JSON", advice: `${DOWNLOAD}, or this is the output of another command`, fits: text(/^(\[\s*)?\{\s*"/) },
  {
    name: "a pointer of Git LFS",
    advice: 'fetch the file with "git lfs pull"',
    fits: beginning("version https://git-lfs."),
  },
  { name: "encoded as base64", advice: 'decode it with "base64 -d", and name the result', fits: isBase64 },
];

/**
 * Returns up to `lengthBytes` from the start of a file. Returns no bytes for an unreadable file, so that the caller
 * reports the error when it opens the file.
 */
export function headOf(path: string, lengthBytes: number = HEAD_BYTES): Buffer {
  try {
    // Do not probe a pipe, because the bytes read from it would be lost.
    if (!statSync(path).isFile()) return Buffer.alloc(0);
    const descriptor = openSync(path, "r");
    try {
      const head = Buffer.alloc(lengthBytes);
      return head.subarray(0, readSync(descriptor, head, 0, lengthBytes, 0));
    } finally {
      closeSync(descriptor);
    }
  } catch {
    return Buffer.alloc(0);
  }
}

/** Whether a file that begins with `head` is encrypted with age, in the binary or the armored form. */
export function isAge(head: Uint8Array): boolean {
  return isAgeHead(latin1Of(head));
}

/** Whether a file that begins with `head` is compressed with gzip. */
export function isGzip(head: Uint8Array): boolean {
  return isGzipHead(latin1Of(head));
}

/**
 * Describes the format of a file that begins with `head`, as the end of an error message: "is a zip archive, not a
 * plain snapshot: extract it ...". Returns null for a database, and for an unknown format, which may be a corrupt
 * database. `head` is borrowed.
 */
export function foreignFormatOf(head: Uint8Array): string | null {
  const latin1 = latin1Of(head);
  const format = isDatabase(latin1) ? undefined : FORMATS.find(({ fits }) => fits(latin1));
  return format === undefined ? null : `is ${format.name}, not a plain snapshot: ${format.advice}`;
}

function isDatabase(head: string): boolean {
  return head.startsWith(DATABASE_MAGIC, DATABASE_MAGIC_OFFSET);
}

/**
 * True if the file looks like an OpenPGP message, which begins with the encrypted session key packet: a tag, a length
 * and a version (RFC 9580, 4.2, 5.1, 5.3).
 */
function isOpenPgp(head: string): boolean {
  if (head.trimStart().startsWith("-----BEGIN PGP MESSAGE")) return true;
  const tag = head.charCodeAt(0);
  if (![0x84, 0x85, 0x8c, 0xc1, 0xc3].includes(tag)) return false;
  const hasLongLength = tag === 0x85 || (tag > 0xc0 && head.charCodeAt(1) >= 192);
  const version = head.charCodeAt(hasLongLength ? 3 : 2);
  return version >= 3 && version <= 6;
}

/**
 * True if the file is a base64 encoding of a known format. The decoded bytes are checked because almost any word is
 * valid base64.
 */
function isBase64(head: string): boolean {
  if (!/^[\w+/=\s-]{32,}$/.test(head)) return false;
  const decoded = Buffer.from(head, "base64").toString("latin1");
  return isDatabase(decoded) || FORMATS.some(({ fits }) => fits(decoded));
}

function latin1Of(head: Uint8Array): string {
  return Buffer.from(head.subarray(0, HEAD_BYTES)).toString("latin1");
}
