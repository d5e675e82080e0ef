/** Tests of the limits of roles, through the methods that clients call. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS, limitNamedIn, PermissionType, StatusCode, SUSPENDED_ROLE } from "@quorate/api";
import * as messages from "@quorate/api/messages";
import { AuthClient, callWith } from "../testing/auth-client.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const DENIED = ERRORS.PermissionDenied.message;
const BY_CERTIFICATE = { trustsCertificateNames: true };
const bytes = (text: string): Buffer => Buffer.from(text);
const setting = (text: string) => ({ key: `quorate:${text}`, permType: PermissionType.READ });
const writing = (prefix: string) => ({ key: `${prefix}/`, rangeEnd: `${prefix}0`, permType: PermissionType.READWRITE });

/** One user's calls. Each returns its call, which may still be open. */
class Team {
  readonly simulated: SimulatedMember;
  readonly newCall: (path: string) => FakeCall;

  constructor(simulated: SimulatedMember, newCall: (path: string) => FakeCall) {
    this.simulated = simulated;
    this.newCall = newCall;
  }

  send<Request extends object>(
    path: string,
    type: messages.MessageType<Request>,
    request: messages.Init<Request>,
  ): FakeCall {
    return this.simulated.send(`/${path}`, type, request, this.newCall(`/${path}`));
  }
  put(key: string, valueBytes = 1): FakeCall {
    return this.send("etcdserverpb.KV/Put", messages.PutRequest, { key: bytes(key), value: Buffer.alloc(valueBytes) });
  }
  txn(request: messages.Init<messages.TxnRequest>): FakeCall {
    return this.send("etcdserverpb.KV/Txn", messages.TxnRequest, request);
  }
  get(key: string): FakeCall {
    return this.send("etcdserverpb.KV/Range", messages.RangeRequest, { key: bytes(key) });
  }
  delete(key: string): FakeCall {
    return this.send("etcdserverpb.KV/DeleteRange", messages.DeleteRangeRequest, { key: bytes(key) });
  }
  grant(id = 0): FakeCall {
    return this.send("etcdserverpb.Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: BigInt(id), TTL: 600 });
  }
  revoke(id: number): FakeCall {
    return this.send("etcdserverpb.Lease/LeaseRevoke", messages.LeaseRevokeRequest, { ID: BigInt(id) });
  }
  stream(path: string) {
    return this.simulated.openStream(`/${path}`, this.newCall(`/${path}`));
  }
  /** Returns the TTL, or the error. */
  renew(id: number): number | string {
    const stream = this.stream("etcdserverpb.Lease/LeaseKeepAlive");
    stream.send(messages.LeaseKeepAliveRequest, { ID: BigInt(id) });
    this.simulated.settle();
    return stream.call.status?.message ?? stream.received(messages.LeaseKeepAliveResponse)[0]!.TTL;
  }
  /** Returns the cancel reason, or "". */
  watch(key: string, stream = this.stream("etcdserverpb.Watch/Watch")): string {
    stream.send(messages.WatchRequest, { createRequest: { key: bytes(key) } });
    return stream.received(messages.WatchResponse).at(-1)!.cancelReason;
  }
  holdings(): string[] {
    const call = this.send("quorate.Limits/Holdings", messages.HoldingsRequest, {});
    this.simulated.settle();
    const { holdings } = messages.HoldingsResponse.decode(call.messages[0]!);
    return holdings.map(({ limit, kind, name, used, max }) => `${limit} ${kind} ${name} ${used}/${max}`);
  }
}

/** Starts a member with the teams ads, which has these limits, and pay, which has none. */
async function shared(...limits: string[]) {
  const simulated = new SimulatedMember();
  await simulated.boot(BY_CERTIFICATE);
  const users = new AuthClient(simulated);
  users.addRole("ads", [writing("ads"), ...limits.map((each) => setting(`limit:${each}`))]);
  users.addRole("pay", [writing("pay")]);
  for (const name of ["ads", "pay"]) {
    users.add(name);
    users.grant(name, name);
  }
  users.enable();

  const as = (user: string): Team =>
    new Team(simulated, (path) => {
      const call = new FakeCall(path);
      call.connection.peerCommonName = user;
      return call;
    });
  /** Runs the member, and returns for each call "ok", the limit that refused it, or its error. */
  const outcomes = (...calls: FakeCall[]): string[] => {
    simulated.settle();
    if (calls.some(({ isOpen }) => isOpen)) simulated.advance(1000);
    return calls.map(({ status }) => (status!.code === 0 ? "ok" : (limitNamedIn(status!.message) ?? status!.message)));
  };
  const count = (calls: FakeCall[]) =>
    Object.fromEntries([...Map.groupBy(outcomes(...calls), String)].map(([outcome, all]) => [outcome, all.length]));
  return { simulated, users, as, ads: as("ads"), pay: as("pay"), root: as("root"), outcomes, count };
}

const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

function revokeRole(users: AuthClient, name: string, role: string): void {
  users.call("UserRevokeRole", messages.AuthUserRevokeRoleRequest, { name, role }, messages.AuthUserRevokeRoleResponse);
}

test("a role at its storage limit can read, overwrite and delete, and the others write on", async () => {
  const { ads, pay, root, outcomes } = await shared("storage=2500");
  assert.deepEqual(outcomes(ads.put("ads/1", 1000), ads.put("ads/2", 1000)), ["ok", "ok"]);

  const refused = ads.put("ads/3", 1000);
  assert.deepEqual(refused.status, {
    code: StatusCode.ResourceExhausted,
    message: "etcdserver: over the storage limit of role ads (2.5 kB)",
  });
  assert.deepEqual(outcomes(ads.get("ads/1"), ads.put("ads/1", 1000), pay.put("pay/1", 9000)), ["ok", "ok", "ok"]);
  assert.deepEqual(outcomes(ads.put("ads/1", 2000)), ["storage"]);

  assert.deepEqual(outcomes(ads.delete("ads/2")), ["ok"]);
  assert.deepEqual(outcomes(ads.put("ads/3", 1000), root.put("ads/4", 9000)), ["ok", "ok"]);
  assert.deepEqual(outcomes(ads.put("ads/5"), ads.put("ads/4", 8000)), ["storage", "ok"]);
});

test("writes in flight count against the storage limit, in either branch of a nested txn too", async () => {
  const { ads, count, outcomes } = await shared("storage=11000");
  assert.deepEqual(count(times(30, (i) => ads.put(`ads/${i}`, 1000))), { ok: 10, storage: 20 });

  const put = (key: string) => ({ requestPut: { key: bytes(key), value: Buffer.alloc(200) } });
  const nested = { requestTxn: { failure: [put("ads/b"), put("ads/c")] } };
  assert.deepEqual(outcomes(ads.txn({ success: [put("ads/a"), nested] })), ["storage"]);
  assert.deepEqual(outcomes(ads.txn({ success: [put("ads/a")] })), ["ok"]);
});

test("a txn that also deletes may exceed the storage limit by a tenth, so that a full queue can be worked off", async () => {
  const { ads, outcomes, count } = await shared("storage=11000");
  count(times(10, (i) => ads.put(`ads/${i}`, 1000)));
  const move = (from: string, to: string): FakeCall => {
    const requestPut = { key: bytes(to), value: Buffer.alloc(1000) };
    return ads.txn({ success: [{ requestDeleteRange: { key: bytes(from) } }, { requestPut }] });
  };

  assert.deepEqual(outcomes(ads.put("ads/new", 1000), move("ads/0", "ads/taken")), ["storage", "ok"]);
  assert.deepEqual(outcomes(move("ads/none", "ads/a"), move("ads/none", "ads/b")), ["ok", "storage"]);
});

test("a role that is far over its limit can move keys too, and grows by no more than a tenth that way", async () => {
  const { users, ads, count, outcomes } = await shared();
  count(times(20, (i) => ads.put(`ads/${i}`, 1000)));
  users.addRole("late", [writing("ads"), setting("limit:storage=1000")]);
  const add = (key: string): FakeCall => {
    const requestPut = { key: bytes(key), value: Buffer.alloc(1000) };
    return ads.txn({ success: [{ requestDeleteRange: { key: bytes("ads/none") } }, { requestPut }] });
  };

  assert.deepEqual(
    times(4, (i) => outcomes(add(`ads/${"abcd"[i]}`))[0]),
    ["ok", "ok", "storage", "storage"],
  );

  users.addRole("another", [writing("pay"), setting("limit:storage=1000")]);
  assert.deepEqual(outcomes(add("ads/e")), ["storage"]);
});

test("a storage limit holds for whoever writes under the role's prefixes, and nobody else can use it up", async () => {
  const { users, as, ads, pay, outcomes } = await shared("storage=1500");
  assert.deepEqual(outcomes(pay.put("ads/1", 1000), pay.put("ads/2", 9000), ads.put("ads/3", 1000)), [
    DENIED,
    DENIED,
    "ok",
  ]);

  users.addRole("deploy", [writing("ads"), writing("pay")]);
  users.add("ci");
  users.grant("ci", "deploy");
  assert.deepEqual(outcomes(as("ci").put("ads/4", 1000), as("ci").put("pay/4", 1000)), ["storage", "ok"]);
});

test("roles whose ranges overlap each count the keys that are there when their limit is set", async () => {
  const { users, ads, pay, root, outcomes } = await shared("storage=5000");
  outcomes(ads.put("ads/1", 1000), pay.put("pay/1", 1000));
  users.addRole("all", [{ key: "\0", rangeEnd: "\0", permType: PermissionType.WRITE }, setting("limit:storage=3000")]);

  assert.deepEqual(
    root.holdings().filter((row) => row.startsWith("storage")),
    ["storage role all 2096/3000", "storage role ads 1048/5000"],
  );
  assert.match(ads.put("ads/2", 1000).status!.message, /storage limit of role all/);
});

test("a user whose puts exhaust its requests can still read, delete and renew, and gets its rate", async () => {
  const { simulated, ads, pay, outcomes, count } = await shared("requests=20");
  assert.deepEqual(outcomes(ads.grant(7)), ["ok"]);
  assert.deepEqual(count(times(30, () => ads.put("ads/k"))), { ok: 19, requests: 11 });

  const remove = { success: [{ requestDeleteRange: { key: bytes("ads/k") } }] };
  assert.deepEqual(outcomes(ads.get("ads/k"), ads.delete("ads/k"), ads.txn(remove)), ["ok", "ok", "ok"]);
  assert.equal(ads.renew(7), 600);
  assert.deepEqual(count(times(30, () => pay.put("pay/k"))), { ok: 30 });

  simulated.advance(60_000);
  assert.deepEqual(count(times(50, () => ads.get("ads/k"))), { ok: 40, requests: 10 });
  simulated.advance(1500);
  assert.deepEqual(count(times(20, () => ads.put("ads/k"))), { ok: 10, requests: 10 });
});

test("a flood of refusals is spread over a second, within each call's time, and ends with the member", async () => {
  const { simulated, ads } = await shared("requests=0");
  const calls = times(6000, () => ads.put("ads/k"));
  const answered = (): number => calls.filter(({ isOpen }) => !isOpen).length;
  assert.equal(answered(), 200);

  const hasty = ads.newCall("/etcdserverpb.KV/Put");
  hasty.deadlineMs = simulated.platform.monotonicMs() + 300;
  simulated.send(hasty.path, messages.PutRequest, { key: bytes("ads/k") }, hasty);
  simulated.advance(100);
  assert.equal(hasty.status!.code, StatusCode.ResourceExhausted);
  assert.ok(answered() < 3000, `${answered()} answered`);

  simulated.advance(900);
  assert.equal(answered(), 6000);

  const last = ads.put("ads/k");
  simulated.stop();
  assert.equal(last.status!.code, StatusCode.ResourceExhausted);
});

test("a user's leases are limited, those in flight and those from before a restart included", async () => {
  const { simulated, ads, pay, outcomes, count } = await shared("leases=3");
  assert.deepEqual(count(times(5, (i) => ads.grant(1 + i))), { ok: 3, leases: 2 });

  simulated.stop();
  await simulated.boot(BY_CERTIFICATE);
  assert.deepEqual(outcomes(ads.grant(), pay.grant()), ["leases", "ok"]);
  assert.equal(ads.renew(1), 600);
  assert.deepEqual(outcomes(ads.revoke(1)), ["ok"]);
  assert.deepEqual(outcomes(ads.grant(), ads.grant()), ["ok", "leases"]);
});

test("a user's watches are limited over all its streams, and a closed stream frees its own", async () => {
  const { ads, pay } = await shared("watches=2");
  const stream = ads.stream("etcdserverpb.Watch/Watch");
  assert.deepEqual([ads.watch("ads/1", stream), ads.watch("ads/2", stream), pay.watch("pay/1")], ["", "", ""]);
  assert.equal(ads.watch("ads/3"), "etcdserver: over the watches limit of user ads (2)");

  stream.call.cancel();
  assert.equal(ads.watch("ads/3"), "");
});

test("a user who loses its role gains nothing by it", async () => {
  const { simulated, users, ads, count } = await shared("leases=5000", "requests=2000");
  revokeRole(users, "ads", "ads");
  assert.deepEqual(count(times(300, () => ads.put("ads/k"))), { [DENIED]: 100, requests: 200 });

  users.addRole("readers", [{ key: "config", permType: PermissionType.READ }]);
  users.grant("ads", "readers");
  simulated.advance(2000);
  assert.deepEqual(count(times(150, () => ads.grant())), { ok: 100, leases: 50 });
});

test("a user who may only observe can revoke its own leases, and no other", async () => {
  const { users, as, pay, outcomes } = await shared();
  users.addRole("oncall", [setting("observe")]);
  users.add("ann");
  users.grant("ann", "oncall");
  outcomes(pay.grant(7), as("ann").grant(8));

  assert.deepEqual(outcomes(as("ann").revoke(7), as("ann").revoke(8)), [DENIED, "ok"]);
});

test("the lowest limit of a user's roles applies, and none to an administrator", async () => {
  const { users, ads, count } = await shared("leases=3");
  users.addRole("strict", [setting("limit:leases=1")]);
  users.grant("ads", "strict");
  users.grant("ads", "pay");
  assert.deepEqual(count(times(2, () => ads.grant())), { ok: 1, leases: 1 });

  users.grant("ads", "root");
  assert.deepEqual(count(times(5, () => ads.grant())), { ok: 5 });
});

test("a suspended user loses its watches and is denied everything, until it is resumed", async () => {
  const { simulated, users, ads, outcomes } = await shared();
  const stream = ads.stream("etcdserverpb.Watch/Watch");
  ads.watch("ads/k", stream);
  outcomes(ads.grant(7));
  users.addRole("observing", [setting("observe")]);
  users.grant("ads", "observing");

  users.addRole(SUSPENDED_ROLE, []);
  users.grant("ads", SUSPENDED_ROLE);
  simulated.settle();
  assert.match(stream.received(messages.WatchResponse).at(-1)!.cancelReason, /permission denied/);
  const top = (): FakeCall => ads.send("quorate.Traffic/Top", messages.TopRequest, {});
  const calls = (): FakeCall[] => [ads.put("ads/k"), ads.get("ads/k"), ads.delete("ads/k"), ads.grant(), top()];
  assert.deepEqual(outcomes(...calls(), ads.revoke(7)), Array(6).fill(DENIED));
  assert.equal(ads.renew(7), DENIED);
  assert.match(ads.watch("ads/k"), /permission denied/);

  revokeRole(users, "ads", SUSPENDED_ROLE);
  assert.deepEqual(outcomes(...calls()), Array(5).fill("ok"));
  assert.deepEqual([ads.renew(7), ads.watch("ads/k")], [600, ""]);
});

test("the certificate of a deleted user can only ask how the cluster is", async () => {
  const { users, ads, outcomes } = await shared();
  outcomes(ads.grant(7));
  users.call("UserDelete", messages.AuthUserDeleteRequest, { name: "ads" }, messages.AuthUserDeleteResponse);

  assert.deepEqual(outcomes(ads.grant(), ads.revoke(7), ads.put("ads/k")), [DENIED, DENIED, DENIED]);
  assert.equal(ads.renew(7), DENIED);
  assert.deepEqual(outcomes(ads.send("etcdserverpb.Maintenance/Status", messages.StatusRequest, {})), ["ok"]);
});

test("a lock is refused with the limit's code", async () => {
  const { ads, outcomes } = await shared("storage=0");
  outcomes(ads.grant(7));
  const lock = ads.send("v3lockpb.Lock/Lock", messages.LockRequest, { name: bytes("ads/lock"), lease: 7n });
  assert.deepEqual(outcomes(lock), ["storage"]);
  assert.equal(lock.status!.code, StatusCode.ResourceExhausted);
});

test("who may observe sees all holdings, also those without a limit, and any other user its own", async () => {
  const { simulated, users, as, ads, pay, outcomes } = await shared("storage=5000", "watches=10");
  outcomes(ads.put("ads/1", 1000), pay.grant(), pay.grant(), ads.grant());
  pay.watch("pay/1");
  users.addRole("oncall", [setting("observe")]);
  users.add("ann");
  users.grant("ann", "oncall");

  assert.deepEqual(as("ann").holdings().sort(), [
    "leases user ads 1/-1",
    "leases user pay 2/-1",
    "storage role ads 1048/5000",
    "watches user ads 0/10",
    "watches user pay 1/-1",
  ]);
  const { token } = new AuthClient(simulated, users.logIn("pay"));
  const byToken = new Team(simulated, (path) => callWith(path, token));
  assert.deepEqual(byToken.holdings(), ["watches user pay 1/-1", "leases user pay 2/-1"]);
});
