/**
 * The state of a database apart from its records' bytes: its files in the order of their revisions, and the small tables.
 *
 * It changes by edits. The writer makes one for each commit and appends it to the manifest; the reader applies the same bytes
 * to its own catalog; and a start applies all edits of the manifest. So the three cannot come to differ.
 *
 *     edit   next file id │ number of removed files │ their ids │ number of changed files │ for each: id, change (revision-file.ts) │
 *            section of the tables (metadata-tables.ts), with its length
 */

import { NO_BYTES } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";
import { Tables, writeWithLength } from "./metadata-tables.ts";
import { RevisionFile } from "./revision-file.ts";

export class Catalog {
  /** Ascending by revisions, which do not overlap. No file is empty. */
  readonly files: RevisionFile[] = [];
  tables: Tables = new Tables();
  #nextFileId = 1;

  /** Applies a manifest's edits, which are borrowed until return. Throws protobuf's errors if one is none. */
  static of(edits: readonly Uint8Array[]): Catalog {
    const catalog = new Catalog();
    for (const [i, edit] of edits.entries()) catalog.#apply(edit, i === 0);
    return catalog;
  }

  /** All files made so far have lower ids. */
  get nextFileId(): number {
    return this.#nextFileId;
  }

  /** Adds up a figure of all files. */
  total(figure: "sizeBytes" | "droppedBytes" | "diskBytes"): number {
    let total = 0;
    for (const file of this.files) total += file[figure];
    return total;
  }

  /** The position in {@link files} of the first one that does not end before this revision; their number if all do. */
  find(main: number, sub: number): number {
    const { files } = this;
    let low = 0;
    let high = files.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (files[middle]!.endsBefore(main, sub)) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Applies an edit that another catalog has made, borrowed until return. Returns the files that it removes. */
  apply(edit: Uint8Array): RevisionFile[] {
    return this.#apply(edit, false);
  }

  /** Fills an empty catalog with what {@link toEdit} made. Throws protobuf's errors if that is no edit. */
  applyFirst(edit: Uint8Array): void {
    this.#apply(edit, true);
  }

  /** An empty file, which belongs to the catalog once it is put into {@link files}. */
  newFile(): RevisionFile {
    return new RevisionFile(this.#nextFileId++);
  }

  /**
   * Makes the edit for everything that the caller has done to the files since the last one, and applies `section` to the tables.
   * @param removed the files that the caller has taken out of {@link files}.
   */
  takeEdit(removed: readonly RevisionFile[], section: Uint8Array = NO_BYTES): Uint8Array {
    this.tables.apply(section);
    const changed = this.files.filter((file) => file.isChanged);
    return this.#edit(removed, changed, (file, writer) => file.writeChange(writer), section);
  }

  /** The edit that makes this catalog of an empty one. `section` has the tables whole. */
  toEdit(section: Uint8Array): Uint8Array {
    return this.#edit([], this.files, (file, writer) => file.writeFull(writer), section);
  }

  #edit(
    removed: readonly RevisionFile[],
    changed: readonly RevisionFile[],
    write: (file: RevisionFile, writer: Writer) => void,
    section: Uint8Array,
  ): Uint8Array {
    const writer = new Writer();
    writer.varint(this.#nextFileId);
    writer.varint(removed.length);
    for (const { id } of removed) writer.varint(id);
    writer.varint(changed.length);
    for (const file of changed) {
      writer.varint(file.id);
      write(file, writer);
    }
    writeWithLength(writer, section);
    // Memory of its own: a message to another thread copies all that a view lies in.
    return new Uint8Array(writer.bytes());
  }

  #apply(edit: Uint8Array, isFirst: boolean): RevisionFile[] {
    const { files } = this;
    const reader = new Reader();
    reader.reset(edit, 0, edit.length);
    this.#nextFileId = reader.uint64();
    const removed: RevisionFile[] = [];
    for (let left = reader.uint64(); left > 0; left--) {
      const id = reader.uint64();
      const at = files.findIndex((file) => file.id === id);
      if (at >= 0) removed.push(...files.splice(at, 1));
    }
    for (let left = reader.uint64(); left > 0; left--) {
      const id = reader.uint64();
      const known = isFirst ? undefined : files.findLast((file) => file.id === id);
      const file = known ?? new RevisionFile(id);
      file.readChange(reader);
      if (known === undefined) files.splice(files.findLastIndex((other) => file.follows(other)) + 1, 0, file);
    }
    const section = new Uint8Array(reader.bytes());
    if (isFirst) this.tables = new Tables(section);
    else this.tables.apply(section);
    return removed;
  }
}
