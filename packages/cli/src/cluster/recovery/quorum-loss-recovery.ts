/**
 * `quorate cluster rescue`: recovers from quorum loss by creating a new cluster from the best surviving copy of the
 * data. It changes nothing if the old cluster can still work. The steps are:
 * - Check whether the cluster still has a leader.
 * - Read the copies of the data, and recover what is readable from corrupt copies.
 * - Check whether the cluster was already recovered, or can still reach a quorum.
 * - Check whether a running member has newer data.
 * - Read the record of the cluster's witness, if it has one.
 * - Create the new cluster (cluster-recreation.ts).
 */
import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { compareLogEnds, hasMajority, quorumText, UNCHECKED_WITNESS, type VoterState } from "@quorate/health";
import {
  isElectableWithWitness,
  type WitnessReading,
  wasUsedBetween,
  witnessLossOf,
} from "@quorate/lifecycle/disaster-recovery/witness-loss";
import type { Member } from "@quorate/membership";
import type {
  CachedMemberList,
  Copy,
  CorruptDirectory,
  OldWitnessAccess,
  RunningPeer,
  SalvagedCopy,
} from "@quorate/server/recovery";
import { CommandFailure, printLine, sleep } from "../confirmation-prompt.ts";
import { directoryFlag, ownCommand } from "../suggested-commands.ts";
import { planRecreation, recreateCluster, rejectIfRemoved, rejectSecondRecovery } from "./cluster-recreation.ts";
import { type RecoveryContext, readCopyOrWarn } from "./recovery-context.ts";
import {
  copyText,
  memberName,
  missingText,
  newerObserverText,
  ranked,
  rejectIfNewerMemberRuns,
} from "./source-selection.ts";
import { witnessLossText } from "./witness-recovery.ts";

/**
 * How long to wait for members to report that they have no leader. They notice a quorum loss only after an election
 * timeout.
 */
const LEADERLESS_WITHIN_MS = 10_000;
const POLL_INTERVAL_MS = 200;

/**
 * Runs `quorate cluster rescue` (recovery from quorum loss). `paths` are further copies of the data, in addition to
 * this machine's. Rejects with {@link CommandFailure}.
 */
export async function rescue(context: RecoveryContext, paths: readonly string[]): Promise<void> {
  const { recoveryTarget } = context;
  await rejectIfRemoved(recoveryTarget, context.cachedMembers);
  if (context.cachedMembers !== null && (await hasLeaderStill(context, context.cachedMembers))) return;
  const ownPath = resolve(recoveryTarget.config.dataDirectory);
  const localPaths = [...(context.local?.members.values() ?? [])]
    .map(({ dataDirectory }) => dataDirectory)
    .filter(existsSync);
  const otherPaths = [...new Set([...localPaths, ...paths])].filter((path) => resolve(path) !== ownPath);
  const { own, copies, salvaged, leftOut } = await readCopies(context, otherPaths);
  const reference = copies.find(({ roster: cachedMembers }) => cachedMembers !== null) ?? copies[0];
  if (reference === undefined) {
    throw new CommandFailure(
      `there is no data to recover from: name copies of members' data directories or snapshots${recoveryTarget.hasMember ? "" : ", or give --data-dir"}`,
    );
  }
  // Rank all copies of the data before dropping those that lost data to corruption (`leftOut`). Ranking throws if the
  // copies are from different clusters. If they were dropped first, a copy from another cluster could go unnoticed and
  // be chosen instead.
  const order = ranked(copies, reference).filter((copy) => !leftOut.includes(copy));
  const best = order[0]!;
  // The newest member list, combined with the ID of this machine's member.
  const listed = order.find(({ roster: cachedMembers }) => cachedMembers !== null)?.roster ?? context.cachedMembers;
  const old = listed === null ? null : { ...listed, memberId: (own?.roster ?? context.cachedMembers)?.memberId ?? 0n };
  await rejectSecondRecovery(recoveryTarget, old);
  if (recoveryTarget.isSuperseded) {
    throw new CommandFailure(
      `the cluster was already recovered without ${ownPath}; if the recovered cluster is lost as well, "cluster restore" takes this data`,
    );
  }
  const ownSalvage = salvaged.find((copy) => copy === own);
  // Whether this machine's member could simply be started instead of recovering the cluster. A corrupt database does
  // not rule that out: if the member's WAL is intact, it can fetch the database from a running member that has an
  // intact one.
  const canStart = (running: readonly RunningPeer[]): boolean =>
    own !== null &&
    context.local === null &&
    !recoveryTarget.isRolledBack &&
    !recoveryTarget.isDiverged &&
    (ownSalvage === undefined || (ownSalvage.isLogIntact && running.some(hasIntactDatabase)));
  if (old !== null && (await hasLeaderStill(context, old, canStart))) return;
  const intact = copies.filter((copy) => !salvaged.some((each) => each === copy));
  if (old !== null && context.local !== null) rejectIfStartable(context.local, old, intact);
  const running = old === null ? [] : await recoveryTarget.findRunningMembers(old);
  rejectIfNewerMemberRuns(running, best);
  const chosen = salvaged.find((copy) => copy === best);
  const intactMember = chosen?.loss ? running.find(hasIntactDatabase) : undefined;
  if (intactMember !== undefined) {
    const advice =
      compareLogEnds(intactMember.report!.lastEntry!, best.lastEntry) < 0
        ? "an intact but older copy: stop it, and name a copy of its data directory as an argument of this command"
        : "an intact copy: run this command on its machine";
    throw new CommandFailure(`${memberName(intactMember.member)} at ${intactMember.url} runs, and has ${advice}`);
  }
  const recreation = planRecreation(context, { by: "rescue", copy: best, old }, running, copies);
  if (!context.isRunning && running.length === 0) {
    const caller = await recoveryTarget.callerAt(recreation.own.peerUrls[0]!);
    if (caller !== null) {
      throw new CommandFailure(
        `a member at ${caller} runs, which the copies do not know, so it has newer data: start the member here instead`,
      );
    }
  }

  const witness = recoveryTarget.witnessOf(old, best);
  const reading = (await witness?.read()) ?? null;
  if (witness !== null && own !== null && !context.isRunning && canStart(running))
    await rejectIfElectable(witness, reading!, { old: old!, own, best }, running);

  if (old !== null) printLine(`Now ${quorumText(voterStatesOf(old, running))}.`);
  printLine(`The copies, the best first:\n${order.map((copy) => `  ${copyText(copy)}`).join("\n")}`);
  const seenIds = [
    ...copies.flatMap(({ roster: cachedMembers }) => cachedMembers?.memberId ?? []),
    ...running.map(({ member }) => member.id),
  ];
  const loss =
    old &&
    reading &&
    witnessLossOf(reading, {
      members: old.members,
      removedIds: removedIdsOf(best),
      seenIds,
      lastEntry: best.lastEntry,
    });
  if (loss !== null) printLine(witnessLossText(loss, old!.members, best.revision));
  const missing =
    old === null
      ? null
      : missingText(old, seenIds, best, loss === null && salvaged.every((copy) => copy.loss === null));
  if (missing !== null) printLine(missing);
  const newer = newerObserverText(running, best);
  if (newer !== null) printLine(newer);
  await recreateCluster(context, recreation, witness, async () => {
    // Check the running members again, because the operator may have taken a long time to confirm.
    const now = old === null ? [] : await recoveryTarget.findRunningMembers(old);
    if (old !== null && hasMajority(voterStatesOf(old, now)))
      throw new CommandFailure("most members run again, so nothing was changed");
    await rejectIfRemoved(recoveryTarget, old);
    rejectIfNewerMemberRuns(now, best);
    if (witness !== null && wasUsedBetween(reading!, await witness.read()))
      throw new CommandFailure(
        "a member has led the cluster with the witness since the plan was made, so nothing was changed",
      );
    // If the corruption destroyed the records of users and roles, root has been given a new password. Print it before
    // the new cluster is installed, so that a crash cannot leave a cluster with an unknown root password.
    if (chosen?.rootPassword) {
      printLine(`The new password of root, which is shown only now:  ${chosen.rootPassword}`);
      printLine(
        `If the cluster had no authentication, turn it off once it serves:  ${ownCommand()} ctl --user root auth disable`,
      );
    }
  });
}

/**
 * Rejects with {@link CommandFailure} if the stopped member here only needs to be started, because the witness would vote
 * for it and complete its quorum.
 */
async function rejectIfElectable(
  witness: OldWitnessAccess,
  reading: WitnessReading,
  { old, own, best }: { readonly old: CachedMemberList; readonly own: Copy; readonly best: Copy },
  running: readonly RunningPeer[],
): Promise<void> {
  const member = old.members.find(({ id }) => id === old.memberId);
  if (member === undefined || compareLogEnds(own.lastEntry, best.lastEntry) < 0) return;
  const data = { members: old.members, removedIds: removedIdsOf(own), lastEntry: own.lastEntry };
  const runningIds = running.map((peer) => peer.member.id);
  if (!isElectableWithWitness(reading, member.id, data, runningIds)) return;
  // A copy must not be started, because it would compete with its original for the witness.
  if ((await witness.drillSign(member.peerUrls)) !== null)
    return printLine(
      `${memberName(member)} needs no rescue if its original data directory can be started: the witness would vote for it.`,
    );
  throw new CommandFailure(
    "start the member here instead: the witness's record shows that it has every acknowledged write, so it can lead with the " +
      "witness. If it cannot use the witness, run this command again while it runs",
  );
}

function removedIdsOf({ memberIds, roster }: Copy): bigint[] {
  return roster === null ? [] : memberIds.filter((id) => roster.members.every((member) => member.id !== id));
}

interface Copies {
  /** The copy of the data in this machine's data directory; null if there is none. */
  readonly own: Copy | null;
  readonly copies: Copy[];
  /** The copies of the data that were rebuilt from the readable parts of corrupt directories. */
  readonly salvaged: SalvagedCopy[];
  /**
   * The copies that were rebuilt from corrupt directories but must not be used. Each has lost data, and another
   * member's copy is equally new and has lost less.
   */
  readonly leftOut: readonly Copy[];
}

/**
 * Reads all copies of the data, and recovers what is readable from the corrupt ones. Rejects with
 * {@link CommandFailure}.
 */
async function readCopies(context: RecoveryContext, otherPaths: readonly string[]): Promise<Copies> {
  const { recoveryTarget } = context;
  // Imported lazily, because shell completion imports this file.
  const { corruptDirectoryAt, salvageAndReport } = await import("./corruption-salvage.ts");
  const intact: Copy[] = [];
  const corrupt: CorruptDirectory[] = [];
  const unreadPaths: string[] = [];
  for (const path of [...(recoveryTarget.hasMember ? [undefined] : []), ...otherPaths]) {
    if (path !== undefined && !existsSync(path)) throw new CommandFailure(`there is no ${path}`);
    const directory = await corruptDirectoryAt(context, path);
    const copy = directory === null ? await readCopyOrWarn(recoveryTarget, path) : null;
    if (directory !== null) corrupt.push(directory);
    else if (copy !== null) intact.push(copy);
    else if (path !== undefined) unreadPaths.push(path);
    else if (context.isRunning) printLine("To salvage it, stop its member and run this command again.");
  }
  const { salvaged, leftOut } = await salvageAndReport(context, corrupt, intact, unreadPaths);
  const copies = [...intact, ...salvaged];
  const own = copies.find(({ path }) => path === recoveryTarget.config.dataDirectory) ?? null;
  return { own, copies, salvaged, leftOut };
}

function hasIntactDatabase({ report }: RunningPeer): boolean {
  return report?.lastEntry !== undefined && report.damage === undefined && report.isObserver !== true;
}

/**
 * Checks whether recovery from quorum loss is needed at all. If the cluster has a leader and a quorum, prints that and
 * resolves with true.
 *
 * Rejects with {@link CommandFailure} if the cluster could work without the recovery. That is the case if a quorum is
 * running, or if starting this machine's member would complete a quorum and `canStart` returns true.
 */
async function hasLeaderStill(
  { recoveryTarget }: RecoveryContext,
  cachedMembers: CachedMemberList,
  canStart: (running: readonly RunningPeer[]) => boolean = () => false,
): Promise<boolean> {
  const oldDataAdvice =
    cachedMembers.witness === undefined
      ? ""
      : ". If a member runs without its newest data, stop it before a rescue on another machine, and name a copy of its data directory there";
  for (const deadlineMs = performance.now() + LEADERLESS_WITHIN_MS; ; await sleep(POLL_INTERVAL_MS)) {
    const running = await recoveryTarget.findRunningMembers(cachedMembers);
    const memberStates = voterStatesOf(cachedMembers, running);
    const isLed = running.some(({ report }) => report !== null && report.leader !== null);
    if (
      isLed &&
      hasMajority(memberStates) &&
      running.some(({ report }) => report !== null && report.leader === report.id)
    ) {
      if (running.every(({ report }) => report?.damage !== undefined)) {
        const stop = running.length === 1 ? "stop the member" : "stop the members";
        throw new CommandFailure(
          `the cluster runs, but has no intact database: to salvage the one here, ${stop} and run this command again`,
        );
      }
      const viewOf = (id: bigint) => running.find(({ member }) => member.id === id)?.report?.witness;
      const reported = memberStates.map((each) => ({ ...each, witness: viewOf(each.id) }));
      printLine(
        `There is nothing to rescue: ${quorumText(reported)}. "${ownCommand()} cluster replace" is for single members.`,
      );
      return true;
    }
    const mayElect = hasMajority(memberStates) || running.some(mayGetWitnessVote);
    if ((isLed || mayElect) && performance.now() < deadlineMs) continue;
    if (hasMajority(memberStates))
      throw new CommandFailure(
        `${quorumText(memberStates)}: "${ownCommand()} cluster status" tells what else is wrong${oldDataAdvice}`,
      );
    const withOwn = memberStates.map((memberState) => ({
      ...memberState,
      isReachable: memberState.isReachable || memberState.id === cachedMembers.memberId,
    }));
    if (canStart(running) && hasMajority(withOwn))
      throw new CommandFailure(`start the member here instead: with it ${quorumText(withOwn)}${oldDataAdvice}`);
    return false;
  }
}

/**
 * Throws {@link CommandFailure} if a cluster of `quorate cluster up` only needs to be started, because a quorum of its
 * members have intact data directories.
 */
function rejectIfStartable(
  local: NonNullable<RecoveryContext["local"]>,
  { members, witness }: CachedMemberList,
  copies: readonly Copy[],
): void {
  const memberStates = members.map((each) => {
    const own = local.members.get(each.peerUrls[0]!)?.dataDirectory;
    return {
      ...each,
      witness: witness && UNCHECKED_WITNESS,
      isReachable: copies.some(
        ({ path, roster: cachedMembers }) => resolve(path) === own && cachedMembers?.memberId === each.id,
      ),
    };
  });
  if (!hasMajority(memberStates)) return;
  const start = `${ownCommand()} cluster ${local.control === null ? "up" : "start"}${directoryFlag(local.directory)}`;
  const intactNames = memberStates
    .filter(({ isReachable }) => isReachable)
    .map(memberName)
    .sort();
  throw new CommandFailure(
    `the data of ${intactNames.join(", ")} is intact, and with that ${quorumText(memberStates)}. Start the cluster instead: ${start}`,
  );
}

/**
 * Returns the members as they count toward the quorum. The witness counts only while a leader has engaged it, because
 * storage that members can read may still reject their votes.
 */
function voterStatesOf(
  { members, witness }: CachedMemberList,
  running: readonly RunningPeer[],
): (Member & VoterState)[] {
  return members.map((each) => {
    const peer = running.find(({ member }) => member.id === each.id);
    const view = peer?.report?.witness?.isEngaged ? peer.report.witness : witness && UNCHECKED_WITNESS;
    return { ...each, isReachable: peer !== undefined, witness: view };
  });
}

/** True if the member knows no reason why the witness would not vote for it. */
function mayGetWitnessVote({ report }: RunningPeer): boolean {
  const { problem, lacksWritesOf } = report?.witness ?? {};
  return (problem === null || problem === "unchecked") && lacksWritesOf === undefined;
}
