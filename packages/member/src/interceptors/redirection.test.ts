/** What each kind of client gets from an unfit member. tests/gray-clients.test.ts asks the real ones. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { KNOWS_UNFIT, UNFIT_REFUSAL } from "@quorate/api";
import { AuthStatusRequest, LeaseKeepAliveRequest, PutRequest, RangeRequest } from "@quorate/api/messages";
import { FakeCall } from "../testing/fake-call.ts";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";

const PUT = "/etcdserverpb.KV/Put";
const LISTING = "/etcdserverpb.KV/RangeStream";
const AUTH_STATUS = "/etcdserverpb.Auth/AuthStatus";
const WATCH = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE = "/etcdserverpb.Lease/LeaseKeepAlive";
const GO = { "client-api-version": "3.7" };
const OURS = { [KNOWS_UNFIT]: "true" };
const PATRONI = { "grpcgateway-user-agent": "Patroni/4.0.7 Python/3.11.2 Linux" };
const UNKNOWN = {};

/** One connection to the member that is made unfit. */
class Connection {
  isDrained = false;
  readonly #machine: ClusterMachine;
  readonly #metadata: Record<string, string>;
  readonly #connection: FakeCall["connection"];

  constructor(machine: ClusterMachine, metadata: Record<string, string>) {
    this.#machine = machine;
    this.#metadata = metadata;
    this.#connection = {
      ...new FakeCall("").connection,
      openedMs: machine.member.options.clock.monotonicMs(),
      drain: () => {
        this.isDrained = true;
      },
    };
  }

  put(key = "k"): FakeCall {
    return this.#machine.send(PUT, PutRequest, { key: Buffer.from(key) }, this.#call(PUT));
  }

  list(): FakeCall {
    return this.#machine.send(LISTING, RangeRequest, { key: Buffer.from("k") }, this.#call(LISTING));
  }

  greet(): FakeCall {
    return this.#machine.send(AUTH_STATUS, AuthStatusRequest, {}, this.#call(AUTH_STATUS));
  }

  watch(): FakeCall {
    return this.#machine.openStream(WATCH, this.#call(WATCH)).call;
  }

  keepAlive(): FakeCall {
    const stream = this.#machine.openStream(KEEP_ALIVE, this.#call(KEEP_ALIVE));
    if (stream.call.isOpen) stream.send(LeaseKeepAliveRequest, { ID: 1n });
    return stream.call;
  }

  #call(path: string): FakeCall {
    return Object.assign(new FakeCall(path, this.#metadata), { connection: this.#connection });
  }
}

/** Three members, of which a follower gets slow links. The election timeout is one second. */
class Fixture {
  readonly cluster: SimulatedCluster;
  readonly sick: ClusterMachine;

  constructor(cluster: SimulatedCluster) {
    this.cluster = cluster;
    this.sick = cluster.followers[0]!;
  }

  static async create(): Promise<Fixture> {
    return new Fixture(await SimulatedCluster.serving(3));
  }

  connect(metadata: Record<string, string>): Connection {
    return new Connection(this.sick, metadata);
  }

  /** Returns at the tick at which the member becomes unfit. */
  makeUnfit(oneWayMs = 700): void {
    const { id, member } = this.sick;
    this.cluster.linkDelayMs = (from, to) => (from === id || to === id ? oneWayMs : 0);
    for (let i = 0; i < 100 && !member.fitness.isRedirecting; i++) this.advance(100);
    assert.ok(member.fitness.isRedirecting);
  }

  /** The reads keep the member unfit. */
  advance(ms: number): void {
    for (let passedMs = 0; passedMs < ms; passedMs += 100) {
      this.sick.send("/etcdserverpb.KV/Range", RangeRequest, { key: Buffer.from("k") });
      this.cluster.advance(100);
    }
  }
}

function outcomeOf(call: FakeCall): string {
  if (call.wasReset) return "reset";
  if (call.status === null) return "open";
  return call.status.message === UNFIT_REFUSAL ? "refused" : call.status.message || "served";
}

test("an unknown client is served, keeps its streams, and is told to reconnect", async () => {
  const fixture = await Fixture.create();
  const client = fixture.connect(UNKNOWN);
  const streams = [client.watch(), client.keepAlive()];
  fixture.makeUnfit();
  fixture.advance(1000);

  const calls = [client.put(), client.watch()];
  assert.ok(client.isDrained);
  fixture.advance(5000);
  assert.deepEqual([...streams, ...calls].map(outcomeOf), ["open", "open", "served", "open"]);
  assert.equal(fixture.sick.member.counters.requestsRedirected, 0);
});

test("a client that comes back is told to reconnect ever less often", async () => {
  const fixture = await Fixture.create();
  let client = fixture.connect(UNKNOWN);
  fixture.makeUnfit();

  const reconnectedSeconds: number[] = [];
  for (let halves = 1; halves <= 50; halves++) {
    fixture.advance(500);
    client.put();
    if (!client.isDrained) continue;
    reconnectedSeconds.push(halves / 2);
    client = fixture.connect(UNKNOWN);
  }
  assert.deepEqual(reconnectedSeconds, [0.5, 2.5, 5, 10, 20]);
});

test("Go's client is refused once it has taken a call elsewhere, and its streams are reset", async () => {
  const fixture = await Fixture.create();
  const client = fixture.connect(GO);
  const streams = [client.watch(), client.keepAlive()];
  fixture.makeUnfit();
  assert.deepEqual([client.put("a"), client.put("b"), ...streams].map(outcomeOf), ["refused", "open", "open", "open"]);

  fixture.advance(200);
  const { count } = fixture.sick.member.proposals;
  const calls = [client.put("c"), client.watch(), client.keepAlive(), client.list()];
  assert.deepEqual([...streams, ...calls].map(outcomeOf), ["reset", "reset", "refused", "reset", "reset", "reset"]);
  assert.deepEqual([fixture.sick.member.proposals.count, client.isDrained], [count, false]);
});

test("Go's client is served once a call keeps coming back", async () => {
  const fixture = await Fixture.create();
  fixture.makeUnfit();
  fixture.advance(600);
  const client = fixture.connect(GO);
  const calls = [client.list(), client.keepAlive()];
  const attempts = Array.from({ length: 11 }, () => client.put());
  assert.deepEqual(attempts.map(outcomeOf), [...Array(10).fill("refused"), "open"]);

  fixture.advance(500);
  calls.push(client.put("other"), client.watch());
  assert.deepEqual(calls.map(outcomeOf), ["open", "open", "open", "open"]);
  fixture.advance(5000);
  assert.deepEqual([attempts[10]!, calls[2]!].map(outcomeOf), ["served", "served"]);
});

test("the streams of a Go client that may have no other endpoint stay at a slow member, and leave a stalled one", async () => {
  const fixture = await Fixture.create();
  const client = fixture.connect(GO);
  const streams = [client.watch(), client.keepAlive()];
  fixture.makeUnfit();
  fixture.advance(3000);
  assert.deepEqual([client.isDrained, ...streams.map(outcomeOf)], [false, "open", "open"]);

  fixture.cluster.partition(fixture.sick);
  fixture.advance(4000);
  assert.deepEqual([client.isDrained, ...streams.map(outcomeOf)], [true, "reset", "reset"]);
});

test("a stalled member resets Patroni's keep-alive, but not again once it has reconnected", async () => {
  const fixture = await Fixture.create();
  const client = fixture.connect(PATRONI);
  fixture.makeUnfit();
  fixture.advance(1000);
  assert.equal(outcomeOf(client.keepAlive()), "open");

  fixture.cluster.partition(fixture.sick);
  fixture.advance(4000);
  assert.deepEqual([client.keepAlive(), fixture.connect(PATRONI).keepAlive()].map(outcomeOf), ["reset", "open"]);
});

test("a stalled member ends Patroni's watch without an error, and leaves an unknown client's open", async () => {
  const fixture = await Fixture.create();
  const watches = [fixture.connect(PATRONI).watch(), fixture.connect(UNKNOWN).watch()];
  fixture.makeUnfit();
  fixture.advance(1000);
  assert.deepEqual(watches.map(outcomeOf), ["open", "open"]);

  fixture.cluster.partition(fixture.sick);
  fixture.advance(4000);
  assert.deepEqual(watches.map(outcomeOf), ["served", "open"]);
});

test("Quorate's client is refused at once, but its keep-alives are forwarded", async () => {
  const fixture = await Fixture.create();
  const client = fixture.connect(OURS);
  const streams = [client.watch(), client.keepAlive()];
  fixture.makeUnfit();
  assert.deepEqual([client.put(), client.watch(), ...streams].map(outcomeOf), [
    "refused",
    "refused",
    "refused",
    "open",
  ]);

  fixture.advance(3000);
  assert.deepEqual([outcomeOf(streams[1]!), client.isDrained], ["open", false]);
});

test("Quorate's client is served if it insists, until the next round", async () => {
  const fixture = await Fixture.create();
  fixture.makeUnfit();
  fixture.advance(5100);
  const client = fixture.connect(OURS);
  const greetings = Array.from({ length: 5 }, () => client.greet());
  assert.deepEqual(greetings.map(outcomeOf), ["refused", "refused", "refused", "refused", "open"]);

  const calls = [client.put(), client.watch()];
  fixture.advance(4000);
  assert.deepEqual(calls.map(outcomeOf), ["served", "open"]);
  fixture.advance(1000);
  assert.deepEqual([client.put(), calls[1]!].map(outcomeOf), ["refused", "refused"]);
});

test("a stalled member refuses Quorate's client however it insists", async () => {
  const fixture = await Fixture.create();
  fixture.makeUnfit(60_000);
  const client = fixture.connect(OURS);
  const greetings = Array.from({ length: 6 }, () => client.greet());
  assert.deepEqual(greetings.map(outcomeOf), Array(6).fill("refused"));
});
