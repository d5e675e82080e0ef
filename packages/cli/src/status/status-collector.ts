/**
 * Collects the status of a cluster's members. It first queries every given endpoint for its status and member list. It
 * then queries every remaining member at its advertised addresses. Calls run concurrently, each with a timeout. An
 * unreachable endpoint is part of the result, not an error.
 *
 * The calls are Status, a serializable MemberList, and Quorate's own Report RPC. A member answers them locally, so they
 * also work without a quorum. Alarms are taken from Status, because listing alarms is a write in etcd.
 * They do not show that a member serves, so `cluster status` adds a linearizable test read at each voter.
 *
 * Information about observers comes from the members. An observer is queried directly only if it is among the given
 * endpoints. One such observer is then also asked for the status of members that this command cannot reach.
 */

import { areOtherHistories, ERRORS } from "@quorate/api";
import type { Member, MemberListResponse, StatusResponse } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import {
  type Alarm,
  corruptionIn,
  type Diagnosis,
  diagnose,
  entriesBehind,
  FAR_BEHIND_ENTRIES,
  FILES_GONE,
  type Finding,
  finding,
  inconclusiveAdvice,
  nameOf,
  OTHER_HISTORY_THERE,
  type SelfReport,
  withClosedClientPorts,
  withDisplaced,
} from "@quorate/health";
import { idText } from "@quorate/membership";
import type { Clock, Timers } from "@quorate/platform";
import type { Metadata } from "@quorate/rpc";
import {
  type Address,
  addressText,
  adviceFor,
  type Credentials,
  Endpoint,
  isTimeout,
  LOGIN_INCOMPLETE,
  parseAddress,
} from "../connection/endpoint-client.ts";
import { probeRelease, reportedRelease } from "./release-detection.ts";
import type { MemberStatus, StatusReport } from "./status-report.ts";
import { relayFindings, reportAt, withObservers, withUnfitMembers } from "./status-via-observer.ts";

export interface CollectedStatus {
  /** The cluster's status report; null if no endpoint could list the members. */
  readonly report: StatusReport | null;
  /** The given endpoints that did not respond, with their errors. */
  readonly unreachable: readonly { readonly endpoint: string; readonly problem: string }[];
  /** The user's endpoints that belong to another cluster. */
  readonly foreign: readonly string[];
  /** The user's endpoints that return a different member list than the list in `report`. */
  readonly differing: readonly string[];
  /** The auth token with which the members were listed, for reuse in the next poll. */
  readonly session?: Metadata | undefined;
  /** True if the endpoints are those of a client file, and nothing shows that no voter has joined since. Default: false. */
  readonly mayLackVoters?: boolean;
}

export interface CollectOptions {
  /** The endpoints to query first. Must not be empty. */
  readonly addresses: readonly Address[];
  readonly credentials: Credentials;
  /** The timeout of each call. */
  readonly timeoutMs: number;
  /** The delay before a member that seems to lag far behind is queried again. */
  readonly recheckDelayMs: number;
  /**
   * The auth token from an earlier poll. A login costs a Raft log entry and a password hash, which --watch should not
   * repeat at every poll.
   */
  readonly session?: Metadata | undefined;
  /**
   * If true, the status of unreachable members is fetched through an observer, provided that an observer is among the
   * endpoints, and that of members that refuse logins through another member.
   * This option is useless for commands that must then call those members directly. Default: false.
   */
  readonly relays?: boolean;
  /** If true, each voter has to serve a linearizable read. Default: false. */
  readonly testsReads?: boolean;
  /** Times the calls. Default: the machine's clock. */
  readonly time?: Clock & Timers;
}

/** One of the user's endpoints, with its responses. */
interface EndpointResult {
  readonly endpoint: Endpoint;
  readonly status: StatusResponse | null;
  readonly members: MemberListResponse | null;
  readonly problem: string | null;
}

export async function collectStatus(options: CollectOptions): Promise<CollectedStatus> {
  const seen = await collectOnce(options);
  const problems = [...seen.unreachable, ...(seen.report?.members ?? [])].map(({ problem }) => problem ?? "");
  const hasTokenExpired = options.session !== undefined && problems.some((problem) => TOKEN_EXPIRED.test(problem));
  return hasTokenExpired ? collectOnce({ ...options, session: undefined }) : seen;
}

const TOKEN_EXPIRED = /invalid auth token|revision of auth store is old/;

async function collectOnce(options: CollectOptions): Promise<CollectedStatus> {
  const session = options.session === undefined ? null : Promise.resolve(options.session);
  const open: Endpoint[] = [];
  const connect = (address: Address, like?: Endpoint): Endpoint => {
    const endpoint = new Endpoint(
      address,
      options.credentials,
      options.timeoutMs,
      like?.session() ?? session,
      options.time,
    );
    open.push(endpoint);
    return endpoint;
  };
  try {
    const results = await Promise.all(options.addresses.map((address) => queryEndpoint(connect(address))));
    const silent = results
      .filter((result) => result.problem !== null)
      .map(({ endpoint, problem }) => ({ endpoint: endpoint.text, problem: problem! }));
    const best = mostUpToDate(results);
    if (best === undefined) return { report: null, unreachable: silent, foreign: [], differing: [] };
    const own = results.filter((result) => isSameCluster(result, best));
    const [memberResults, observers] = await Promise.all([
      Promise.all(
        best.members!.members.map((member) =>
          queryMember(member, best, results, (address) => connect(address, best.endpoint))
            .then(withReport)
            .then((result) => (options.testsReads ? withTestRead(result) : result)),
        ),
      ),
      observersAmong(own, best.members!.members),
    ]);
    const answered = await reportOf(best, memberResults, options.recheckDelayMs);
    const direct = options.relays ? await withUnfitMembers(answered, best.endpoint) : answered;
    const observerEndpoints = memberResults.flatMap(({ response, own }) =>
      own?.isObserver && "at" in response ? response.at : [],
    );
    const relay = options.relays ? (observers[0]?.endpoint ?? observerEndpoints[0]) : undefined;
    const askedObservers = observers.map(({ report }) => report);
    const differs = (result: EndpointResult): boolean =>
      result.members !== null &&
      idsOf(result) !== idsOf(best) &&
      !observers.some(({ endpoint }) => endpoint === result.endpoint);
    return {
      report: await withObservers(direct, askedObservers, relay),
      session: await best.endpoint.session().catch(() => undefined),
      unreachable: silent,
      foreign: results.filter((result) => clusterIdOf(result) !== null && !own.includes(result)).map(textOf),
      differing: own.filter(differs).map(textOf),
    };
  } finally {
    for (const endpoint of open) endpoint.close();
  }
}

async function queryEndpoint(endpoint: Endpoint): Promise<EndpointResult> {
  const [status, members] = await Promise.allSettled([statusOf(endpoint), endpoint.call(methods.memberList, {})]);
  return {
    endpoint,
    status: status.status === "fulfilled" ? status.value : null,
    // A learner serves only Status, and rejects MemberList.
    members: members.status === "fulfilled" ? members.value : null,
    problem: status.status === "rejected" ? (await endpoint.explain(status.reason as Error)).message : null,
  };
}

/**
 * Returns the result of the member that has applied the most Raft entries, because the other members may not know the
 * latest membership change.
 */
function mostUpToDate(results: readonly EndpointResult[]): EndpointResult | undefined {
  return results
    .filter((result) => result.members !== null)
    .sort((a, b) => (b.status?.raftAppliedIndex ?? 0) - (a.status?.raftAppliedIndex ?? 0))[0];
}

/**
 * The result of querying one member from the member list. It holds either the member's Status response and the endpoint
 * that returned the response, or an error message.
 */
interface MemberResult {
  readonly member: Member;
  readonly response: { readonly at: Endpoint; readonly status: StatusResponse } | { readonly problem: string };
  /** The member's detailed report on its own state, from the Report RPC. Only Quorate has that RPC. */
  readonly own?: SelfReport;
  readonly release?: string;
  /** The error of the Report RPC, if that has failed or timed out. */
  readonly reportProblem?: string;
  /** The error of the test read. */
  readonly readProblem?: string;
  /** True if the member gave no status, and refused a login because it is unfit. */
  readonly hasRedirected?: boolean;
}

/**
 * Adds the outcome of a linearizable read, which needs the leader, a quorum and this member's own progress. It reads the
 * member list, because that takes no permission for any key. A member that reports trouble itself is not waited for.
 */
async function withTestRead(result: MemberResult): Promise<MemberResult> {
  if (!("at" in result.response) || result.reportProblem !== undefined) return result;

  const { at, status } = result.response;
  const { verdict = "fit" } = result.own?.fitness ?? {};
  if (status.isLearner || status.leader === 0n || verdict !== "fit") return result;

  const read = (): Promise<string | null> =>
    at.call(methods.memberList, { linearizable: true }).then(
      () => null,
      (error: Error) => error.message,
    );
  const first = await read();
  const readProblem = first === ERRORS.LeaderChanged.message ? await read() : first;
  return readProblem === null ? result : { ...result, readProblem };
}

/**
 * Adds the member's release and its response to Quorate's Report RPC. If that RPC is unimplemented or denied, the
 * diagnosis relies on the Status RPC alone, and says so. A timeout is a problem, and so is any other failure of a member
 * that is known to have the RPC.
 */
async function withReport(result: MemberResult): Promise<MemberResult> {
  if (!("at" in result.response)) return result;
  const { at, status } = result.response;
  if (status.errors.includes(FILES_GONE)) return { member: result.member, response: { problem: FILES_GONE } };
  const own = await reportAt<SelfReport>(at, false).catch((error: Error) => error);
  if (own instanceof Error) {
    if (isTimeout(own)) return { ...result, reportProblem: own.message };

    const release = await probeRelease(at, status.version);
    const isDenied = adviceFor(own.message) !== undefined;
    const owesReport = release === "Quorate" && !isDenied;
    return owesReport ? { ...result, release, reportProblem: own.message } : { ...result, release };
  }

  // Behind a load balancer, the report may come from another member.
  if (own.id !== idText(result.member.ID)) return { ...result, release: await probeRelease(at, status.version) };
  return { ...result, own, release: reportedRelease({ report: own, etcdVersion: null }) };
}

/**
 * Returns the observers among the given endpoints. An endpoint that responds but is not in the member list is an
 * observer or a removed member.
 */
async function observersAmong(
  results: readonly EndpointResult[],
  members: readonly Member[],
): Promise<{ readonly endpoint: Endpoint; readonly report: SelfReport }[]> {
  const unlisted = results.filter(
    ({ status }) => status !== null && members.every(({ ID }) => ID !== status.header?.memberId),
  );
  // An endpoint without a report is not listed as an observer, and nothing is claimed about it.
  const reports = await Promise.all(
    unlisted.map(({ endpoint }) => reportAt<SelfReport>(endpoint, false).catch(() => null)),
  );
  return reports.flatMap((report, i) =>
    report?.upstream === undefined ? [] : { endpoint: unlisted[i]!.endpoint, report },
  );
}

/**
 * Returns the member's status: from a given endpoint if the member responded there, or else from its advertised
 * addresses.
 */
async function queryMember(
  member: Member,
  best: EndpointResult,
  results: readonly EndpointResult[],
  connect: (address: Address) => Endpoint,
): Promise<MemberResult> {
  // With etcd's flags a member's ID is derived from its peer URL, so a member of another cluster at the same address
  // may have the same ID.
  const known = results.find((result) => result.status?.header?.memberId === member.ID && isSameCluster(result, best));
  if (known !== undefined) return { member, response: { at: known.endpoint, status: known.status! } };
  if (member.clientURLs.length === 0) return { member, response: { problem: "it has never started" } };
  const problems: string[] = [];
  const tried: Endpoint[] = [];
  const tries = member.clientURLs.map(async (url): Promise<MemberResult> => {
    try {
      const address = parseAddress(url, false);
      // This address was among the user's endpoints and did not respond. Do not wait for its timeout a second time.
      const silent = results.find(({ endpoint, status }) => status === null && endpoint.text === addressText(address));
      const at = silent?.endpoint ?? connect(address);
      tried.push(at);
      if (silent !== undefined) throw new Error(silent.problem!);

      const status = await statusOf(at).catch(async (error: Error) => {
        throw await at.explain(error);
      });
      const answered = status.header?.memberId ?? 0n;
      if (answered !== member.ID) throw new Error(`${url} is answered by member ${idText(answered)}`);
      if (status.header?.clusterId !== clusterIdOf(best))
        throw new Error(`${url} is answered by a member of another cluster`);
      if (areOtherHistories(at.history, best.endpoint.history)) throw new Error(OTHER_HISTORY_THERE);
      return { member, response: { at, status } };
    } catch (error) {
      problems.push((error as Error).message);
      throw error;
    }
  });
  return Promise.any(tries).catch(() => ({
    member,
    response: { problem: problems.join("; ") },
    hasRedirected: tried.some((each) => each.hasRedirected),
  }));
}

/**
 * Builds the status report. A member that seems to lag far behind is queried once more. The lag might be only apparent,
 * because in a busy cluster the Raft indexes in any two responses differ.
 */
async function reportOf(
  best: EndpointResult,
  memberResults: readonly MemberResult[],
  recheckDelayMs: number,
): Promise<StatusReport> {
  const { clusterId = 0n, memberId = 0n } = best.members!.header ?? {};
  const statuses = memberResults.flatMap(({ response }) => ("status" in response ? [response.status] : []));
  const report = {
    clusterId: idText(clusterId),
    askedId: idText(memberId),
    revision: Math.max(0, ...statuses.map(({ header }) => header?.revision ?? 0)),
    members: membersIn(memberResults).sort(byName),
    alarms: alarmsOf(statuses),
  };
  const isLagging = ({ member }: MemberResult): boolean => {
    const reported = report.members.find(({ id }) => id === idText(member.ID))!;
    return (entriesBehind(reported, report) ?? 0) >= FAR_BEHIND_ENTRIES;
  };
  if (!memberResults.some(isLagging)) return { ...report, later: report };
  await new Promise((resolve) => setTimeout(resolve, recheckDelayMs));
  const again = memberResults.map(async (each) => {
    if (!("at" in each.response) || !isLagging(each)) return each;
    const { at, status } = each.response;
    return { ...each, response: { at, status: await statusOf(at).catch(() => status) } };
  });
  return { ...report, later: { ...report, members: membersIn(await Promise.all(again)) } };
}

/**
 * Converts the query results to member statuses. If the call to a member has failed, the other members' reports help to
 * determine why. For example, the member may be running behind a closed client port, or another cluster may respond at
 * its address.
 */
function membersIn(memberResults: readonly MemberResult[]): MemberStatus[] {
  return [...withDisplaced(withClosedClientPorts(memberResults.map(memberOf)))];
}

function memberOf({ member, response, own, release = "", reportProblem, ...evidence }: MemberResult): MemberStatus {
  const { ID, name, isLearner, peerURLs, clientURLs } = member;
  const listed = { id: idText(ID), name, isLearner, peerUrls: peerURLs, clientUrls: clientURLs };
  const known = { ...listed, ...evidence, release, etcdVersion: null, roundTripMs: null };
  if ("problem" in response) {
    const { problem } = response;
    const kind = adviceFor(problem) === undefined ? "silent" : "refusing";
    const endpoint = (clientURLs[0] ?? peerURLs[0] ?? "").replace(/^https?:\/\//, "");
    return { ...known, kind, report: null, problem, endpoint, errors: [], apiVersion: null, isStatusOnly: false };
  }
  const { at, status } = response;
  const report = { id: listed.id, ...(own ?? fallbackReportOf(status, at)), ...statusFieldsOf(status) };
  const reported = {
    endpoint: at.text,
    errors: status.errors,
    apiVersion: status.version,
    isStatusOnly: own === undefined && reportProblem === undefined,
    ...(reportProblem === undefined ? {} : { reportProblem }),
  };
  return { ...known, ...reported, kind: "reported", report, problem: null };
}

type FallbackFields = Pick<SelfReport, "certificates" | "followers" | "isDefragmenting" | "version">;

/**
 * Returns substitute values for a member that lacks Quorate's Report RPC, such as an etcd member. The certificate's
 * expiry is taken from the TLS handshake.
 */
function fallbackReportOf({ version }: StatusResponse, { certificateUntilMs: untilMs }: Endpoint): FallbackFields {
  return {
    version: `etcd ${version}`,
    isDefragmenting: false,
    certificates: untilMs === null ? [] : [{ shownTo: "clients", untilMs }],
    followers: [],
  };
}

/**
 * Returns the fields that always come from the Status response, so that they mean the same for Quorate and for etcd.
 */
function statusFieldsOf(status: StatusResponse): Omit<SelfReport, keyof FallbackFields | "id"> {
  const damage = corruptionIn(status.errors.join("\n"));
  return {
    leader: status.leader === 0n ? null : idText(status.leader),
    term: status.raftTerm,
    committedIndex: status.raftIndex,
    appliedIndex: status.raftAppliedIndex,
    isLearner: status.isLearner,
    ...(status.header === undefined ? {} : { revision: status.header.revision }),
    databaseBytes: status.dbSize,
    databaseBytesInUse: status.dbSizeInUse,
    quotaBytes: status.dbSizeQuota,
    ...(damage === undefined ? {} : { damage }),
  };
}

/** Returns the distinct alarms. Every member lists the alarms of all members, so each appears several times. */
function alarmsOf(statuses: readonly StatusResponse[]): readonly Alarm[] {
  const alarms = new Map<string, Alarm>();
  for (const error of statuses.flatMap(({ errors }) => errors)) {
    // An alarm's error text in the Status response omits the member ID if the ID is 0.
    const [, id = "0", type] = /(?:memberID:\s*(\d+)\s+)?alarm:\s*(\w+)/.exec(error) ?? [];
    if (type !== undefined) alarms.set(`${id} ${type}`, { memberId: idText(BigInt(id)), type });
  }
  return [...alarms.values()];
}

/**
 * Returns the findings (diagnosed health problems) about the cluster and about the given endpoints. `local` are
 * additional findings about files on this machine.
 */
export function diagnoseStatus(seen: CollectedStatus, nowMs: number, local: readonly Finding[] = []): Diagnosis {
  const { report } = seen;
  if (report === null) {
    const isExplained = local.some(({ severity }) => severity === "down");
    const unanswered = noResponseFinding(seen);
    const findings = [isExplained ? { ...unanswered, advice: "", brief: undefined } : unanswered, ...local];
    const quorum = { voters: 0, needed: 0, reachable: 0, survives: 0 };
    // The members' peer ports may have shown what the endpoints could not.
    const health = findings.some(({ severity }) => severity === "down") ? "down" : "unknown";
    return { health, findings, quorum, leadership: "" };
  }
  const members = report.later.members.map((member) => {
    const advice = adviceFor(member.problem ?? "");
    return advice === undefined ? member : { ...member, problem: `${member.problem}. ${advice}` };
  });
  const others = [...endpointFindings(seen, report), ...relayFindings(report), ...local];
  const hasRechecked = report.later.members !== report.members;
  const diagnosis = diagnose(
    { ...report.later, members },
    nowMs,
    hasRechecked ? { earlier: report, others } : { others },
  );
  return { ...diagnosis, findings: diagnosis.findings.map(withAdviceBelowTitle) };
}

/** In the short form, moves the advice that was appended to a member's connection error out of the title. */
function withAdviceBelowTitle(found: Finding): Finding {
  const appended = adviceFor(found.title);
  if (appended === undefined || !found.title.endsWith(`. ${appended}.`)) return found;
  const title = found.title.slice(0, -` ${appended}.`.length);
  // A finding with a command keeps its own advice, which says when to run that command.
  const ownAdvice = found.clusterCommand === undefined ? undefined : found.brief?.advice;
  return { ...found, brief: { title, advice: ownAdvice ?? `${appended}.` } };
}

/** Returns the finding for a local member's wait notice. A notice of several sentences already says what to do. */
export function waitingFinding(notice: string, severity: "degraded" | "down"): Finding {
  const ifLost = severity === "down" ? '; if most machines are lost for good, run "quorate cluster rescue"' : "";
  const advice = `${notice}.${notice.includes(". ") ? "" : ` It goes on by itself once that is resolved${ifLost}.`}`;
  return finding("waiting", `${notice}.`, {
    severity,
    brief: { title: "A local member seems to be waiting.", advice },
  });
}

function noResponseFinding({ unreachable: silent, mayLackVoters }: CollectedStatus): Finding {
  if (silent.length === 0) {
    const advice = "Only a learner answers like this: ask a voting member with --endpoints.";
    return finding("no-answer", "No endpoint returned the member list.", { severity: "down", advice });
  }
  const locations = silent.map(({ endpoint, problem }) => `${endpoint} (${problem})`).join(", ");
  const logins = silent.filter(({ problem }) => problem.startsWith(LOGIN_INCOMPLETE));
  const login = logins.find(({ problem }) => !problem.endsWith("no leader"));
  if (login !== undefined) {
    const title = `No endpoint has logged this client in, so the members and the quorum were not checked: ${locations}.`;
    return finding("not-admitted", title, { advice: `${adviceFor(login.problem)}.` });
  }
  // Unlike a timeout, this is the members' own word, and the same evidence as their status would give.
  if (logins.length > 0) {
    const title = `No endpoint has a leader, so nothing can be written: ${locations}.`;
    const advice =
      "A leader takes a majority of the members: start those that are down, and check that they reach each other. " +
      `A login needs a leader, but on a member's machine "quorate cluster status --data-dir DIR" names them without one.`;
    return finding("no-answer", title, { severity: "down", advice: `${advice} ${IF_LOST}`, brief: { advice } });
  }
  // A closed connection may mean that the endpoint expects TLS. That advice has the lowest priority, because a member
  // that is shutting down also closes connections.
  const plain = silent.some(({ problem }) => problem === "connection closed") ? PLAIN_ADVICE : undefined;
  const advice = silent.map(({ problem }) => adviceFor(problem)).find((each) => each !== undefined) ?? plain;
  if (advice !== undefined) {
    const title = `No endpoint accepts this client: ${locations}.`;
    return finding("not-admitted", title, { advice: `${advice}.` });
  }
  const title = `No endpoint answers: ${locations}.`;
  const isUnsure = silent.some(({ problem }) => problem.startsWith("no answer within"));
  if (mayLackVoters && !isUnsure) return finding("no-answer", title, { advice: ASK_LATER_MEMBERS });

  const members = silent.map(({ problem }) => ({ kind: "silent", problem }) as const);
  const first = isUnsure ? inconclusiveAdvice(members) : "Start the members, or correct --endpoints.";
  return finding("no-answer", title, { severity: isUnsure ? "unknown" : "down", advice: `${first} ${IF_LOST}` });
}

const IF_LOST =
  'If most members are lost for good, run "quorate cluster rescue" on the machine of one that is left; if all are, "quorate cluster restore BACKUP".';
const ASK_LATER_MEMBERS =
  "The client file lists no member that has joined since it was issued, and those may be serving. " +
  "Name one with --endpoints, or run this command on a member's machine.";
const PLAIN_ADVICE = "If it speaks TLS, begin the endpoint with https:// or give --cacert FILE";

function endpointFindings(
  { unreachable: silent, foreign, differing }: CollectedStatus,
  { members }: StatusReport,
): readonly Finding[] {
  return [
    // Do not report an unresponsive endpoint if it is a member's own address. That member is already reported as a
    // problem.
    ...silent
      .filter(({ endpoint }) => !members.some((member) => member.endpoint === endpoint))
      .map(({ endpoint, problem }) =>
        finding("silent-endpoint", `The endpoint ${endpoint} does not answer: ${problem}.`),
      ),
    ...members
      .filter(({ reportProblem }) => reportProblem !== undefined)
      .map((member) => {
        const title = `The disks, memory and peers of ${nameOf(member)} were not checked: ${member.reportProblem}.`;
        const advice = "Its machine may be busy: ask again.";
        return finding("no-answer", title, { severity: "degraded", advice, memberId: member.id });
      }),
    ...foreign.map((endpoint) => {
      const title = `The endpoint ${endpoint} belongs to another cluster; it is left out here.`;
      const effect = "A client that is given both would see two different data sets (split brain).";
      return finding("foreign-endpoint", title, { effect });
    }),
    ...differing.map((endpoint) => {
      const title = `The member at ${endpoint} has a different member list than the one above: it is lagging, or was removed.`;
      return finding("membership-differs", title, { advice: "Ask again. If it was removed, stop it." });
    }),
  ];
}

export function statusOf(endpoint: Endpoint): Promise<StatusResponse> {
  return endpoint.call(methods.status, {});
}

function clusterIdOf({ members, status }: EndpointResult): bigint | null {
  return members?.header?.clusterId ?? status?.header?.clusterId ?? null;
}

function isSameCluster(one: EndpointResult, other: EndpointResult): boolean {
  return clusterIdOf(one) === clusterIdOf(other) && !areOtherHistories(one.endpoint.history, other.endpoint.history);
}

function idsOf({ members }: EndpointResult): string {
  return members!.members
    .map(({ ID }) => ID.toString(16))
    .sort()
    .join();
}

function textOf({ endpoint }: EndpointResult): string {
  return endpoint.text;
}

function byName(a: MemberStatus, b: MemberStatus): number {
  return a.name.localeCompare(b.name, "en", { numeric: true }) || (a.id < b.id ? -1 : 1);
}
