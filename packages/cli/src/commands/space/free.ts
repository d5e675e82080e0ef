/**
 * `quorate space free`: makes a full database accept writes again, using only requests that the NOSPACE alarm allows.
 *
 *     plan ── confirm ── delete ── compact ── wait for each voter, defragment etcd members ── disarm ── test a write on each voter
 *
 * If a run is interrupted after the delete, `space free --history` completes it.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { AlarmAction, AlarmType, CompareResult, CompareTarget, prefixEnd } from "@quorate/api";
import { CompactedError, NoSpaceError } from "@quorate/client";
import { type Cluster, methods } from "@quorate/client/cluster";
import { NO_BYTES, parseDurationMs } from "@quorate/platform";
import { sizeText } from "@quorate/platform/formats";
import { confirmPlan } from "../../command/confirmation.ts";
import { CommandError } from "../../command/errors.ts";
import { stepLines } from "../../command/lines.ts";
import { withEndpoint } from "../../session/each-endpoint.ts";
import { counted } from "../../session/output-format.ts";
import { nullIfUnimplemented, REPORT } from "../../session/own-methods.ts";
import type { Session } from "../../session/session.ts";
import { explained } from "../../session/session-command.ts";
import { type PolledVoter, untilCompacted, type WaitResult } from "../../space/compaction-wait.ts";
import { type Deleted, deleteInParts } from "../../space/delete-in-parts.ts";
import {
  longCallLimits,
  usageByPrefix,
  type Voter,
  type VoterStatus,
  voterStatusAt,
  votersOf,
} from "../../space/member-usage.ts";
import { isCompactionBlocked, RESUME_HINT, rejectionAdvice } from "../../space/rejection-advice.ts";
import { nameText, reportText, tableText, voterJson, voterText } from "../../space/usage-report.ts";

const POLL_MS = 100;
/**
 * How long to keep polling a member that is low on disk space. The time is measured from when the member's database
 * last shrank. If the member has nothing left to reclaim, MEASURING_MS applies instead.
 */
const SHRINKING_MS = 15_000;
const MEASURING_MS = 2500;
/**
 * The time that a member is given to settle after an alarm is disarmed. During this time, the member might not have
 * applied the disarm yet, or might still use an outdated figure for its free space.
 */
const SETTLING_MS = 2000;

/**
 * Frees space. `prefix` is the non-empty prefix to delete, or null to free only the history. The printed usage tables
 * show the growth since the Unix time `sinceMs`.
 */
export async function free(session: Session, prefix: Uint8Array | null, sinceMs: number): Promise<void> {
  await session.connect();
  const { out, err } = session.io;
  // Print an empty result, so that an unsupported output format fails before anything is changed.
  if (session.printer.format !== "json") session.print({ simple: () => [], json: () => "" });
  const printLine = (text: string): void =>
    session.printer.format === "json" ? err(`${text}\n`) : out(Buffer.from(`${text}\n`));
  const end = (result: object): void => session.print({ simple: () => [], json: () => JSON.stringify(result) });

  const plan = await planOf(session, prefix, sinceMs);
  printLine(plan.text);
  if (!(await confirmPlan(session.values, session.io))) return end({ isDone: false, keyCount: plan.keyCount });

  const { keyCount, revision } = await deleteKeys(session, prefix, printLine);
  if (prefix !== null) printLine(`Deleted ${counted(keyCount)}.`);
  const { voters, writesWork } = await reclaimSpace(session, revision, printLine).catch(
    explained((text) => `${text}. ${RESUME_HINT}`),
  );
  for (const voter of voters) printLine(`  ${voterText(voter)}`);
  end({ isDone: true, keyCount, compactRevision: revision, writesWork, members: voters.map(voterJson) });
  if (writesWork) return printLine("Writes work.");

  const left = await usageByPrefix(session, NO_BYTES, sinceMs);
  if (left !== null) printLine(`\n${reportText(left, sinceMs)}`);
  throw new CommandError(`writes are still rejected: ${rejectionAdvice(voters, revision)}`);
}

/**
 * Builds the text that describes the plan to the user. Throws CommandError if the prefix has no keys. Otherwise a
 * mistyped prefix would delete nothing, but the compaction would still discard the history.
 */
async function planOf(
  session: Session,
  prefix: Uint8Array | null,
  sinceMs: number,
): Promise<{ text: string; keyCount: number }> {
  const report = await usageByPrefix(session, prefix ?? NO_BYTES, sinceMs);
  // A user other than root might delete the keys and then be denied the compaction. etcd tells root only by what it
  // permits, and UserList needs room in the WAL, so it is the second choice.
  const own = await session.call(REPORT, {}).catch(nullIfUnimplemented);
  if (own?.isWhole !== true) await session.call(methods.userList, {});
  const history = report === null ? "" : ` (${sizeText(report.usage!.historyBytes)})`;
  const steps = [
    `Compact. That permanently removes ALL history${history} of all keys:\n` +
      '     "quorate undelete" cannot recover anything from it, and lagging watchers have to resync.',
    "Defragment members that run etcd, disarm the NOSPACE alarm, and wait until a write succeeds.",
  ];
  if (prefix === null) return { text: ["No key is deleted.", ...stepLines(steps)].join("\n"), keyCount: 0 };
  const counting = { key: prefix, rangeEnd: prefixEnd(prefix), countOnly: true };
  const keyCount =
    report?.total?.keyCount ?? (await session.call(methods.range, counting, longCallLimits(session))).count;
  if (keyCount === 0) throw new CommandError(`no key begins with ${nameText(prefix)}. ${RESUME_HINT}`);
  const size = report === null ? "" : `, ${sizeText(report.total!.liveBytes)}`;
  const deletion = `Delete all keys that begin with ${nameText(prefix)}: ${counted(keyCount)}${size}.`;
  const table = report === null ? [] : [tableText(report)];
  return { text: [...table, ...stepLines([deletion, ...steps])].join("\n"), keyCount };
}

/** Deletes the prefix, atomically if the voters have the memory. */
async function deleteKeys(
  session: Session,
  prefix: Uint8Array | null,
  printLine: (text: string) => void,
): Promise<Deleted> {
  if (prefix === null) {
    const { header } = await session.call(methods.range, { key: PROBED_KEY, countOnly: true });
    return { keyCount: 0, revision: header!.revision };
  }
  const request = { key: prefix, rangeEnd: prefixEnd(prefix) };
  // A member checks a delete only against its own memory, and another voter may have less.
  if (!(await votersOf(session)).some(({ state }) => state?.usage?.limitsDeletes)) {
    const { deleted, header } = await session.call(methods.deleteRange, request, longCallLimits(session));
    return { keyCount: deleted, revision: header!.revision };
  }
  printLine("Deleting in parts, because a member is short of memory. If this is interrupted, run it again.");
  const compactSoFar = async ({ keyCount, revision }: Deleted): Promise<void> => {
    printLine(`Compacting after ${counted(keyCount)}.`);
    await compactVoters(session, revision);

    // Only a finished compaction makes room for more deletes, and each voter has its own.
    for (const { state } of await votersOf(session)) {
      if (!state?.usage?.limitsDeletes) continue;
      await untilCompacted(polled(session, state, deadlineOf(session)), state, revision);
    }
  };
  return deleteInParts(session, request, compactSoFar).catch(
    explained((text) => `${text}. Some keys may be deleted; the same command continues`),
  );
}

/** Compacts, waits for the voters to reclaim space, disarms the alarm, and tests writes. Rejects with StoreError. */
async function reclaimSpace(
  session: Session,
  revision: number,
  printLine: (text: string) => void,
): Promise<{ voters: Voter[]; writesWork: boolean }> {
  const cluster = await session.connect();
  await compactVoters(session, revision);
  printLine(`Compacted at revision ${revision}.`);

  const voters: Voter[] = [];
  const reachable: VoterStatus[] = [];
  // One voter at a time, because an etcd member serves no requests while it is being defragmented.
  for (const voter of await votersOf(session)) {
    const { state, isCutOff } = await awaitReclaim(session, voter, revision, printLine);
    voters.push({ ...voter, state });

    const name = nameText(Buffer.from(voter.name));
    if (isCutOff) printLine(`${name} has no leader, so it is not checked. It compacts when it has caught up.`);
    else if (state !== null) reachable.push(state);
  }

  const { alarms } = await session.call(methods.alarm, { action: AlarmAction.GET });
  const raised = alarms.filter(({ alarm }) => alarm === AlarmType.NOSPACE);
  if (raised.length > 0 && reachable.some(({ usage }) => usage?.hasRoom === false))
    return { voters, writesWork: false };
  // A member that is still full raises its alarm again on the next write.
  for (const { memberID, alarm } of raised)
    await session.call(methods.alarm, { action: AlarmAction.DEACTIVATE, memberID, alarm });
  const untilMs = performance.now() + SETTLING_MS;
  for (;;) {
    let writesWork = await acceptsWrites(cluster);
    for (const { endpoint } of reachable) writesWork &&= await withEndpoint(session, endpoint, acceptsWrites);
    if (writesWork || performance.now() > untilMs) return { voters, writesWork };
    await sleep(POLL_MS);
  }
}

/** Compacts at `revision`, and waits for one member to finish, unless a voter is low on disk space. */
async function compactVoters(session: Session, revision: number): Promise<void> {
  // A physical compaction waits for a database commit, and a full volume may have no space for that commit.
  const isLowOnDisk = (await votersOf(session)).some(({ state }) => (state?.usage?.volumeMissingBytes ?? 0) > 0);
  await compact(session, await session.connect(), revision, !isLowOnDisk);
}

/**
 * Compacts at `revision`. If `physical`, resolves once the member has removed the compacted records, even if another
 * client requested that compaction first.
 */
async function compact(session: Session, member: Cluster, revision: number, physical: boolean): Promise<void> {
  await member.call(methods.compact, { revision, physical }, longCallLimits(session)).catch((error: unknown) => {
    if (!(error instanceof CompactedError)) throw error;
  });
}

/** Waits until the voter has reclaimed the compacted space, or until the timeout, and returns its updated status. */
async function awaitReclaim(
  session: Session,
  voter: Voter,
  revision: number,
  printLine: (text: string) => void,
): Promise<WaitResult> {
  const { state } = voter;
  if (state === null) return { state, isCutOff: false };

  const { endpoint } = state;
  if (state.usage === null) {
    await withEndpoint(session, endpoint, async (member) => {
      await compact(session, member, revision, true);
      await member.call(methods.defragment, {}, longCallLimits(session));
    });
    printLine(`Defragmented ${nameText(Buffer.from(voter.name))}.`);
    return { state: await voterStatusAt(session, endpoint), isCutOff: false };
  }

  const untilMs = deadlineOf(session);
  const compacted = await untilCompacted(polled(session, state, untilMs), state, revision);
  if (compacted.isCutOff) return compacted;

  return { state: await withVolumeFreed(session, compacted.state, untilMs), isCutOff: false };
}

/** Returns the time of `performance.now` at which a wait for a member ends. */
function deadlineOf(session: Session): number {
  const limitMs = longCallLimits(session).timeoutMs ?? parseDurationMs(session.values.text("command-timeout"))!;
  return performance.now() + limitMs;
}

function polled(session: Session, { endpoint }: VoterStatus, untilMs: number): PolledVoter {
  return {
    async nextStatus() {
      await sleep(POLL_MS);
      return voterStatusAt(session, endpoint);
    },
    async confirmQuorum() {
      await session.call(methods.memberList, { linearizable: true }, longCallLimits(session));
    },
    isPastDeadline: () => performance.now() > untilMs,
  };
}

/** Polls a member until its volume has enough free space, or until its database stops shrinking. */
async function withVolumeFreed(
  session: Session,
  first: VoterStatus | null,
  untilMs: number,
): Promise<VoterStatus | null> {
  let state = first;
  let changedMs = performance.now();
  while (state?.usage && state.usage.volumeMissingBytes > 0) {
    const { dbSize, dbSizeInUse } = state.status;
    // The sizes do not show a compaction before it is committed, and the member's next attempt may succeed.
    const isBlocked = isCompactionBlocked(state);
    const timeoutMs = isBlocked || dbSize > 1.01 * dbSizeInUse ? SHRINKING_MS : MEASURING_MS;
    if (performance.now() > Math.min(untilMs, changedMs + timeoutMs)) break;
    await sleep(POLL_MS);
    state = await voterStatusAt(session, state.endpoint);
    const hasShrunk = state !== null && state.status.dbSize < dbSize;
    if (hasShrunk || (isBlocked && !isCompactionBlocked(state))) changedMs = performance.now();
  }
  return state;
}

const PROBED_KEY = Buffer.from("health");

/**
 * Tests whether a member accepts writes, without changing a key. It sends a transaction with a put whose condition
 * (version below 0) can never hold. The member's quota and alarm checks still apply to that put.
 */
async function acceptsWrites(member: Cluster): Promise<boolean> {
  const never = { key: PROBED_KEY, target: CompareTarget.VERSION, result: CompareResult.LESS, version: 0 };
  try {
    await member.call(methods.txn, { compare: [never], success: [{ requestPut: { key: PROBED_KEY } }] });
    return true;
  } catch (error) {
    if (error instanceof NoSpaceError) return false;
    throw error;
  }
}
