/**
 * Tests of which callers the auth interceptor admits, for every method, and of the limits on the memory that clients
 * with forged tokens can use.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AlarmAction, AlarmType, ERRORS, METHODS_BY_PATH, PermissionType } from "@quorate/api";
import * as messages from "@quorate/api/messages";
import { type Init, LeaseKeepAliveRequest, PutRequest, WatchRequest } from "@quorate/api/messages";
import { Access } from "@quorate/auth";
import { sweep } from "@quorate/platform/testing";
import * as fc from "fast-check";
import { AuthClient, callWith } from "../testing/auth-client.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { AuthInterceptor } from "./auth-interceptor.ts";
import { RequestBuffer } from "./request-buffer.ts";

const key = (text: string): Buffer => Buffer.from(text);
const EMPTY = ERRORS.UserEmpty.message;
const DENIED = ERRORS.PermissionDenied.message;
const INVALID = ERRORS.InvalidAuthToken.message;
const PASSES = "";

/** The auth errors of five callers: no token, an invalid one, a user without roles, one who may read and write [a, c), root. */
type Expected = readonly [string, string, string, string, string];
const EVERYBODY: Expected = [PASSES, PASSES, PASSES, PASSES, PASSES];
const NO_STRANGER: Expected = [PASSES, INVALID, PASSES, PASSES, PASSES];
const ANY_USER: Expected = [EMPTY, INVALID, PASSES, PASSES, PASSES];
const WHO_MAY_KEYS: Expected = [EMPTY, INVALID, DENIED, PASSES, PASSES];
const ROOT_ONLY: Expected = [EMPTY, INVALID, DENIED, DENIED, PASSES];

const put = { requestPut: { key: key("b") } };
const putOther = { requestPut: { key: key("x") } };
const deepPutOther = { requestTxn: { failure: [putOther] } };

/** The method, the request as JSON, and each caller's expected error. Lease 1 holds "b", lease 2 holds "x". */
const CASES: readonly [string, string, object, Expected][] = [
  ["KV/Range", "RangeRequest", { key: key("b") }, WHO_MAY_KEYS],
  ["KV/Range", "RangeRequest", { key: key("b"), serializable: true }, WHO_MAY_KEYS],
  ["KV/Range", "RangeRequest", { key: key("a"), rangeEnd: key("c") }, WHO_MAY_KEYS],
  ["KV/Range", "RangeRequest", { key: key("a"), rangeEnd: key("d") }, ROOT_ONLY],
  ["KV/Range", "RangeRequest", { key: key("a"), rangeEnd: Buffer.from([0]) }, ROOT_ONLY],
  ["KV/RangeStream", "RangeRequest", { key: key("a"), rangeEnd: key("c") }, WHO_MAY_KEYS],
  ["KV/RangeStream", "RangeRequest", { key: key("a"), rangeEnd: key("d") }, ROOT_ONLY],
  ["KV/Put", "PutRequest", { key: key("b") }, WHO_MAY_KEYS],
  ["KV/Put", "PutRequest", { key: key("b"), prevKv: true }, WHO_MAY_KEYS],
  ["KV/Put", "PutRequest", { key: key("b"), lease: 1n }, WHO_MAY_KEYS],
  ["KV/Put", "PutRequest", { key: key("b"), lease: 2n }, ROOT_ONLY],
  ["KV/Put", "PutRequest", { key: key("c") }, ROOT_ONLY],
  ["KV/DeleteRange", "DeleteRangeRequest", { key: key("b") }, WHO_MAY_KEYS],
  ["KV/DeleteRange", "DeleteRangeRequest", { key: key("a"), rangeEnd: key("c"), prevKv: true }, WHO_MAY_KEYS],
  ["KV/DeleteRange", "DeleteRangeRequest", { key: key("a"), rangeEnd: key("d") }, ROOT_ONLY],
  ["KV/Txn", "TxnRequest", { compare: [{ key: key("b") }], success: [put] }, WHO_MAY_KEYS],
  ["KV/Txn", "TxnRequest", { compare: [{ key: key("x") }], success: [put] }, ROOT_ONLY],
  ["KV/Txn", "TxnRequest", { compare: [{ key: key("a"), rangeEnd: key("d") }], success: [put] }, ROOT_ONLY],
  ["KV/Txn", "TxnRequest", { success: [put], failure: [putOther] }, ROOT_ONLY],
  ["KV/Txn", "TxnRequest", { success: [put, deepPutOther] }, ROOT_ONLY],
  ["KV/Txn", "TxnRequest", { success: [{ requestDeleteRange: { key: key("x") } }] }, ROOT_ONLY],
  ["KV/Txn", "TxnRequest", { success: [{ requestPut: { key: key("b"), lease: 2n } }] }, ROOT_ONLY],
  // Touches no key.
  ["KV/Txn", "TxnRequest", {}, NO_STRANGER],
  // Read-only, so it is served without a Raft log entry.
  ["KV/Txn", "TxnRequest", { success: [{ requestRange: { key: key("b") } }] }, WHO_MAY_KEYS],
  ["KV/Txn", "TxnRequest", { failure: [{ requestRange: { key: key("x") } }] }, ROOT_ONLY],
  ["KV/Txn", "TxnRequest", { compare: [{ key: key("x") }] }, ROOT_ONLY],
  ["KV/Compact", "CompactionRequest", { revision: 2 }, ROOT_ONLY],
  ["Watch/Watch", "WatchRequest", { createRequest: { key: key("b") } }, WHO_MAY_KEYS],
  ["Watch/Watch", "WatchRequest", { createRequest: { key: key("b"), rangeEnd: Buffer.from([0]) } }, ROOT_ONLY],
  ["Watch/Watch", "WatchRequest", { createRequest: { rangeEnd: Buffer.from([0]) } }, ROOT_ONLY],
  ["Lease/LeaseGrant", "LeaseGrantRequest", { TTL: 60 }, ANY_USER],
  ["Lease/LeaseRevoke", "LeaseRevokeRequest", { ID: 1n }, WHO_MAY_KEYS],
  ["Lease/LeaseRevoke", "LeaseRevokeRequest", { ID: 2n }, ROOT_ONLY],
  ["Lease/LeaseKeepAlive", "LeaseKeepAliveRequest", { ID: 1n }, WHO_MAY_KEYS],
  ["Lease/LeaseKeepAlive", "LeaseKeepAliveRequest", { ID: 2n }, ROOT_ONLY],
  ["Lease/LeaseTimeToLive", "LeaseTimeToLiveRequest", { ID: 2n }, ANY_USER],
  ["Lease/LeaseTimeToLive", "LeaseTimeToLiveRequest", { ID: 1n, keys: true }, WHO_MAY_KEYS],
  ["Lease/LeaseTimeToLive", "LeaseTimeToLiveRequest", { ID: 2n, keys: true }, ROOT_ONLY],
  ["Lease/LeaseLeases", "LeaseLeasesRequest", {}, ROOT_ONLY],
  ["Cluster/MemberList", "MemberListRequest", { linearizable: true }, ANY_USER],
  ["Cluster/MemberAdd", "MemberAddRequest", { peerURLs: ["http://h:1"] }, ROOT_ONLY],
  ["Cluster/MemberRemove", "MemberRemoveRequest", { ID: 1n }, ROOT_ONLY],
  ["Cluster/MemberUpdate", "MemberUpdateRequest", { ID: 1n, peerURLs: ["http://h:1"] }, ROOT_ONLY],
  ["Cluster/MemberPromote", "MemberPromoteRequest", { ID: 1n }, ROOT_ONLY],
  ["Maintenance/Alarm", "AlarmRequest", { action: AlarmAction.GET }, ANY_USER],
  ["Maintenance/Alarm", "AlarmRequest", { action: AlarmAction.ACTIVATE, alarm: AlarmType.NOSPACE }, ROOT_ONLY],
  ["Maintenance/Alarm", "AlarmRequest", { action: AlarmAction.DEACTIVATE, alarm: AlarmType.NOSPACE }, ROOT_ONLY],
  ["Maintenance/Alarm", "AlarmRequest", { action: 7 }, ROOT_ONLY],
  ["Maintenance/Status", "StatusRequest", {}, ANY_USER],
  ["Maintenance/Defragment", "DefragmentRequest", {}, ROOT_ONLY],
  ["Maintenance/Hash", "HashRequest", {}, ROOT_ONLY],
  ["Maintenance/HashKV", "HashKVRequest", {}, ROOT_ONLY],
  ["Maintenance/Snapshot", "SnapshotRequest", {}, ROOT_ONLY],
  ["Maintenance/MoveLeader", "MoveLeaderRequest", { targetID: 1n }, ROOT_ONLY],
  ["Maintenance/Downgrade", "DowngradeRequest", {}, ROOT_ONLY],
  ["Auth/AuthStatus", "AuthStatusRequest", {}, NO_STRANGER],
  ["Auth/Authenticate", "AuthenticateRequest", { name: "u", password: "u" }, EVERYBODY],
  ["Auth/AuthEnable", "AuthEnableRequest", {}, ROOT_ONLY],
  ["Auth/AuthDisable", "AuthDisableRequest", {}, ROOT_ONLY],
  ["Auth/UserAdd", "AuthUserAddRequest", { name: "v" }, ROOT_ONLY],
  ["Auth/UserGet", "AuthUserGetRequest", { name: "u" }, [EMPTY, INVALID, DENIED, PASSES, PASSES]],
  ["Auth/UserGet", "AuthUserGetRequest", { name: "root" }, ROOT_ONLY],
  ["Auth/UserList", "AuthUserListRequest", {}, ROOT_ONLY],
  ["Auth/UserDelete", "AuthUserDeleteRequest", { name: "none" }, ROOT_ONLY],
  ["Auth/UserChangePassword", "AuthUserChangePasswordRequest", { name: "u", password: "v" }, ROOT_ONLY],
  ["Auth/UserGrantRole", "AuthUserGrantRoleRequest", { user: "u", role: "root" }, ROOT_ONLY],
  ["Auth/UserRevokeRole", "AuthUserRevokeRoleRequest", { name: "u", role: "r" }, ROOT_ONLY],
  ["Auth/RoleAdd", "AuthRoleAddRequest", { name: "s" }, ROOT_ONLY],
  ["Auth/RoleGet", "AuthRoleGetRequest", { role: "r" }, [EMPTY, INVALID, DENIED, PASSES, PASSES]],
  ["Auth/RoleList", "AuthRoleListRequest", {}, ROOT_ONLY],
  ["Auth/RoleDelete", "AuthRoleDeleteRequest", { role: "r" }, ROOT_ONLY],
  ["Auth/RoleGrantPermission", "AuthRoleGrantPermissionRequest", { name: "r", perm: { key: key("x") } }, ROOT_ONLY],
  ["Auth/RoleRevokePermission", "AuthRoleRevokePermissionRequest", { role: "r", key: key("a") }, ROOT_ONLY],
  ["/quorate.Backups/BackupList", "BackupListRequest", {}, ROOT_ONLY],
  ["/quorate.Certificates/CertificateList", "CertificateListRequest", {}, ROOT_ONLY],
  ["/quorate.Certificates/CertificateRevoke", "CertificateRevokeRequest", { name: "app" }, ROOT_ONLY],
  ["/quorate.Witness/WitnessSet", "WitnessSetRequest", {}, ROOT_ONLY],
  ["/quorate.Witness/WitnessRemove", "WitnessRemoveRequest", {}, ROOT_ONLY],
  ["/quorate.Diagnosis/DismissUnmerged", "DismissUnmergedRequest", {}, ROOT_ONLY],
  ["/quorate.Diagnosis/Report", "ReportRequest", {}, ANY_USER],
  ["/quorate.History/Stamps", "StampsRequest", {}, ANY_USER],
  ["/quorate.History/Moment", "MomentRequest", {}, ANY_USER],
  ["/quorate.History/Versions", "VersionsRequest", { key: key("b") }, WHO_MAY_KEYS],
  ["/quorate.History/Versions", "VersionsRequest", { key: key("x") }, ROOT_ONLY],
  ["/quorate.Space/SpaceUsage", "SpaceUsageRequest", {}, ROOT_ONLY],
  ["/quorate.Space/SpaceByPrefix", "SpaceByPrefixRequest", {}, ROOT_ONLY],
  ["/quorate.Traffic/Top", "TopRequest", {}, ROOT_ONLY],
  ["/quorate.Limits/Holdings", "HoldingsRequest", {}, ANY_USER],
];

interface Bench {
  readonly simulated: SimulatedMember;
  readonly users: AuthClient;
  /** The token of each user. */
  readonly tokens: Readonly<Record<"none" | "u" | "root", string>>;
}

async function guarded(): Promise<Bench> {
  const simulated = await SimulatedMember.serving();
  const send = (method: string, type: messages.MessageType<object>, request: object): void => {
    const call = simulated.send(`/etcdserverpb.${method}`, type, request as never);
    simulated.settle();
    assert.equal(call.status!.message, "");
  };
  for (const ID of [1n, 2n]) send("Lease/LeaseGrant", messages.LeaseGrantRequest as never, { ID, TTL: 60 });
  send("KV/Put", messages.PutRequest as never, { key: key("b"), lease: 1n });
  send("KV/Put", messages.PutRequest as never, { key: key("x"), lease: 2n });
  const users = new AuthClient(simulated);
  users.addRole("r", [{ key: "a", rangeEnd: "c", permType: PermissionType.READWRITE }]);
  users.add("u");
  users.add("none");
  users.grant("u", "r");
  users.enable();
  const tokens = { none: users.logIn("none"), u: users.logIn("u"), root: users.token! };
  return { simulated, users, tokens };
}

/** Returns the message of the call's auth error; "" if the call had no auth error. */
function objectionTo(
  simulated: SimulatedMember,
  path: string,
  typeName: string,
  request: object,
  call: FakeCall,
): string {
  const type = (messages.MESSAGE_TYPES.get(`etcdserverpb.${typeName}`) ??
    messages.EXTENSION_MESSAGE_TYPES.get(`quorate.${typeName}`))! as messages.MessageType<object>;
  if (METHODS_BY_PATH.get(path)!.kind === "bidi") {
    const stream = simulated.openStream(path, call);
    stream.send(type, request as never);
    simulated.settle();
    if (path.endsWith("/Watch")) {
      const [created] = stream.received(messages.WatchResponse);
      return (created?.cancelReason ?? "").replace(/^rpc error: code = \w+ desc = /, "");
    }
  } else {
    simulated.send(path, type, request as never, call);
    simulated.settle();
  }
  const { message } = call.status ?? { message: "" };
  return [EMPTY, DENIED, INVALID].includes(message) ? message : PASSES;
}

// covers: AU-11 (etcd#21549), SA-20, MV-01
test("every method admits exactly the callers that the method table allows", async () => {
  const tried = new Set<string>();
  for (const [method, typeName, request, expected] of CASES) {
    const path = method.startsWith("/") ? method : `/etcdserverpb.${method}`;
    tried.add(path);
    const { simulated, tokens } = await guarded();
    if (!isServed(simulated, path)) continue;
    const given = [null, "abcdefghijklmnop.1", tokens.none, tokens.u, tokens.root];
    const actual = given.map((token) => objectionTo(simulated, path, typeName, request, callWith(path, token)));
    assert.deepEqual(
      actual,
      expected,
      `${method} ${JSON.stringify(request, (_, v) => (typeof v === "bigint" ? `${v}` : v))}`,
    );
  }
  const { simulated } = await guarded();
  for (const [path] of simulated.methods) {
    const { permission } = METHODS_BY_PATH.get(path)!;
    const isOpen = path.startsWith("/grpc.health.") && permission === "none";
    assert.ok(tried.has(path) || isOpen || permission === "byParts", `${path} has no case here`);
  }
});

// covers: SA-20
test("an unauthenticated caller causes no log entry and no ReadIndex round, and learns nothing about the quota", async () => {
  const { simulated } = await guarded();
  const { commitIndex } = simulated.member.consensus;
  const large = { key: key("b"), value: Buffer.alloc(3 * 1024 * 1024) };
  for (const [method, typeName, request] of [
    ["KV/Put", "PutRequest", { key: key("b") }],
    ["KV/Put", "PutRequest", large],
    ["KV/DeleteRange", "DeleteRangeRequest", { key: key("b") }],
    ["KV/Txn", "TxnRequest", { success: [put] }],
    ["KV/Range", "RangeRequest", { key: key("b") }],
    ["KV/RangeStream", "RangeRequest", { key: key("a"), rangeEnd: key("c") }],
  ] as const) {
    const type = (messages.MESSAGE_TYPES.get(`etcdserverpb.${typeName}`) ??
      messages.EXTENSION_MESSAGE_TYPES.get(`quorate.${typeName}`))! as messages.MessageType<object>;
    const call = simulated.send(`/etcdserverpb.${method}`, type, request as never);
    assert.equal(call.status?.message, EMPTY, `${method}: at once`);
  }
  simulated.settle();
  assert.equal(simulated.member.consensus.commitIndex, commitIndex);
});

function isServed(simulated: SimulatedMember, path: string): boolean {
  return simulated.methods.has(path);
}

test("a method without a row in the table cannot be served", async () => {
  const simulated = await SimulatedMember.serving();
  const method = { kind: "unary", handle: () => {} } as const;
  assert.throws(
    () => new AuthInterceptor(simulated.member).guard("/etcdserverpb.KV/Other", method),
    /has a row with its required permission/,
  );
});

test("while auth is off no credentials are needed, and tokens are ignored", async () => {
  for (const [method, typeName, request] of CASES) {
    const path = `/etcdserverpb.${method}`;
    const simulated = await SimulatedMember.serving();
    if (isServed(simulated, path)) {
      assert.equal(objectionTo(simulated, path, typeName, request, callWith(path, "bad")), PASSES, method);
    }
  }
});

// covers: SA-25, AU-05
test("a watch is allowed exactly where a range of the same key and end is", async () => {
  const { simulated, users, tokens } = await guarded();
  users.addRole("s", [
    { key: "k", permType: PermissionType.READ },
    { key: "m", rangeEnd: "p", permType: PermissionType.READ },
    { key: "x", rangeEnd: "\0", permType: PermissionType.READ },
  ]);
  users.grant("none", "s");
  const someKey = fc.constantFrom("k", "k\0", "l", "m", "o", "p", "x", "y", "\0").map(key);
  const someEnd = fc.oneof(someKey, fc.constant(key("")));
  const { auth } = simulated.member.state;
  const property = fc.property(someKey, someEnd, (from, rangeEnd) => {
    const path = "/etcdserverpb.Watch/Watch";
    const request = { createRequest: { key: from, rangeEnd } };
    const watched = objectionTo(simulated, path, "WatchRequest", request, callWith(path, tokens.none));
    const range = "/etcdserverpb.KV/Range";
    const read = objectionTo(simulated, range, "RangeRequest", { key: from, rangeEnd }, callWith(range, tokens.none));
    const bytes = Buffer.concat([from, rangeEnd]);
    const caller = { user: "none", revision: null };
    const said = auth.authorize(caller, Access.Read, bytes, 0, from.length, from.length, bytes.length);
    assert.equal(read, said === null ? PASSES : DENIED);
    // An empty range cannot be watched, and is rejected for that reason.
    assert.ok(watched === read || watched === "mvcc: watcher range is empty", `${watched} is not ${read}`);
  });
  await fc.assert(property, sweep({ quick: { numRuns: 100, seed: 1 }, thorough: { numRuns: 100 } }));
});

const PUT = "/etcdserverpb.KV/Put";
const WATCH = "/etcdserverpb.Watch/Watch";
const RENEWALS = "/etcdserverpb.Lease/LeaseKeepAlive";
const MIB = 1024 * 1024;
/** A forged token that could belong to a login not yet applied here, so its check has to wait. */
const MADE_UP = "aaaaaaaaaaaaaaaa.1000000";
const big = { key: Buffer.from("k"), value: Buffer.alloc(MIB) };
const small = { key: Buffer.from("k") };
const TOO_MANY = ERRORS.TooManyRequests.message;

async function withAuth(): Promise<{ simulated: SimulatedMember; token: string }> {
  const simulated = await SimulatedMember.serving();
  const users = new AuthClient(simulated);
  users.enable();
  return { simulated, token: users.token! };
}

/** The connection used by the calls with forged tokens. */
const STRANGERS = new FakeCall("").connection;

/** Returns a call with a forged token. */
function strangersCall(path: string): FakeCall {
  const call = callWith(path, MADE_UP);
  Object.defineProperty(call, "connection", { value: STRANGERS });
  return call;
}

function putBy(simulated: SimulatedMember, token: string, request: Init<PutRequest> = big): FakeCall {
  const from = token === MADE_UP ? strangersCall(PUT) : callWith(PUT, token);
  const call = simulated.send(PUT, PutRequest, request, from);
  simulated.settle();
  return call;
}

test("at most 16 MiB of requests wait for token resolution; the next is rejected, and known callers are unaffected", async () => {
  const { simulated, token } = await withAuth();
  const waiting = Array.from({ length: 15 }, () => putBy(simulated, MADE_UP));
  for (const call of waiting) assert.equal(call.status, null);
  assert.equal(putBy(simulated, MADE_UP).status!.message, TOO_MANY);
  const stream = simulated.openStream(WATCH, strangersCall(WATCH));
  stream.send(WatchRequest, { createRequest: { key: Buffer.alloc(MIB) } });
  assert.equal(stream.call.status!.message, TOO_MANY);
  assert.equal(putBy(simulated, token, small).status!.code, 0);

  waiting[0]!.cancel("deadline");
  waiting[1]!.cancel("cancelled");
  waiting[2]!.cancel("connection");
  for (let i = 0; i < 3; i++) assert.equal(putBy(simulated, MADE_UP).status, null, "calls that ended keep nothing");
  assert.equal(putBy(simulated, MADE_UP).status!.message, TOO_MANY);

  simulated.advance(6000);
  assert.equal(waiting[3]!.status!.message, ERRORS.InvalidAuthToken.message);
  for (let i = 0; i < 15; i++) assert.equal(putBy(simulated, MADE_UP).status, null, "nor do those that were told");
});

test("streams share the request buffer, and a closed stream frees its part", async () => {
  const { simulated } = await withAuth();
  const key = Buffer.alloc(MIB);
  const watch = (): FakeCall => {
    const stream = simulated.openStream(WATCH, strangersCall(WATCH));
    stream.send(WatchRequest, { createRequest: { key } });
    return stream.call;
  };
  const calls = Array.from({ length: 15 }, watch);
  for (const call of calls) assert.equal(call.isOpen, true);
  assert.equal(watch().status!.message, TOO_MANY);
  calls[2]!.cancel();
  assert.equal(watch().isOpen, true);
});

test("a stream whose token is being checked is paused, and all its messages are answered after one wait", async () => {
  const { simulated } = await withAuth();
  const stream = simulated.openStream(WATCH, strangersCall(WATCH));
  for (let i = 0; i < 5000; i++) stream.send(WatchRequest, { createRequest: { key: Buffer.from("a") } });
  assert.deepEqual([stream.call.inbox.isBuffering, stream.call.messages.length], [true, 0]);
  simulated.advance(6000);
  assert.deepEqual([stream.call.isOpen, stream.call.messages.length], [true, 5000]);
});

test("a token that cannot be queued for checking gives too many requests, not invalid token", async () => {
  const { simulated, token } = await withAuth();
  const waiting = Array.from({ length: 1023 }, () => simulated.send(PUT, PutRequest, small, strangersCall(PUT)));
  const stream = simulated.openStream(RENEWALS, strangersCall(RENEWALS));
  stream.send(LeaseKeepAliveRequest, { ID: 1n });
  assert.ok(waiting.every((call) => call.isOpen));
  for (let i = 0; i < 1024; i++) simulated.send(PUT, PutRequest, small, strangersCall(PUT));
  for (const { status } of [waiting[0]!, waiting.at(-1)!, stream.call]) assert.equal(status!.message, TOO_MANY);
  assert.equal(putBy(simulated, token, small).status!.code, 0);
});

test("a user whose login is not applied here yet evicts calls with forged tokens from a full buffer", async () => {
  const { simulated, token } = await withAuth();
  const strangers = Array.from({ length: 1100 }, (_, i) => {
    return simulated.send(PUT, PutRequest, i < 15 ? big : small, strangersCall(PUT));
  });
  const late = callWith(PUT, "bbbbbbbbbbbbbbbb.1000000");
  simulated.send(PUT, PutRequest, big, late);
  assert.deepEqual([late.isOpen, strangers.every(({ isOpen }) => isOpen)], [true, false]);
  assert.equal(putBy(simulated, token, small).status!.code, 0);
});

test("the owner of a buffered call is notified of its cancellation, and is restored after the wait", () => {
  const requestBuffer = new RequestBuffer();
  const call = new FakeCall(WATCH);
  const heard: string[] = [];
  const owner = { cancelled: (_: unknown, reason: string) => heard.push(reason), drained: () => heard.push("drained") };
  call.owner = owner;
  const buffered = requestBuffer.open(call);
  assert.equal(buffered.add(Buffer.from("abc"), 1, 3), true);
  call.owner.drained!(call);
  assert.deepEqual(buffered.take().map(String), ["bc"]);
  assert.equal(call.owner, owner);
  assert.equal(requestBuffer.usedBytes, 0);
  const again = requestBuffer.open(call);
  again.add(Buffer.from("d"), 0, 1);
  call.cancel("deadline");
  assert.deepEqual(heard, ["drained", "deadline"]);
  assert.deepEqual(again.take(), []);
  assert.equal(requestBuffer.usedBytes, 0);
});
