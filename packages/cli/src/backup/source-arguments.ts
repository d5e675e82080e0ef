/** Interprets the arguments that say where backups are. `parseSource` does the parsing for every command. */
import { backupOf } from "@quorate/backups/format/backup-names";
import { type ParsedSource, parseSource } from "@quorate/host/backups";
import { UsageError } from "../command/errors.ts";

/** Parses the value of --from, or a destination as an operand. Throws CommandError. */
export function sourceOf(typed: string, environment: NodeJS.ProcessEnv): ParsedSource {
  try {
    return parseSource(typed, environment);
  } catch (error) {
    throw new UsageError(`cannot read backups from there: ${(error as Error).message}`);
  }
}

/** Returns the whole path or URL, for an argument that can only be a destination. A missing directory parses as a file. */
export function placeOf(source: ParsedSource): string {
  switch (source.kind) {
    case "destination":
      return source.place;
    case "file":
      return `${source.place.replace(/\/$/, "")}/${source.name}`;
    case "name":
      return source.name;
  }
}

/** Returns the destination and the backup that a source selects for --to. What is absent is left to the catalog. */
export function selectionOf(source: ParsedSource | null): { readonly place?: string; readonly name?: string } {
  if (source === null) return {};

  const namesBackup = source.kind !== "destination" && backupOf(source.name) !== null;
  return namesBackup ? source : { place: placeOf(source) };
}
