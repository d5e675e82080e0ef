/**
 * Executes a membership change through etcd's API, for `cluster replace`, `resize`, `add` and `remove`.
 * health/src/membership-plan.ts chooses each step. The executor keeps no state between runs, so an interrupted command
 * can simply be run again.
 *
 *   plan, confirm ─▶ ┌ fetch the status ─▶ next safe step ─▶ run it, or wait ┐ ─▶ print the client URLs
 *                    └───────────────────────────────────────────────────────┘
 *
 * If a step times out, the learners that this change has added are removed again. Changes of voters are not rolled
 * back.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { methods } from "@quorate/client/cluster";
import {
  type Change,
  CLIENT_PORT_CLOSED,
  caReportOf,
  hasMajority,
  hasOwnCa,
  inconclusiveAdvice,
  isQuorumLost,
  keyLeftFinding,
  keyMissingFinding,
  leaderOf,
  type MemberState,
  memberStatesOf,
  nameOf,
  nextStep,
  planOf,
  quorumText,
  removesLastKnownVoter,
  type Step,
  sentencesOf,
  stepText,
  witnessFindings,
} from "@quorate/health";
import { confirmPlan } from "../command/confirmation.ts";
import { CommandError } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import { printLine, stepLines } from "../command/lines.ts";
import { type ConnectionOptions, STATUS_TIMEOUTS } from "../connection/connection-options.ts";
import { type Address, addressText, adviceFor, Endpoint, parseAddress } from "../connection/endpoint-client.ts";
import { ownCommand } from "../connection/suggested-commands.ts";
import { collectStatus, diagnoseStatus } from "../status/status-collector.ts";
import type { StatusReport } from "../status/status-report.ts";

/** How long a removed voter that was running gets to confirm that it has deleted the CA key. */
const KEY_DELETION_WAIT_MS = 10_000;
const KEY_DELETION_POLL_MS = 200;

/** How the processes of new members get started. */
export interface JoinStrategy {
  /**
   * True if new members join with a join token (a secret that `cluster invite` also creates). Such a member adds itself
   * as a learner, and replaces any member that had its address.
   */
  readonly usesJoinTokens: boolean;
  /** Lines to print below the plan. */
  readonly remarks?: readonly string[];
  /** Called once, before the first step of the membership change. */
  expect?(change: Change, report: StatusReport): void | Promise<void>;
  /**
   * Called after each poll of the cluster's status, before the next step of the membership change. Rejects with
   * {@link CommandError}.
   */
  follow?(): Promise<void>;
  /**
   * Called once for each new learner that has never started, as soon as it appears in `report`. Rejects with
   * {@link CommandError}.
   */
  start?(peerUrl: string, report: StatusReport): void | Promise<void>;
}

const POLL_INTERVAL_MS = 500;
const RPC_TIMEOUT_MS = 10_000;
/**
 * The timeout of a membership-change step that waits for neither the operator nor a data transfer, but may wait for a
 * leader election.
 */
const STEP_TIMEOUT_MS = 60_000;
/**
 * How long to retry adding a learner that the cluster rejects with "unhealthy cluster". The rejection may be temporary:
 * members reject membership changes until they have been connected to their peers for 5 seconds.
 */
const RECONFIG_CHECK_DELAY_MS = 7_000;

/**
 * The time that running clients need to learn of new members: they refresh the member list every 5 seconds, and then
 * need a moment to grant a lease.
 */
const CLIENT_DISCOVERY_MS = 7_000;

const KEY_NOT_FETCHED = "the removal would lose the key; the log output of the voter that lacks it says why";

const ALL_NEW_WARNING =
  "No voter keeps its address. Only Quorate's library follows while it runs: give etcd's clients, such as kube-apiserver, and running " +
  '"ctl" commands the new addresses too, or they lose the cluster at the last step.';

export class ChangeExecutor {
  readonly #connection: ConnectionOptions;
  /**
   * The endpoints to query. They start as the user's endpoints and later become the voters' advertised endpoints,
   * because the membership change may remove the members at the user's endpoints.
   */
  readonly #addresses = new Map<string, Address>();

  constructor(connection: ConnectionOptions) {
    this.#connection = connection;
    for (const address of connection.addresses) this.#addresses.set(addressText(address), address);
  }

  /** Fetches the status of all members. Rejects with {@link CommandError} if no member responds. */
  async fetchStatus(): Promise<StatusReport> {
    const { credentials } = this.#connection;
    const seen = await collectStatus({ addresses: [...this.#addresses.values()], credentials, ...STATUS_TIMEOUTS });
    const { report } = seen;
    if (report === null) throw new CommandError(sentencesOf(diagnoseStatus(seen, Date.now()).findings[0]!));
    if (seen.foreign.length > 0)
      throw new CommandError(`the endpoint ${seen.foreign[0]} belongs to another cluster than the others`);
    // Keep only the endpoints that responded, because the address of a removed member may later belong to another
    // cluster.
    const answering = report.members.filter((each) => each.kind === "reported" && !each.isLearner);
    const known = new Map(this.#addresses);
    if (answering.length > 0) this.#addresses.clear();
    for (const { endpoint, clientUrls } of answering) {
      const advertised = clientUrls
        .map((url) => parseAddress(url, false))
        .find((each) => addressText(each) === endpoint);
      this.#addresses.set(endpoint, known.get(endpoint) ?? advertised!);
    }
    return report;
  }

  /** Returns a client for the leader in a report of {@link fetchStatus}, or else for any voter. The caller closes it. */
  leaderEndpoint(report: StatusReport, timeoutMs: number): Endpoint {
    const leader = report.members.find(({ id }) => id === leaderOf(report)?.id);
    const address = this.#addresses.get(leader?.endpoint ?? "") ?? this.#addresses.values().next().value!;
    return new Endpoint(address, this.#connection.credentials, timeoutMs);
  }

  /**
   * Prints the plan, asks for confirmation, and executes it. `waitMs` is how long each new member may take to start and
   * catch up. Resolves with false for --dry-run. Rejects with {@link CommandError}.
   */
  async execute(
    change: Change,
    report: StatusReport,
    joinStrategy: JoinStrategy,
    values: FlagValues,
    waitMs: number,
  ): Promise<boolean> {
    requireMajority(report);
    const memberStates = memberStatesIn(report);
    const { steps, refusal } = planOf(memberStates, change);
    for (const line of steps.length > 0 ? rejectionsIn(report) : [])
      printLine(`${line} It counts as down in this plan.`);
    if (steps.length > 0) printLine([`Now ${quorumText(memberStates)}.`, ...stepLines(steps.map(({ text }) => text))]);
    if (refusal !== null) throw new CommandError(refusal);
    let after = report;
    if (steps.length > 0) {
      joinStrategy.remarks?.forEach(printLine);
      if (movesAllVoters(change, memberStates)) printLine(ALL_NEW_WARNING);
      if (!(await confirmPlan(values))) return false;
      await joinStrategy.expect?.(change, report);
      after = await this.#runSteps(change, memberStates, joinStrategy, waitMs);
    }
    const urls = after.members.filter(({ isLearner }) => !isLearner).flatMap(({ clientUrls }) => clientUrls);
    printLine(`${steps.length > 0 ? "Done" : "Nothing is left to do"}: ${quorumText(memberStatesIn(after))}.`);
    printLine(`Clients find the cluster at ${urls.join()}`);
    const before = report.members.filter(({ isLearner }) => !isLearner).flatMap(({ clientUrls }) => clientUrls);
    const gone = before.filter((url) => !urls.includes(url));
    if (gone.length > 0) printLine(clientAdvice(gone, hasOwnCa(after.members)));
    const surplus = witnessFindings(after.members).find(({ kind }) => kind === "witness-surplus");
    if (surplus !== undefined) printLine(`${surplus.title} "${ownCommand()} cluster status" says what to do.`);
    await this.#adviseRotation(report, after);
    return true;
  }

  /**
   * Says what the members that were just removed still hold. If that is the CA key, recommends a rotation, or copying the
   * key back if no voter has it.
   */
  async #adviseRotation(before: StatusReport, after: StatusReport): Promise<void> {
    const removed = before.members.filter(({ id }) => !after.members.some((each) => each.id === id));
    const holdersIn = ({ members }: StatusReport): typeof removed =>
      removed.filter((each) => caReportOf(members)?.removedKeyHolders.includes(each.name || each.id));
    let holders = holdersIn(after);
    const deadlineMs = performance.now() + KEY_DELETION_WAIT_MS;
    while (holders.some(({ report }) => report?.ca !== undefined) && performance.now() < deadlineMs) {
      await sleep(KEY_DELETION_POLL_MS);
      holders = await this.fetchStatus().then(holdersIn, () => holders);
    }
    for (const each of hasOwnCa(after.members) ? removed : []) {
      // A running voter that reports on the CA deletes its own key with the CA key, and is a holder until it confirms that.
      const isTracked = !each.isLearner && each.report?.ca !== undefined && caReportOf(after.members) !== undefined;
      if (isTracked || holders.includes(each)) continue;
      printLine(`The certificate of ${nameOf(each)} still gives full access: wipe its data directory, or revoke it.`);
    }
    const missing = keyMissingFinding(after.members);
    if (missing !== null) return printLine(sentencesOf(missing));
    if (holders.length === 0) return;
    const advice = keyLeftFinding(holders.map(nameOf));
    printLine([sentencesOf(advice), `  ${ownCommand()} cluster ${advice.clusterCommand}`]);
  }

  /**
   * Runs the steps of the membership change, and resolves with the status that shows it to be complete. `before` is the
   * membership at the start.
   */
  async #runSteps(
    wanted: Change,
    before: readonly MemberState[],
    joinStrategy: JoinStrategy,
    waitMs: number,
  ): Promise<StatusReport> {
    const started = new Set<string>();
    let change = wanted;
    let haveClientsFollowed = false;
    let currentStep = { text: "", sinceMs: performance.now(), limitMs: STEP_TIMEOUT_MS };
    for (let problem = ""; ;) {
      const report = await this.fetchStatus().catch((error: CommandError) => error);
      const step = report instanceof Error ? null : nextStep(memberStatesIn(report), change);
      if (step?.kind === "done") return report as StatusReport;
      await joinStrategy.follow?.().catch((error: Error) => this.#rollBack(change, error.message));
      if (step === null) problem = (report as Error).message;
      else if (step.kind === "refused") problem = step.why;
      else if (!haveClientsFollowed && removesLastKnownVoter(step, memberStatesIn(report as StatusReport), before)) {
        printLine(`... wait ${CLIENT_DISCOVERY_MS / 1000} s, so that running clients learn the new members' addresses`);
        await sleep(CLIENT_DISCOVERY_MS);
        haveClientsFollowed = true;
        continue;
      } else {
        const isAwaited = step.kind === "wait" || (joinStrategy.usesJoinTokens && isDoneByJoiningMember(step, change));
        const text = isAwaited && step.kind !== "wait" ? "wait for a new machine to join" : stepText(step);
        if (text !== currentStep.text) {
          printLine(`... ${text}`);
          currentStep = { text, sinceMs: performance.now(), limitMs: isAwaited ? waitMs : STEP_TIMEOUT_MS };
        }
        const [peerUrl] = step.kind === "wait" && step.member.name === "" ? step.member.peerUrls : [];
        if (peerUrl !== undefined && !started.has(peerUrl)) {
          started.add(peerUrl);
          await (async () => joinStrategy.start?.(peerUrl, report as StatusReport))().catch((error: Error) =>
            this.#rollBack(change, error.message),
          );
        }
        if (step.kind === "wait-for-key") problem = KEY_NOT_FETCHED;
        else problem = isAwaited ? "it has not happened" : await this.#runStep(step, report as StatusReport);
        if (problem === "") {
          // Pause briefly, because the member that is polled next may apply this membership change slightly later than
          // the leader.
          await sleep(POLL_INTERVAL_MS / 5);
          continue;
        }
        const isStuck = step.kind === "add" && performance.now() - currentStep.sinceMs > RECONFIG_CHECK_DELAY_MS;
        if (isStuck && problem.includes("unhealthy cluster") && change.removesFirst !== true) {
          printLine(
            "This cluster accepts no learner while a voter is down, so the unreachable voter that is leaving is removed first.",
          );
          change = { ...change, removesFirst: true };
        }
      }
      if (performance.now() - currentStep.sinceMs > currentStep.limitMs) {
        await this.#rollBack(
          change,
          `"${currentStep.text}" did not finish in ${Math.round(currentStep.limitMs / 1000)} s: ${problem}`,
        );
      }
      await sleep(POLL_INTERVAL_MS);
    }
  }

  /**
   * Removes the learners that this change has added. Always rejects with a {@link CommandError} that contains `why`
   * and what was rolled back.
   */
  async #rollBack({ toAdd: comes, toRemove: goes }: Change, why: string): Promise<never> {
    const report = await this.fetchStatus().catch(() => null);
    const wasAddedByChange = ({ id, isLearner, peerUrls }: MemberState): boolean =>
      isLearner && !goes.includes(id) && comes.some((url) => peerUrls.includes(url));
    const lines = [why];
    if (report === null && comes.length > 0)
      lines.push('no member answers, so a learner that was added may remain: see "quorate cluster status"');
    for (const memberState of report === null ? [] : memberStatesIn(report).filter(wasAddedByChange)) {
      const problem = await this.#runStep({ kind: "remove", member: memberState }, report!);
      const learner = `the learner at ${memberState.peerUrls.join()}`;
      lines.push(problem === "" ? `${learner} was removed again` : `${learner} could not be removed again: ${problem}`);
    }
    throw new CommandError(lines.join("; "));
  }

  /**
   * Runs one step of the membership change, and resolves with an error message, or "" on success. All requests go to
   * the leader, because only the leader can transfer leadership.
   */
  async #runStep(step: Step, report: StatusReport): Promise<string> {
    const endpoint = this.leaderEndpoint(report, RPC_TIMEOUT_MS);
    try {
      if (step.kind === "add") await endpoint.call(methods.memberAdd, { peerURLs: [step.peerUrl], isLearner: true });
      if (step.kind === "promote") await endpoint.call(methods.memberPromote, { ID: idOf(step.member) });
      if (step.kind === "remove") await endpoint.call(methods.memberRemove, { ID: idOf(step.member) });
      if (step.kind === "hand-over") await endpoint.call(methods.moveLeader, { targetID: idOf(step.to) });
      return "";
    } catch (error) {
      const { message } = error as Error;
      // Retrying cannot fix an authorization error.
      if (/permission denied|user name is empty/.test(message)) {
        throw new CommandError(`${stepText(step)}: ${message}; this requires --user with the role root`, {
          cause: error,
        });
      }
      return message;
    } finally {
      endpoint.close();
    }
  }
}

function movesAllVoters({ toAdd: comes, toRemove: goes }: Change, memberStates: readonly MemberState[]): boolean {
  const voters = memberStates.filter(({ isLearner }) => !isLearner);
  return voters.every(({ id, peerUrls }) => goes.includes(id) && !peerUrls.some((url) => comes.includes(url)));
}

/** Returns advice on updating the clients' endpoints. `gone` are the client URLs of former voters. */
function clientAdvice(gone: readonly string[], hasClientFiles: boolean): string[] {
  const advice = `Running clients of Quorate's library follow automatically. Replace ${gone.join()} in the settings of all clients before they restart.`;
  if (!hasClientFiles) return [advice];
  return [
    advice,
    `Client files contain addresses too. To update one, on the machine of a voter:  ${ownCommand()} cluster certificates --renew FILE`,
  ];
}

/** Throws a {@link CommandError} that names the cause, unless a quorum of the voters has responded. */
export function requireMajority(report: StatusReport): void {
  const memberStates = memberStatesIn(report);
  if (hasMajority(memberStates)) return;
  const { members } = report;
  const ofWitness = witnessFindings(members).filter(({ severity }) => severity !== "note");
  const refusal = `${quorumText(memberStates)}, so no member can be added or removed`;
  if (ofWitness.length > 0) {
    const status = `${refusal}. "${ownCommand()} cluster status" says how to go on.`;
    throw new CommandError([status, ...rejectionsIn(report), ...ofWitness.map(sentencesOf)]);
  }
  const rescue = `they are permanently lost, "${ownCommand()} cluster rescue" recovers without them`;
  if (isQuorumLost(members)) throw new CommandError(`${refusal}: start those that are down; if ${rescue}`);
  const silent = members.filter(({ kind }) => kind === "silent");
  const lines = [
    "nothing was changed, because this command cannot tell the state of most voters.",
    ...rejectionsIn(report),
    ...silent.map((each) => `${nameOf(each)} does not answer: ${each.problem}.`),
    ...(silent.length > 0 ? [inconclusiveAdvice(silent)] : []),
    ...(isQuorumLost(members, true) ? [`If ${rescue}.`] : []),
  ];
  if (
    hasOwnCa(members) &&
    members.some(({ kind, problem }) => kind === "refusing" && !problem?.endsWith(CLIENT_PORT_CLOSED))
  ) {
    lines.push("This command needs a member's certificates: run it as the member's user, with --data-dir DIR.");
  }
  throw new CommandError(lines);
}

/** Returns a message for each running member with which the TLS handshake or the login has failed. */
function rejectionsIn({ members }: StatusReport): string[] {
  return members
    .filter(({ kind }) => kind === "refusing")
    .map((each) => `${nameOf(each)} runs, but cannot be asked: ${each.problem}. ${adviceFor(each.problem!)}.`);
}

export function memberStatesIn(report: StatusReport): MemberState[] {
  return memberStatesOf(report.later, report);
}

/** Returns the IDs of the members with a CORRUPT alarm, whose data differs from the other members'. */
export function corruptIdsIn(report: StatusReport): string[] {
  return report.alarms.filter(({ type }) => type === "CORRUPT").map(({ memberId }) => memberId);
}

/**
 * True if the new member, and not this command, performs this step of the membership change. That applies to new
 * members that join with a join token. Until the new member has performed the step, the command can be rerun with the
 * same member names.
 */
function isDoneByJoiningMember(step: Step, { toAdd: comes }: Change): boolean {
  if (step.kind === "add") return true;
  return step.kind === "remove" && !step.member.isReachable && comes.some((url) => step.member.peerUrls.includes(url));
}

function idOf({ id }: MemberState): bigint {
  return BigInt(`0x${id}`);
}
