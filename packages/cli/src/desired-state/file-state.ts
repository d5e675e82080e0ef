/** Reads the input of `quorate import` as a desired state: with whole keys, sorted, and each key once. */

import type { Format } from "@quorate/key-files/key-file";
import { type CommandError, UsageError } from "../command/errors.ts";
import { byKeyAndRevision, ExternalSorter, type Version } from "../history/external-sort.ts";
import { type FileEntry, readKeyFile } from "../key-files/reader.ts";
import { displayText } from "../session/output-format.ts";
import { explainReadError, inputError } from "./input-file.ts";
import { isOpenEnded, placeText } from "./prefix-operand.ts";

export interface FileOptions {
  /** Null for standard input. */
  readonly path: string | null;
  readonly format: Format | null;
  readonly prefix: Uint8Array;
  /** What every key in the file begins with, and `prefix` replaces. Null means `prefix` for whole keys, else nothing. */
  readonly strippedPrefix: Uint8Array | null;
  readonly includesLeased: boolean;
}

/** Stands for a lease of the cluster that the file comes from. */
const FOREIGN_LEASE = -1n;
const SLASH = 0x2f;

export class FileState {
  /** The number of keys without a lease. */
  permanentCount = 0;
  /** Printable sentences for the plan. */
  readonly notes: string[] = [];
  readonly #options: FileOptions;
  /** A row's `modRevision` is its line. */
  readonly #rows = new ExternalSorter<"">(byKeyAndRevision);
  #count = 0;
  #relativeCount = 0;
  /** The number of relative keys that begin with the slash that the prefix ends with. */
  #doubledSlashCount = 0;
  /** The number of relative keys that begin with the prefix once more. */
  #prefixedCount = 0;

  /** Call `close` after use. */
  constructor(options: FileOptions) {
    this.#options = options;
  }

  /** Reads the whole input, and calls `onKey` for each key. Rejects with CommandError. */
  async read(chunks: AsyncIterable<Uint8Array>, onKey: () => void): Promise<void> {
    const { path, format } = this.#options;
    const visit = (entry: FileEntry): void => {
      this.#add(entry);
      onKey();
    };

    try {
      const { exportedPrefix } = await readKeyFile(chunks, { format, name: path ?? "" }, visit);
      this.#checkPrefix(exportedPrefix);
    } catch (error) {
      throw explainReadError(path, error);
    }
  }

  /** Yields the keys in ascending order. Throws CommandError at a duplicate. */
  *keys(): Generator<Version> {
    let previous: Version | undefined;
    for (const row of this.#rows) {
      if (previous !== undefined && Buffer.compare(previous.key, row.key) === 0) {
        throw this.#errorAt(row.modRevision, `the key ${displayText(row.key)} is in line ${previous.modRevision} too`);
      }
      previous = row;
      yield row;
    }
  }

  close(): void {
    this.#rows.close();
  }

  #add({ key: name, value, line, isAbsolute, isLeased }: FileEntry): void {
    const { prefix, strippedPrefix, includesLeased } = this.#options;
    const stripped = strippedPrefix ?? (isAbsolute ? prefix : null);
    this.#count++;
    if (stripped === null) {
      this.#relativeCount++;
      if (startsWith(name, prefix)) this.#prefixedCount++;
      if (name[0] === SLASH && prefix.at(-1) === SLASH) this.#doubledSlashCount++;
    } else if (!startsWith(name, stripped)) {
      const hint = '--strip-prefix names the beginning of the keys that the prefix replaces, and "" replaces nothing';
      throw this.#errorAt(line, `the key ${displayText(name)} is not ${placeText(stripped)}`, hint);
    }

    const key = Buffer.concat([prefix, stripped === null ? name : name.subarray(stripped.length)]);
    if (key.length === 0) throw this.#errorAt(line, "the key is empty");

    const lease = isLeased && !includesLeased ? FOREIGN_LEASE : 0n;
    if (lease === 0n) this.permanentCount++;
    this.#rows.add({ key, value, lease, modRevision: line, createRevision: 0 }, "");
  }

  /** Refuses the usual mistakes, after which --prune would delete every key and create it under another name. */
  #checkPrefix(exportedPrefix: Uint8Array | null): void {
    const { prefix, strippedPrefix } = this.#options;
    const isOwnExport = exportedPrefix !== null && Buffer.compare(exportedPrefix, prefix) === 0;
    if (isOwnExport) return;

    if (exportedPrefix !== null) this.notes.push(`The input is an export of the keys ${placeText(exportedPrefix)}.`);
    const isLiteral = strippedPrefix !== null && (strippedPrefix.length === 0 || prefix.length === 0);
    if (isLiteral || this.#count === 0) return;

    const shown = displayText(prefix);
    const otherwise = 'or pass --strip-prefix "" if that is meant';
    const hintOf = (usual: string): string =>
      strippedPrefix === null ? usual : "end both the prefix and --strip-prefix with /";
    const source = strippedPrefix ?? exportedPrefix;
    const wasOpenEnded = source !== null && isOpenEnded(source);
    if (isOpenEnded(prefix) && !wasOpenEnded) {
      const hint = `end it with /, ${this.#relativeCount > 0 ? otherwise : "or repeat it in --strip-prefix"}`;
      throw new UsageError(`the prefix ${shown} ends without a separator, and so also matches longer names`, {
        hint: hintOf(hint),
      });
    }
    if (this.#doubledSlashCount === this.#count || (wasOpenEnded && !isOpenEnded(prefix))) {
      const hint = `export a prefix that ends with /, ${otherwise}`;
      throw new UsageError(`the names in the input would follow ${shown} with a second separator`, {
        hint: hintOf(hint),
      });
    }
    if (prefix.length > 0 && this.#prefixedCount === this.#count) {
      const message = `all names in the input begin with ${shown}, which they would then have twice`;
      throw new UsageError(message, { hint: `name that beginning in --strip-prefix, ${otherwise}` });
    }
  }

  #errorAt(line: number | null, clause: string, hint?: string): CommandError {
    return inputError(this.#options.path, line, clause, hint);
  }
}

function startsWith(bytes: Uint8Array, prefix: Uint8Array): boolean {
  for (let i = 0; i < prefix.length; i++) {
    if (bytes[i] !== prefix[i]) return false;
  }
  return true;
}
