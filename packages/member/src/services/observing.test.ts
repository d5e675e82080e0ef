/** What the permission to observe gives, for every method: the cluster's state, but no value, and no change. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { AlarmAction, AlarmType, ERRORS, encodeRoleSetting, METHODS_BY_PATH, PermissionType } from "@quorate/api";
import * as messages from "@quorate/api/messages";
import type { SelfReport } from "@quorate/health";
import { AuthClient, callWith } from "../testing/auth-client.ts";
import type { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const SECRET = "the-secret-value";
const key = Buffer.from("pay/key");
const leader = { name: Buffer.from("pay"), key, rev: 2, lease: 1n };

/** The methods that serve every user, and those that serve a user who may observe. Unlisted methods serve neither. */
const SERVED: Readonly<Record<string, "user" | "observe">> = {
  "Auth/Authenticate": "user",
  "Auth/AuthStatus": "user",
  "Backups/BackupList": "observe",
  "Cluster/MemberList": "user",
  "Diagnosis/Report": "user",
  "Health/Check": "user",
  "Health/List": "user",
  "Health/Watch": "user",
  "History/Moment": "user",
  "History/Stamps": "user",
  "Lease/LeaseGrant": "user",
  "Limits/Holdings": "user",
  "Maintenance/Status": "user",
  "Space/SpaceByPrefix": "observe",
  "Space/SpaceUsage": "observe",
  "Traffic/Top": "observe",
};

/** The requests that need fields to get as far as the check of permissions. Lease 1 holds the key. */
const REQUESTS: Readonly<Record<string, object>> = {
  "Auth/Authenticate": { name: "ann", password: "ann" },
  "Auth/RoleGet": { role: "pay" },
  "Auth/UserGet": { name: "pay" },
  "Election/Campaign": { name: leader.name, lease: 1n },
  "Election/Leader": { name: leader.name },
  "Election/Observe": { name: leader.name },
  "Election/Proclaim": { leader },
  "Election/Resign": { leader },
  "History/Stamps": { revisions: [2] },
  "History/Versions": { key },
  "KV/DeleteRange": { key, prevKv: true },
  "KV/Put": { key, prevKv: true },
  "KV/Range": { key },
  "KV/RangeStream": { key },
  "KV/Txn": { compare: [{ key }] },
  "Lease/LeaseGrant": { TTL: 60 },
  "Lease/LeaseKeepAlive": { ID: 1n },
  "Lease/LeaseRevoke": { ID: 1n },
  "Lease/LeaseTimeToLive": { ID: 1n, keys: true },
  "Lock/Lock": { name: leader.name, lease: 1n },
  "Lock/Unlock": { key },
  "Maintenance/Alarm": { action: AlarmAction.ACTIVATE, alarm: AlarmType.NOSPACE },
  "Watch/Watch": { createRequest: { key, startRevision: 1 } },
};

/** Starts a member where pay has written a key, ann may observe, and bob has a role that permits nothing. */
async function shared() {
  const simulated = new SimulatedMember();
  await simulated.boot();
  const users = new AuthClient(simulated);
  users.addRole("pay", [{ key: "pay/", rangeEnd: "pay0", permType: PermissionType.READWRITE }]);
  const observe = Buffer.from(encodeRoleSetting({ kind: "observe" }).key).toString();
  users.addRole("ann", [{ key: observe, permType: PermissionType.READ }]);
  users.addRole("bob", []);
  for (const name of ["pay", "ann", "bob"]) {
    users.add(name);
    users.grant(name, name);
  }
  users.enable();
  const tokens = new Map(["pay", "ann", "bob", "root"].map((name) => [name, users.logIn(name)]));

  const send = (user: string, name: string, request: object = REQUESTS[name] ?? {}): FakeCall => {
    const row = [...METHODS_BY_PATH.values()].find(({ path }) => path.endsWith(`.${name}`))!;
    const type = (messages as Record<string, unknown>)[row.request.split(".").at(-1)!] as messages.MessageType<object>;
    const call = callWith(row.path, tokens.get(user)!);
    if (row.kind === "bidi") simulated.openStream(row.path, call).send(type, request);
    else simulated.send(row.path, type, request, call);
    simulated.settle();
    return call;
  };
  send("pay", "Lease/LeaseGrant", { ID: 1n, TTL: 600 });
  assert.equal(send("pay", "KV/Put", { key, value: Buffer.from(SECRET), lease: 1n }).status?.code, 0);
  return { simulated, send };
}

function textOf(call: FakeCall): string {
  return `${call.status?.message} ${Buffer.concat(call.messages).toString("latin1")}`;
}

test("observing opens four methods, shows no value, and changes no key, user or member", async () => {
  const { simulated, send } = await shared();
  const { auth, store, membership, alarms } = simulated.member.state;
  const stateNow = () => [store.revision, store.compactRevision, auth.revision, membership.members(), alarms.list(0)];
  const before = stateNow();

  for (const path of METHODS_BY_PATH.keys()) {
    const name = path.slice(path.lastIndexOf(".") + 1);
    const [ann, bob] = [textOf(send("ann", name)), textOf(send("bob", name))];
    const isServed = [ann, bob].map((text) => !text.includes(ERRORS.PermissionDenied.message));
    assert.deepEqual(isServed, [SERVED[name] !== undefined, SERVED[name] === "user"], `${name}: ${ann}`);
    assert.ok(!ann.includes(SECRET), name);
  }
  assert.deepEqual(stateNow(), before);
});

test("the authors of revisions are shown to a user who may observe", async () => {
  const { send } = await shared();
  const authorFor = (user: string): string =>
    messages.StampsResponse.decode(send(user, "History/Stamps").messages[0]!).stamps[0]!.user;
  assert.deepEqual(["root", "ann", "pay", "bob"].map(authorFor), ["pay", "pay", "pay", ""]);
});

test("a report says what its reader may do, and names other holders only to one who may observe", async () => {
  const { send } = await shared();
  const seenBy = (user: string) => {
    const { json, isWhole } = messages.ReportResponse.decode(send(user, "Diagnosis/Report").messages[0]!);
    const { clearance, limits } = JSON.parse(json) as SelfReport;
    return [isWhole, clearance, (limits!.forRoot ?? limits!.own)!.map(({ name }) => name)];
  };
  assert.deepEqual(["root", "ann", "pay", "bob"].map(seenBy), [
    [true, undefined, ["pay"]],
    [false, "observe", ["pay"]],
    [false, "none", ["pay"]],
    [false, "none", []],
  ]);
});
