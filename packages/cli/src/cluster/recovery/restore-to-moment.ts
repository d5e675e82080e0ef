/** Reads the source of `quorate cluster restore --to`: the store at a past moment, as one more copy for the recovery. */
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { throwIfBroken } from "@quorate/platform";
import { backupOf } from "@quorate/server/backups";
import { readIdentities } from "@quorate/server/offline-tools";
import type { Copy } from "@quorate/server/recovery";
import { momentOf, writePointInTime } from "../../backup/point-in-time.ts";
import { CommandFailure, printLine } from "../confirmation-prompt.ts";
import { UsageError } from "../option-parser.ts";
import { type BackupSearch, knownDestinations, provenanceWarnings, sourceOf } from "./backup-lookup.ts";
import { backupSearch, type RecoveryContext } from "./recovery-context.ts";

/**
 * `to` is the value of --to. `given` is a backup of the wanted cluster or a destination, if the operator has named one. Prints
 * which revision the result is. Rejects with UsageError or a user-facing Error.
 */
export async function readMoment(context: RecoveryContext, to: string, given: string | undefined): Promise<Copy> {
  const { recoveryTarget: target, values } = context;
  const search = backupSearch(context);
  const request = {
    moment: parsed(to),
    source: sourceFor(given, search),
    environment: search.environment,
    identities: readIdentities([values.identity ?? []].flat().map(String)),
    directory: dirname(target.freePath()),
  };
  printLine(`Reading ${request.source} ...`);
  const { path, origin, plan, timeMs } = await writePointInTime(request).catch(
    (error: Error & { lines?: string[] }) => {
      throwIfBroken(error);
      throw error.lines === undefined ? error : new CommandFailure(error.lines, { cause: error });
    },
  );
  printLine([...plan, ...(await provenanceWarnings(origin, search))]);
  return { ...(await target.read(path)), path: origin, writtenMs: timeMs };
}

function parsed(to: string): ReturnType<typeof momentOf> {
  try {
    return momentOf(to, Date.now());
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

function sourceFor(given: string | undefined, search: BackupSearch): string {
  const { from, environment } = search;
  const isName = given !== undefined && backupOf(given) !== null && (from !== undefined || !existsSync(given));
  if (given !== undefined && !isName) {
    if (from !== undefined) throw new CommandFailure("with --from, name the backup without a directory");
    return sourceOf("the backup's path", given, environment);
  }
  const { destinations, problems } =
    from === undefined
      ? knownDestinations(search)
      : { destinations: [sourceOf("--from", from, environment)], problems: [] };
  if (destinations.length === 1) return isName ? `${destinations[0]}/${given}` : destinations[0]!;
  const why =
    destinations.length > 1
      ? `backups go to ${destinations.join(" and ")}`
      : (problems[0] ?? "no member here has --backup-to");
  throw new CommandFailure(`${why}: --from names the backup destination`);
}
