/**
 * `quorate space free`: from a full database back to one that takes writes, by nothing but requests that the alarm NOSPACE lets through.
 *
 *     plan ── ask ── delete ── compact ── wait for each voter, defragment etcd's ── disarm ── try a write at each voter
 *
 * A run that is cut short after the delete is finished by `space free --history`.
 */
import { AlarmAction, AlarmType, CompareResult, CompareTarget, prefixEnd } from "@quorate/api";
import { CompactedError, NoSpaceError, StoreError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { corruptionIn } from "@quorate/health";
import { NO_BYTES, parseDurationMs } from "@quorate/platform";
import { confirmInSession, sleep, stepsText } from "../cluster/confirmation-prompt.ts";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { sizeText } from "../command-line/result-printer.ts";
import { textOf } from "../ctl/command.ts";
import { withEndpoint } from "../ctl/commands/endpoint.ts";
import type { Connection, Session } from "../ctl/session.ts";
import {
  longCallLimits,
  usageByPrefix,
  type Voter,
  type VoterStatus,
  voterStatusAt,
  votersOf,
} from "./member-usage.ts";
import { keysText, nameText, reportText, tableText, voterJson, voterText } from "./usage-report.ts";

const POLL_MS = 100;
/** A member whose volume lacks space is waited for until its database has not shrunk for so long; less if nothing is left to give back. */
const SHRINKING_MS = 15_000;
const MEASURING_MS = 2500;
/** For so long after an alarm has ended, a member may not have heard of it, or may still count with the room that it had before. */
const SETTLING_MS = 2000;
const RESUME_HINT = '"quorate space free --history" continues without deleting keys';

/** `prefix` is not empty; null frees the history alone. `sinceMs`: from when the tables measure growth. */
export async function free(session: Session, prefix: Uint8Array | null, sinceMs: number): Promise<void> {
  const connection = await session.connect();
  const { out, err } = session.io;
  // This refuses a format before anything is changed.
  if (connection.printer.format !== "json") connection.print({ simple: () => [], json: () => "" });
  const printLine = (text: string): void =>
    connection.printer.format === "json" ? err(`${text}\n`) : out(Buffer.from(`${text}\n`));
  const end = (result: object): void => connection.print({ simple: () => [], json: () => JSON.stringify(result) });

  const plan = await planOf(session, prefix, sinceMs);
  printLine(plan.text);
  if (!(await confirmInSession(session))) return end({ isDone: false, keyCount: plan.keyCount });

  const { keyCount, revision } = await deleteKeys(session, prefix);
  if (prefix !== null) printLine(`Deleted ${keysText(keyCount)}.`);
  const { voters, writesWork } = await reclaimSpace(session, revision, printLine).catch((error: unknown) => {
    if (!(error instanceof StoreError)) throw error;
    throw new CommandError(EXIT.error, `${textOf(error)}. ${RESUME_HINT}`, { cause: error });
  });
  for (const voter of voters) printLine(`  ${voterText(voter)}`);
  end({ isDone: true, keyCount, compactRevision: revision, writesWork, members: voters.map(voterJson) });
  if (writesWork) return printLine("Writes work.");
  const left = await usageByPrefix(session, NO_BYTES, sinceMs);
  if (left !== null) printLine(`\n${reportText(left, sinceMs)}`);
  const lowOnDisk = voters.find(({ state }) => (state?.usage?.volumeMissingBytes ?? 0) > 0);
  if (lowOnDisk !== undefined) {
    const needs = `${sizeText(lowOnDisk.state!.usage!.volumeMissingBytes)} more have to be free on the volume of ${nameText(Buffer.from(lowOnDisk.name))}`;
    const remedy =
      'Enlarge it, delete files of other programs there, or free a prefix; "quorate cluster status" says which helps';
    throw new CommandError(EXIT.error, `writes are still rejected: ${needs}. ${remedy}`);
  }
  const advice = "Free another prefix, or start the members with a larger --quota-backend-bytes";
  throw new CommandError(EXIT.error, `writes are still rejected: a tenth of the quota has to be free. ${advice}`);
}

/** Throws CommandError if the prefix has no keys: for a typing error nobody should lose the history. */
async function planOf(
  session: Session,
  prefix: Uint8Array | null,
  sinceMs: number,
): Promise<{ text: string; keyCount: number }> {
  const connection = await session.connect();
  const report = await usageByPrefix(session, prefix ?? NO_BYTES, sinceMs);
  // Only root may ask for either. Another user might delete the keys, and then be refused the compaction.
  if (report === null) await connection.call(methods.userList, {});
  const history = report === null ? "" : ` (${sizeText(report.usage!.historyBytes)})`;
  const steps = [
    `Compact. That permanently removes ALL history${history} of all keys:\n` +
      '     "quorate undelete" cannot recover anything from it, and lagging watchers have to resync.',
    "Defragment members that run etcd, disarm the NOSPACE alarm, and wait until a write succeeds.",
  ];
  if (prefix === null) return { text: `No key is deleted.\n${stepsText(steps)}`, keyCount: 0 };
  const counting = { key: prefix, rangeEnd: prefixEnd(prefix), countOnly: true };
  const keyCount =
    report?.total?.keyCount ?? (await connection.call(methods.range, counting, longCallLimits(session))).count;
  if (keyCount === 0) throw new CommandError(EXIT.error, `no key begins with ${nameText(prefix)}. ${RESUME_HINT}`);
  const size = report === null ? "" : `, ${sizeText(report.total!.liveBytes)}`;
  const deletion = `Delete all keys that begin with ${nameText(prefix)}: ${keysText(keyCount)}${size}.`;
  return { text: `${report === null ? "" : `${tableText(report)}\n`}${stepsText([deletion, ...steps])}`, keyCount };
}

/** Deletes all at once or nothing. `revision` is the newest afterwards. */
async function deleteKeys(
  session: Session,
  prefix: Uint8Array | null,
): Promise<{ keyCount: number; revision: number }> {
  const connection = await session.connect();
  if (prefix === null) {
    const { header } = await connection.call(methods.range, { key: PROBED_KEY, countOnly: true });
    return { keyCount: 0, revision: header!.revision };
  }
  const request = { key: prefix, rangeEnd: prefixEnd(prefix) };
  const { deleted, header } = await connection.call(methods.deleteRange, request, longCallLimits(session));
  return { keyCount: deleted, revision: header!.revision };
}

/** All steps from the compaction on. Rejects with StoreError. */
async function reclaimSpace(
  session: Session,
  revision: number,
  printLine: (text: string) => void,
): Promise<{ voters: Voter[]; writesWork: boolean }> {
  const connection = await session.connect();
  // A physical compaction waits for a commit, which a full volume may have no space for. The voters are waited for below.
  const isLowOnDisk = (await votersOf(session)).some(({ state }) => (state?.usage?.volumeMissingBytes ?? 0) > 0);
  await compact(session, connection, revision, !isLowOnDisk);
  printLine(`Compacted at revision ${revision}.`);
  const voters: Voter[] = [];
  // One after the other: a member of etcd's serves nobody while it is defragmented.
  for (const voter of await votersOf(session)) voters.push(await awaitReclaim(session, voter, revision, printLine));
  const reachable = voters.flatMap(({ state }) => state ?? []);
  const { alarms } = await connection.call(methods.alarm, { action: AlarmAction.GET });
  const raised = alarms.filter(({ alarm }) => alarm === AlarmType.NOSPACE);
  if (raised.length > 0 && reachable.some(({ usage }) => usage?.hasRoom === false))
    return { voters, writesWork: false };
  // A member that is still full raises its alarm again at the next write.
  for (const { memberID, alarm } of raised)
    await connection.call(methods.alarm, { action: AlarmAction.DEACTIVATE, memberID, alarm });
  const untilMs = performance.now() + SETTLING_MS;
  for (;;) {
    let writesWork = await acceptsWrites(connection);
    for (const { endpoint } of reachable) writesWork &&= await withEndpoint(session, endpoint, acceptsWrites);
    if (writesWork || performance.now() > untilMs) return { voters, writesWork };
    await sleep(POLL_MS);
  }
}

/** If `physical`, resolves when the member that is asked has removed the records, also if the compaction was somebody else's. */
async function compact(session: Session, member: Connection, revision: number, physical: boolean): Promise<void> {
  await member.call(methods.compact, { revision, physical }, longCallLimits(session)).catch((error: unknown) => {
    if (!(error instanceof CompactedError)) throw error;
  });
}

/** The voter once it has given back the space of the compaction, or when the time for that is up. */
async function awaitReclaim(
  session: Session,
  voter: Voter,
  revision: number,
  printLine: (text: string) => void,
): Promise<Voter> {
  let { state } = voter;
  if (state === null) return voter;
  const { endpoint } = state;
  if (state.usage === null) {
    await withEndpoint(session, endpoint, async (member) => {
      await compact(session, member, revision, true);
      await member.call(methods.defragment, {}, longCallLimits(session));
    });
    printLine(`Defragmented ${nameText(Buffer.from(voter.name))}.`);
    return { ...voter, state: await voterStatusAt(session, endpoint) };
  }
  const limitMs = longCallLimits(session).timeoutMs ?? parseDurationMs(session.values.text("command-timeout"))!;
  const untilMs = performance.now() + limitMs;
  // A member whose database is damaged carries out no compaction, and says so among its errors.
  const isCorrupt = state.status.errors.some((text) => corruptionIn(text) !== undefined);
  while (state?.usage && (state.usage.isCompacting || state.usage.compactRevision < revision)) {
    if (isCorrupt || performance.now() > untilMs) break;
    await sleep(POLL_MS);
    state = await voterStatusAt(session, endpoint);
  }
  return { ...voter, state: await withVolumeFreed(session, state, untilMs) };
}

/** Asks a member until its volume has room again, or it gives no more space back. */
async function withVolumeFreed(
  session: Session,
  first: VoterStatus | null,
  untilMs: number,
): Promise<VoterStatus | null> {
  let state = first;
  let changedMs = performance.now();
  while (state?.usage && state.usage.volumeMissingBytes > 0) {
    const { dbSize, dbSizeInUse } = state.status;
    const timeoutMs = dbSize > 1.01 * dbSizeInUse ? SHRINKING_MS : MEASURING_MS;
    if (performance.now() > Math.min(untilMs, changedMs + timeoutMs)) break;
    await sleep(POLL_MS);
    state = await voterStatusAt(session, state.endpoint);
    if (state !== null && state.status.dbSize < dbSize) changedMs = performance.now();
  }
  return state;
}

const PROBED_KEY = Buffer.from("health");

/** Asks without changing a key: quota and alarm judge a transaction by its put, also if the put's condition (a version below 0) never holds. */
async function acceptsWrites(member: Connection): Promise<boolean> {
  const never = { key: PROBED_KEY, target: CompareTarget.VERSION, result: CompareResult.LESS, version: 0 };
  try {
    await member.call(methods.txn, { compare: [never], success: [{ requestPut: { key: PROBED_KEY } }] });
    return true;
  } catch (error) {
    if (error instanceof NoSpaceError) return false;
    throw error;
  }
}
