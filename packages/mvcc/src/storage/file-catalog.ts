/**
 * The catalog is the metadata of a database: the list of its revision files in revision order, and the metadata tables.
 *
 * The catalog changes through edits (encoded sets of changes). The writer thread creates one edit per commit and
 * appends it to the manifest (the database's journal). The reading thread applies the same bytes to its own catalog,
 * and startup replays all edits in the manifest. These three copies of the catalog therefore cannot diverge.
 *
 *     edit   next file ID │ number of removed files │ their IDs │ number of changed files │ for each: ID, change (revision-file.ts) │
 *            changed table rows (metadata-tables.ts), length-prefixed
 */

import { NO_BYTES } from "@quorate/platform";
import { Reader, Writer } from "@quorate/protobuf";
import { Tables } from "./metadata-tables.ts";
import { RevisionFile } from "./revision-file.ts";

export class Catalog {
  /** The revision files, sorted by their non-overlapping revision ranges. No file is empty. */
  readonly files: RevisionFile[] = [];
  tables: Tables = new Tables();
  #nextFileId = 1;

  /**
   * Builds a catalog (the database's file list and metadata tables) by replaying the edits from the manifest, the
   * database's journal. The edits are borrowed until return. Throws a protobuf error for a malformed edit.
   */
  static of(edits: readonly Uint8Array[]): Catalog {
    const catalog = new Catalog();
    for (const [i, edit] of edits.entries()) catalog.#apply(edit, i === 0);
    return catalog;
  }

  /** The ID of the next new file. All existing files have lower IDs. */
  get nextFileId(): number {
    return this.#nextFileId;
  }

  /** Returns the sum of one size field over all files. */
  total(figure: "sizeBytes" | "droppedBytes" | "liveBytes" | "diskBytes"): number {
    let total = 0;
    for (const file of this.files) total += file[figure];
    return total;
  }

  /** Returns the index of the first file that ends at or after this revision, or `files.length` if there is none. */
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

  /**
   * Applies an edit (one commit's encoded changes) that another copy of this catalog produced. The edit is borrowed
   * until return. Returns the files that the edit removes.
   */
  apply(edit: Uint8Array): RevisionFile[] {
    return this.#apply(edit, false);
  }

  /**
   * Initializes an empty catalog from the first entry of the manifest (the database's journal). That entry is the
   * output of {@link toEdit} and describes the whole database. Throws a protobuf error for a malformed entry.
   */
  applyFirst(edit: Uint8Array): void {
    this.#apply(edit, true);
  }

  /** Creates an empty file entry with a new ID. The caller adds it to {@link files}. */
  newFile(): RevisionFile {
    return new RevisionFile(this.#nextFileId++);
  }

  /**
   * Encodes all file changes since the previous call as an edit: one entry for the manifest (the database's journal).
   * Also applies `section`, the encoded row changes, to the metadata tables.
   * @param removed the files that the caller has removed from {@link files}.
   */
  takeEdit(removed: readonly RevisionFile[], section: Uint8Array = NO_BYTES): Uint8Array {
    this.tables.apply(section);
    const changed = this.files.filter((file) => file.isChanged);
    return this.#edit(removed, changed, (file, writer) => file.writeChange(writer), section);
  }

  /**
   * Encodes this whole catalog as a single edit (journal entry). Applying the edit to an empty catalog recreates this
   * one. `section` must be the encoding of all metadata tables in full.
   */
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
    writer.varint(section.length);

    // The buffer has the exact size, because posting a view to another thread clones its whole ArrayBuffer.
    const edit = new Uint8Array(writer.position + section.length);
    edit.set(writer.bytes());
    edit.set(section, writer.position);
    return edit;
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
