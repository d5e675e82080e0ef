/**
 * Carries out a change of members through etcd's API, for `cluster replace`, `resize`, `add` and `remove`. health/src/membership-plan.ts decides;
 * nothing is remembered here, so a command that was interrupted is simply called again.
 *
 *   plan, asks ─▶ ┌ look at the cluster ─▶ the next safe step ─▶ take it, or wait ┐ ─▶ where clients find the cluster
 *                 └───────────────────────────────────────────────────────────────┘
 *
 * If a step does not finish in time, learners that this change has brought are removed again. Voters stay as they are then.
 */
import {
  type Init,
  MemberAddRequest,
  MemberAddResponse,
  MemberPromoteRequest,
  MemberPromoteResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
  type MessageType,
  MoveLeaderRequest,
  MoveLeaderResponse,
} from "@quorate/api/messages";
import {
  type Change,
  CLIENT_PORT_CLOSED,
  hasMajority,
  hasOwnCa,
  inconclusiveAdvice,
  isQuorumKnownLost,
  leaderOf,
  type MemberState,
  memberStatesOf,
  nameOf,
  nextStep,
  planOf,
  quorumText,
  removesLastKnownVoter,
  type Step,
  stepText,
} from "@quorate/health";
import { CommandFailure, confirmPlan, printLine, sleep, stepsText } from "../confirmation-prompt.ts";
import { type ConnectionOptions, STATUS_TIMEOUTS } from "../connection/connection-options.ts";
import { type Address, addressText, adviceFor, Endpoint, parseAddress } from "../connection/endpoint-client.ts";
import type { OptionValues } from "../option-parser.ts";
import { collectStatus, diagnoseStatus } from "../status/status-collector.ts";
import type { StatusReport } from "../status/status-report.ts";
import { ownCommand } from "../suggested-commands.ts";

/** How new members come to run. */
export interface JoinStrategy {
  /** A newcomer adds itself as a learner, and takes the place of a member that had its address. */
  readonly usesJoinTokens: boolean;
  /** Lines that are shown below the plan. */
  readonly remarks?: readonly string[];
  /** Called once, before the first step. */
  expect?(change: Change, report: StatusReport): void | Promise<void>;
  /** Called after each look at the cluster, before the step that follows from it. Rejects with {@link CommandFailure}. */
  follow?(): Promise<void>;
  /** Called for each learner of the change that has never started: once, when it is in `report`. Rejects with {@link CommandFailure}. */
  start?(peerUrl: string, report: StatusReport): void | Promise<void>;
}

const POLL_INTERVAL_MS = 500;
const RPC_TIMEOUT_MS = 10_000;
/** For a step that waits for no person and no data, but perhaps for an election. */
const STEP_TIMEOUT_MS = 60_000;
/** Members refuse changes until they have been connected for 5 seconds. One that refuses for longer will not take this one. */
const RECONFIG_CHECK_DELAY_MS = 7_000;

/** Running clients read the list of members every 5 seconds (client/src/cluster/members.ts), and then need a moment to grant a lease. */
const CLIENT_DISCOVERY_MS = 7_000;

const ALL_NEW_WARNING =
  "No voter keeps its address. Only Quorate's library follows while it runs: give etcd's clients, such as kube-apiserver, and running " +
  '"ctl" commands the new addresses too, or they lose the cluster at the last step.';

export class ChangeExecutor {
  readonly #connection: ConnectionOptions;
  /** Those that were given, and all that members have advertised since: the given ones may be among those that go. */
  readonly #addresses = new Map<string, Address>();

  constructor(connection: ConnectionOptions) {
    this.#connection = connection;
    for (const address of connection.addresses) this.#addresses.set(addressText(address), address);
  }

  /** Rejects with {@link CommandFailure} if no member tells how the cluster is. */
  async fetchStatus(): Promise<StatusReport> {
    const { credentials } = this.#connection;
    const seen = await collectStatus({ addresses: [...this.#addresses.values()], credentials, ...STATUS_TIMEOUTS });
    const { report } = seen;
    if (report === null) {
      const { title, advice = "" } = diagnoseStatus(seen, Date.now()).findings[0]!;
      throw new CommandFailure(`${title} ${advice}`.trim());
    }
    if (seen.foreign.length > 0)
      throw new CommandFailure(`the endpoint ${seen.foreign[0]} belongs to another cluster than the others`);
    // Only those that answer are asked first next time, so that the address of one that has gone cannot lead to another cluster.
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

  /**
   * Shows the plan, asks, and carries it out. `waitMs`: how long each new member may take to be started and to catch up. Resolves with
   * false for --dry-run. Rejects with {@link CommandFailure}.
   */
  async execute(
    change: Change,
    report: StatusReport,
    joinStrategy: JoinStrategy,
    values: OptionValues,
    waitMs: number,
  ): Promise<boolean> {
    requireMajority(report);
    const memberStates = memberStatesIn(report);
    const { steps, refusal } = planOf(memberStates, change);
    for (const line of steps.length > 0 ? rejectionsIn(report) : [])
      printLine(`${line} It counts as down in this plan.`);
    if (steps.length > 0) printLine(`Now ${quorumText(memberStates)}.\n${stepsText(steps.map(({ text }) => text))}`);
    if (refusal !== null) throw new CommandFailure(refusal);
    if (steps.length > 0) {
      joinStrategy.remarks?.forEach(printLine);
      if (movesAllVoters(change, memberStates)) printLine(ALL_NEW_WARNING);
      if (!(await confirmPlan(values))) return false;
      await joinStrategy.expect?.(change, report);
      await this.#runSteps(change, memberStates, joinStrategy, waitMs);
    }
    const after = steps.length > 0 ? await this.fetchStatus() : report;
    const urls = after.members.filter(({ isLearner }) => !isLearner).flatMap(({ clientUrls }) => clientUrls);
    printLine(`${steps.length > 0 ? "Done" : "Nothing is left to do"}: ${quorumText(memberStatesIn(after))}.`);
    printLine(`Clients find the cluster at ${urls.join()}`);
    const before = report.members.filter(({ isLearner }) => !isLearner).flatMap(({ clientUrls }) => clientUrls);
    const gone = before.filter((url) => !urls.includes(url));
    if (gone.length > 0) printLine(clientAdvice(gone, hasOwnCa(after.members)));
    return true;
  }

  /** `before`: the members at the start. */
  async #runSteps(
    wanted: Change,
    before: readonly MemberState[],
    joinStrategy: JoinStrategy,
    waitMs: number,
  ): Promise<void> {
    const started = new Set<string>();
    let change = wanted;
    let haveClientsFollowed = false;
    let doing = { text: "", sinceMs: performance.now(), limitMs: STEP_TIMEOUT_MS };
    for (let problem = ""; ; ) {
      const report = await this.fetchStatus().catch((error: CommandFailure) => error);
      const step = report instanceof Error ? null : nextStep(memberStatesIn(report), change);
      if (step?.kind === "done") return;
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
        if (text !== doing.text) {
          printLine(`... ${text}`);
          doing = { text, sinceMs: performance.now(), limitMs: isAwaited ? waitMs : STEP_TIMEOUT_MS };
        }
        const [peerUrl] = step.kind === "wait" && step.member.name === "" ? step.member.peerUrls : [];
        if (peerUrl !== undefined && !started.has(peerUrl)) {
          started.add(peerUrl);
          await (async () => joinStrategy.start?.(peerUrl, report as StatusReport))().catch((error: Error) =>
            this.#rollBack(change, error.message),
          );
        }
        problem = isAwaited ? "it has not happened" : await this.#runStep(step, report as StatusReport);
        if (problem === "") {
          // The member that is asked next may apply the change a moment later.
          await sleep(POLL_INTERVAL_MS / 5);
          continue;
        }
        const isStuck = step.kind === "add" && performance.now() - doing.sinceMs > RECONFIG_CHECK_DELAY_MS;
        if (isStuck && problem.includes("unhealthy cluster") && change.removesFirst !== true) {
          printLine(
            "This cluster accepts no learner while a voter is down, so the unreachable voter that is leaving is removed first.",
          );
          change = { ...change, removesFirst: true };
        }
      }
      if (performance.now() - doing.sinceMs > doing.limitMs) {
        await this.#rollBack(
          change,
          `"${doing.text}" did not finish in ${Math.round(doing.limitMs / 1000)} s: ${problem}`,
        );
      }
      await sleep(POLL_INTERVAL_MS);
    }
  }

  /** Rejects with {@link CommandFailure}, which says `why`, and what was taken back. */
  async #rollBack({ toAdd: comes, toRemove: goes }: Change, why: string): Promise<never> {
    const report = await this.fetchStatus().catch(() => null);
    const wasAddedByChange = ({ id, isLearner, peerUrls }: MemberState): boolean =>
      isLearner && !goes.includes(id) && comes.some((url) => peerUrls.includes(url));
    const lines = [why];
    for (const memberState of report === null ? [] : memberStatesIn(report).filter(wasAddedByChange)) {
      const problem = await this.#runStep({ kind: "remove", member: memberState }, report!);
      const learner = `the learner at ${memberState.peerUrls.join()}`;
      lines.push(problem === "" ? `${learner} was removed again` : `${learner} could not be removed again: ${problem}`);
    }
    throw new CommandFailure(lines.join("; "));
  }

  /** Resolves with what went wrong, or with "". Everything is asked of the leader, which alone can hand over. */
  async #runStep(step: Step, report: StatusReport): Promise<string> {
    const leader = report.members.find(({ id }) => id === leaderOf(report)?.id);
    const address = this.#addresses.get(leader?.endpoint ?? "") ?? this.#addresses.values().next().value!;
    const endpoint = new Endpoint(address, this.#connection.credentials, RPC_TIMEOUT_MS);
    const call = <Request extends object>(
      path: string,
      type: MessageType<Request>,
      answer: MessageType<object>,
      request: Init<Request>,
    ) => endpoint.call(`/etcdserverpb.${path}`, type, answer, request);
    try {
      if (step.kind === "add") {
        await call("Cluster/MemberAdd", MemberAddRequest, MemberAddResponse, {
          peerURLs: [step.peerUrl],
          isLearner: true,
        });
      } else if (step.kind === "promote") {
        await call("Cluster/MemberPromote", MemberPromoteRequest, MemberPromoteResponse, { ID: idOf(step.member) });
      } else if (step.kind === "remove") {
        await call("Cluster/MemberRemove", MemberRemoveRequest, MemberRemoveResponse, { ID: idOf(step.member) });
      } else if (step.kind === "hand-over") {
        await call("Maintenance/MoveLeader", MoveLeaderRequest, MoveLeaderResponse, { targetID: idOf(step.to) });
      }
      return "";
    } catch (error) {
      const { message } = error as Error;
      // Waiting does not mend these.
      if (/permission denied|user name is empty/.test(message)) {
        throw new CommandFailure(`${stepText(step)}: ${message}; this requires --user with the role root`, {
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

/** `gone`: client URLs that no voter has any more. */
function clientAdvice(gone: readonly string[], hasClientFiles: boolean): string {
  const advice = `Running clients of Quorate's library follow automatically. Replace ${gone.join()} in the settings of all clients before they restart.`;
  if (!hasClientFiles) return advice;
  return `${advice}\nClient files contain addresses too. To update one, on the machine of a voter:  ${ownCommand()} cluster certificates --renew FILE`;
}

/** Throws {@link CommandFailure}, which names the cause, unless most voters have answered. */
export function requireMajority(report: StatusReport): void {
  const memberStates = memberStatesIn(report);
  if (hasMajority(memberStates)) return;
  const { members } = report;
  if (isQuorumKnownLost(members)) {
    const rescue = `if they are permanently lost, "${ownCommand()} cluster rescue" recovers without them`;
    throw new CommandFailure(
      `${quorumText(memberStates)}, so no member can be added or removed: start those that are down; ${rescue}`,
    );
  }
  const silent = members.filter(({ kind }) => kind === "silent");
  const lines = [
    "nothing was changed, because this command cannot tell the state of most voters.",
    ...rejectionsIn(report),
    ...silent.map((each) => `${nameOf(each)} does not answer: ${each.problem}.`),
    ...(silent.length > 0 ? [inconclusiveAdvice(silent)] : []),
  ];
  if (
    hasOwnCa(members) &&
    members.some(({ kind, problem }) => kind === "refusing" && !problem?.endsWith(CLIENT_PORT_CLOSED))
  ) {
    lines.push("This command needs a member's certificates: run it as the member's user, with --data-dir DIR.");
  }
  throw new CommandFailure(lines.join("\n"));
}

/** A sentence or two about each member that runs, and with which the TLS handshake or the log-in has failed. */
function rejectionsIn({ members }: StatusReport): string[] {
  return members
    .filter(({ kind }) => kind === "refusing")
    .map((each) => `${nameOf(each)} runs, but cannot be asked: ${each.problem}. ${adviceFor(each.problem!)}.`);
}

export function memberStatesIn(report: StatusReport): MemberState[] {
  return memberStatesOf(report.later, report);
}

/** The members whose data differs from the others'. */
export function corruptIdsIn(report: StatusReport): string[] {
  return report.alarms.filter(({ type }) => type === "CORRUPT").map(({ memberId }) => memberId);
}

/** An invited machine takes these steps by itself, when it is there. Until then the command can be called again by the same names. */
function isDoneByJoiningMember(step: Step, { toAdd: comes }: Change): boolean {
  if (step.kind === "add") return true;
  return step.kind === "remove" && !step.member.isReachable && comes.some((url) => step.member.peerUrls.includes(url));
}

function idOf({ id }: MemberState): bigint {
  return BigInt(`0x${id}`);
}
