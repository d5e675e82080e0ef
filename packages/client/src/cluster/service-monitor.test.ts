import assert from "node:assert/strict";
import { test } from "node:test";
import { UNFIT_EXPLANATION, UNFIT_REFUSAL } from "@quorate/api";
import { RpcError, StatusCode } from "@quorate/rpc";
import { UnavailableError, UnknownOutcomeError } from "../errors.ts";
import { grantLease, type Lease, type LeaseState } from "../lease/lease.ts";
import { LeaseKeepAlive } from "../lease/lease-keepalive.ts";
import { FakeMember, FakePlatform } from "../testing/fake-members.ts";
import { type Subscriber, WatchStreams } from "../watch/watch-streams.ts";
import { Cluster, type ClusterOptions } from "./cluster.ts";
import { readEndpoints } from "./endpoints.ts";
import { retryDecisionFor, toStoreError } from "./error-mapping.ts";
import { READINESS_TIMEOUT_MS } from "./member-connection.ts";
import { type Method, put, range, snapshot, status } from "./rpc-methods.ts";
import type { CallLimits } from "./unary-call.ts";

const URLS = ["http://a:2379", "http://b:2379", "http://c:2379"];
const ONE_ENDPOINT = { endpoints: readEndpoints(URLS[0]!) };
const WITH_PASSWORD = { user: { name: "root", password: "x" } };
const STALLED = Number.POSITIVE_INFINITY;

interface Outcome {
  /** How long the call took, if it has succeeded. */
  servedMs?: number;
  error?: Error;
}

/** A client of three members. */
class Fixture {
  readonly platform = new FakePlatform();
  readonly members = URLS.map((url) => new FakeMember(this.platform, url));
  readonly cluster: Cluster;
  readonly leaseStates: LeaseState[] = [];
  /** How often the watch had to resume. */
  resumeCount = 0;

  constructor(options: Partial<ClusterOptions> = {}) {
    const defaults = { endpoints: readEndpoints(URLS), user: null, discovers: false, timeoutMs: 10_000 };
    this.cluster = new Cluster(this.platform, { ...defaults, ...options });
    this.platform.names.set("members", ["a", "b", "c"]);

    const members = this.members.map(({ memberId, url }) => ({ ID: memberId, clientURLs: [url] }));
    for (const { answers } of this.members) answers.set("MemberList", { members });
  }

  /** Connects by a read, and returns the member that served it. */
  async connect(): Promise<FakeMember> {
    this.call(range);
    await this.platform.passes(2_000);
    return this.members.find(({ calls }) => calls.includes("Range"))!;
  }

  /** Opens a watch, and returns its member. */
  async watch(maxAgeMs?: number): Promise<FakeMember> {
    const streams = new WatchStreams(this.cluster, maxAgeMs);
    const subscriber: Partial<Subscriber> = {
      request: { key: Buffer.from("k") },
      created() {},
      interrupted: () => {
        this.resumeCount++;
        streams.watch(subscriber as Subscriber);
      },
    };
    streams.watch(subscriber as Subscriber);
    await this.platform.passes(2_000);
    return this.watched!;
  }

  get watched(): FakeMember | undefined {
    return this.members.find(({ watchCount }) => watchCount > 0);
  }

  async lease(ttl: string): Promise<Lease> {
    const core = { cluster: this.cluster, leases: new LeaseKeepAlive(this.cluster) };
    const lease = grantLease(core as never, { ttl, onState: (state) => this.leaseStates.push(state) });
    await this.platform.settles();
    return lease;
  }

  call(method: Method<object, object>, limits?: CallLimits): Outcome {
    const outcome: Outcome = {};
    const beganMs = this.platform.nowMs;
    this.cluster.call(method, { serializable: limits?.isSerializable }, limits).then(
      () => Object.assign(outcome, { servedMs: this.platform.nowMs - beganMs }),
      (error: Error) => Object.assign(outcome, { error }),
    );
    return outcome;
  }

  /** Writes twice a second. */
  async write(durationMs: number, limits?: CallLimits): Promise<Outcome[]> {
    const outcomes: Outcome[] = [];
    for (let ms = 0; ms < durationMs; ms += 500) {
      outcomes.push(this.call(put, limits));
      await this.platform.passes(500);
    }
    return outcomes;
  }

  slowAll(serviceMs: FakeMember["serviceMs"]): void {
    for (const member of this.members) member.serviceMs = serviceMs;
  }

  requireTokens(): void {
    for (const { answers } of this.members) {
      answers.set("Authenticate", { token: "t" });
      answers.set("Status", (token) => (token === undefined ? "UserEmpty" : {}));
    }
  }

  /** Stops all members except one that the client has not used, and returns that one, which is unfit. */
  async leaveOnlyUnfit(change: Partial<FakeMember> = {}): Promise<FakeMember> {
    const unfit = this.members.find(({ calls }) => calls.length === 0)!;
    Object.assign(unfit, change);
    unfit.setUnfit(true);

    const others = this.members.filter((member) => member !== unfit);
    await Promise.all(others.map((member) => member.kill()));
    return unfit;
  }

  countOf(name: string): number {
    return this.members.flatMap(({ calls }) => calls).filter((each) => each === name).length;
  }

  async assertServed(): Promise<void> {
    assert.deepEqual(await this.write(1_000), [{ servedMs: 0 }, { servedMs: 0 }]);
  }
}

const CLIENTS: Readonly<Record<string, Partial<ClusterOptions>>> = {
  "three endpoints": {},
  "discovered endpoints": { ...ONE_ENDPOINT, discovers: true },
  "one name for all members": { endpoints: readEndpoints("http://members:2379") },
  "latency-aware routing": { prefersNear: true },
  "the options of a command": { takesAny: true, user: { name: "root", password: "x" } },
};

for (const [name, options] of Object.entries(CLIENTS)) {
  test(`with ${name}, calls leave a stalled member within 2 s, and no write is sent twice`, async () => {
    const client = new Fixture(options);
    const sick = await client.connect();
    sick.serviceMs = STALLED;
    const read = client.call(range);
    const writes = await client.write(2_000);
    assert.ok(read.servedMs! <= 2_000);
    await client.assertServed();

    await client.platform.passes(11_000);
    assert.ok(writes[0]!.error instanceof UnknownOutcomeError);
    assert.equal(client.countOf("Put"), writes.length + 2);
    assert.equal(sick.connectionCount, 0);
  });

  test(`with ${name}, an idle watch leaves a stalled member within 4 s`, async () => {
    const client = new Fixture(options);
    const sick = await client.watch();
    sick.serviceMs = STALLED;
    await client.platform.passes(4_000);
    assert.notEqual(client.watched ?? sick, sick);

    sick.serviceMs = 0;
    await client.platform.passes(20_000);
    assert.equal(client.resumeCount, 1);
  });

  test(`with ${name}, a write that an unfit member refuses is served by another at once`, async () => {
    const client = new Fixture(options);
    (await client.connect()).setUnfit(true);
    await client.assertServed();
  });
}

test("a member that answers every call late is left, and its pending writes still succeed", async () => {
  const client = new Fixture();
  (await client.connect()).serviceMs = 1_500;
  const writes = await client.write(2_000);
  await client.assertServed();
  assert.ok(writes.every(({ servedMs }) => servedMs !== undefined));
});

test("a stalled member is left although every call times out before it is slow", async () => {
  const client = new Fixture();
  (await client.connect()).serviceMs = STALLED;
  await client.write(2_000, { timeoutMs: 100 });
  await client.assertServed();
});

test("a stalled leader is left as soon as the others have elected another", async () => {
  const client = new Fixture();
  const sick = await client.connect();
  client.slowAll(STALLED);
  await client.write(3_000);
  client.slowAll(0);
  sick.serviceMs = STALLED;
  await client.write(1_500);
  await client.assertServed();
});

test("a watch leaves a member that has lost its leader before that member ends it", async () => {
  const client = new Fixture();
  const sick = await client.watch();
  sick.answers.set("MemberList", "NoLeader").set("AuthStatus", "NoLeader");
  await client.platform.passes(3_000);
  assert.notEqual(client.watched ?? sick, sick);
});

test("a watch with a staleness bound stays for as long as the bound allows", async () => {
  const client = new Fixture();
  (await client.watch(60_000)).serviceMs = STALLED;
  await client.platform.passes(20_000);
  assert.equal(client.resumeCount, 0);
});

test("keep-alives move with the calls, before the lease is in jeopardy", async () => {
  const client = new Fixture();
  const sick = await client.connect();
  await client.lease("10s");
  await client.platform.passes(3_500);
  sick.serviceMs = STALLED;
  await client.write(12_000);
  assert.deepEqual(client.leaseStates, []);
  assert.equal(sick.calls.filter((name) => name === "LeaseKeepAlive").length, 1);
});

test("a renewal that times out takes the watches along, and leaves no stream behind", async () => {
  const client = new Fixture();
  const sick = await client.watch();
  const lease = await client.lease("2s");
  sick.serviceMs = STALLED;
  await client.platform.passes(1_300);
  assert.notEqual(client.watched ?? sick, sick);
  await client.platform.passes(READINESS_TIMEOUT_MS + 2_000);
  assert.equal(lease.state, "safe");
  assert.equal(sick.connectionCount, 0);
});

for (const [name, options] of Object.entries({ "one endpoint": ONE_ENDPOINT, "three endpoints": {} })) {
  test(`with ${name}, a lease survives renewals that are slow everywhere, and the client does not flap`, async () => {
    const client = new Fixture(options);
    await client.watch();
    const lease = await client.lease("10s");
    client.slowAll(2_500);
    await client.platform.passes(60_000);
    assert.notEqual(lease.state, "lost");
    assert.ok(client.resumeCount <= (options === ONE_ENDPOINT ? 0 : 1), `${client.resumeCount} moves`);
  });
}

test("with one endpoint, the client sends no probes and waits out a stall on its connection", async () => {
  const client = new Fixture(ONE_ENDPOINT);
  const member = await client.watch();
  member.serviceMs = 3_000;
  const writes = await client.write(3_000);
  await client.platform.passes(3_000);
  for (const write of writes) assert.deepEqual(write, { servedMs: 3_000 });
  assert.equal(client.countOf("MemberList"), 0);
  assert.equal(client.platform.dials.length, 1);
});

test("when all members are slow, the client stays, fails no call, and compares ever less often", async () => {
  const client = new Fixture();
  await client.watch();
  client.slowAll(() => 800 + client.platform.random.below(2_000));
  const writes = await client.write(60_000);
  const dialCount = client.platform.dials.length;
  await client.write(60_000);
  assert.ok(writes.every(({ servedMs }) => servedMs !== undefined));
  assert.equal(client.resumeCount, 0);
  assert.ok(client.platform.dials.length - dialCount <= 4);
});

test("a client that slows down whichever member it uses moves at most twice a minute in the end", async () => {
  const client = new Fixture();
  await client.watch();
  for (const member of client.members) member.serviceMs = () => (member === client.watched ? 1_500 : 0);
  await client.write(60_000);
  const moveCount = client.resumeCount;
  await client.write(60_000);
  assert.ok(client.resumeCount - moveCount <= 2);
});

test("a far member is not suspected", async () => {
  const client = new Fixture();
  const far = await client.watch();
  far.tripMs = 300;
  far.serviceMs = 300;
  await client.write(20_000);
  assert.equal(client.platform.dials.length, 1);
});

test("the client stays across an election", async () => {
  const client = new Fixture();
  await client.watch();
  const electedMs = client.platform.nowMs + 2_500;
  client.slowAll(() => Math.max(0, electedMs - client.platform.nowMs));
  const writes = await client.write(8_000);
  assert.ok(writes.every(({ servedMs }) => servedMs !== undefined));
  assert.equal(client.resumeCount, 0);
  assert.equal(client.members.filter(({ connectionCount }) => connectionCount > 0).length, 1);
});

test("a pause of the client's process makes no call slow", async () => {
  const client = new Fixture();
  (await client.watch()).serviceMs = 4_200;
  const write = client.call(put);
  await client.platform.settles();
  client.slowAll(0);
  client.platform.nowMs += 4_000;
  await client.platform.passes(5_000);
  assert.deepEqual(write, { servedMs: 4_200 });
  assert.equal(client.platform.dials.length, 1);
});

test("a member of another cluster is no rival", async () => {
  const client = new Fixture({ discovers: true });
  const sick = await client.watch();
  for (const member of client.members) if (member !== sick) member.clusterId = 8n;
  sick.serviceMs = STALLED;
  await client.platform.passes(15_000);
  assert.equal(client.watched, sick);
});

test("closing during a search or a race leaves no timers or connections", async () => {
  for (const rivalMs of [STALLED, 100, 0]) {
    const client = new Fixture();
    const sick = await client.connect();
    client.slowAll(rivalMs);
    sick.serviceMs = STALLED;
    client.call(range);
    await client.platform.passes(1_250);
    client.cluster.close();
    await client.platform.passes(2_000);
    assert.equal(client.platform.clientTimerCount, 0);
    for (const member of client.members) assert.equal(member.connectionCount, 0);
  }
});

test("a watch that an unfit member ends resumes on another", async () => {
  const client = new Fixture();
  const sick = await client.watch();
  sick.setUnfit(true);
  await client.platform.passes(10);
  assert.notEqual(client.watched ?? sick, sick);
});

test("keep-alives that an unfit member ends resume on another", async () => {
  const client = new Fixture();
  const sick = await client.connect();
  await client.lease("10s");
  sick.serviceMs = STALLED;
  sick.setUnfit(true);
  await client.platform.passes(12_000);
  assert.deepEqual(client.leaseStates, []);
});

for (const takesAny of [false, true]) {
  test(`a sole unfit endpoint is retried with backoff, and the error explains it (takesAny: ${takesAny})`, async () => {
    const client = new Fixture({ ...ONE_ENDPOINT, takesAny });
    const member = await client.watch();
    member.setUnfit(true);
    const refused = client.call(put);
    await client.platform.passes(9_900);
    assert.equal(Object.keys(refused).length, 0);
    const local = client.call(range, { isSerializable: true });
    await client.platform.passes(100);
    assert.deepEqual(local, { servedMs: 0 });
    assert.ok(refused.error instanceof UnavailableError && refused.error.retryable);
    assert.ok(refused.error.message.includes(UNFIT_EXPLANATION), refused.error.message);
    assert.ok(client.platform.dials.length < 25);

    const waiting = client.call(put);
    member.setUnfit(false);
    await client.platform.passes(2_000);
    assert.ok(waiting.servedMs !== undefined);
    assert.equal(client.watched, member);
  });
}

test("a lease survives at a sole unfit endpoint that forwards its renewals", async () => {
  const client = new Fixture(ONE_ENDPOINT);
  const member = await client.watch();
  await client.lease("10s");
  member.setUnfit(true);
  await client.platform.passes(20_000);
  assert.deepEqual(client.leaseStates, []);
});

test("a lease survives a new connection to a sole unfit endpoint", async () => {
  const client = new Fixture(ONE_ENDPOINT);
  const member = await client.connect();
  await client.lease("10s");
  member.setUnfit(true);
  await member.kill();
  member.isUp = true;
  await client.platform.passes(20_000);
  assert.deepEqual(client.leaseStates, []);
});

for (const takesAny of [false, true]) {
  test(`a new client gets what a sole unfit endpoint serves (takesAny: ${takesAny})`, async () => {
    const client = new Fixture({ ...ONE_ENDPOINT, takesAny });
    const member = client.members[0]!;
    member.setUnfit(true);
    const local = [client.call(range, { isSerializable: true }), client.call(status)];
    const write = client.call(put);
    await client.platform.passes(100);
    assert.deepEqual(local, [{ servedMs: 0 }, { servedMs: 0 }]);

    const ends: unknown[] = [];
    const stream = client.cluster.stream(snapshot, { message() {}, ended: (error) => ends.push(error) });
    stream.send({});
    stream.halfClose();
    await client.platform.passes(2_000);
    assert.deepEqual(ends, [null]);
    assert.equal(Object.keys(write).length, 0);

    member.setUnfit(false);
    await client.platform.passes(3_000);
    assert.ok(write.servedMs !== undefined);
    assert.equal(member.connectionCount, 1);
  });

  test(`a client insists on its login at a sole unfit endpoint (takesAny: ${takesAny})`, async () => {
    const client = new Fixture({ ...ONE_ENDPOINT, takesAny, user: { name: "root", password: "x" } });
    const { answers } = client.members[0]!;
    const refusal = new RpcError(StatusCode.Unavailable, UNFIT_REFUSAL);
    answers.set("AuthStatus", refusal);
    answers.set("Authenticate", () => (client.countOf("Authenticate") < 5 ? refusal : { token: "t" }));
    const read = client.call(range, { isSerializable: true });
    await client.platform.passes(10);
    assert.deepEqual(read, { servedMs: 0 });
    assert.equal(client.platform.dials.length, 1);
  });
}

for (const name of ["three endpoints", "discovered endpoints"]) {
  test(`with a password and ${name}, an unfit member that the client has not used is the last resort`, async () => {
    const client = new Fixture({ ...CLIENTS[name], ...WITH_PASSWORD });
    client.requireTokens();
    await client.connect();
    await client.lease("10s");
    await client.leaveOnlyUnfit();

    const read = client.call(range, { isSerializable: true });
    await client.platform.passes(20_000);
    assert.ifError(read.error);
    assert.ok(read.servedMs! < 1_000);
    assert.deepEqual(client.leaseStates, []);
  });

  test(`with ${name}, an unfit member of another cluster gets neither calls nor credentials`, async () => {
    const client = new Fixture({ ...CLIENTS[name], ...WITH_PASSWORD });
    client.requireTokens();
    await client.connect();
    const foreign = await client.leaveOnlyUnfit({ clusterId: 8n });
    const tokens = new Set<string | undefined>();
    foreign.answers.set("Txn", (token) => {
      tokens.add(token);
      return {};
    });

    const read = client.call(range, { isSerializable: true });
    await client.platform.passes(10_000);
    assert.match(read.error!.message, /belongs to cluster 8|a different server/);
    assert.deepEqual(new Set(foreign.calls), new Set(["AuthStatus", "Status", "Txn"]));
    assert.deepEqual([...tokens], [undefined]);
  });
}

test("a discovered unfit member of another store with the same IDs is not used", async () => {
  const client = new Fixture(CLIENTS["discovered endpoints"]);
  await client.connect();
  await client.leaveOnlyUnfit({ leases: new Set() });

  const read = client.call(range, { isSerializable: true });
  await client.platform.passes(10_000);
  assert.match(read.error!.message, /could not be verified/);
});

test("a client insists on a new token at a discovered unfit member", async () => {
  const client = new Fixture({ ...CLIENTS["discovered endpoints"], ...WITH_PASSWORD });
  client.requireTokens();
  await client.connect();
  const unfit = client.members[1]!;
  const refusal = new RpcError(StatusCode.Unavailable, UNFIT_REFUSAL);
  unfit.answers.set("AuthStatus", refusal);
  unfit.answers.set("LeaseTimeToLive", (token) => (token === "new" ? refusal : "InvalidAuthToken"));
  unfit.answers.set("Authenticate", () => {
    const callsOnConnection = unfit.calls.slice(unfit.calls.lastIndexOf("AuthStatus"));
    const loginCount = callsOnConnection.filter((name) => name === "Authenticate").length;
    return loginCount < 5 ? refusal : { token: "new" };
  });
  await client.members[2]!.kill();
  await client.members[0]!.kill();

  const read = client.call(range, { isSerializable: true });
  await client.platform.passes(1_000);
  assert.ok(read.servedMs !== undefined);
});

test("a command with a password still fails over after it has left a stalled member", async () => {
  const client = new Fixture({ ...WITH_PASSWORD, takesAny: true });
  client.requireTokens();
  const sick = await client.watch();
  sick.serviceMs = STALLED;
  await client.platform.passes(6_000);

  await sick.kill();
  await client.watched!.kill();
  await client.assertServed();
});

test("a lease survives a stall of its member after renewals were slow everywhere", async () => {
  const client = new Fixture();
  await client.connect();
  const lease = await client.lease("10s");
  client.slowAll(2_600);
  await client.platform.passes(15_000);
  for (const { calls } of client.members) calls.length = 0;
  await client.platform.passes(5_000);

  client.slowAll(0);
  client.members.find(({ calls }) => calls.includes("LeaseKeepAlive"))!.serviceMs = STALLED;
  await client.platform.passes(20_000);
  assert.equal(lease.state, "safe");
});

test("a stalled member is left although a signal times out every call before it is slow", async () => {
  const client = new Fixture();
  (await client.connect()).serviceMs = STALLED;
  for (let count = 0; count < 4; count++) {
    const controller = new AbortController();
    await client.write(500, { signal: controller.signal });
    controller.abort(new DOMException("timed out", "TimeoutError"));
  }
  await client.assertServed();
});

test("a stalled member is left in a cluster that lacks AuthStatus", async () => {
  const client = new Fixture();
  const unknown = new RpcError(StatusCode.Unimplemented, "unknown method AuthStatus");
  for (const { answers } of client.members) answers.set("AuthStatus", unknown);
  (await client.connect()).serviceMs = STALLED;
  await client.write(2_000);
  await client.assertServed();
});

test("only the exact code and text of an unfit member prove that a write was not applied", () => {
  const others = [
    new RpcError(StatusCode.Unknown, UNFIT_REFUSAL),
    new RpcError(StatusCode.Unavailable, `${UNFIT_REFUSAL}.`),
  ];
  for (const error of others) {
    assert.equal(retryDecisionFor(error).isNotApplied, false);
    assert.ok(toStoreError(error, "", true) instanceof UnknownOutcomeError);
  }
});
