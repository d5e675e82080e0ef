import assert from "node:assert/strict";
import { test } from "node:test";
import type { ErrorKind } from "@quorate/api";
import { RpcError, StatusCode } from "@quorate/rpc";
import {
  AccessError,
  ClosedError,
  LimitError,
  TimeoutError,
  UnavailableError,
  UnknownOutcomeError,
} from "../errors.ts";
import { type Answer, FakeMember, FakePlatform } from "../testing/fake-members.ts";
import { Cluster } from "./cluster.ts";
import type { IssuedToken, User } from "./credentials.ts";
import { readEndpoints } from "./endpoints.ts";
import { leaseLeases, type Method, put, range, rangeStream, status } from "./rpc-methods.ts";
import type { CallLimits } from "./unary-call.ts";

const [A, B, C] = ["http://a:2379", "http://b:2379", "http://c:2379"] as const;

interface Options {
  readonly urls?: readonly string[];
  readonly user?: User | IssuedToken;
  readonly discovers?: boolean;
  readonly takesAny?: boolean;
  readonly requestBytesMax?: number;
  readonly answerBytesMax?: number;
  readonly refusedMs?: number;
}

/** Creates a client, and a fake member at each URL. */
function setUp({ urls = [A, B, C], user, discovers = false, ...others }: Options = {}) {
  const platform = new FakePlatform();
  const members = urls.map((url) => new FakeMember(platform, url));
  const endpoints = readEndpoints(urls);
  const cluster = new Cluster(platform, { ...others, endpoints, user: user ?? null, discovers, timeoutMs: 10_000 });
  return { platform, members, cluster, first: members[0]! };
}

/** The result of a call so far. */
interface Outcome {
  value?: object;
  error?: unknown;
  /** The time from the call until it settled. */
  afterMs?: number;
}

function call(
  { platform, cluster }: { platform: FakePlatform; cluster: Cluster },
  method: Method<object, object> = put,
  limits?: CallLimits,
): Outcome {
  const outcome: Outcome = {};
  const beganMs = platform.nowMs;
  cluster.call(method, {}, limits).then(
    (value) => Object.assign(outcome, { value, afterMs: platform.nowMs - beganMs }),
    (error: unknown) => Object.assign(outcome, { error, afterMs: platform.nowMs - beganMs }),
  );
  return outcome;
}

/** Makes a first call, and returns the member that the client chose. */
async function serving(setup: ReturnType<typeof setUp>): Promise<FakeMember> {
  const outcome = call(setup);
  await setup.platform.passes(2000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
  return setup.members.find(({ calls }) => calls.includes("Put"))!;
}

test("the selected member serves all calls, and the others get none", async () => {
  const setup = setUp();
  const member = await serving(setup);
  for (let i = 0; i < 3; i++) call(setup);
  await setup.platform.passes(1000);
  assert.equal(member.calls.filter((name) => name === "Put").length, 4);
  assert.equal(setup.platform.dials.length, 1);
});

const overLimit = (name: string): RpcError =>
  new RpcError(StatusCode.ResourceExhausted, `etcdserver: over the ${name} limit of user ann`);

test("a write that is over a limit fails at once, with a known outcome, and goes to no other member", async () => {
  for (const limit of ["storage", "requests", "leases"]) {
    const setup = setUp();
    (await serving(setup)).answers.set("Put", overLimit(limit));
    const outcome = call(setup);
    await setup.platform.passes(1000);

    const { error, afterMs } = outcome;
    assert(error instanceof LimitError);
    assert.deepEqual([error.limit, error.retryable, afterMs], [limit, limit === "requests", 0]);
    assert.equal(setup.platform.dials.length, 1);
  }
});

test("a client that connects while its user is over the limit of requests waits for the member", async () => {
  const setup = setUp({ urls: [A] });
  let refusalCount = 3;
  setup.first.answers.set("AuthStatus", () => (refusalCount-- > 0 ? overLimit("requests") : {}));
  await serving(setup);
  assert.equal(setup.platform.dials.length, 1);
});

test("a call fails over immediately when the current member has exited", async () => {
  const setup = setUp();
  await (await serving(setup)).kill();
  const outcome = call(setup);
  await setup.platform.settles();
  assert.equal(outcome.afterMs, 0);
});

test("writes rejected by a draining member are applied by another, and none has an unknown outcome", async () => {
  const setup = setUp();
  const member = await serving(setup);
  member.answers.set("Range", "nothing");
  call(setup, range);
  await setup.platform.settles();
  const before = call(setup);
  member.drain();
  const meanwhile = call(setup);
  await setup.platform.passes(10);
  const after = call(setup);
  await setup.platform.passes(2000);
  for (const { value, error } of [before, meanwhile, after]) assert(value !== undefined, String(error));
});

test("a dead host among the endpoints delays a call by at most 250 ms", async () => {
  const setup = setUp({ urls: [A, B] });
  const other = await serving(setup);
  const [left] = setup.members.filter((member) => member !== other);
  left!.isPaused = true;
  await other.kill();
  const third = new FakeMember(setup.platform, other.url);
  await setup.platform.settles();
  const outcome = call(setup);
  await setup.platform.passes(250);
  assert.ok(outcome.value !== undefined);
  assert.equal(third.calls.at(-1), "Put");
});

test("a member without a leader is not used until it has one", async () => {
  const setup = setUp({ urls: [A] });
  setup.first.answers.set("AuthStatus", "NoLeader");
  const outcome = call(setup);
  await setup.platform.passes(3000);
  assert.deepEqual(outcome, {});
  assert.equal(setup.platform.dials.length, 1, "one connection suffices to wait for it");
  setup.first.answers.clear();
  await setup.platform.passes(100);
  assert.ok(outcome.value !== undefined);
});

test("with takesAny, a member without a leader serves local calls, and those marked mayLackLeader", async () => {
  const setup = setUp({ urls: [A], takesAny: true });
  setup.first.answers.set("AuthStatus", "NoLeader").set("Put", "NoLeader");
  setup.first.answers.set("LeaseLeases", (_, needsLeader) => (needsLeader ? "NoLeader" : {}));
  const [itself, all, leases] = [call(setup, status), call(setup), call(setup, leaseLeases, { mayLackLeader: true })];
  await setup.platform.passes(1000);
  assert.ok(itself.value !== undefined, String(itself.error));
  assert.ok(leases.value !== undefined, String(leases.error));
  const late = call(setup, put, { timeoutMs: 500 });
  await setup.platform.passes(500);
  assert.match(String(late.error), /no leader/);
  assert.deepEqual(all, {});
  setup.first.answers.clear();
  await setup.platform.passes(8500);
  assert.ok(all.value !== undefined, String(all.error));
});

test("with takesAny, a member that accepts the connection but never responds is not selected", async () => {
  const setup = setUp({ urls: [A], takesAny: true });
  setup.first.isPaused = true;
  const outcome = call(setup, status);
  await setup.platform.passes(9000);
  assert.match(setup.cluster.problem!, /a:2379: does not answer/);
  setup.first.isPaused = false;
  await setup.platform.passes(1000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("with takesAny, a call that all endpoints reject as learners fails immediately", async () => {
  const setup = setUp({ urls: [A, B], takesAny: true });
  for (const { answers } of setup.members) answers.set("AuthStatus", "NotSupportedForLearner");
  for (const { answers } of setup.members) answers.set("Put", "NotSupportedForLearner");
  const [itself, all] = [call(setup, status), call(setup)];
  await setup.platform.passes(1000);
  assert.ok(itself.value !== undefined, String(itself.error));
  assert.match(String(all.error), /not supported for learner/);
});

test("an oversized request is not sent, and an oversized response fails its call", async () => {
  const setup = setUp({ urls: [A], requestBytesMax: 5, answerBytesMax: 10 });
  const sent = setup.cluster.call(put, { key: Buffer.from("long") });
  await assert.rejects(sent, { message: "trying to send message larger than max (6 vs. 5)" });
  assert.deepEqual(setup.first.calls, []);
  setup.first.answers.set("Put", { prevKv: { key: Buffer.from("0123456789") } });
  const outcome = call(setup);
  await setup.platform.passes(1000);
  assert.match(String(outcome.error), /received message larger than max \(\d\d vs\. 10\)/);
});

test("a readiness probe that was lost with the old leader is resent", async () => {
  const setup = setUp({ urls: [A] });
  setup.first.answers.set("AuthStatus", "nothing");
  const outcome = call(setup);
  await setup.platform.settles();
  setup.first.answers.clear();
  await setup.platform.passes(500);
  assert.ok(outcome.value !== undefined);
});

test("the client fails over from a member that loses its leader, without closing its streams", async () => {
  const setup = setUp();
  const member = await serving(setup);
  member.answers.set("Put", "NoLeader").set("Range", "nothing").set("LeaseLeases", "nothing");
  const slow = call(setup, leaseLeases);
  const read = call(setup, range);
  await setup.platform.settles();
  const outcome = call(setup);
  await setup.platform.passes(2000);
  assert.ok(outcome.value !== undefined);
  assert.ok(read.value !== undefined, "a pending read of keys moves with the client");
  assert.equal(member.connectionCount, 1);
  assert.deepEqual(slow, {});
  await setup.platform.passes(9000);
  assert.ok(slow.error instanceof TimeoutError);
  assert.equal(member.connectionCount, 0, "its connection is closed after the last call");
});

test("an unresponsive member is detected in seconds: reads fail over, and writes have an unknown outcome", async () => {
  const setup = setUp();
  const member = await serving(setup);
  member.isPaused = true;
  const [read, write] = [call(setup, range), call(setup)];
  await setup.platform.passes(5000);
  assert.ok(read.value !== undefined, String(read.error));
  assert.ok(write.error instanceof UnknownOutcomeError, String(write.error));
  assert.match(write.error.message, /stopped answering/);
});

test("a pause of the client's process during a health check does not fail the pending calls", async () => {
  const setup = setUp({ urls: [A] });
  const member = await serving(setup);
  member.answers.set("Range", "nothing");
  const outcome = call(setup, range, { timeoutMs: 60_000 });
  await setup.platform.passes(500);
  // The member's machine stands still too, so the health check arrives only after the pause.
  member.tripMs = 2500;
  await setup.platform.passes(1600);
  member.tripMs = 0;
  setup.platform.nowMs += 2000;
  await setup.platform.passes(5000);
  assert.deepEqual([outcome, setup.platform.dials.length], [{}, 1]);
});

test("a write that was lost with the leader fails once the next leader has committed a later request", async () => {
  const setup = setUp({ urls: [A] });
  const member = await serving(setup);
  member.answers.set("Put", "nothing").set("AuthStatus", "nothing");
  const outcome = call(setup);
  await setup.platform.passes(3000);
  assert.deepEqual(outcome, {}, "there may be no leader yet, who could answer it");
  member.answers.clear();
  await setup.platform.passes(1000);
  assert.ok(outcome.error instanceof UnknownOutcomeError, String(outcome.error));
});

test("a slow write is not taken for lost while its large response arrives after that of a later request", async () => {
  const setup = setUp({ urls: [A] });
  const member = await serving(setup);
  member.answers.set("Put", { prevKv: { value: new Uint8Array(20_000_000) } });
  member.serviceMs = 900;
  member.tripMs = 400;
  const outcome = call(setup, put, { timeoutMs: 60_000 });
  await setup.platform.passes(1000);

  member.serviceMs = 0;
  await setup.platform.passes(30_000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("the client waits for a slow response if the member is alive", async () => {
  const setup = setUp({ urls: [A] });
  const member = await serving(setup);
  member.answers.set("Range", "nothing");
  const outcome = call(setup, range, { timeoutMs: 60_000 });
  await setup.platform.passes(59_000);
  assert.deepEqual(outcome, {});
});

test("a client recovers after an outage of any length", async () => {
  const setup = setUp();
  for (const member of setup.members) await member.kill();
  for (let hour = 0; hour < 3; hour++) {
    const outcome = call(setup);
    await setup.platform.passes(3_600_000);
    assert.ok(outcome.error instanceof UnavailableError);
    assert.equal(outcome.afterMs, 10_000);
  }
  const waiting = call(setup);
  await setup.platform.passes(5000);
  setup.members[1]!.isUp = true;
  await setup.platform.passes(1000);
  assert.ok(waiting.value !== undefined);
});

test("a call without a timeout fails fast if nothing listens, and reports each endpoint's reason", async () => {
  const setup = setUp({ urls: [A, B], refusedMs: 2000 });
  for (const member of setup.members) await member.kill();
  const [first, patient] = [call(setup), call(setup, put, { timeoutMs: 9000 })];
  await setup.platform.passes(3000);
  assert.ok(first.error instanceof UnavailableError && first.error.retryable, String(first.error));
  for (const url of [A, B]) assert.ok(first.error.message.includes(`${url}: nothing listens there`));
  assert.ok(first.afterMs! >= 2000);
  assert.deepEqual(patient, {}, "a timeout that was given is kept to");
  const next = call(setup);
  await setup.platform.passes(1000);
  setup.first.isUp = true;
  await setup.platform.passes(1000);
  for (const { value, error } of [patient, next]) assert.ok(value !== undefined, String(error));
});

test("a call does not fail fast while a member is up but not ready, nor after a member was once reached", async () => {
  const setup = setUp({ urls: [A, B], refusedMs: 2000 });
  const [up, down] = setup.members as [FakeMember, FakeMember];
  await down.kill();
  up.answers.set("AuthStatus", "NoLeader");
  const early = call(setup);
  await setup.platform.passes(5000);
  assert.deepEqual(early, {});
  up.answers.clear();
  await setup.platform.passes(1000);
  assert.ok(early.value !== undefined, String(early.error));
  await up.kill();
  const late = call(setup);
  await setup.platform.passes(9000);
  assert.deepEqual(late, {});
  down.isUp = true;
  await setup.platform.passes(1000);
  assert.ok(late.value !== undefined, String(late.error));
});

test("an idle client dials no endpoints and sets no timers", async () => {
  const setup = setUp();
  for (const member of setup.members) await member.kill();
  call(setup);
  await setup.platform.passes(20_000);
  const { length } = setup.platform.dials;
  await setup.platform.passes(60_000);
  assert.equal(setup.platform.dials.length, length);
  assert.equal(setup.platform.clientTimerCount, 0);
});

test("a member that accepts connections but rejects every call is retried with backoff", async () => {
  const setup = setUp({ urls: [A] });
  setup.first.answers.set("Put", "NoLeader");
  const outcome = call(setup);
  await setup.platform.passes(10_000);
  assert.ok(outcome.error instanceof UnavailableError);
  assert.ok(setup.first.calls.length < 60, `${setup.first.calls.length} calls`);
});

test("an UnavailableError reports the problem of each endpoint", async () => {
  const setup = setUp({ urls: [A, B] });
  await setup.members[0]!.kill();
  setup.members[1]!.answers.set("AuthStatus", "NoLeader");
  const outcome = call(setup, put, { timeoutMs: 1000 });
  await setup.platform.passes(1000);
  const { message } = outcome.error as Error;
  assert.match(message, /http:\/\/a:2379: nothing listens there; is the server running\?/);
  assert.match(message, /http:\/\/b:2379: etcdserver: no leader/);
});

/** Each of etcd's responses to a write, with the expected handling. */
const WRITES: readonly [Answer, "made again" | "in doubt" | "refused"][] = [
  ["NoLeader", "made again"],
  ["NotSupportedForLearner", "made again"],
  ["NotCapable", "made again"],
  ["TooManyRequests", "made again"],
  ["ProposalDropped", "made again"],
  ["Timeout", "in doubt"],
  ["TimeoutLeaderFailure", "in doubt"],
  ["TimeoutConnectionLost", "in doubt"],
  ["Stopped", "in doubt"],
  ["RaftStopped", "in doubt"],
  ["RequestCanceled", "in doubt"],
  ["ContextDeadlineExceeded", "in doubt"],
  ["hang up", "in doubt"],
  ["nothing", "in doubt"],
  ["NoSpace", "refused"],
  ["Corrupt", "refused"],
  ["UnhealthyCluster", "refused"],
  ["LeaseNotFound", "refused"],
  ["RequestTooLarge", "refused"],
  ["PermissionDenied", "refused"],
  ["NotEnoughStartedMembers", "refused"],
];

for (const [answer, fate] of WRITES) {
  test(`a write that fails with ${answer} is ${fate}`, async () => {
    const setup = setUp({ urls: [A] });
    const { calls, answers } = setup.first;
    answers.set("Put", () => (calls.filter((name) => name === "Put").length === 1 ? (answer as ErrorKind) : {}));
    const outcome = call(setup);
    await setup.platform.passes(11_000);
    assert.equal(calls.filter((name) => name === "Put").length, fate === "made again" ? 2 : 1);
    if (fate === "made again") assert.ok(outcome.value !== undefined, String(outcome.error));
    else assert.equal(outcome.error instanceof UnknownOutcomeError, fate === "in doubt", String(outcome.error));
  });
}

test("a read is retried after any connection failure", async () => {
  const setup = setUp({ urls: [A] });
  const { calls, answers } = setup.first;
  answers.set("Range", () => (calls.filter((name) => name === "Range").length < 4 ? "hang up" : {}));
  const outcome = call(setup, range);
  await setup.platform.passes(5000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("a call respects its timeout, whatever it is waiting for", async () => {
  const setup = setUp({ urls: [A], user: { name: "root", password: "x" } });
  for (const silent of ["AuthStatus", "Authenticate", "Put"]) {
    setup.first.answers.clear();
    setup.first.answers.set(silent, "nothing");
    const outcome = call(setup, put, { timeoutMs: 700 });
    await setup.platform.passes(710);
    assert.ok(outcome.error instanceof Error, silent);
  }
});

test("an aborted call rejects with the signal's reason and leaves no listener", async () => {
  const setup = setUp({ urls: [A] });
  setup.first.answers.set("Put", "nothing");
  const controller = new AbortController();
  const outcomes = Array.from({ length: 3 }, () => call(setup, put, { signal: controller.signal }));
  await setup.platform.settles();
  const reason = new Error("enough");
  controller.abort(reason);
  await setup.platform.settles();
  for (const outcome of outcomes) assert.equal(outcome.error, reason);
});

test("closing fails all calls with ClosedError and leaves no timers or connections", async () => {
  const setup = setUp();
  const member = await serving(setup);
  member.answers.set("Put", "nothing");
  const outcome = call(setup);
  await setup.platform.settles();
  setup.cluster.close();
  await setup.platform.settles();
  assert.ok(outcome.error instanceof ClosedError, String(outcome.error));
  const late = call(setup);
  await setup.platform.settles();
  assert.ok(late.error instanceof ClosedError);
  await setup.platform.passes(2000);
  assert.equal(member.connectionCount, 0);
  assert.equal(setup.platform.clientTimerCount, 0);
});

test("a rejected token is renewed once for all calls", async () => {
  const setup = setUp({ urls: [A], user: { name: "root", password: "x" } });
  const { answers, calls } = setup.first;
  let valid = 1;
  answers.set("Authenticate", () => ({ token: `t${valid}` }));
  answers.set("Put", (token) => (token === `t${valid}` ? {} : "InvalidAuthToken"));
  assert.ok(await serving(setup));
  valid = 2;
  const outcomes = Array.from({ length: 20 }, () => call(setup));
  await setup.platform.settles();
  for (const outcome of outcomes) assert.ok(outcome.value !== undefined, String(outcome.error));
  assert.equal(calls.filter((name) => name === "Authenticate").length, 2);
});

test("a write outlasts a long series of changes to users, but not a token that is never accepted", async () => {
  const setup = setUp({ urls: [A], user: { name: "root", password: "x" } });
  const { answers } = setup.first;
  answers.set("Authenticate", { token: "t" }).set("Put", {});
  assert.ok(await serving(setup));

  let changesLeft = 12;
  answers.set("Put", () => (changesLeft-- > 0 ? "AuthOldRevision" : {}));
  const overtaken = call(setup);
  await setup.platform.passes(1000);
  assert.ok(overtaken.value !== undefined, String(overtaken.error));

  answers.set("Put", "InvalidAuthToken");
  const refused = call(setup);
  await setup.platform.settles();
  assert.match(String(refused.error), /invalid auth token/);
});

test("a stream whose token is rejected fails with a retryable error, and the next stream has a new token", async () => {
  const setup = setUp({ urls: [A], user: { name: "root", password: "x" } });
  const { answers } = setup.first;
  let valid = 1;
  answers.set("Authenticate", () => ({ token: `t${valid}` }));
  answers.set("RangeStream", (token) => (token === `t${valid}` ? {} : "InvalidAuthToken"));
  assert.ok(await serving(setup));
  valid = 2;
  const errors: unknown[] = [];
  for (let i = 0; i < 2; i++) {
    const stream = setup.cluster.stream(rangeStream, { message() {}, ended: (error) => errors.push(error) });
    stream.send({});
    stream.halfClose();
    await setup.platform.settles();
  }
  assert.ok(errors[0] instanceof AccessError && errors[0].retryable);
  assert.equal(errors[1], null);
});

test("authentication may be turned on while a client runs", async () => {
  const setup = setUp({ urls: [A], user: { name: "root", password: "x" } });
  const { answers } = setup.first;
  answers.set("Authenticate", "AuthNotEnabled");
  await serving(setup);
  answers.set("Authenticate", { token: "t" });
  answers.set("Put", (token) => (token === "t" ? {} : "UserEmpty"));
  const outcome = call(setup);
  await setup.platform.settles();
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("a wrong password fails immediately with AccessError, also for waiting calls", async () => {
  const setup = setUp({ user: { name: "root", password: "x" } });
  for (const { answers } of setup.members) answers.set("Authenticate", "AuthFailed");
  const outcomes = [call(setup), call(setup, range)];
  await setup.platform.settles();
  for (const { error, afterMs } of outcomes) {
    assert.ok(error instanceof AccessError);
    assert.equal(afterMs, 0);
  }
});

test("a call without a user is rejected with an error that says so", async () => {
  const setup = setUp({ urls: [A] });
  setup.first.answers.set("Put", "UserEmpty");
  const outcome = call(setup);
  await setup.platform.settles();
  assert.ok(outcome.error instanceof AccessError);
});

function memberList(members: readonly FakeMember[]): object {
  return { members: members.map(({ memberId, url }) => ({ ID: memberId, clientURLs: [url] })) };
}

test("other members are discovered, and used when the configured one fails", async () => {
  const setup = setUp({ urls: [A], discovers: true });
  const other = new FakeMember(setup.platform, B);
  setup.first.answers.set("MemberList", memberList([setup.first, other]));
  await serving(setup);
  await setup.first.kill();
  const outcome = call(setup);
  await setup.platform.settles();
  assert.ok(outcome.value !== undefined);
  assert.ok(other.calls.includes("Put"));
});

test("a new member is discovered within five seconds", async () => {
  const setup = setUp({ urls: [A], discovers: true });
  setup.first.answers.set("MemberList", memberList([setup.first]));
  await serving(setup);
  const other = new FakeMember(setup.platform, B);
  setup.first.answers.set("MemberList", memberList([setup.first, other]));
  await setup.platform.passes(5100);
  await setup.first.kill();
  const outcome = call(setup);
  await setup.platform.passes(1000);
  assert.ok(outcome.value !== undefined);
});

test("discovery resumes after the configured member restarts, having lost the token and without a leader", async () => {
  const setup = setUp({ urls: [A], discovers: true, user: { name: "root", password: "x" } });
  const { platform, first } = setup;
  const other = new FakeMember(platform, B);
  first.answers.set("Authenticate", { token: "old" }).set("MemberList", memberList([first, other]));
  await serving(setup);
  other.isUp = false;
  await first.kill();
  first.isUp = true;
  first.answers.set("Authenticate", { token: "new" });
  let refusals = 0;
  first.answers.set("MemberList", (token) => {
    if (token !== "new") return "InvalidAuthToken";
    return ++refusals < 3 ? "NoLeader" : memberList([first, other]);
  });
  await serving(setup);
  await platform.passes(3000);
  other.isUp = true;
  await first.kill();
  const outcome = call(setup);
  await platform.passes(1000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("an unexpected server at a discovered endpoint gets neither the password nor calls", async () => {
  const user = { name: "root", password: "x" };
  const setup = setUp({ urls: [A], discovers: true, user });
  const other = new FakeMember(setup.platform, B);
  setup.first.answers.set("MemberList", memberList([setup.first, other]));
  other.memberId = 99n;
  await serving(setup);
  await setup.first.kill();
  const outcome = call(setup, put, { timeoutMs: 3000 });
  await setup.platform.passes(3000);
  assert.match(String(outcome.error), /a different server responds at this address/);
  assert.deepEqual(new Set(other.calls), new Set(["AuthStatus"]));
});

test("a member of another store with the same IDs gets no calls at a discovered endpoint", async () => {
  const setup = setUp({ urls: [A], discovers: true });
  const twin = new FakeMember(setup.platform, B);
  twin.leases = new Set();
  setup.first.answers.set("MemberList", memberList([setup.first, twin]));
  await serving(setup);
  await setup.first.kill();
  const outcomes = [call(setup), call(setup, range)];
  await setup.platform.passes(10_000);
  for (const { error } of outcomes)
    assert.match(String(error), /b:2379: .* could not be verified to belong to the same cluster/);
  assert.deepEqual(new Set(twin.calls), new Set(["AuthStatus", "LeaseTimeToLive"]));
});

test("a store restored from a backup taken while the client was connected gets no calls at a discovered endpoint", async () => {
  const setup = setUp({ urls: [A], discovers: true });
  const { platform, first } = setup;
  const copy = new FakeMember(platform, B);
  first.answers.set("MemberList", memberList([first, copy]));
  await serving(setup);
  copy.leases = new Set(platform.leases);
  assert.equal(copy.leases.size, 1);
  await platform.passes(700_000);
  await first.kill();
  const outcome = call(setup);
  await platform.passes(10_000);
  assert.match(String(outcome.error), /b:2379: .* could not be verified to belong to the same cluster/);
});

test("a login failure in another store does not fail the calls that wait for the right store", async () => {
  const setup = setUp({ urls: [A], discovers: true, user: { name: "root", password: "x" } });
  const twin = new FakeMember(setup.platform, B);
  twin.answers.set("LeaseTimeToLive", "InvalidAuthToken").set("Authenticate", "AuthFailed");
  setup.first.answers.set("Authenticate", { token: "t" }).set("MemberList", memberList([setup.first, twin]));
  await serving(setup);
  await setup.first.kill();
  const outcome = call(setup);
  await setup.platform.passes(5000);
  assert.deepEqual(outcome, {});
  setup.first.isUp = true;
  await setup.platform.passes(2000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("the client logs in again to verify a discovered member that does not know its token", async () => {
  const setup = setUp({ urls: [A], discovers: true, user: { name: "root", password: "x" } });
  const other = new FakeMember(setup.platform, B);
  setup.first.answers.set("Authenticate", { token: "old" }).set("MemberList", memberList([setup.first, other]));
  other.answers.set("Authenticate", { token: "new" });
  other.answers.set("LeaseTimeToLive", (token) => (token === "new" ? { TTL: 60 } : "InvalidAuthToken"));
  await serving(setup);
  await setup.first.kill();
  const outcome = call(setup);
  await setup.platform.settles();
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("when a configured endpoint leads to another store, the endpoints discovered earlier are dropped", async () => {
  const setup = setUp({ urls: [A], discovers: true });
  const other = new FakeMember(setup.platform, B);
  other.isUp = false;
  setup.first.answers.set("MemberList", memberList([setup.first, other]));
  await serving(setup);
  await setup.first.kill();
  Object.assign(setup.first, { isUp: true, leases: new Set() });
  setup.first.answers.set("MemberList", "nothing");
  assert.ok(await serving(setup));
  await setup.first.kill();
  other.isUp = true;
  const outcome = call(setup);
  await setup.platform.passes(10_000);
  assert.ok(outcome.error instanceof UnavailableError, String(outcome.error));
  assert.deepEqual(other.calls, []);
});

test("loopback addresses advertised by a remote member are never dialed", async () => {
  const setup = setUp({ urls: [A], discovers: true });
  const urls = ["http://localhost:2379", "http://127.1:2379", "http://[::1]:2379", "http://0.0.0.0:2379"];
  const local = urls.map((url) => new FakeMember(setup.platform, url));
  setup.first.answers.set("MemberList", memberList([setup.first, ...local]));
  await serving(setup);
  assert.equal(setup.platform.leases.size, 0, "nobody has to be known again");
  await setup.first.kill();
  call(setup);
  await setup.platform.passes(10_000);
  assert.deepEqual(new Set(setup.platform.dials), new Set([A]));
});

test("local members are discovered from one of them, and the marker lease is kept alive", async () => {
  const [first, second] = ["http://127.0.0.1:2379", "http://127.0.0.1:22379"] as const;
  const setup = setUp({ urls: [first], discovers: true });
  const other = new FakeMember(setup.platform, second);
  setup.first.answers.set("MemberList", memberList([setup.first, other]));
  await serving(setup);
  await setup.platform.passes(200_000);
  assert.equal(setup.platform.leases.size, 1);
  assert.ok(setup.first.calls.includes("LeaseKeepAlive"));
  await setup.first.kill();
  const outcome = call(setup);
  await setup.platform.settles();
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("an idle client fails over immediately, while its marker lease is still valid", async () => {
  const setup = setUp({ urls: [A], discovers: true });
  const [second, third] = [B, C].map((url) => new FakeMember(setup.platform, url)) as [FakeMember, FakeMember];
  third.isUp = false;
  const members = memberList([setup.first, second, third]);
  for (const { answers } of [setup.first, second, third]) answers.set("MemberList", members);
  await serving(setup);
  await setup.first.kill();
  await setup.platform.passes(1000);
  assert.equal(second.connectionCount, 1);
  third.isUp = true;
  await second.kill();
  await setup.platform.passes(1000);
  assert.equal(third.connectionCount, 1);
});

test("an idle client configured with all members follows when all of them are replaced", async () => {
  const setup = setUp({ urls: [A, B], discovers: true });
  for (const { answers } of setup.members) answers.set("MemberList", memberList(setup.members));
  await serving(setup);
  const [first, second] = [...setup.members].sort((a, b) => b.calls.length - a.calls.length);
  await first!.kill();
  await setup.platform.passes(1000);
  const third = new FakeMember(setup.platform, C);
  second!.answers.set("MemberList", memberList([second!, third]));
  await setup.platform.passes(5100);
  await second!.kill();
  const outcome = call(setup);
  await setup.platform.passes(1000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("a client configured with all members creates no marker lease", async () => {
  const setup = setUp({ urls: [A, B], discovers: true });
  for (const { answers } of setup.members) answers.set("MemberList", memberList(setup.members));
  await serving(setup);
  assert.equal(setup.platform.leases.size, 0);
});

test("a cluster recreated at the same endpoint is used", async () => {
  const setup = setUp({ urls: [A], discovers: true });
  setup.first.answers.set("MemberList", memberList([setup.first]));
  await serving(setup);
  await setup.first.kill();
  Object.assign(setup.first, { isUp: true, clusterId: 8n, memberId: 80n });
  await setup.platform.settles();
  const outcome = call(setup);
  await setup.platform.passes(1000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("an endpoint that leads to another cluster is not used for failover", async () => {
  const setup = setUp({ urls: [A, B] });
  const own = await serving(setup);
  const foreign = setup.members.find((member) => member !== own)!;
  foreign.clusterId = 8n;
  await own.kill();
  const outcome = call(setup);
  await setup.platform.passes(5000);
  assert.deepEqual(outcome, {});
  await setup.platform.passes(5000);
  assert.match(String(outcome.error), /belongs to cluster 8, not to 7/);
  assert.ok(!foreign.calls.includes("Put"));
});

test("a malformed response fails only its own call", async () => {
  const setup = setUp();
  const member = await serving(setup);
  const broken = Buffer.from([0x0a, 0xff]);
  member.answers.set("Put", broken);
  member.answers.set("Range", broken);
  const [written, read] = [call(setup), call(setup, range)];
  await setup.platform.passes(100);
  assert.ok(written.error instanceof UnknownOutcomeError, String(written.error));
  assert.match(String(read.error), /the response to \/etcdserverpb.KV\/Range is not a valid etcd message/);
  member.answers.delete("Put");
  const next = call(setup);
  await setup.platform.passes(100);
  assert.ok(next.value !== undefined);
});

test("an externally issued token is sent with every call, and its rejection is final", async () => {
  const setup = setUp({ urls: [A], user: { token: "signed" } });
  const tokens: (string | undefined)[] = [];
  setup.first.answers.set("Put", (token) => {
    tokens.push(token);
    return tokens.length === 1 ? {} : "InvalidAuthToken";
  });
  await serving(setup);
  const outcome = call(setup);
  await setup.platform.settles();
  assert.ok(outcome.error instanceof AccessError);
  assert.deepEqual(tokens, ["signed", "signed"]);
});

const NAME = "http://members:2379";

/** Creates a client of one name, and a fake member at each of its addresses. */
function setUpName(options: Options = {}) {
  const setup = setUp({ ...options, urls: [NAME] });
  const ips = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
  setup.platform.names.set("members", ips);
  return { ...setup, members: ips.map((ip) => new FakeMember(setup.platform, `http://${ip}:2379`)) };
}

test("each address of a name is a candidate, so a leaderless and a paused member do not hide the third", async () => {
  const setup = setUpName();
  setup.members[0]!.answers.set("AuthStatus", "NoLeader");
  setup.members[1]!.isPaused = true;
  const outcome = call(setup);
  await setup.platform.passes(1000);
  assert.ok(outcome.afterMs! <= 500, String(outcome.error));
  assert.ok(setup.members[2]!.calls.includes("Put"));
});

test("a client that takes any member gets to every address of a name before it gives up", async () => {
  const setup = setUpName({ takesAny: true });
  setup.members[0]!.answers.set("Put", "NotSupportedForLearner");
  setup.members[1]!.answers.set("Put", "NoLeader");
  const outcome = call(setup);
  await setup.platform.passes(2000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("a waiting call finds an address that its name gains, and stops dialing those that it has lost", async () => {
  const setup = setUpName();
  const { platform, members } = setup;
  platform.names.set("members", []);
  const outcome = call(setup);
  await platform.passes(500);
  assert.match(setup.cluster.problem!, /the host name members cannot be resolved/);
  platform.names.set("members", ["10.0.0.8", "10.0.0.9"]);
  await platform.passes(2000);
  platform.names.set("members", ["10.0.0.7"]);
  platform.dials.length = 0;
  await platform.passes(3000);
  assert.deepEqual(new Set(platform.dials), new Set(["http://10.0.0.7:2379"]));
  platform.names.set("members", ["10.0.0.7", "10.0.0.3"]);
  await platform.passes(3000);
  assert.ok(outcome.value !== undefined && members[2]!.calls.includes("Put"), String(outcome.error));
});

for (const dns of ["silent", "unreachable"] as const) {
  test(`while DNS is ${dns}, a client fails over at once, also to a name that it has never used`, async () => {
    const setup = setUp();
    const first = await serving(setup);

    setup.platform.dns = dns;
    first.isUp = false;
    first.answers.set("Put", "NoLeader");
    const outcome = call(setup);
    await setup.platform.passes(1000);
    assert.ok(outcome.value !== undefined && outcome.afterMs! <= 100, String(outcome.error));
  });
}

test("what is remembered follows DNS, and is forgotten with a name that no longer exists", async () => {
  const setup = setUpName();
  const { platform, members } = setup;
  platform.names.set("members", ["10.0.0.1"]);
  await serving(setup);
  platform.names.set("members", ["10.0.0.1", "10.0.0.2"]);
  await platform.passes(60_000);

  platform.dns = "silent";
  members[0]!.answers.set("Put", "NoLeader");
  call(setup);
  await platform.passes(11_000);
  assert.ok(members[1]!.calls.includes("Put"));

  platform.dns = "answering";
  platform.names.set("members", []);
  await platform.passes(60_000);
  platform.dns = "unreachable";
  platform.dials.length = 0;
  members[1]!.answers.set("Put", "NoLeader");
  call(setup);
  await platform.passes(2000);
  assert.deepEqual(platform.dials, []);
});

test("another cluster at a remembered address gets no calls until DNS confirms that address", async () => {
  const setup = setUp({ urls: [A] });
  const { platform, first } = setup;
  await serving(setup);

  platform.dns = "unreachable";
  first.clusterId++;
  first.answers.set("Put", "hang up");
  call(setup);
  await platform.passes(100);
  first.answers.delete("Put");
  const outcome = call(setup);
  await platform.passes(3000);
  assert.equal(outcome.value, undefined);

  platform.dns = "answering";
  await platform.passes(3000);
  assert.ok(outcome.value !== undefined, String(outcome.error));
});

test("an address where nothing listens costs no time, and a name has one problem in an error", async () => {
  const setup = setUpName({ refusedMs: 2000 });
  const { platform, members, cluster } = setup;
  for (const member of members) member.isUp = false;
  const refused = call(setup);
  await platform.passes(4000);
  const problem = "nothing listens there; is the server running? (ECONNREFUSED)";
  assert.equal((refused.error as Error).message, `no member can serve: ${NAME}: ${problem}`);

  members[1]!.isUp = true;
  members[1]!.answers.set("AuthStatus", "NoLeader");
  call(setup);
  await platform.passes(2000);
  assert.equal(cluster.problem, `no member can serve: ${NAME}: etcdserver: no leader`);

  const fresh = setUpName();
  fresh.members[0]!.isUp = false;
  const outcome = call(fresh);
  await fresh.platform.passes(1000);
  assert.deepEqual([outcome.afterMs, fresh.cluster.addressCount], [0, 2]);
});
