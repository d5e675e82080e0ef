/** A bucket, or the backup directory of one machine, in memory. */
import type { ListedSource } from "@quorate/backups/catalog/archive";
import { type Backup, backupOf } from "@quorate/backups/format/backup-names";
import { incrementOf } from "@quorate/backups/format/increment-names";
import { markerLookup, markerName, markerOf, markerPrefixOf } from "@quorate/backups/format/markers";
import { type BackupFiles, type FileAddress, UnusableFileError } from "@quorate/backups/reading/backup-files";
import { listingOf } from "@quorate/backups/testing/listing";
import { sourceOf } from "../recovery/continuous-backups.ts";

export const BUCKET = "s3://backups";
export const DIRECTORY = "/backups";

export class Destination implements BackupFiles {
  readonly place: string;
  /** A file is encoded only if it is read. A marker or a corrupt file has null. */
  readonly files: Map<string, (() => Buffer) | null>;

  /** It begins with copies of the files in `copied`. */
  constructor(place: string, copied: readonly Destination[] = []) {
    this.place = place;
    this.files = new Map(copied.flatMap(({ files }) => [...files]));
  }

  get names(): string[] {
    return [...this.files.keys()].sort();
  }

  listing(): ListedSource {
    return { place: this.place, files: this.names.map((name) => ({ name, sizeBytes: 0 })) };
  }

  backups(): Backup[] {
    const { names } = this;
    const withMarkers = markerLookup(names.flatMap((name) => markerOf(name) ?? []));
    return names.flatMap((name) => backupOf(name) ?? []).map(withMarkers);
  }

  store(backup: Backup, encode: () => Buffer): void {
    for (const { name } of listingOf(this.place, [backup]).files) this.files.set(name, null);
    this.files.set(backup.name, encode);
  }

  /** Deletes a backup's hold marker, and the increments of its chain that no other backup holds. */
  release(backup: Backup): void {
    const link = backup.link!;
    this.files.delete(markerName(backup, { kind: "hold", link }));

    const held = this.backups().flatMap((each) => (each.link?.chain === link.chain ? each.link.sequence : []));
    for (const name of this.names) {
      const increment = incrementOf(name);
      if (increment?.chain === link.chain && increment.sequence < Math.min(...held)) this.files.delete(name);
    }
  }

  deleteMarkers(backup: Backup): void {
    const prefix = markerPrefixOf(backup);
    for (const name of this.names) if (name.startsWith(prefix)) this.files.delete(name);
  }

  async open(backup: FileAddress): ReturnType<BackupFiles["open"]> {
    return sourceOf(this.#read(backup));
  }

  async *load(increments: readonly FileAddress[]): AsyncIterable<() => Buffer> {
    for (const increment of increments) {
      const body = this.#read(increment);
      yield () => body;
    }
  }

  #read(file: FileAddress): Buffer {
    const encode = this.files.get(file.name);
    if (encode === undefined) throw new UnusableFileError(file, "missing", "it is missing");
    if (encode === null) throw new UnusableFileError(file, "corrupt", "it is corrupt");

    const bytes = encode();
    this.files.set(file.name, () => bytes);
    return bytes;
  }
}
