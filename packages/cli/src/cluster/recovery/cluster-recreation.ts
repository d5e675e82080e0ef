/**
 * Re-creates a cluster from one copy of the data: chooses the new members, prints the plan, and waits until the new
 * cluster serves. Used by `cluster rescue` (recovery from quorum loss) and `cluster restore` (recovery from a backup).
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { backupFlags, backupSettingsOf, placeOf, quorumText } from "@quorate/health";
import { firstRevision, isClockBehind, revisionsBetween } from "@quorate/lifecycle/disaster-recovery/first-revision";
import type { Member } from "@quorate/membership";
import { hasDeletedKeys } from "@quorate/server/local-ca";
import type {
  CachedMemberList,
  Copy,
  NewClusterPlan,
  OldWitnessAccess,
  RecoveryTarget,
  RunningPeer,
} from "@quorate/server/recovery";
import { CommandFailure, confirmPlan, printLine, sleep, stepsText } from "../confirmation-prompt.ts";
import { givenDirectory } from "../connection/connection-options.ts";
import type { ControlClient } from "../local/control-api.ts";
import { textOf } from "../option-parser.ts";
import { directoryFlag, ownCommand, shellQuote } from "../suggested-commands.ts";
import type { RecoveryContext } from "./recovery-context.ts";
import { memberName, NO_REPORT_ADVICE } from "./source-selection.ts";
import { planWitness } from "./witness-recovery.ts";

const SERVING_WITHIN_MS = 10 * 60_000;
const POLL_INTERVAL_MS = 200;

/**
 * Rejects with {@link CommandFailure} if the local member has deleted its keys on its removal, and a member of the `old`
 * cluster is running. Without a certificate, the local member can neither take that member along nor turn it away, so a
 * recovery would cause a split brain.
 */
export async function rejectIfRemoved(recoveryTarget: RecoveryTarget, old: CachedMemberList | null): Promise<void> {
  if (old === null || !hasDeletedKeys(recoveryTarget.config.dataDirectory)) return;
  const [running] = await recoveryTarget.findRunningMembers(old);
  if (running === undefined) return;
  throw new CommandFailure(
    `the member here was removed and has deleted its keys, and ${memberName(running.member)} at ${running.url} runs: ` +
      "run this command on that machine",
  );
}

/**
 * Rejects with {@link CommandFailure} if a recovery of the `old` cluster is already running elsewhere, or if
 * {@link rejectIfRemoved} does. A second recovery would cause a split brain.
 */
export async function rejectSecondRecovery(
  recoveryTarget: RecoveryTarget,
  old: CachedMemberList | null,
): Promise<void> {
  await rejectIfRemoved(recoveryTarget, old);
  const url = old === null ? null : await recoveryTarget.replacementClusterOf(old);
  if (url === null) return;
  throw new CommandFailure(
    `the cluster was already recovered without this member, at ${url}: "cluster resize" there lets this machine in, and ` +
      '"cluster restore" there takes a copy of this data',
  );
}

/**
 * Plans the new cluster that a disaster recovery creates: its members, first revision and backup settings. `read` lists
 * the other copies of the old cluster's data. The first revision takes them into account, because clients might have
 * seen their revisions. Throws {@link CommandFailure}.
 */
export function planRecreation(
  { recoveryTarget, local, isRunning, cachedMembers }: RecoveryContext,
  given: Pick<NewClusterPlan, "by" | "copy" | "old">,
  running: readonly RunningPeer[],
  read: readonly Copy[],
): NewClusterPlan {
  const { copy } = given;
  // A read replica (--observer) can be in the member list, as a learner. Leave such learners out of the new cluster:
  // they reject promotion to voter, so the new cluster would wait for them forever. They start replicating from the new
  // cluster automatically anyway.
  const isObserver = ({ id }: Member): boolean =>
    running.some(({ member, report }) => member.id === id && report?.isObserver === true);
  const old = given.old && { ...given.old, members: given.old.members.filter((each) => !isObserver(each)) };
  const { name, advertisePeerUrls: peerUrls, dataDirectory } = recoveryTarget.config;
  // Find this machine's member. `old` may be the member list of a newer copy of the data, made after this member was
  // removed from the cluster. So search this machine's own cached member list too.
  const known = [...(old?.members ?? []), ...(cachedMembers?.members ?? [])].find(({ id }) => id === old?.memberId);
  if (known === undefined && recoveryTarget.config.builtInCa === null && existsSync(join(dataDirectory, "authority"))) {
    throw new CommandFailure(`${dataDirectory} no longer records the address of its member: give it with --address`);
  }
  const own = known ?? { id: 0n, name, peerUrls };
  // Select the running members that can switch to the new cluster. Older Quorate releases cannot. They are recognized
  // by their status report, which lacks the last Raft log entry.
  const able = running.filter(({ report }) => report?.lastEntry !== undefined).map(({ member }) => member);
  if (isRunning && !able.some(({ id }) => id === own.id)) {
    throw new CommandFailure(
      `the member of ${dataDirectory} is running, but does not report its state: ${NO_REPORT_ADVICE}`,
    );
  }
  const isOther = (member: Pick<Member, "peerUrls">): boolean => member.peerUrls[0] !== own.peerUrls[0];
  const stopped = [...(local?.members ?? [])]
    // Keep the ID that each stopped member had in the old cluster. If this command exits before it has prepared the
    // member's data directory, the member can still use that ID to find its place in the new cluster.
    .map(([url, member]) => ({
      id: old?.members.find((each) => each.peerUrls.includes(url))?.id ?? 0n,
      peerUrls: [url],
      ...member,
    }))
    .filter(({ peerUrls: [url] }) => !able.some((member) => member.peerUrls.includes(url!)));
  const reported = running.flatMap(({ report }) => report?.revision ?? []);
  const revision = firstRevision({ copies: [copy, ...read], reported }, Date.now());
  const along = [...able.filter((each) => !isObserver(each)), ...stopped].filter(isOther);
  const backups =
    backupSettingsOf(running.map(({ report }) => report)) ?? recoveryTarget.backupSettingsOf([copy, ...read]);
  return { ...given, backups, old, own, others: read, along, revision };
}

/**
 * Prints the plan, asks for confirmation, and creates the new cluster. `finalCheck` runs after the new cluster's data
 * has been written but before it takes effect. It may abort the recovery by rejecting. `witness` is that of the old
 * cluster, or null.
 */
export async function recreateCluster(
  context: RecoveryContext,
  recreation: NewClusterPlan,
  witness: OldWitnessAccess | null,
  finalCheck: () => Promise<void>,
): Promise<void> {
  const { recoveryTarget, values, isRunning, local } = context;
  const { by, copy, old, own, along, revision } = recreation;
  const taken = [own, ...along];
  const left = old?.members.filter((each) => !taken.some(({ peerUrls }) => peerUrls[0] === each.peerUrls[0])) ?? [];
  const names = (members: readonly Pick<Member, "id" | "name">[]): string => members.map(memberName).join(", ");
  const voters = taken.map(() => ({ isLearner: false, isReachable: true }));
  const witnessPlan = await planWitness(witness, recreation);
  const steps = [
    ...(witnessPlan.step === null ? [] : [witnessPlan.step]),
    `begin a new cluster of ${names(taken)} with ${copy.path}: after this step ${quorumText(voters)}`,
    `raise the revision to ${revision} and compact what is before, so that old watches resync`,
    ...(recoveryTarget.hasMember || along.length > 0
      ? ["keep each member's old files in aside/ of its data directory"]
      : []),
    ...(left.length > 0
      ? [`turn ${names(left)} away, which exit as soon as they reach a member of the new cluster`]
      : []),
  ];
  if (by === "restore")
    steps.push(
      `take users and leases from the backup, in which authentication is ${copy.isAuthEnabled ? "on" : "off"}`,
    );
  const caStep = recoveryTarget.backupCaStep(recreation);
  if (caStep !== null) steps.push(caStep);
  if (recoveryTarget.createsCa(recreation))
    steps.push(
      'create a new CA: programs need new files from "cluster client", and this member is started without --join',
    );
  printLine(stepsText(steps));
  if (witnessPlan.warning !== null) printLine(witnessPlan.warning);
  if (await recoveryTarget.mayMissRevocations(recreation)) {
    printLine(
      "Warning: most of the old voters cannot be read, so a revocation that only they had stored would be lost. " +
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
  if (!(await confirmPlan(values))) return;

  // Raise the new cluster's revision further, because the old cluster may have accepted more writes while the operator
  // was reading the plan.
  const raised = values.yes === true ? revision : revision + revisionsBetween(askedMs, Date.now());
  if (raised > revision)
    printLine(`The revision is raised to ${raised}, because time has passed since the plan was made.`);
  const install = await recoveryTarget.build({ ...recreation, revision: raised });
  const obstacle = await recoveryTarget.lockMembers(recreation, isRunning);
  if (obstacle !== null)
    throw new CommandFailure(`${obstacle}. Nothing was changed here; see "${ownCommand()} cluster status"`);
  await finalCheck();
  const lostVoters = recoveryTarget.keepsCa(recreation) ? left.filter(({ isLearner }) => !isLearner) : [];
  const created = await witnessPlan.fenceAndInstall(() => install(isRunning));
  if (lostVoters.length > 0) {
    printLine(
      `The CA key stays on the disk of ${names(lostVoters)}. Unless that rejoins or is destroyed, rotate the CA when the cluster runs:  ` +
        `${ownCommand()} cluster certificates --rotate-ca`,
    );
  }
  if (!isRunning && left.length > 0) {
    printLine(
      `Do not run this on the other machines: when the member here runs, "${ownCommand()} cluster resize" lets them in.`,
    );
  }
  if (!isRunning && local === null) printOwner(context);
  if (local?.control) await startAll(local.control);
  else if (!isRunning) return printLine(`The data is ready. Start it:  ${startCommand(context, recreation)}`);
  else if (along.some(({ dataDirectory }) => dataDirectory !== undefined)) {
    return printLine(
      `The data is ready. Stop the running members, and start all:  ${startCommand(context, recreation)}`,
    );
  }
  for (const deadlineMs = performance.now() + SERVING_WITHIN_MS; ; await sleep(POLL_INTERVAL_MS)) {
    const members = await recoveryTarget.membersOf(created);
    const late = members?.filter(({ clientUrls }) => clientUrls.length === 0) ?? taken;
    if (late.length === 0) {
      printLine(
        `Done: ${quorumText(voters)}.\nClients find the cluster at ${members!.flatMap(({ clientUrls }) => clientUrls).join()}`,
      );
      break;
    }
    if (performance.now() > deadlineMs) {
      throw new CommandFailure(
        `the new cluster was begun, but waits for ${names(late)}: see their logs, or call "cluster rescue" to recover without them`,
      );
    }
  }
  if (left.length === 0) return;
  const all = [...taken, ...left].map(({ peerUrls }) => shellQuote(placeOf(peerUrls[0]!))).join(" ");
  const which = by === "rescue" ? "with the addresses of the new machines" : "when their machines are back";
  printLine(`To have ${taken.length + left.length} members again, ${which}:  ${ownCommand()} cluster resize ${all}`);
}

/** Makes `cluster up` start the members that are not running. Rejects with {@link CommandFailure}. */
async function startAll(control: ControlClient): Promise<void> {
  const failed = (await control.restartMembers(await control.exitedMembers())).find(({ isDone }) => !isDone);
  if (failed !== undefined) throw new CommandFailure(`the new cluster was begun, but ${failed.name} ${failed.text}`);
}

/** Prints who owns the new files. Under sudo that may not be the user who will start the member. */
function printOwner({ recoveryTarget: { owner }, cachedMembers }: RecoveryContext): void {
  if (owner === null || cachedMembers !== null) return;
  const user = owner.uid === 0 ? "root" : `uid ${owner.uid}`;
  printLine(
    `The files belong to ${user}. If the member runs as another user:  chown -R USER: ${shellQuote(owner.directory)}`,
  );
}

function startCommand(
  { recoveryTarget, values, local, cachedMembers }: RecoveryContext,
  { backups }: NewClusterPlan,
): string {
  if (local !== null) return `${ownCommand()} cluster up${directoryFlag(local.directory)}`;
  if (recoveryTarget.hasMember || cachedMembers !== null)
    return "the command by which the member here is always started";
  const peerUrl = textOf(values, "peer-url");
  const flags = {
    address: textOf(values, "address"),
    "data-dir": givenDirectory(values),
    "wal-dir": textOf(values, "wal-dir"),
    "listen-peer-urls": peerUrl,
    "initial-advertise-peer-urls": peerUrl,
  };
  const words = Object.entries(flags).flatMap(([flag, value]) =>
    value === undefined ? [] : [`--${flag}`, shellQuote(value)],
  );
  return [ownCommand(), "serve", ...words].join(" ") + backupFlags(backups);
}
