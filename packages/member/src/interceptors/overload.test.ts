import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { CompareTarget, RaftOp } from "@quorate/api";
import {
  LeaseGrantRequest,
  LeaseKeepAliveRequest,
  PutRequest,
  RangeRequest,
  StatusRequest,
  TxnRequest,
} from "@quorate/api/messages";
import { ManualPlatform } from "@quorate/platform/simulated";
import type { ServerPeer } from "@quorate/rpc";
import { RequestIds } from "../consensus/request-ids.ts";
import { MemberCounters } from "../counters/member-counters.ts";
import type { PendingProposal, ProposalHandler } from "../proposals/pending-proposals.ts";
import { Proposals } from "../proposals/proposals.ts";
import { FULL_QUEUE_LIMITS } from "../queue-limits.ts";
import { ApplyResult } from "../state-machine/apply-result.ts";
import { AuthClient, callWith } from "../testing/auth-client.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";

const PUT = "/etcdserverpb.KV/Put";
const RANGE = "/etcdserverpb.KV/Range";
const TXN = "/etcdserverpb.KV/Txn";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
const STATUS = "/etcdserverpb.Maintenance/Status";
const REFUSAL = "etcdserver: too many requests";
const KEY = Buffer.from("k");

function connectionWith(backlogMs = 0): ServerPeer {
  return { ...new FakeCall("").connection, backlogMs };
}

function callOn(connection: ServerPeer, path: string, deadlineMs: number): FakeCall {
  return Object.assign(new FakeCall(path), { connection, deadlineMs });
}

test("a request that has waited a third of its time to be read is refused, and has no effect", async () => {
  const simulated = await SimulatedMember.serving();
  const { member, platform } = simulated;
  const cases: [backlogMs: number, timeoutMs: number, message: string][] = [
    [1600, 5000, ""],
    [1700, 5000, REFUSAL],
    [3300, Number.POSITIVE_INFINITY, ""],
    [3400, Number.POSITIVE_INFINITY, REFUSAL],
  ];
  for (const [backlogMs, timeoutMs, message] of cases) {
    const { revision } = member.state.store;
    const call = callOn(connectionWith(backlogMs), PUT, platform.nowMs + timeoutMs);
    simulated.send(PUT, PutRequest, { key: KEY }, call);
    simulated.settle();
    assert.equal(call.status?.message, message);
    assert.equal(member.state.store.revision - revision, message === "" ? 1 : 0);
  }
  assert.equal(member.counters.requestsShed, 2);
});

test("a lease is renewed, and the status is given, however long the connection's backlog is", async () => {
  const simulated = await SimulatedMember.serving();
  simulated.send("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { ID: 7n, TTL: 60 });
  simulated.settle();

  const call = callOn(connectionWith(9000), KEEP_ALIVE, Number.POSITIVE_INFINITY);
  simulated.openStream(KEEP_ALIVE, call).send(LeaseKeepAliveRequest, { ID: 7n });
  simulated.settle();
  assert.deepEqual([call.messages.length, call.status], [1, null]);

  const status = simulated.send(STATUS, StatusRequest, {}, callOn(call.connection, STATUS, Number.POSITIVE_INFINITY));
  simulated.settle();
  assert.equal(status.status?.code, 0);
});

test("of a flood of listings, those are served that are still in time, and so is another client's", async () => {
  const simulated = await SimulatedMember.serving();
  const { member, platform } = simulated;
  const { counts } = member.state.store;
  platform.monotonicMs = () => platform.nowMs + counts.ranges;
  const list = (connection: ServerPeer): FakeCall =>
    simulated.send(
      RANGE,
      RangeRequest,
      { key: KEY, rangeEnd: Buffer.of(0) },
      callOn(connection, RANGE, platform.monotonicMs() + 300),
    );

  const heavy = connectionWith();
  const flood = Array.from({ length: 1000 }, () => list(heavy));
  const quiet = list(connectionWith());
  simulated.settle();

  const servedCount = flood.filter(({ status }) => status?.code === 0).length;
  assert.ok(servedCount >= 99 && servedCount <= 103, `${servedCount} listings of 1 ms in 100 ms`);
  assert.equal(flood.filter(({ status }) => status?.message === REFUSAL).length, 1000 - servedCount);
  assert.equal(quiet.status?.code, 0);
});

const STEP_MS = 10;
const TIMEOUT_MS = 5000;

class Client {
  readonly connection = connectionWith();
  served = 0;
  refused = 0;
  longestMs = 0;
  perSecond: number;
  /** The fraction of a write that is due. */
  due = 0;

  constructor(perSecond: number) {
    this.perSecond = perSecond;
  }
}

/** A member's proposals in front of a cluster that applies `capacity` writes a second, each after `latencyMs` or more. */
class Pipeline {
  capacity = 2000;
  latencyMs = 10;
  readonly #platform = new ManualPlatform();
  readonly #ids = new RequestIds(1n, 1_700_000_000_000);
  readonly #log: PendingProposal[] = [];
  readonly #proposals = new Proposals(
    {
      ids: this.#ids,
      state: { auth: { isEnabled: false } } as never,
      consensus: { commitIndex: 0, appliedIndex: 0, propose: (each: PendingProposal) => this.#log.push(each) } as never,
      timeoutOf: () => "Timeout",
      requestTimeoutMs: 7000,
      limits: FULL_QUEUE_LIMITS,
      counters: new MemberCounters(this.#platform),
    },
    {
      prioritisesRevocations: false,
      maxRequestBytes: 1000,
      electionTicks: 10,
      heartbeatMs: 100,
      clock: this.#platform,
    },
  );
  readonly #handler: ProposalHandler = {
    applied: ({ detail, startedMs }) => {
      const client = detail as Client;
      client.served++;
      client.longestMs = Math.max(client.longestMs, this.#platform.nowMs - startedMs);
    },
    failed: ({ detail }, error) => {
      assert.equal(error, "TooManyRequests");
      (detail as Client).refused++;
    },
  };

  run(seconds: number, ...clients: Client[]): void {
    for (let step = 1; step <= (seconds * 1000) / STEP_MS; step++) {
      this.#platform.nowMs += STEP_MS;
      for (const client of clients) this.#send(client);
      this.#apply();
      if (step % 50 === 0) this.#proposals.expire(this.#platform.nowMs);
    }
  }

  #send(client: Client): void {
    for (client.due += (client.perSecond * STEP_MS) / 1000; client.due >= 1; client.due--) {
      const call = { connection: client.connection, deadlineMs: this.#platform.nowMs + TIMEOUT_MS, isOpen: true };
      this.#proposals.propose(RaftOp.Put, KEY, 0, 0, this.#handler, call as never, client);
    }
  }

  #apply(): void {
    const ripeMs = this.#platform.nowMs - this.latencyMs;
    for (let left = (this.capacity * STEP_MS) / 1000; left > 0 && this.#log.length > 0; left--) {
      if (this.#log[0]!.startedMs > ripeMs) return;
      this.#proposals.entryApplied(this.#ids.high, this.#log.shift()!.idLow, new ApplyResult());
    }
  }
}

for (const heavyCount of [1, 30]) {
  test(`when ${heavyCount} send three times what Raft can apply, it stays busy, nobody is late, and a quiet client is served`, () => {
    const pipeline = new Pipeline();
    const heavy = Array.from({ length: heavyCount }, () => new Client((3 * pipeline.capacity) / heavyCount));
    const quiet = new Client(10);
    pipeline.run(10, ...heavy, quiet);

    const servedCount = heavy.reduce((sum, { served }) => sum + served, 0);
    assert.ok(servedCount > 0.98 * 10 * pipeline.capacity, `${servedCount} served`);
    assert.ok(quiet.longestMs < 0.6 * TIMEOUT_MS, `${quiet.longestMs} ms`);
    assert.equal(quiet.refused, 0);

    pipeline.run(2, quiet);
    const later = new Client(1500);
    pipeline.run(1, later);
    assert.deepEqual([later.refused, later.longestMs], [0, pipeline.latencyMs]);
  });
}

test("a load that goes on is not let in all at once because the queue has run empty", () => {
  const pipeline = new Pipeline();
  const heavy = new Client(3 * pipeline.capacity);
  pipeline.run(5, heavy);

  pipeline.run(1.8);
  const burst = new Client(1_000_000);
  pipeline.run(0.01, burst);
  pipeline.run(6);
  assert.ok(burst.served > 0 && burst.longestMs < 0.6 * TIMEOUT_MS, `${burst.longestMs} ms`);
});

test("no write is refused for a stall, a slow disk, or a burst that can be served in time", () => {
  const pipeline = new Pipeline();
  const client = new Client(1000);
  pipeline.run(1, client);

  pipeline.capacity = 0;
  pipeline.run(3, client);
  pipeline.capacity = 20_000;
  pipeline.run(1, client);

  pipeline.latencyMs = 1200;
  pipeline.run(5, client);

  Object.assign(pipeline, { capacity: 2000, latencyMs: 10 });
  pipeline.run(2);
  const burst = new Client(300_000);
  pipeline.run(0.01, burst);
  pipeline.run(3, client);
  assert.deepEqual([client.refused, burst.refused, burst.served], [0, 0, 3000]);
});

test("a transaction that would hold up all writes is refused, unless it only reads, and tells no stranger why", async () => {
  const simulated = await SimulatedMember.serving();
  for (let i = 0; i < 300; i++) simulated.send(PUT, PutRequest, { key: Buffer.from(`k${i}`) });
  const root = new AuthClient(simulated);
  root.add("stranger");
  root.enable();

  const ofAllValues = { key: KEY, rangeEnd: Buffer.of(0), target: CompareTarget.VALUE, value: Buffer.alloc(0) };
  const outcomeOf = (token: string, compareCount: number, success: object[]): string | undefined => {
    const request = { compare: new Array(compareCount).fill(ofAllValues), success };
    const call = simulated.send(TXN, TxnRequest, request, callWith(TXN, token));
    simulated.settle();
    return call.status?.message;
  };
  const write = [{ requestPut: { key: Buffer.from("a") } }];
  assert.match(outcomeOf(root.token!, 128, write)!, /would hold up all writes/);
  assert.equal(outcomeOf(root.logIn("stranger"), 128, write), "etcdserver: permission denied");
  assert.equal(outcomeOf(root.token!, 128, []), "");
  assert.equal(outcomeOf(root.token!, 100, write), "");
});
