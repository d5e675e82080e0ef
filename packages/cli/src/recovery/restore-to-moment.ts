/** Reads the source of `quorate cluster restore --to`: the store at a past moment, as one more copy for the recovery. */
import { dirname } from "node:path";
import type { Moment } from "@quorate/backups/catalog/archive";
import { readIdentities } from "@quorate/host/offline-tools";
import type { Copy } from "@quorate/host/recovery/recovery-target";
import { writePointInTime } from "../backup/point-in-time.ts";
import { selectionOf } from "../backup/source-arguments.ts";
import { CommandError, UsageError } from "../command/errors.ts";
import { printLine } from "../command/lines.ts";
import { terminal } from "../command/terminal.ts";
import { Output } from "../session/output-format.ts";
import { momentOf } from "../time/time-arguments.ts";
import { parsedOperand } from "./backup-lookup.ts";
import { catalogForMoment, provenanceWarnings } from "./recovery-catalog.ts";
import { backupSearch, type RecoveryContext } from "./recovery-context.ts";

const HOW_TO_NAME = 'To restore from one of them, run this command again with its name after "restore".';

/**
 * `to` is the value of --to. `given` is a backup of the wanted history or a destination, if the operator has named one.
 * Prints which revision the result is. Rejects with UsageError or a user-facing Error.
 */
export async function readMoment(context: RecoveryContext, to: string, given: string | undefined): Promise<Copy> {
  const { recoveryTarget: target, values, cachedMembers: old } = context;
  const moment = parsed(to);
  const { place, name } = selectionOf(parsedOperand(given, backupSearch(context), "destination"));
  const identities = readIdentities(values.all("identity"));

  const running = await target.findRunningMembers(old);
  const catalog = await catalogForMoment(context, { old, running }, place);
  if (catalog.places.length === 0) {
    throw new CommandError("no member here has --backup-to: --from names the backup destination");
  }

  const directory = dirname(target.freePath());
  const output = new Output(terminal(), false);
  const result = await writePointInTime({
    catalog,
    moment,
    name,
    environment: process.env,
    identities,
    directory,
    output,
  });
  if (result.kind === "failed") {
    const needsName = result.offersChoice === true && given === undefined;
    throw new CommandError(needsName ? [...result.lines, HOW_TO_NAME] : result.lines);
  }

  const { path, backup, lines, timeMs } = result;
  printLine([...lines, ...provenanceWarnings(catalog, backup.name)]);

  const copy = await target.read(path);
  return { ...copy, path: `${backup.place}/${backup.name}`, writtenMs: timeMs };
}

function parsed(to: string): Moment {
  try {
    return momentOf(to, Date.now());
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}
