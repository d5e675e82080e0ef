/**
 * `quorate cluster rescue` and `cluster restore`, which are one operation (decision 0011):
 *
 * 1. Gather the copies of the data, the running members and the witness's record.
 * 2. Choose a copy, and say what would be lost (lifecycle/src/disaster-recovery/recovery-plan.ts).
 * 3. Begin a new cluster from it (cluster-recreation.ts).
 *
 * A restore differs in that the operator has chosen the copy, and wants it even if the old cluster works.
 */

import { join, resolve } from "node:path";
import { backupSettingsOf, compareLogEnds, hasMajority, quorumText } from "@quorate/health";
import { hasDeletedKeys } from "@quorate/host/pki/local-ca";
import type { CachedMemberList, Copy, RecoveryTarget, RunningPeer } from "@quorate/host/recovery/recovery-target";
import { exists } from "@quorate/host/system/file-lookup";
import type { OldMember } from "@quorate/lifecycle/disaster-recovery/new-cluster";
import {
  hasIntactDatabase,
  memberName,
  NO_REPORT_ADVICE,
  planRecovery,
  type RecoveryPlan,
  rankCopies,
  rejectBetterMember,
} from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { wasUsedBetween } from "@quorate/lifecycle/disaster-recovery/witness-loss";
import { CommandError } from "../command/errors.ts";
import { printLine } from "../command/lines.ts";
import { ownCommand } from "../connection/suggested-commands.ts";
import { recreateCluster } from "./cluster-recreation.ts";
import { newerDataLines, type OldCluster, optionalCatalog, provenanceWarnings } from "./recovery-catalog.ts";
import type { RecoveryContext } from "./recovery-context.ts";
import { readBackup, readCopies, readObserver, scheduledBackupAt } from "./recovery-sources.ts";
import { hasLeaderStill, rejectIfElectable, rejectIfStartable, voterStatesOf } from "./rescue-preconditions.ts";

/**
 * `names` are the backup of a restore, or the further copies of a rescue. Rejects with {@link CommandError} or
 * RefusedError.
 */
export async function recover(context: RecoveryContext, isRescue: boolean, names: readonly string[]): Promise<void> {
  const { recoveryTarget: target, cachedMembers, waitNotice, isRunning, local } = context;
  // Half-swapped files would pass for a corrupt member or for none, and a recovery from them would replace the complete ones.
  if (!isRunning && target.isSwapUnfinished()) {
    throw new CommandError(
      `start the member here first: it was interrupted while it replaced its files in ${resolve(target.config.dataDirectory)}, and its next start finishes that`,
    );
  }
  await rejectIfRemoved(target, cachedMembers);
  if (isRescue && cachedMembers !== null && (await hasLeaderStill(context, cachedMembers))) return;
  const to = context.values.optional("to");
  const atMoment =
    to === undefined ? null : await (await import("./restore-to-moment.ts")).readMoment(context, to, names[0]);
  const backup = isRescue ? null : (atMoment ?? (await readBackup(context, names[0]!)));
  const copies = await readCopies(context, isRescue ? names : null);
  const ownCopy = copies.find(({ path }) => path === target.config.dataDirectory) ?? null;
  const ownList = ownCopy?.roster ?? cachedMembers;
  const newestList = (): CachedMemberList | null => {
    const listed = isRescue ? rankCopies(copies).find(({ roster }) => roster !== null)?.roster : null;
    return listed ? { ...listed, memberId: ownList?.memberId ?? 0n } : ownList;
  };
  let old = newestList();
  await rejectSecondRecovery(target, old);
  // A corrupt database does not keep the member from starting: with an intact WAL, it fetches another member's.
  const canStart = (running: readonly RunningPeer[]): boolean =>
    ownCopy !== null &&
    local === null &&
    !target.hasMarker("rolledBack") &&
    !target.hasMarker("diverged") &&
    (ownCopy.loss === undefined || (ownCopy.isLogIntact === true && running.some(hasIntactDatabase)));
  if (isRescue && target.hasMarker("superseded")) {
    throw new CommandError(
      `the cluster was already recovered without ${resolve(target.config.dataDirectory)}; if the recovered cluster is lost as well, "cluster restore" takes this data`,
    );
  }
  if (isRescue && old !== null) {
    if (await hasLeaderStill(context, old, canStart)) return;
    if (local !== null) rejectIfStartable(local, old, copies);
  }

  let running = await target.findRunningMembers(old);
  const own = ownMember(context, old);
  // Members that no copy knows, and observers that no running member reports, are found only because they dial here.
  const listens = isRescue ? !isRunning && running.length === 0 : old === null && local === null;
  const callers = listens ? await target.callersAt(own.peerUrls[0]!, old) : { member: null, observers: [] };
  if (callers.member !== null) {
    throw new CommandError(
      isRescue
        ? `a member at ${callers.member} runs, which the copies do not know, so it has newer data: start the member here instead`
        : `a member at ${callers.member} calls this machine as one of its cluster, which would keep running next to the new one (split brain): run this command ` +
            'there, or "cluster replace" if only this disk was lost',
    );
  }
  const observers = running
    .flatMap(({ report }) => [...(report?.observers?.listed ?? []), ...(report?.waitingObservers ?? [])])
    .concat(callers.observers);
  const observed =
    isRescue && old !== null ? await readObserver(context, observers, old, rankCopies(copies)[0]!) : null;
  if (observed?.copy) {
    copies.push(observed.copy);
    old = newestList();
    await rejectSecondRecovery(target, old);
    running = await target.findRunningMembers(old);
  }
  // A backup's own witness is not used, because the backup may come from another cluster.
  const witness = target.witnessOf(old, isRescue ? rankCopies(copies)[0]! : ownCopy);
  const reading = isRescue ? ((await witness?.read()) ?? null) : null;

  const plan = planRecovery({
    backup,
    copies,
    old,
    own,
    running,
    // A stopped member can find its place in the new cluster by its old ID, should this command exit early.
    local: [...(local?.members ?? [])].map(([url, member]) => {
      return { id: old?.members.find(({ peerUrls }) => peerUrls.includes(url))?.id ?? 0n, peerUrls: [url], ...member };
    }),
    unread: observed?.unread ?? [],
    witness: reading,
    nowMs: Date.now(),
  });
  const { copy } = plan;
  if (isRunning && !running.some(({ member, report }) => member.id === own.id && report?.lastEntry !== undefined)) {
    throw new CommandError(
      `the member of ${target.config.dataDirectory} is running, but does not report its state: ${waitNotice ?? NO_REPORT_ADVICE}`,
    );
  }
  if (reading !== null && !isRunning && canStart(running) && compareLogEnds(ownCopy!.lastEntry, copy.lastEntry) >= 0)
    await rejectIfElectable(witness!, reading, old!, ownCopy!, running);
  if (isRescue && old !== null) printLine(`Now ${quorumText(voterStatesOf(old, running))}.`);
  if (isRescue) printLine(["The copies, the best first:", ...rankCopies(copies).map((each) => `  ${copyText(each)}`)]);
  else if (atMoment !== null) printLine(`It is based on the backup ${copy.path}.`);
  else printLine(`The backup is ${copyText(copy)}.`);
  plan.losses.forEach(printLine);
  if (atMoment === null) await compareWithBackups(context, { old, running }, plan);

  const backups = backupSettingsOf(running.map(({ report }) => report)) ?? target.backupSettingsOf([copy, ...copies]);
  const reporters = running.map(({ member, report }) => ({ isLearner: member.isLearner, report }));
  await recreateCluster(context, { ...plan, backups, reporters }, witness, async () => {
    // The operator may have taken a long time to confirm.
    const now = isRescue ? await target.findRunningMembers(old) : [];
    if (now.length > 0 && hasMajority(voterStatesOf(old!, now)))
      throw new CommandError("most members run again, so nothing was changed");
    await rejectSecondRecovery(target, old);
    rejectBetterMember(now, copy, own);
    if (reading !== null && wasUsedBetween(reading, await witness!.read()))
      throw new CommandError(
        "a member has led the cluster with the witness since the plan was made, so nothing was changed",
      );
    // The password is printed before the new cluster is installed, so that a crash cannot leave it unknown.
    if (copy.rootPassword) {
      printLine(`The new password of root, which is shown only now:  ${copy.rootPassword}`);
      printLine(
        `If the cluster had no authentication, turn it off once it serves:  ${ownCommand()} ctl --user root auth disable`,
      );
    }
  });
}

/** Prints what the backups have that the plan's copy lacks, and warns of a named backup that may be a clone's. */
async function compareWithBackups(
  context: RecoveryContext,
  found: OldCluster,
  plan: RecoveryPlan<Copy>,
): Promise<void> {
  const { copy, others, by } = plan;
  const copies = [...new Set([copy, ...others])];
  const named = copies.flatMap(({ path }) => scheduledBackupAt(path) ?? []);
  const directories = copies
    .filter(({ roster, isObservers }) => roster !== null && !isObservers)
    .map(({ path }) => path);

  // A backup that was copied to a new machine still names the destination where its increments are.
  const places = named.map(({ place }) => place);
  if (found.old === null && copy.backups?.continuous !== undefined) places.push(copy.backups.to);

  const catalog = await optionalCatalog(context, found, places, directories);
  const warnings = named.flatMap(({ name }) => provenanceWarnings(catalog, name));
  const restored = { revision: copy.revision, name: scheduledBackupAt(copy.path)?.name, isRescue: by === "rescue" };
  [...warnings, ...newerDataLines(context, catalog, restored)].forEach(printLine);
}

/** Returns this machine's member, or else the one that the flags describe. Throws {@link CommandError}. */
function ownMember(
  { recoveryTarget: { config }, cachedMembers }: RecoveryContext,
  old: CachedMemberList | null,
): OldMember {
  const { name, advertisePeerUrls: peerUrls, dataDirectory } = config;
  // `old` may come from a newer copy, in which this member is removed.
  const known = [...(old?.members ?? []), ...(cachedMembers?.members ?? [])].find(({ id }) => id === old?.memberId);
  if (known === undefined && config.builtInCa === null && exists(join(dataDirectory, "authority")))
    throw new CommandError(`${dataDirectory} no longer records the address of its member: give it with --address`);
  return known ?? { id: 0n, name, peerUrls };
}

/**
 * Rejects with {@link CommandError} if the local member has deleted its keys on its removal, and a member of the `old`
 * cluster is running. Without a certificate, the local member can neither take that member along nor turn it away, so a
 * recovery would cause a split brain.
 */
async function rejectIfRemoved(recoveryTarget: RecoveryTarget, old: CachedMemberList | null): Promise<void> {
  if (old === null || !hasDeletedKeys(recoveryTarget.config.dataDirectory)) return;
  const [running] = await recoveryTarget.findRunningMembers(old);
  if (running === undefined) return;
  throw new CommandError(
    `the member here was removed and has deleted its keys, and ${memberName(running.member)} at ${running.url} runs: ` +
      "run this command on that machine",
  );
}

/**
 * Rejects with {@link CommandError} if a recovery of the `old` cluster is already running elsewhere, or if
 * {@link rejectIfRemoved} does. A second recovery would cause a split brain.
 */
async function rejectSecondRecovery(recoveryTarget: RecoveryTarget, old: CachedMemberList | null): Promise<void> {
  await rejectIfRemoved(recoveryTarget, old);
  const url = old === null ? null : await recoveryTarget.replacementClusterOf(old);
  if (url === null) return;
  throw new CommandError(
    `the cluster was already recovered without this member, at ${url}: "cluster resize" there lets this machine in, and ` +
      '"cluster restore" there takes a copy of this data. If that machine was reinstalled instead, it lacks the data: stop its member, and run this command again',
  );
}

function copyText({ path, roster, revision, writtenMs, lastEntry, isObservers }: Copy): string {
  const member = roster?.members.find(({ id }) => id === roster.memberId);
  const unrelated = isObservers === true ? "an observer" : "a member that was removed";
  const what = roster === null ? "a snapshot" : member === undefined ? unrelated : memberName(member);
  const written = `${new Date(writtenMs).toISOString().slice(0, 19).replace("T", " ")} UTC`;
  return `${path} (${what}): up to revision ${revision}, files dated ${written}, entry ${lastEntry.index} of term ${lastEntry.term}`;
}
