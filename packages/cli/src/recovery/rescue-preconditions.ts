/** Checks that a rescue is needed at all: it changes nothing if the old cluster works, or only has to be started. */
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { hasMajority, quorumText, UNCHECKED_WITNESS, type VoterState } from "@quorate/health";
import type { CachedMemberList, Copy, OldWitnessAccess, RunningPeer } from "@quorate/host/recovery/recovery-target";
import { BEFORE_STOP_WARNING, memberName, removedIdsOf } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { isElectableWithWitness, type WitnessReading } from "@quorate/lifecycle/disaster-recovery/witness-loss";
import type { Member } from "@quorate/membership";
import { CommandError } from "../command/errors.ts";
import { printLine } from "../command/lines.ts";
import { KUBEADM_ADDITION } from "../connection/kubeadm/kubeadm-advice.ts";
import { directoryFlag, ownCommand } from "../connection/suggested-commands.ts";
import type { RecoveryContext } from "./recovery-context.ts";

/**
 * How long to wait for members to report that they have no leader. They notice a quorum loss only after an election
 * timeout.
 */
const LEADERLESS_WITHIN_MS = 10_000;
const POLL_INTERVAL_MS = 200;

/**
 * Rejects with {@link CommandError} if the stopped member here only needs to be started, because the witness would vote
 * for it and complete its quorum.
 */
export async function rejectIfElectable(
  witness: OldWitnessAccess,
  reading: WitnessReading,
  old: CachedMemberList,
  own: Copy,
  running: readonly RunningPeer[],
): Promise<void> {
  const member = old.members.find(({ id }) => id === old.memberId);
  if (member === undefined) return;
  const data = { members: old.members, removedIds: removedIdsOf(own), lastEntry: own.lastEntry };
  const runningIds = running.map((peer) => peer.member.id);
  if (!isElectableWithWitness(reading, member.id, data, runningIds)) return;
  // A copy must not be started, because it would compete with its original for the witness.
  if ((await witness.drillSign(member.peerUrls)) !== null)
    return printLine(
      `${memberName(member)} needs no rescue if its original data directory can be started at ${member.peerUrls[0]}: the witness would vote for it there.`,
    );
  throw new CommandError(
    "start the member here instead: the witness's record shows that it has every acknowledged write, so it can lead with the " +
      `witness at its listed address, ${member.peerUrls[0]}. If it cannot use the witness, run this command again while it runs`,
  );
}

/**
 * Checks whether recovery from quorum loss is needed at all. If the cluster has a leader and a quorum, prints that and
 * resolves with true.
 *
 * Rejects with {@link CommandError} if the cluster could work without the recovery. That is the case if a quorum is
 * running, or if starting this machine's member would complete a quorum and `canStart` returns true.
 */
export async function hasLeaderStill(
  { recoveryTarget, kubeadm }: RecoveryContext,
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
        throw new CommandError(
          `the cluster runs, but has no intact database: to salvage the one here, ${stop} and run this command again. ${BEFORE_STOP_WARNING}`,
        );
      }
      // A machine that was reinstalled with etcd's flags has its old IDs, but leads a cluster without this member.
      const isOwnLeaderless = running.some(
        ({ member, report }) => member.id === cachedMembers.memberId && report?.leader === null,
      );
      if (isOwnLeaderless && (await recoveryTarget.replacementClusterOf(cachedMembers)) !== null) return false;
      const viewOf = (id: bigint) => running.find(({ member }) => member.id === id)?.report?.witness;
      const reported = memberStates.map((each) => ({ ...each, witness: viewOf(each.id) }));
      const forOne = kubeadm === null ? `"${ownCommand()} cluster replace" is for single members.` : KUBEADM_ADDITION;
      printLine(`There is nothing to rescue: ${quorumText(reported)}. ${forOne}`);
      return true;
    }
    const mayElect = hasMajority(memberStates) || running.some(mayGetWitnessVote);
    if ((isLed || mayElect) && performance.now() < deadlineMs) continue;
    if (hasMajority(memberStates))
      throw new CommandError(
        `${quorumText(memberStates)}: "${ownCommand()} cluster status" tells what else is wrong${oldDataAdvice}`,
      );
    const withOwn = memberStates.map((memberState) => ({
      ...memberState,
      isReachable: memberState.isReachable || memberState.id === cachedMembers.memberId,
    }));
    if (canStart(running) && hasMajority(withOwn))
      throw new CommandError(`start the member here instead: with it ${quorumText(withOwn)}${oldDataAdvice}`);
    return false;
  }
}

/**
 * Throws {@link CommandError} if a cluster of `quorate cluster up` only needs to be started, because a quorum of its
 * members have intact data directories.
 */
export function rejectIfStartable(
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
        ({ path, roster, loss }) => resolve(path) === own && roster?.memberId === each.id && loss === undefined,
      ),
    };
  });
  if (!hasMajority(memberStates)) return;
  const start = `${ownCommand()} cluster ${local.control === null ? "up" : "start"}${directoryFlag(local.directory)}`;
  const intactNames = memberStates
    .filter(({ isReachable }) => isReachable)
    .map(memberName)
    .sort();
  throw new CommandError(
    `the data of ${intactNames.join(", ")} is intact, and with that ${quorumText(memberStates)}. Start the cluster instead: ${start}`,
  );
}

/**
 * Returns the members as they count toward the quorum. The witness counts only while a leader has engaged it, because
 * storage that members can read may still reject their votes.
 */
export function voterStatesOf(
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
