/** `quorate backup export`: writes the store at a past moment as a snapshot file. */
import { lstatSync, renameSync, rmSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { Catalog } from "@quorate/backups/catalog/catalog";
import type { OwnCluster } from "@quorate/backups/catalog/own-cluster";
import { syncDirectory } from "@quorate/host/system/directory-sync";
import { throwIfBroken } from "@quorate/platform";
import { printable } from "@quorate/platform/terminal-text";
import { askCluster, errorOfLines, gatherCatalog, noDestinationText, placesOf } from "../../backup/cluster-catalog.ts";
import { selectionOf, sourceOf } from "../../backup/source-arguments.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { adoptSettingsOfDestination } from "../../connection/kubeadm/kubeadm-member.ts";
import { identitiesOf } from "../../history/backup-reader.ts";
import { Output } from "../../session/output-format.ts";
import type { Session } from "../../session/session.ts";
import { type CtlCommand, failureOf, onlyOperand } from "../../session/session-command.ts";
import { momentOf } from "../../time/time-arguments.ts";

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
    if (!values.isSet("to")) throw new UsageError("say which moment, as in --to 14:05, --to 5119 or --to latest");
    if (path === "" || lstatSync(path, { throwIfNoEntry: false }) !== undefined)
      throw new UsageError(path === "" ? "the file's name is empty" : `${path} exists already`);

    const { writePointInTime } = await import("../../backup/point-in-time.ts");
    const { environment } = io;
    const moment = momentOf(values.text("to"), Date.now());
    const { place, name } = selectionOf(values.isSet("from") ? sourceOf(values.text("from"), environment) : null);
    const identities = await identitiesOf(values);
    const output = new Output(io, false);
    const catalog = await catalogFor(session, place, output);

    const directory = dirname(resolve(path));
    const part = `${path}.${process.pid}.part`;
    try {
      const result = await writePointInTime(
        { catalog, moment, name, environment, identities, directory, output },
        part,
      );
      if (result.kind === "failed") throw errorOfLines(result.lines);

      renameSync(part, path);
      await syncDirectory(directory);
      output.lines([...result.lines, `Snapshot saved at ${path}`].map(printable));
    } catch (error) {
      rmSync(part, { force: true });
      throwIfBroken(error);
      throw error instanceof CommandError ? error : errorOfLines([(error as Error).message]);
    }
  },
};

/** Lists the destination `place`, or else the members' destinations. With a `place`, only a cluster that is named is asked. */
async function catalogFor(session: Session, place: string | undefined, output: Output): Promise<Catalog> {
  const onWait = (text: string): void => output.notice(text);
  if (place === undefined) {
    const cluster = await askCluster(session);
    if (cluster.members.length > 0) return gatherCatalog(session, { cluster, onWait });

    throw errorOfLines([`${noDestinationText(cluster)}: --from names a directory or an s3:// URL with backups`]);
  }

  await adoptSettingsOfDestination(place, session.io.environment);
  const namesCluster = ["endpoints", "client-file"].some((name) => session.values.isSet(name));
  const cluster = namesCluster ? await askIfRunning(session, output) : null;
  const isOwnPlace = cluster !== null && placesOf(cluster).includes(place);
  return gatherCatalog(session, { cluster, place: isOwnPlace ? undefined : place, onWait });
}

async function askIfRunning(session: Session, output: Output): Promise<OwnCluster | null> {
  try {
    await session.connect(undefined, 0);
    return await askCluster(session);
  } catch (error) {
    output.notice(printable(`the members could not be asked: ${failureOf(error).message}`));
    return null;
  }
}
