/** What the writer and the readers of key files share. docs/reference/key-files.md describes the formats. */

export const FORMATS = ["yaml", "json", "env"] as const;
export type Format = (typeof FORMATS)[number];

/** Starts the first comment of an export, which goes on like `yaml, prefix "app/"`. No entry is written with it. */
export const HEADER_START = "# quorate export: ";
/** The last line of an export. A header without it shows that the export was cut off. */
export const TRAILER = "# end of quorate export";

/** One key of a file. The receiver may keep the bytes, but must not change them. */
export interface FileEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Where the entry starts, counted from 1. */
  readonly line: number;
  /** Whether the key is complete, as Consul and etcdctl write it, and not relative to a prefix. */
  readonly isAbsolute: boolean;
  /** Whether etcdctl listed the key with a lease. */
  readonly isLeased: boolean;
}

/** A file cannot be read or written. The message is a clause without file name or line, and never quotes a value. */
export class KeyFileError extends Error {
  override readonly name = "KeyFileError";
  /** Counted from 1, or null if the error concerns the whole file. */
  readonly line: number | null;

  constructor(message: string, line: number | null = null) {
    super(message);
    this.line = line;
  }
}

/** The format that a name such as `app.yml` or `.env.prod` suggests, or null. */
export function formatOfName(path: string): Format | null {
  if (/\.ya?ml$/i.test(path)) return "yaml";
  if (/\.json$/i.test(path)) return "json";
  if (/\.env(\.[^/\\]*)?$/i.test(path)) return "env";
  return null;
}
