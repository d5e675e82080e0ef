import assert from "node:assert/strict";
import { test } from "node:test";
import { PermissionType } from "@quorate/api";
import {
  CompactionRequest,
  DeleteRangeRequest,
  type Init,
  LeaseGrantRequest,
  type MessageType,
  MomentRequest,
  MomentResponse,
  PutRequest,
  STAMPS_MAX,
  StampsRequest,
  StampsResponse,
  TxnRequest,
} from "@quorate/api/messages";
import { AuthClient, callWith } from "../../testing/auth-client.ts";
import { SimulatedMember } from "../../testing/simulated-member.ts";

const key = (text: string): Buffer => Buffer.from(text);

function send<Request extends object>(
  member: SimulatedMember,
  path: string,
  type: MessageType<Request>,
  request: Init<Request>,
  token: string | null = null,
  from?: string,
) {
  const call = callWith(path, token);
  if (from !== undefined) Object.assign(call.connection, { socket: { remoteAddress: from } });
  member.send(path, type, request, call);
  member.settle();
  if (call.status!.code !== 0) throw new Error(call.status!.message);
  return call.messages[0]!;
}

function put(member: SimulatedMember, name: string, token: string | null = null, from?: string): void {
  send(member, "/etcdserverpb.KV/Put", PutRequest, { key: key(name) }, token, from);
}

function stampsOf(member: SimulatedMember, revisions: number[], token: string | null = null) {
  return StampsResponse.decode(send(member, "/quorate.History/Stamps", StampsRequest, { revisions }, token)).stamps;
}

test("each revision records its time, client address and request, also after a crash", async () => {
  const member = await SimulatedMember.serving();
  const beganMs = Math.floor(member.platform.wallMs());
  put(member, "a", null, "::ffff:10.0.0.7");
  member.advance(1500);
  send(member, "/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key: key("a") }, null, "fe80::1");
  send(member, "/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: 7n, TTL: 2 });
  send(member, "/etcdserverpb.KV/Txn", TxnRequest, { success: [{ requestPut: { key: key("b"), lease: 7n } }] });
  member.advance(4000);
  const before = stampsOf(member, [5, 4, 3, 2, 1, 6]);
  assert.deepEqual(
    before.map(({ revision, address, request }) => [revision, address, request]),
    [
      [2, "10.0.0.7", "put"],
      [3, "fe80::1", "delete"],
      [4, "local", "txn"],
      [5, "", "lease-expiry"],
    ],
  );
  assert.deepEqual([before[0]!.timeMs, before[1]!.timeMs], [beganMs, beganMs + 1500]);
  member.crash();
  await member.boot();
  assert.deepEqual(stampsOf(member, [2, 3, 4, 5]), before);
  const moment = MomentResponse.decode(
    send(member, "/quorate.History/Moment", MomentRequest, { timeMs: beganMs + 1000 }),
  );
  assert.deepEqual([moment.revisionBefore, moment.firstRevisionSince, moment.compactRevision], [2, 3, 0]);
});

test("compaction keeps the revision metadata of the versions that it keeps", async () => {
  const member = await SimulatedMember.serving();
  for (const name of ["old", "busy", "busy", "busy"]) put(member, name);
  send(member, "/etcdserverpb.KV/Compact", CompactionRequest, { revision: 5 });
  member.advance(2000);
  member.crash();
  await member.boot();
  assert.deepEqual(
    stampsOf(member, [2, 3, 4, 5]).map(({ revision }) => revision),
    [2, 5],
  );
});

test("root sees all user names and addresses, and other users only their own", async () => {
  const member = await SimulatedMember.serving();
  const users = new AuthClient(member);
  users.addRole("all", [{ key: "a", rangeEnd: "z", permType: PermissionType.READWRITE }]);
  users.add("deploy");
  users.grant("deploy", "all");
  users.enable();
  const deploy = users.logIn("deploy");
  put(member, "a", users.token, "10.0.0.1");
  put(member, "b", deploy, "10.0.0.2");
  const fieldsOf = (token: string | null) =>
    stampsOf(member, [2, 3], token).map(({ user, address }) => `${user}@${address}`);
  assert.deepEqual(fieldsOf(users.token), ["root@10.0.0.1", "deploy@10.0.0.2"]);
  assert.deepEqual(fieldsOf(deploy), ["@", "deploy@10.0.0.2"]);
});

test("a request for too many revisions is rejected with the limit", async () => {
  const member = await SimulatedMember.serving();
  assert.throws(() => stampsOf(member, Array(STAMPS_MAX + 1).fill(1)), /the limit is 1000/);
});
