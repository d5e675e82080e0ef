/** Carries out a recovery's plan: prints its steps, asks, begins the new cluster, and waits until that serves. */

import { setTimeout as sleep } from "node:timers/promises";
import { backupFlags, newMemberFlags, placeOf, quorumText, unknownSettingsWarnings } from "@quorate/health";
import { INSTALLED, isBesideService, isTyped } from "@quorate/host/config/installed-service";
import { askOwnMember, ROUTES } from "@quorate/host/pki/own-key-requests";
import type { NewClusterPlan, OldWitnessAccess, RecoveryTarget } from "@quorate/host/recovery/recovery-target";
import { isClockBehind, revisionsBetween } from "@quorate/lifecycle/disaster-recovery/first-revision";
import { memberName } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { idText, type Member } from "@quorate/membership";
import { confirmPlan } from "../command/confirmation.ts";
import { CommandError } from "../command/errors.ts";
import { printLine, stepLines } from "../command/lines.ts";
import { givenDirectory } from "../connection/connection-options.ts";
import type { ControlClient } from "../connection/control-api.ts";
import {
  imageWarnings,
  KUBEADM_ADDITION,
  startControlPlaneLines,
  startMemberLine,
  stopControlPlaneLines,
} from "../connection/kubeadm/kubeadm-advice.ts";
import { directoryFlag, ownCommand, shellQuote } from "../connection/suggested-commands.ts";
import { ownMemory } from "../memory/own-process.ts";
import { type RecoveryContext, untilServing } from "./recovery-context.ts";

const SERVING_WITHIN_MS = 10 * 60_000;
const ROTATABLE_WITHIN_MS = 30_000;
const POLL_INTERVAL_MS = 200;
const SPLIT_BRAIN = "An old member that returns could use it to run a second cluster (split brain).";
const NO_REHEARSAL =
  "Once started, this member replaces the old cluster on the other machines too. For a rehearsal, do not start it: restore into an empty --data-dir instead.";
const UNKNOWN_SETTINGS =
  "No copy records the old members' other settings, such as --quota-backend-bytes or --audit-log. Add them: new members get them from this one.";

/** A plan, with the reports of the old members that still run. */
type Recreation = NewClusterPlan & { readonly reporters: Parameters<typeof newMemberFlags>[0] };

/**
 * Prints the plan, asks for confirmation, and creates the new cluster. `finalCheck` runs after the new cluster's data
 * has been written but before it takes effect. It may abort the recovery by rejecting. `witness` is that of the old
 * cluster, or null.
 */
export async function recreateCluster(
  context: RecoveryContext,
  recreation: Recreation,
  witness: OldWitnessAccess | null,
  finalCheck: () => Promise<void>,
): Promise<void> {
  const { recoveryTarget, values, isRunning, local, kubeadm } = context;
  const isNewMember = !recoveryTarget.hasMember && context.cachedMembers === null && local === null && kubeadm === null;
  if (isNewMember && givenDirectory(values) === undefined && isBesideService() && isTyped())
    throw new CommandError(`say where the data goes: for this machine's service, use sudo and --data-dir ${INSTALLED}`);
  const { by, copy, own, along, left, revision } = recreation;
  const taken = [own, ...along];
  const keptWarning = await keptWitnessWarning(witness, recreation);
  const fenced = keptWarning === null ? witness : null;
  // With --to, the path is only that of the full backup to which the increments were applied.
  const isAtMoment = values.isSet("to");
  const data = isAtMoment ? `the restored revision ${copy.revision}` : copy.path;
  const usersSource = isAtMoment ? "the restored data" : "the backup";
  const steps = [
    ...(fenced ? [`delete the witness's record ${fenced.recordPath}, so that no old member can lead with it`] : []),
    `begin a new cluster of ${names(taken)} with ${data}: after this step ${fullQuorumText(taken)}`,
    `raise the revision to ${revision} and compact what is before, so that old watches resync`,
    ...(recoveryTarget.hasMember || along.length > 0
      ? ["keep each member's old files in aside/ of its data directory"]
      : []),
    ...(left.length > 0
      ? [`turn ${names(left)} away: an old member exits as soon as it reaches a member of the new cluster`]
      : []),
  ];
  if (by === "restore")
    steps.push(
      `take users and leases from ${usersSource}, in which authentication is ${copy.isAuthEnabled ? "on" : "off"}`,
    );
  const { ca, keepsCa, backupStep } = await recoveryTarget.planCa(recreation);
  if (backupStep !== null) steps.push(backupStep);
  if (ca?.source === "create")
    steps.push(
      'create a new CA: programs need new files from "cluster client", and this member is started without --join',
    );
  printLine(stepLines(steps));
  if (keptWarning !== null) printLine(keptWarning);
  if (ca?.missesRotation) {
    printLine(
      "Warning: a machine that calls this one has a newer CA, so this member has missed a rotation. All existing client files will be rejected, " +
        "and observers need a new join token. To keep them, give this command a copy of the data directory of a voter that took part.",
    );
  }
  if (ca?.isIncomplete) {
    printLine(
      "Warning: half or more of the old voters cannot be read, so a revocation or CA rotation that only they had stored would be lost. " +
        `Afterwards, check the list of "${ownCommand()} cluster certificates", and revoke again what it lacks.`,
    );
  }
  const askedMs = Date.now();
  if (isClockBehind([copy, ...recreation.others], askedMs)) {
    printLine(
      `Warning: this machine's clock shows ${new Date(askedMs).toISOString()}, which is before 2026 or before a copy was written. ` +
        "If the clock is wrong, set it first: the new revision depends on it, and may be below those that clients have seen.",
    );
  }
  if (kubeadm !== null && !isRunning) imageWarnings(kubeadm).forEach(printLine);

  // Without a quorum, the controllers have lost their leases and exited, so a rescue needs no such advice.
  const undoesKubernetes = by === "restore" && (kubeadm !== null || copy.isOfKubernetes === true);
  if (undoesKubernetes) printLine(stopControlPlaneLines(kubeadm));
  if (!(await confirmPlan(values))) return;

  // Raise the new cluster's revision further, because the old cluster may have accepted more writes while the operator
  // was reading the plan.
  const raised = values.isTrue("yes") ? revision : revision + revisionsBetween(askedMs, Date.now());
  if (raised > revision)
    printLine(`The revision is raised to ${raised}, because time has passed since the plan was made.`);
  const install = await recoveryTarget.build({ ...recreation, revision: raised });
  ownMemory.beginLastSteps();

  const obstacle = await recoveryTarget.lockMembers(recreation, isRunning);
  if (obstacle !== null)
    throw new CommandError(`${obstacle}. Nothing was changed here; see "${ownCommand()} cluster status"`);
  await finalCheck();
  const lostVoters = keepsCa ? left.filter(({ isLearner }) => !isLearner) : [];
  if (fenced !== null) {
    const problem = await fenced.delete();
    const warning = `Warning: the witness's record may still exist: ${problem}. ${SPLIT_BRAIN} Before one starts, delete ${fenced.recordPath}`;
    printLine(problem === null ? "The witness's record is deleted." : warning);
  }
  const location = fenced === null ? "LOCATION" : shellQuote(fenced.witness.location);
  const addWitness = `${ownCommand()} cluster witness ${location}`;
  const created = await install(isRunning).catch((error: Error) => {
    if (fenced) printLine(`If you keep the old cluster, start all its members, and replace the record:  ${addWitness}`);
    throw error;
  });
  if (fenced !== null || keptWarning !== null)
    printLine(`The new cluster has no witness. To add one when it has two or four voters:  ${addWitness}`);
  if (lostVoters.length > 0) {
    printLine(
      `The CA key stays on the disk of ${names(lostVoters)}. Unless that rejoins or is destroyed, rotate the CA when the cluster runs:  ` +
        `${ownCommand()} cluster certificates --rotate-ca`,
    );
  }
  if (!isRunning && left.length > 0) {
    const resize = `when the member here runs, "${ownCommand()} cluster resize" lets them in.`;
    printLine(`Do not run this on the other machines${kubeadm === null ? `: ${resize}` : `. ${KUBEADM_ADDITION}`}`);
  }
  if (!isRunning && local === null) printOwner(context);

  await untilStarted(context, recreation, created, lostVoters.length > 0);
  if (undoesKubernetes) printLine(startControlPlaneLines(kubeadm));
}

/** Waits until the new cluster serves, or says how to start it. `advisesRotation` is true if the CA is to be rotated next. */
async function untilStarted(
  context: RecoveryContext,
  recreation: Recreation,
  created: Parameters<RecoveryTarget["membersOf"]>[0],
  advisesRotation: boolean,
): Promise<void> {
  const { recoveryTarget, isRunning, local, kubeadm } = context;
  const { by, own, along, left } = recreation;
  const taken = [own, ...along];

  if (local?.control) await startAll(local.control);
  else if (!isRunning) return printLine(startLines("Start it", context, recreation));
  else if (along.some(({ dataDirectory }) => dataDirectory !== undefined))
    return printLine(startLines("Stop the running members, and start all", context, recreation));
  for (const deadlineMs = performance.now() + SERVING_WITHIN_MS; ; await sleep(POLL_INTERVAL_MS)) {
    const members = await recoveryTarget.membersOf(created);
    const late = members?.filter(({ clientUrls }) => clientUrls.length === 0) ?? taken;
    if (late.length === 0) {
      await untilServing(recoveryTarget.config.dataDirectory);
      if (advisesRotation) await untilCaCanRotate(recoveryTarget.config.dataDirectory);
      printLine(`Done: ${fullQuorumText(taken)}.`);
      printLine(`Clients find the cluster at ${members!.flatMap(({ clientUrls }) => clientUrls).join()}`);
      break;
    }
    if (performance.now() > deadlineMs) {
      throw new CommandError(
        `the new cluster was begun, but waits for ${names(late)}: see their logs, or call "cluster rescue" to recover without them`,
      );
    }
  }

  if (left.length === 0) return;
  if (kubeadm !== null) return printLine(`The cluster is without ${names(left)}. ${KUBEADM_ADDITION}`);

  const all = [...taken, ...left].map(({ peerUrls }) => shellQuote(placeOf(peerUrls[0]!))).join(" ");
  const which = by === "rescue" ? "with the addresses of the new machines" : "when their machines are back";
  printLine(`To have ${taken.length + left.length} members again, ${which}:  ${ownCommand()} cluster resize ${all}`);
}

function names(members: readonly Pick<Member, "id" | "name">[]): string {
  return members.map(memberName).join(", ");
}

/** Describes the quorum of these voters when all of them answer. */
function fullQuorumText(voters: readonly unknown[]): string {
  return quorumText(voters.map(() => ({ isLearner: false, isReachable: true })));
}

/** Resolves with a warning if the old cluster has a witness whose record is not to be deleted, and otherwise with null. */
async function keptWitnessWarning(access: OldWitnessAccess | null, plan: NewClusterPlan): Promise<string | null> {
  const warning = (drillSign: string | null, record: string): string | null =>
    drillSign &&
    `Warning: the witness's record is kept, because this may be a drill: ${drillSign}. ${SPLIT_BRAIN} ` +
      `If the old cluster stays in use, leave it. Otherwise delete ${record}`;
  if (access !== null) return warning(await access.drillSign(plan.own.peerUrls), access.recordPath);
  const { witness } = plan.copy;
  if (plan.old !== null || witness === undefined) return null;
  // A snapshot lacks the cluster ID, which is the other part of the record's name.
  const record = `the record in ${witness.location} whose name contains ${idText(witness.id)}`;
  return warning("this machine has no member of the old cluster", record);
}

/**
 * Waits until the advised rotation of the CA would be accepted. A member that has just started has yet to cache its member
 * list, fetch the others' registries, and see their keys. Prints the obstacle if one remains.
 */
async function untilCaCanRotate(dataDirectory: string): Promise<void> {
  for (const deadlineMs = performance.now() + ROTATABLE_WITHIN_MS; ; await sleep(POLL_INTERVAL_MS)) {
    try {
      return await askOwnMember(dataDirectory, ROUTES.rotateCa.path, { action: "plan" }, ROTATABLE_WITHIN_MS);
    } catch (error) {
      if (performance.now() > deadlineMs) return printLine(`The CA cannot be rotated yet: ${(error as Error).message}`);
    }
  }
}

/** Makes `cluster up` start the members that are not running. Rejects with {@link CommandError}. */
async function startAll(control: ControlClient): Promise<void> {
  const failed = (await control.restartMembers(await control.exitedMembers())).find(({ isDone }) => !isDone);
  if (failed !== undefined) throw new CommandError(`the new cluster was begun, but ${failed.name} ${failed.text}`);
}

/** Prints who owns the new files. Under sudo that may not be the user who will start the member. */
function printOwner({ recoveryTarget: { owner }, cachedMembers }: RecoveryContext): void {
  if (owner === null || cachedMembers !== null) return;
  const user = owner.uid === 0 ? "root" : `uid ${owner.uid}`;
  printLine(
    `The files belong to ${user}. If the member runs as another user:  chown -R USER: ${shellQuote(owner.directory)}`,
  );
}

function startLines(
  action: string,
  { recoveryTarget, values, local, cachedMembers, kubeadm }: RecoveryContext,
  { backups, reporters, along, left }: Recreation,
): string[] {
  const ready = `The data is ready. ${action}:`;
  if (local !== null) return [`${ready}  ${ownCommand()} cluster up${directoryFlag(local.directory)}`];
  if (recoveryTarget.hasMember || cachedMembers !== null || kubeadm !== null) {
    const hasPeers = along.length + left.length > 0;
    const warnings = hasPeers ? [NO_REHEARSAL] : copyWarnings(backups);
    if (kubeadm !== null) return [...warnings, `The data is ready. ${startMemberLine(kubeadm)}`];

    return [...warnings, `${ready}  the command by which the member here is always started`];
  }

  const peerUrl = values.optional("peer-url");
  const flags = {
    address: values.optional("address"),
    "data-dir": givenDirectory(values),
    "wal-dir": values.optional("wal-dir"),
    "listen-peer-urls": peerUrl,
    "initial-advertise-peer-urls": peerUrl,
  };
  const words = Object.entries(flags).flatMap(([flag, value]) =>
    value === undefined ? [] : [`--${flag}`, shellQuote(value)],
  );
  const command = [ownCommand(), "serve", ...words].join(" ") + newMemberFlags(reporters, true) + backupFlags(backups);
  const unknownSettings = unknownSettingsWarnings(reporters).map(() => UNKNOWN_SETTINGS);
  return [...unknownSettings, ...copyWarnings(backups), `${ready}  ${command}`];
}

/** Only the operator knows whether the old cluster is lost, or this is a rehearsal. */
function copyWarnings(backups: Recreation["backups"]): string[] {
  if (backups === undefined) return [];

  return [
    `If this is a rehearsal or a copy, change --backup-to before you start it: the original cluster backs up to ${backups.to}.`,
  ];
}
