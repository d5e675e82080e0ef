import type { ListedSource } from "../catalog/archive.ts";
import type { Backup } from "../format/backup-names.ts";
import { markerName } from "../format/markers.ts";

/** Returns the listing of a destination that has these backups with their markers, and these increments. */
export function listingOf(
  place: string,
  backups: readonly Omit<Backup, "sizeBytes">[],
  increments: readonly { readonly name: string }[] = [],
): ListedSource {
  const names = increments.map(({ name }) => name);
  for (const backup of backups) {
    const { name, series, link, origin } = backup;
    names.push(name);
    if (series !== "") names.push(markerName(backup, { kind: "owner", series, digest: "0".repeat(16) }));
    if (link !== undefined) names.push(markerName(backup, { kind: "hold", link }));
    if (origin !== undefined) names.push(markerName(backup, { kind: "origin", origin }));
  }
  return { place, files: names.map((name) => ({ name, sizeBytes: 0 })) };
}
