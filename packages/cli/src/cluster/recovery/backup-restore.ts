/**
 * `quorate cluster restore`: restores a cluster from a backup, unless that would leave two independent clusters (split
 * brain).
 */
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import type { Copy } from "@quorate/server/recovery";
import { CommandFailure, printLine } from "../confirmation-prompt.ts";
import { textOf } from "../option-parser.ts";
import { planRecreation, recreateCluster, rejectSecondRecovery } from "./cluster-recreation.ts";
import { type RecoveryContext, readCopyOrWarn } from "./recovery-context.ts";
import { copyText } from "./source-selection.ts";

/** Runs `quorate cluster restore`. Rejects with {@link CommandFailure}. */
export async function restore(context: RecoveryContext, [given]: readonly string[]): Promise<void> {
  const { recoveryTarget } = context;
  const copy = await readBackup(context, given!);
  const own = recoveryTarget.hasMember && !context.isRunning ? await readCopyOrWarn(recoveryTarget) : null;
  const known = own ?? (context.isRunning ? null : await otherLocalCopy(context));
  const old = own?.roster ?? context.cachedMembers;
  await rejectSecondRecovery(recoveryTarget, old);
  const running = old === null ? [] : await recoveryTarget.findRunningMembers(old);
  const recreation = planRecreation(context, { by: "restore", copy, old }, running, known === null ? [] : [known]);
  // Without a cached member list, this machine does not know the old cluster's members, and cannot stop them from
  // serving. If they still run, the restore would cause a split brain. So listen on the peer URL, to see whether an old
  // member dials it.
  const caller =
    old === null && context.local === null ? await recoveryTarget.callerAt(recreation.own.peerUrls[0]!) : null;
  if (caller !== null) {
    throw new CommandFailure(
      `a member at ${caller} calls this machine as one of its cluster, which would keep running next to the new one (split brain): run this command ` +
        'there, or "cluster replace" if only this disk was lost',
    );
  }
  printLine(`The backup is ${copyText(copy)}.`);
  const latest = Math.max(known?.revision ?? 0, ...running.map(({ report }) => report?.revision ?? 0));
  if (latest > copy.revision)
    printLine(`The cluster has reached revision ${latest}. All writes after the backup are discarded.`);
  // The backup's own witness is not used, because the backup may come from another cluster.
  const witness = recoveryTarget.witnessOf(old, own);
  // Check again after the confirmation, because another restore may have finished while the operator was reading the
  // plan.
  await recreateCluster(context, recreation, witness, () => rejectSecondRecovery(recoveryTarget, old));
}

async function readBackup({ recoveryTarget, values, local }: RecoveryContext, given: string): Promise<Copy> {
  // Imported lazily, because shell completion imports this file.
  const { provenanceWarnings, findBackup } = await import("./backup-lookup.ts");
  const search = {
    from: textOf(values, "from"),
    dataDirectories: [recoveryTarget.config, ...(local?.members.values() ?? [])].map(
      ({ dataDirectory }) => dataDirectory,
    ),
    environment: process.env,
    downloadPath: () => recoveryTarget.freePath(),
  };
  const { path, origin, timeMs } = await findBackup(given, search);
  const copy = await recoveryTarget.read(path).catch((error: Error) => {
    const reason = error.message.startsWith(`${path} is `) ? `it${error.message.slice(path.length)}` : error.message;
    throw new CommandFailure(`cannot read ${origin}: ${reason.replaceAll(path, origin)}`, { cause: error });
  });
  for (const warning of await provenanceWarnings(origin, search)) printLine(warning);
  // A backup written by an older Quorate release does not record the cluster's backup settings, so guess the
  // destination. If the file name contains a time, this was a scheduled backup, and its directory is most likely the
  // destination.
  const directory = origin.startsWith("s3://") ? dirname(origin) : resolve(dirname(origin));
  const backups = copy.backups ?? (timeMs === null ? undefined : { to: directory });
  return { ...copy, backups, path: origin, writtenMs: timeMs ?? copy.writtenMs };
}

/**
 * For a local development cluster (`quorate cluster up`), reads the data of the first other member whose directory is
 * readable. That data shows which revisions clients may have seen. Resolves with null if there is none.
 */
async function otherLocalCopy({ recoveryTarget, local }: RecoveryContext): Promise<Copy | null> {
  for (const { dataDirectory } of local?.members.values() ?? []) {
    if (dataDirectory === recoveryTarget.config.dataDirectory || !existsSync(join(dataDirectory, "member"))) continue;
    const copy = await readCopyOrWarn(recoveryTarget, dataDirectory);
    if (copy !== null) return copy;
  }
  return null;
}
