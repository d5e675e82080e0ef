/** Tests of watches and RangeStreams that stay open while permissions change. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS, PermissionType } from "@quorate/api";
import * as messages from "@quorate/api/messages";
import { AuthClient, callWith } from "../testing/auth-client.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { type FakeStream, SimulatedMember } from "../testing/simulated-member.ts";
import { REQUIRE_PERMISSIONS, StreamCaller } from "./authenticator.ts";
import { rememberCaller } from "./caller-identity.ts";

const WATCH = "/etcdserverpb.Watch/Watch";
const PUT = "/etcdserverpb.KV/Put";
const RANGE_STREAM = "/etcdserverpb.KV/RangeStream";
const DENIED = ERRORS.PermissionDenied.message;
const INVALID = ERRORS.InvalidAuthToken.message;
const A = { key: Buffer.from("a"), rangeEnd: Buffer.from("b") };

/** Each auth change, and the error with which it fails ann's streams of range A; undefined if they continue. */
const CHANGES: Readonly<Record<string, readonly [(root: AuthClient) => unknown, string | undefined]>> = {
  "another user is added": [(root) => root.add("bob"), undefined],
  "authentication is switched off": [
    (root) => root.call("AuthDisable", messages.AuthDisableRequest, {}, messages.AuthDisableResponse),
    undefined,
  ],
  "the permission is revoked": [revoke, DENIED],
  "the role is deleted": [
    (root) =>
      root.call("RoleDelete", messages.AuthRoleDeleteRequest, { role: "reader" }, messages.AuthRoleDeleteResponse),
    DENIED,
  ],
  "the password is changed": [changePassword, INVALID],
  "the user is deleted": [
    (root) => root.call("UserDelete", messages.AuthUserDeleteRequest, { name: "ann" }, messages.AuthUserDeleteResponse),
    INVALID,
  ],
};

function revoke(root: AuthClient): void {
  const { AuthRoleRevokePermissionRequest: request, AuthRoleRevokePermissionResponse: response } = messages;
  root.call("RoleRevokePermission", request, { role: "reader", ...A }, response);
}

function changePassword(root: AuthClient): void {
  const { AuthUserChangePasswordRequest: request, AuthUserChangePasswordResponse: response } = messages;
  root.call("UserChangePassword", request, { name: "ann", password: "new" }, response);
}

/** Authentication is still off. Ann may read the range A and the key z. */
async function withAnn(options: Parameters<SimulatedMember["boot"]>[0] = {}): Promise<[SimulatedMember, AuthClient]> {
  const member = new SimulatedMember();
  await member.boot(options);
  const root = new AuthClient(member);
  root.add("ann");
  root.addRole("reader", [
    { key: "a", rangeEnd: "b", permType: PermissionType.READ },
    { key: "z", permType: PermissionType.READ },
  ]);
  root.grant("ann", "reader");
  return [member, root];
}

function put(member: SimulatedMember, root: AuthClient, key: string, value = ""): void {
  member.send(
    PUT,
    messages.PutRequest,
    { key: Buffer.from(key), value: Buffer.from(value) },
    callWith(PUT, root.token),
  );
}

function watch(member: SimulatedMember, call: FakeCall): FakeStream {
  const stream = member.openStream(WATCH, call);
  stream.send(messages.WatchRequest, { createRequest: A });
  stream.send(messages.WatchRequest, { createRequest: { key: Buffer.from("z") } });
  member.settle();
  assert.deepEqual(
    stream.received(messages.WatchResponse).map(({ canceled }) => canceled),
    [false, false],
  );
  return stream;
}

/** Writes a key of each watcher, and returns the keys and cancellations that the stream has been sent. */
function shown(member: SimulatedMember, root: AuthClient, stream: FakeStream): string[] {
  put(member, root, "a1");
  put(member, root, "z");
  member.settle();
  return stream
    .received(messages.WatchResponse)
    .flatMap(({ canceled, events }) => (canceled ? "cancelled" : events.map(({ kv }) => String(Buffer.from(kv!.key)))))
    .sort();
}

for (const [name, [change, error]] of Object.entries(CHANGES)) {
  const fate = error === undefined ? "goes on" : "ends";

  test(`a watch with hasrights ${fate} when ${name}`, async () => {
    const [member, root] = await withAnn();
    root.enable();
    const stream = watch(member, new FakeCall(WATCH, { token: root.logIn("ann"), [REQUIRE_PERMISSIONS]: "true" }));
    change(root);
    assert.deepEqual([shown(member, root, stream), stream.call.status?.message], [error ? [] : ["a1", "z"], error]);
    assert.equal(member.member.permissionRecheck.count, error ? 0 : 1);
    stream.call.cancel();
    assert.equal(member.member.permissionRecheck.count, 0);
  });

  test(`an ordinary watch ${fate} when ${name}`, async () => {
    const [member, root] = await withAnn();
    root.enable();
    const stream = watch(member, callWith(WATCH, root.logIn("ann")));

    change(root);

    const afterLoss = change === revoke ? ["cancelled", "z"] : ["cancelled", "cancelled"];
    assert.deepEqual(shown(member, root, stream), error ? afterLoss : ["a1", "z"]);
  });

  test(`a slow RangeStream with hasrights ${fate} when ${name}`, async () => {
    const [member, root] = await withAnn();
    root.enable();
    const keyCount = 40;
    for (let i = 0; i < keyCount; i++) put(member, root, `a${i}`, "v".repeat(30_000));
    const call = new FakeCall(RANGE_STREAM, { token: root.logIn("ann"), [REQUIRE_PERMISSIONS]: "true" });
    const received = (): number =>
      call.messages.flatMap((bytes) => messages.RangeStreamResponse.decode(bytes).rangeResponse!.kvs).length;
    call.isReading = false;
    member.send(RANGE_STREAM, messages.RangeRequest, A, call);
    member.settle();
    const before = received();
    assert.ok(before > 0 && before < keyCount, `${before} keys`);
    change(root);
    call.isReading = true;
    call.take();
    member.settle();
    assert.deepEqual([received(), call.status?.message], error ? [before, error] : [keyCount, ""]);
    assert.equal(member.member.permissionRecheck.count, 0);
  });
}

test("a watch outlives its token, also across a change of other users", async () => {
  const [member, root] = await withAnn();
  root.enable();
  const stream = watch(member, callWith(WATCH, root.logIn("ann")));

  member.member.options.tokens.dropUser("ann");
  root.add("bob");

  assert.deepEqual(shown(member, root, stream), ["a1", "z"]);
});

test("a watch outlives a password change that precedes its signed token, on a member that applies it later", async () => {
  const [member, root] = await withAnn();
  root.enable();
  const call = callWith(WATCH, root.logIn("ann"));
  rememberCaller(call, { user: "ann", revision: member.member.state.auth.revision + 1 });
  const caller = new StreamCaller(member.member, call);

  changePassword(root);
  assert.equal(caller.refusal(), null);

  const { AuthUserChangePasswordRequest: request, AuthUserChangePasswordResponse: response } = messages;
  root.call("UserChangePassword", request, { name: "ann", password: "newer" }, response);
  assert.equal(caller.refusal(), "InvalidAuthToken");
});

test("only the watchers that lost permission are cancelled, and none with --recheck-watch-permissions=false", async () => {
  for (const reviewsWatches of [true, false]) {
    const [member, root] = await withAnn({ reviewsWatches });
    root.enable();
    const stream = watch(member, callWith(WATCH, root.logIn("ann")));
    revoke(root);
    assert.deepEqual(shown(member, root, stream), [reviewsWatches ? "cancelled" : "a1", "z"]);
  }
});

test("when auth is enabled, an open watch continues only if it has a client certificate, whatever the user's password", async () => {
  const [member, root] = await withAnn({ trustsCertificateNames: true });
  const streams = [{}, { token: "made.1" }, {}].map((metadata) =>
    watch(member, new FakeCall(WATCH, { ...metadata, [REQUIRE_PERMISSIONS]: "true" })),
  );
  streams[2]!.call.connection.peerCommonName = "ann";
  root.enable();
  changePassword(root);
  assert.deepEqual(
    streams.map(({ call }) => call.status?.message),
    [ERRORS.UserEmpty.message, INVALID, undefined],
  );
  assert.deepEqual(shown(member, root, streams[2]!), ["a1", "z"]);
});
