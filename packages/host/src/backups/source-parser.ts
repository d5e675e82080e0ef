/** Parses what a user types to say where a command finds backups: an operand of `restore`, or a value of --from. */
import { existsSync, statSync } from "node:fs";
import { basename, dirname } from "node:path";
import { backupOf } from "@quorate/backups/format/backup-names";
import { nullOnError } from "@quorate/platform";
import { bare, readSource } from "../config/backup-destination.ts";
import { kindOf } from "../config/destination-kinds.ts";

/** `place` is canonical: an absolute path, or s3://BUCKET/PREFIX. */
export type ParsedSource =
  /** The name of a backup, which is no local file. The caller has to find its destination. */
  | { readonly kind: "name"; readonly name: string }
  /** One file, which need not exist. */
  | { readonly kind: "file"; readonly place: string; readonly name: string }
  | { readonly kind: "destination"; readonly place: string };

type Likely = "file" | "destination";

const SNAPSHOT_EXTENSION = /\.db(\.gz|\.age)?$/;
const ANY_EXTENSION = /\.\w+$/;

/**
 * Expands `~` and variables, and contacts no server. `likely` decides a URL that can be either a file or a prefix, such
 * as s3://bucket/old.snap or s3://bucket/prod.example.com. With a final slash, such a URL is a prefix.
 *
 * @throws Error with a message for the user, which omits the text because it may contain a password.
 */
export function parseSource(
  typed: string,
  environment: NodeJS.ProcessEnv,
  likely: Likely = "destination",
): ParsedSource {
  // A working directory that cannot be searched, as under sudo -u, must not keep a name from working.
  const name = bare(typed);
  const isName = backupOf(name) !== null && !existsSync(name);
  if (isName) return { kind: "name", name };

  const text = readSource(typed, environment);
  const meant = bare(typed).endsWith("/") ? "destination" : likely;
  const isDestination = kindOf(text).isOnFileSystem ? isDirectory(text) : isPrefix(text, meant);
  if (isDestination) return { kind: "destination", place: text };

  return { kind: "file", place: dirname(text), name: basename(text) };
}

/** A path that cannot be examined counts as a file, so that the attempt to open it reports the reason. */
function isDirectory(path: string): boolean {
  return nullOnError(() => statSync(path))?.isDirectory() === true;
}

function isPrefix(url: string, likely: Likely): boolean {
  const isWholeBucket = !url.includes("/", kindOf(url).scheme.length);
  if (isWholeBucket) return true;

  const extensionOfFiles = likely === "file" ? ANY_EXTENSION : SNAPSHOT_EXTENSION;
  return !extensionOfFiles.test(url);
}
