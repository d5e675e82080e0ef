import assert from "node:assert/strict";
import { type AddressInfo, createServer } from "node:net";
import { mock, type TestContext, test } from "node:test";
import {
  AuthenticateResponse,
  type Init,
  type Member,
  MemberListRequest,
  MemberListResponse,
  ReportResponse,
  StatusResponse,
} from "@quorate/api/messages";
import { entriesBehind } from "@quorate/health";
import { ClientTls } from "@quorate/host/tls/client-tls";
import { ManualTime, until } from "@quorate/platform/testing";
import { type Method, RpcClient, RpcServer, StatusCode } from "@quorate/rpc";
import { LOGIN_INCOMPLETE, parseAddress } from "../connection/endpoint-client.ts";
import { type CollectedStatus, type CollectOptions, collectStatus, diagnoseStatus } from "./status-collector.ts";

const NO_FILES = { certFile: null, keyFile: null, caFile: null };
const CREDENTIALS = { tls: new ClientTls({ ...NO_FILES, checksServer: true, wallMs: Date.now }), user: undefined };
const CLUSTER_ID = 7n;
/** It never advances, so that each timeout is the client's. */
const serverTime = new ManualTime();
/** The number of calls that the members have left unanswered since time last passed. */
let silentCallCount = 0;

/** The responses of a mock member. Each function is called again for every RPC; an undefined one rejects the RPC. */
interface Played {
  id: bigint;
  clusterId?: bigint;
  status?: (call: number) => Init<StatusResponse> | "silence";
  members?: () => readonly Init<Member>[];
  /** The response to the Report RPC. Default: that RPC is unimplemented. */
  report?: object;
  /** If set, calls must carry the last of these auth tokens, and each login appends a new one. */
  tokens?: string[];
  /** Decides each login, counted from 0: "silence", an error message, or undefined for success. Default: success. */
  login?: (call: number, requiresLeader: boolean) => string | undefined;
  /** Decides each linearizable read in the same way. */
  read?: (call: number) => string | undefined;
  /** The paths of further methods, which never respond. */
  silentMethods?: readonly string[];
  /** The paths of further methods, which always fail. */
  failingMethods?: readonly string[];
}

/** Starts a mock member that serves Status and MemberList as configured, and resolves with its port. */
async function play(t: TestContext, member: Played): Promise<number> {
  const header = { clusterId: member.clusterId ?? CLUSTER_ID, memberId: member.id };
  let statusCalls = 0;
  let loginCalls = 0;
  let readCalls = 0;
  const answering = (encode: () => Uint8Array | "silence" | undefined): Method & { kind: "unary" } => ({
    kind: "unary",
    handle(call) {
      if (member.login !== undefined && !call.metadata("token"))
        return call.fail(StatusCode.InvalidArgument, "etcdserver: user name is empty");
      if (member.tokens !== undefined && call.metadata("token") !== member.tokens.at(-1)) {
        return call.fail(StatusCode.Unauthenticated, "etcdserver: invalid auth token");
      }
      const answer = encode();
      if (answer === undefined) call.fail(StatusCode.Unavailable, "etcdserver: rpc not supported for learner");
      else if (answer === "silence") silentCallCount++;
      else call.respond(answer, 0, answer.length);
    },
  });
  const status = answering(() => {
    const given = member.status?.(statusCalls++);
    return given === undefined || given === "silence" ? given : StatusResponse.encode({ header, ...given });
  });
  const list = answering(() => member.members && MemberListResponse.encode({ header, members: member.members() }));
  const members: Method = {
    kind: "unary",
    handle(call, buffer, start, end) {
      const { linearizable } = MemberListRequest.decode(buffer, start, end);
      const failure = linearizable ? member.read?.(readCalls++) : undefined;
      if (failure === "silence") silentCallCount++;
      else if (failure !== undefined) call.fail(StatusCode.Unavailable, failure);
      else list.handle(call, buffer, start, end);
    },
  };
  const logIn: Method = {
    kind: "unary",
    handle(call) {
      const failure = member.login?.(loginCalls++, call.metadata("hasleader") === "true");
      if (failure === "silence") return void silentCallCount++;
      if (failure !== undefined) return call.fail(StatusCode.Unavailable, failure);
      member.tokens!.push(`t${member.tokens!.length}`);
      const answer = AuthenticateResponse.encode({ token: member.tokens!.at(-1)! });
      call.respond(answer, 0, answer.length);
    },
  };
  const report = answering(() => ReportResponse.encode({ json: JSON.stringify(member.report) }));
  const server = new RpcServer({
    methods: new Map([
      ["/etcdserverpb.Auth/Authenticate", logIn],
      ["/etcdserverpb.Maintenance/Status", status],
      ["/etcdserverpb.Cluster/MemberList", members],
      ...(member.report === undefined ? [] : [["/quorate.Diagnosis/Report", report] as const]),
      ...(member.silentMethods ?? []).map((path) => [path, answering(() => "silence")] as const),
      ...(member.failingMethods ?? []).map((path) => [path, answering(() => undefined)] as const),
    ]),
    clock: serverTime,
    timers: serverTime,
  });
  const listener = createServer((socket) => {
    t.after(() => socket.destroy());
    server.accept(socket);
  });
  t.after(() => listener.close());
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  return (listener.address() as AddressInfo).port;
}

/** Collects the status. Time passes only when every open call is one that its member leaves unanswered. */
async function ask(ports: readonly number[], options: Partial<CollectOptions> = {}): Promise<CollectedStatus> {
  const addresses = ports.map((port) => parseAddress(`127.0.0.1:${port}`, false));
  const time = new ManualTime();
  const unary = mock.method(RpcClient.prototype, "unary");
  const openCallCount = (): number =>
    [...new Set(unary.mock.calls.map((call) => call.this as RpcClient))].reduce((sum, each) => sum + each.callCount, 0);
  const all = { addresses, credentials: CREDENTIALS, timeoutMs: 1000, recheckDelayMs: 1, time, ...options };
  let isOver = false;
  const collected = collectStatus(all).finally(() => {
    isOver = true;
    unary.mock.restore();
  });
  while (!isOver) {
    await until("only silence is left", () => isOver || (silentCallCount > 0 && silentCallCount === openCallCount()));
    silentCallCount = 0;
    time.pass(1100);
  }
  return collected;
}

function listed(ID: bigint, port: number, rest: Init<Member> = {}): Init<Member> {
  return { ID, name: `m${ID}`, clientURLs: [`http://127.0.0.1:${port}`], ...rest };
}

test("one endpoint is enough to discover the other members", async (t) => {
  const second = await play(t, { id: 2n, status: () => ({ leader: 1n, raftIndex: 5, raftAppliedIndex: 5 }) });
  const members: Init<Member>[] = [listed(2n, second)];
  const first = await play(t, { id: 1n, status: () => ({ leader: 1n, raftIndex: 9 }), members: () => members });
  // This member advertises an unreachable address, but responds at the given endpoint.
  members.push(listed(1n, 1));
  const report = (await ask([first])).report!;
  assert.deepEqual(
    report.members.map((each) => [each.name, each.endpoint, entriesBehind(each, report)]),
    [
      ["m1", `127.0.0.1:${first}`, 9],
      ["m2", `127.0.0.1:${second}`, 4],
    ],
  );
  assert.equal(report.clusterId, CLUSTER_ID.toString(16));
});

test("the member list of the most up-to-date member is used, and endpoints with a different list are reported", async (t) => {
  const old = await play(t, { id: 1n, status: () => ({ raftAppliedIndex: 5 }), members: () => [listed(1n, 1)] });
  const members: Init<Member>[] = [listed(1n, old)];
  const recent = await play(t, { id: 2n, status: () => ({ raftAppliedIndex: 6 }), members: () => members });
  members.push(listed(2n, recent));
  const seen = await ask([old, recent]);
  assert.deepEqual(seen.differing, [`127.0.0.1:${old}`]);
  assert.equal(seen.report!.members.length, 2);
});

test("the next poll reuses the auth token, and logs in again when the token has expired", async (t) => {
  const [members, tokens]: [Init<Member>[], string[]] = [[], []];
  const port = await play(t, { id: 1n, status: () => ({ leader: 1n }), members: () => members, tokens });
  members.push(listed(1n, port));
  const credentials = { ...CREDENTIALS, user: { name: "u", password: "p" } };
  const { session } = await ask([port], { credentials });
  assert.deepEqual([(await ask([port], { credentials, session })).unreachable, tokens], [[], ["t0"]]);
  tokens.push("another");
  assert.deepEqual([(await ask([port], { credentials, session })).unreachable, tokens.length], [[], 3]);
});

test("an endpoint of another cluster is excluded and reported", async (t) => {
  const members: Init<Member>[] = [];
  const own = await play(t, { id: 1n, status: () => ({ raftAppliedIndex: 9 }), members: () => members });
  members.push(listed(1n, own));
  const other = await play(t, { id: 2n, clusterId: 8n, status: () => ({}), members: () => [listed(2n, 1)] });
  const seen = await ask([own, other]);
  assert.deepEqual(seen.foreign, [`127.0.0.1:${other}`]);
  assert.deepEqual(seen.differing, []);
  assert.equal(seen.report!.members.length, 1);
});

test("a member counts as lagging only if it has not caught up at the recheck", async (t) => {
  const slow = (later: number) => (call: number) => ({ leader: 1n, raftAppliedIndex: call === 0 ? 1000 : later });
  const stuck = await play(t, { id: 2n, status: slow(4999) });
  const busy = await play(t, { id: 3n, status: slow(5000) });
  const members = [listed(2n, stuck), listed(3n, busy)];
  const leader = await play(t, {
    id: 1n,
    status: () => ({ leader: 1n, raftIndex: 5000, raftAppliedIndex: 5000 }),
    members: () => members,
  });
  members.push(listed(1n, leader));
  const seen = await ask([leader]);
  const report = seen.report!;
  assert.deepEqual(
    report.members.map((each) => entriesBehind(each, report)),
    [0, 4000, 4000],
  );
  const titles = diagnoseStatus(seen, Date.now()).findings.map(({ title }) => title);
  assert.match(titles.join(" "), /^m2 was 4,000 entries behind [^.]*\. The cluster has no safety margin: without m2,/);
});

test("a member that times out is queried only once, and reported with the error", async (t) => {
  let calls = 0;
  const silent = await play(t, {
    id: 2n,
    status: () => {
      calls++;
      return "silence";
    },
  });
  const members = [listed(2n, silent)];
  const first = await play(t, { id: 1n, status: () => ({}), members: () => members });
  members.push(listed(1n, first));
  const seen = await ask([first, silent]);
  const [, member] = seen.report!.members;
  assert.deepEqual([member!.kind, member!.problem], ["silent", "no answer within 1 s"]);
  assert.deepEqual(seen.unreachable, [{ endpoint: `127.0.0.1:${silent}`, problem: "no answer within 1 s" }]);
  assert.equal(calls, 1);
});

test("a response from a different member at a member's address does not count as that member's", async (t) => {
  const members: Init<Member>[] = [];
  const first = await play(t, { id: 1n, status: () => ({}), members: () => members });
  const impostor = await play(t, { id: 9n, status: () => ({}) });
  members.push(listed(1n, first), listed(2n, impostor));
  const seen = await ask([first]);
  assert.match(seen.report!.members[1]!.problem!, /is answered by member 9/);
});

test("a member that never started is not queried, and a learner alone cannot provide the member list", async (t) => {
  const members: Init<Member>[] = [{ ID: 2n, peerURLs: ["http://127.0.0.1:1"] }];
  const first = await play(t, { id: 1n, status: () => ({}), members: () => members });
  members.push(listed(1n, first));
  const [added] = (await ask([first])).report!.members;
  assert.deepEqual([added!.kind, added!.endpoint], ["silent", "127.0.0.1:1"]);
  const learner = await play(t, { id: 3n, status: () => ({ isLearner: true }) });
  const seen = await ask([learner]);
  assert.deepEqual([seen.report, seen.unreachable], [null, []]);
  assert.match(diagnoseStatus(seen, Date.now()).findings[0]!.advice!, /learner/);
});

test("an alarm that every member reports counts once, and names the affected member", async (t) => {
  // Go's protobuf randomly prints one or two spaces, and omits an ID that is 0.
  const reported = (errors: readonly string[]) => () => ({ leader: 1n, errors });
  const members: Init<Member>[] = [];
  const first = await play(t, {
    id: 1n,
    status: reported(["memberID:2  alarm:NOSPACE ", "alarm:CORRUPT", "etcdserver: no leader"]),
    members: () => members,
  });
  const second = await play(t, { id: 2n, status: reported(["memberID:2 alarm:NOSPACE"]) });
  members.push(listed(1n, first), listed(2n, second));
  assert.deepEqual((await ask([first])).report!.alarms, [
    { memberId: "2", type: "NOSPACE" },
    { memberId: "0", type: "CORRUPT" },
  ]);
});

test("endpoints that are unreachable, belong to another cluster, or have a different member list produce findings", async (t) => {
  const members: Init<Member>[] = [];
  const first = await play(t, { id: 1n, status: () => ({ leader: 1n }), members: () => members });
  members.push(listed(1n, first), listed(2n, 2));
  const seen = await ask([first]);
  const { findings } = diagnoseStatus(
    {
      ...seen,
      // The second endpoint is m2's own address, so it is reported as m2 being unreachable.
      unreachable: [
        { endpoint: "other:1", problem: "x" },
        { endpoint: "127.0.0.1:2", problem: "x" },
      ],
      foreign: ["foreign:1"],
      differing: ["127.0.0.1:2"],
    },
    Date.now(),
  );
  assert.deepEqual(
    findings.map(({ kind }) => kind),
    ["no-quorum", "unreachable", "silent-endpoint", "foreign-endpoint", "membership-differs", "even-voters"],
  );
});

test("if no endpoint lists the members, the finding says whether they are down or reject the client, and what to do", () => {
  const cases: readonly (readonly [problem: string, health: string, advice: RegExp])[] = [
    ["connect ECONNREFUSED", "down", /^Start the members.* lost for good, run "quorate cluster rescue"/],
    ["no answer within 2 s", "unknown", /A timeout does not show.* lost for good, run "quorate cluster rescue"/],
    [`${LOGIN_INCOMPLETE}: no answer within 15 s`, "unknown", /may be busy/],
    ["etcdserver: user name is empty", "unknown", /--user NAME:PASSWORD/],
    ["etcdserver: authentication failed, invalid user ID or password", "unknown", /not known/],
    ["connection closed", "unknown", /https:/],
    ["tls: failed to verify certificate: x509: certificate signed by unknown authority", "unknown", /--cacert/],
    ["tls: failed to verify certificate: x509: certificate is valid for a.test, not b.test", "unknown", /must name/],
    [
      "x509: certificate has expired or is not yet valid: current time 2030 is before 2031",
      "unknown",
      /not yet valid: check the clock/,
    ],
    ["ssl/tls alert certificate required: SSL alert number 116", "unknown", /--cert FILE and --key/],
  ];
  for (const [problem, expected, expectedAdvice] of cases) {
    const silent = [{ endpoint: "a:1", problem }];
    const { health, findings } = diagnoseStatus(
      { report: null, unreachable: silent, foreign: [], differing: [] },
      Date.now(),
    );
    const { title, advice = "" } = findings[0]!;
    assert.equal(health, expected, problem);
    assert.match(title, /^No endpoint .*: a:1 \(/);
    assert.match(advice, expectedAdvice);
  }
});

test("without a self-report, a member is shown as etcd unless it offers the report service", async (t) => {
  const members: Init<Member>[] = [];
  const offered = [[], [], ["/quorate.Diagnosis/Report"]];
  const ports: number[] = [];
  for (const [i, failingMethods] of offered.entries()) {
    const status = () => ({ version: i === 0 ? "3.6.4" : "3.7.1" });
    ports.push(await play(t, { id: BigInt(i + 1), status, members: () => members, failingMethods }));
    members.push(listed(BigInt(i + 1), ports[i]!));
  }
  assert.deepEqual(
    (await ask(ports)).report!.members.map(({ release }) => release),
    ["etcd 3.6.4", "etcd 3.7.1", "Quorate"],
  );
});

const AS_ROOT = { credentials: { ...CREDENTIALS, user: { name: "root", password: "secret" } } };

/** Starts the only member of a cluster, and resolves with its port. */
async function playAlone(t: TestContext, more: Partial<Played>): Promise<number> {
  const port: number = await play(t, {
    id: 1n,
    status: () => ({ leader: 1n }),
    members: () => [listed(1n, port)],
    ...more,
  });
  return port;
}

test("a login that takes longer than a call may is waited for, once the member has shown that it runs", async (t) => {
  const port = await playAlone(t, { tokens: [], login: (call) => (call === 0 ? "silence" : undefined) });
  const seen = await ask([port], AS_ROOT);
  assert.equal(diagnoseStatus(seen, Date.now()).health, "healthy");
  assert.deepEqual(seen.session, [["token", "t0"]]);
});

test("a failed login leaves the health unknown, and is no reason to start, replace or rescue anything", async (t) => {
  const cases: readonly (readonly [NonNullable<Played["login"]>, RegExp])[] = [
    [() => "etcdserver: too many requests", /too many requests/],
    [() => "etcdserver: request timed out", /request timed out/],
  ];
  for (const [login, cause] of cases) {
    const seen = await ask([await playAlone(t, { tokens: [], login })], AS_ROOT);
    const { health, findings } = diagnoseStatus(seen, Date.now());
    assert.equal(health, "unknown");
    assert.match(findings[0]!.title, /the quorum were not checked/);
    assert.match(findings[0]!.title, cause);
    assert.doesNotMatch(JSON.stringify(findings), /down|rescue|replace|majority/);
  }
});

test("logins that fail for lack of a leader show a cluster that is down, unless another endpoint may have one", async (t) => {
  const leaderless = await playAlone(t, {
    tokens: [],
    login: (_, requiresLeader) => (requiresLeader ? "etcdserver: no leader" : "silence"),
  });
  const { health, findings } = diagnoseStatus(await ask([leaderless], AS_ROOT), Date.now());
  assert.equal(health, "down");
  assert.match(findings[0]!.advice!, /takes a majority of the members: start those that are down.* cluster rescue/);
  const busy = await playAlone(t, { tokens: [], login: () => "etcdserver: too many requests" });
  assert.equal(diagnoseStatus(await ask([leaderless, busy], AS_ROOT), Date.now()).health, "unknown");
});

test("members whose logins fail do not count as down beside one that reports", async (t) => {
  const members: Init<Member>[] = [];
  const ports: number[] = [];
  for (const id of [1n, 2n, 3n]) {
    const login = (): string | undefined => (id === 1n ? undefined : "etcdserver: too many requests");
    ports.push(await play(t, { id, status: () => ({ leader: 1n }), members: () => members, tokens: [], login }));
    members.push(listed(id, ports.at(-1)!));
  }
  const { health, findings } = diagnoseStatus(await ask(ports, AS_ROOT), Date.now());
  assert.equal(health, "unknown");
  assert.doesNotMatch(JSON.stringify(findings), /no-quorum|rescue|replace/);
});

test("a member whose report times out is not called well, nor taken for etcd", async (t) => {
  const seen = await ask([await playAlone(t, { silentMethods: ["/quorate.Diagnosis/Report"] })]);
  const { health, findings } = diagnoseStatus(seen, Date.now());
  assert.deepEqual([health, seen.report!.members[0]!.isStatusOnly], ["degraded", false]);
  assert.match(findings[0]!.title, /of m1 were not checked: no answer within 1 s/);
});

test("a member whose report fails is not called well", async (t) => {
  const seen = await ask([await playAlone(t, { failingMethods: ["/quorate.Diagnosis/Report"] })]);
  const { health, findings } = diagnoseStatus(seen, Date.now());
  assert.equal(health, "degraded");
  assert.match(findings[0]!.title, /of m1 were not checked: etcdserver: /);
});

test("voters that answer late are a lost quorum only if those that answer have no leader", async (t) => {
  for (const [leader, expected] of [
    [1n, "unknown"],
    [0n, "down"],
  ] as const) {
    const members: Init<Member>[] = [];
    const ports: number[] = [];
    for (const id of [1n, 2n, 3n]) {
      ports.push(await play(t, { id, status: () => (id === 1n ? { leader } : "silence"), members: () => members }));
      members.push(listed(id, ports.at(-1)!));
    }
    assert.equal(diagnoseStatus(await ask([ports[0]!]), Date.now()).health, expected);
  }
});

test("a member that reports its status but serves no read is not called well; a change of leader is no failure", async (t) => {
  const findingsWith = async (read: NonNullable<Played["read"]>): Promise<string[]> => {
    const seen = await ask([await playAlone(t, { read })], { testsReads: true });
    return diagnoseStatus(seen, Date.now()).findings.map(({ title }) => title);
  };
  assert.deepEqual(await findingsWith(() => "silence"), [
    "m1 does not serve promptly: a test read failed (no answer within 1 s).",
  ]);
  assert.deepEqual(await findingsWith((call) => (call === 0 ? "etcdserver: leader changed" : undefined)), []);
});

test("a member that refuses logins as unfit is named as such, whether it was given or discovered", async (t) => {
  const members: Init<Member>[] = [];
  const ports: number[] = [];
  for (const id of [1n, 2n, 3n]) {
    const unfit = id === 3n && { status: () => "silence" as const, login: () => "there is no connection available" };
    // Every member accepts the token that the first one will issue.
    const tokens = id === 1n ? [] : ["t0"];
    ports.push(await play(t, { id, status: () => ({ leader: 1n }), members: () => members, tokens, ...unfit }));
    members.push(listed(id, ports.at(-1)!));
  }
  for (const given of [ports.slice(0, 1), ports]) {
    const { findings } = diagnoseStatus(await ask(given, { ...AS_ROOT, relays: true }), Date.now());
    assert.deepEqual(
      findings.map(({ title }) => title),
      [
        "m3 does not serve promptly: it refuses logins.",
        "The cluster has no safety margin: without m3, 2 of 3 voting members keep up, and 2 are needed.",
      ],
    );
  }

  const alone = diagnoseStatus(await ask(ports.slice(2), AS_ROOT), Date.now());
  assert.equal(alone.health, "unknown");
  assert.match(alone.findings[0]!.advice!, /^Add another member to --endpoints/);
});

test("a member that seems to lag is rechecked even if it reports its fitness", async (t) => {
  const report = { id: "2", version: "1.3.0", followers: [], fitness: { verdict: "fit", lagMs: 0 } };
  const busy = await play(t, {
    id: 2n,
    report,
    status: (call) => ({ leader: 1n, raftAppliedIndex: call === 0 ? 1000 : 5000 }),
  });
  const members = [listed(2n, busy)];
  const leader = await play(t, {
    id: 1n,
    status: () => ({ leader: 1n, raftIndex: 5000, raftAppliedIndex: 5000 }),
    members: () => members,
  });
  members.push(listed(1n, leader));

  const { later } = (await ask([leader])).report!;
  const rechecked = later.members.find(({ id }) => id === "2")!;
  assert.partialDeepStrictEqual(rechecked.report, { appliedIndex: 5000, fitness: report.fitness });
});
