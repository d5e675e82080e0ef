/** `quorate backup export`: writes the store at a past moment as a snapshot file. */
import { existsSync, lstatSync, renameSync, rmSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { throwIfBroken } from "@quorate/platform";
import { backupOf } from "@quorate/server/backups";
import { syncDirectory } from "@quorate/server/directory-sync";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { flag } from "../command-line/flags.ts";
import { badArguments, type CtlCommand, onlyOperand } from "../ctl/command.ts";
import type { Session } from "../ctl/session.ts";
import { printable } from "../ctl/terminal.ts";
import { inventoryOfMembers, sourceOf } from "./inventory.ts";

export const exportCommand: CtlCommand = {
  name: "export",
  operands: "<file> --to <time>",
  summary: "Writes the store at a past moment as a snapshot file",
  description: `Writes the store at a past moment as an ordinary snapshot, which etcd and Quorate restore. It reads a full backup and the
increments of --backup-continuous. With --from it needs no cluster. The snapshot is not encrypted, and has no history.`,
  examples: `quorate backup export before.db --to 14:05
quorate backup export before.db --to 5119 --from s3://backups/quorate`,
  flags: [
    flag("to", "string", 'the moment: a time such as 14:05 or "2026-12-24 18:00:30", a revision, or latest'),
    flag(
      "from",
      "string",
      "a directory or s3:// URL with backups, or any backup of the cluster in it (default: the members')",
    ),
    flag("identity", "strings", "files with the age private keys that decrypt encrypted backups"),
  ],
  async run(session, operands) {
    const { values, io } = session;
    const path = onlyOperand(operands, "backup export takes the name of the new file");
    if (!values.isSet("to")) throw badArguments("say which moment, as in --to 14:05, --to 5119 or --to latest");
    if (path === "" || lstatSync(path, { throwIfNoEntry: false }) !== undefined)
      throw badArguments(path === "" ? "the file's name is empty" : `${path} exists already`);
    const { momentOf, writePointInTime } = await import("./point-in-time.ts");
    const { readIdentities } = await import("@quorate/server/offline-tools");
    const moment = momentOf(values.text("to"), Date.now());
    const source = await sourceFor(session);
    const directory = dirname(resolve(path));
    const part = `${path}.${process.pid}.part`;
    const keyFiles = values.text("identity");
    try {
      const identities = readIdentities(existsSync(keyFiles) ? [keyFiles] : keyFiles.split(",").filter(Boolean));
      const request = { moment, source, environment: io.environment, identities, directory };
      const { plan } = await writePointInTime(request, part);
      renameSync(part, path);
      await syncDirectory(directory);
      for (const line of [...plan, `Snapshot saved at ${path}`]) io.out(Buffer.from(`${printable(line)}\n`));
    } catch (error) {
      rmSync(part, { force: true });
      throwIfBroken(error);
      const [first, ...rest] = (error as Error & { lines?: string[] }).lines ?? [(error as Error).message];
      throw new CommandError(EXIT.error, first!, rest.length === 0 ? {} : { cause: new Error(rest.join("\n")) });
    }
  },
};

/** Returns the destination or backup of --from. A backup's name alone, or no flag, means the members' destination. */
async function sourceFor(session: Session): Promise<string> {
  const typed = session.values.text("from");
  const isName = backupOf(typed) !== null && !existsSync(typed);
  if (session.values.isSet("from") && !isName) return sourceOf(typed, session.io.environment);
  const { places, problems } = await inventoryOfMembers(session);
  if (places.length === 1) return isName ? `${places[0]}/${typed}` : places[0]!;
  const why =
    places.length > 1 ? `the members back up to ${places.join(" and ")}` : (problems[0] ?? "no member has --backup-to");
  throw new CommandError(EXIT.error, `${why}: --from names a directory or an s3:// URL with backups`);
}
