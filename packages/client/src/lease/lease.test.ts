import assert from "node:assert/strict";
import { test } from "node:test";
import { LeaseKeepAliveResponse } from "@quorate/api/messages";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import type { StreamHandler } from "../cluster/cluster-stream.ts";
import type { ClientCore } from "../core.ts";
import { LeaseLostError, StoreError } from "../errors.ts";
import { grantLease, type Lease, type LeaseState } from "./lease.ts";
import { LeaseKeepAlive } from "./lease-keepalive.ts";

/** A fake cluster stream. The test responds to what was sent. */
class FakeStream {
  readonly sent: bigint[] = [];
  readonly handler: StreamHandler;
  endpoint = "http://a:2379";
  openedMs = 0;
  end: "cancelled" | "abandoned" | "left" | null = null;

  constructor(handler: StreamHandler) {
    this.handler = handler;
  }

  send({ ID }: { ID: bigint }): void {
    this.sent.push(ID);
  }

  cancel(): void {
    this.end ??= "cancelled";
  }

  abandon(): void {
    this.end ??= "abandoned";
  }

  leaveMember(): void {
    this.end ??= "left";
  }

  answer(ID: bigint, TTL: number): void {
    const bytes = LeaseKeepAliveResponse.encode({ ID, TTL });
    this.handler.message(bytes, 0, bytes.length);
  }
}

class Fixture {
  readonly platform: ManualPlatform = new ManualPlatform();
  readonly streams: FakeStream[] = [];
  readonly calls: { path: string; request: { ID: bigint; TTL?: number } }[] = [];
  readonly states: LeaseState[] = [];
  /** Returns a call's response, or throws its error. */
  answer: (path: string, request: { ID: bigint; TTL?: number }) => object = (_path, request) => request;
  readonly core: ClientCore;

  constructor() {
    const random = new SeededRandom(1);
    const cluster = {
      platform: { clock: this.platform, timers: this.platform, random },
      call: async (method: { path: string }, request: { ID: bigint }) => {
        this.calls.push({ path: method.path, request });
        return this.answer(method.path, request);
      },
      stream: (_method: object, handler: StreamHandler) => {
        this.streams.push(new FakeStream(handler));
        return this.streams.at(-1);
      },
    };
    this.core = { cluster, leases: new LeaseKeepAlive(cluster as never) } as never;
  }

  lease(ttl: string, options: object = {}): Promise<Lease> {
    return grantLease(this.core, { ttl, onState: (state) => this.states.push(state), ...options });
  }
}

test("a lease is renewed after a third of its TTL", async () => {
  const client = new Fixture();
  const lease = await client.lease("9s");
  client.platform.pass(2_999);
  assert.equal(client.streams.length, 0);
  client.platform.pass(1);
  assert.deepEqual(client.streams[0]!.sent, [lease.id]);
  client.streams[0]!.answer(lease.id, 9);
  assert.equal(lease.remainingMs, 9_000);
  assert.deepEqual(client.states, []);
});

test("a lease that is not renewed is in jeopardy, then lost", async () => {
  const client = new Fixture();
  const lease = await client.lease("10s");
  client.platform.pass(5_001);
  assert.equal(lease.state, "jeopardy");
  client.platform.pass(4_998);
  assert.equal(lease.signal.aborted, false);
  client.platform.pass(1);
  assert.ok(lease.signal.reason instanceof LeaseLostError);
  assert.deepEqual(client.states, ["jeopardy", "lost"]);
  assert.equal(client.platform.timerCount, 0);
});

test("a late renewal makes a lease safe again", async () => {
  const client = new Fixture();
  const lease = await client.lease("10s");
  client.platform.pass(6_000);
  client.streams.at(-1)!.answer(lease.id, 10);
  client.platform.turn();
  assert.equal(lease.state, "safe");
  assert.deepEqual(client.states, ["jeopardy", "safe"]);
});

test("the client fails over from a member that does not respond to a renewal", async () => {
  const client = new Fixture();
  const lease = await client.lease("9s");
  client.platform.pass(4_600);
  assert.deepEqual(
    client.streams.map(({ sent, end }) => [sent, end]),
    [
      [[lease.id], "left"],
      [[lease.id], null],
    ],
  );
});

test("a late response on the replaced stream counts from its own request", async () => {
  const client = new Fixture();
  const lease = await client.lease("9s");
  client.platform.pass(5_000);
  client.streams[0]!.answer(lease.id, 9);
  assert.equal(lease.remainingMs, 7_000);
  client.streams[1]!.answer(lease.id, 9);
  assert.equal(lease.remainingMs, 8_500);
});

test("in-flight renewals are limited, and each TTL counts from its request", async () => {
  const client = new Fixture();
  const leases = await Promise.all(Array.from({ length: 100 }, () => client.lease("9s")));
  client.platform.pass(3_000);
  const [stream] = client.streams;
  assert.equal(stream!.sent.length, 64);
  client.platform.pass(1_000);
  for (const { id } of leases) stream!.answer(id, 9);
  assert.equal(leases[63]!.remainingMs, 8_000);
  assert.equal(leases[64]!.remainingMs, 9_000);
  assert.equal(stream!.sent.length, 100);
  // Closing a lease frees a slot for the next renewal.
  client.platform.pass(3_000);
  const sent = stream!.sent.length;
  await leases[0]!.close();
  assert.equal(stream!.sent.length, sent + 1);
});

test("renewals stay queued on their stream while there is no member", async () => {
  const client = new Fixture();
  await client.lease("9s");
  client.platform.pass(3_000);
  client.streams[0]!.endpoint = "";
  client.platform.pass(3_000);
  assert.equal(client.streams.length, 1);
});

test("when the stream closes, unanswered renewals are resent on the next", async () => {
  const client = new Fixture();
  const [a, b] = [await client.lease("9s"), await client.lease("9s")];
  client.platform.pass(3_000);
  client.streams[0]!.answer(a.id, 9);
  client.streams[0]!.handler.ended(new StoreError("etcdserver: no leader", { code: "UNAVAILABLE" }));
  client.platform.pass(100);
  assert.deepEqual(client.streams[1]!.sent, [b.id]);
});

test("a lease that the user may not renew does not block the others", async () => {
  const client = new Fixture();
  const [a, b] = [await client.lease("9s"), await client.lease("9s")];
  client.platform.pass(3_000);
  client.streams[0]!.handler.ended(new StoreError("etcdserver: permission denied", { code: "PERMISSION_DENIED" }));
  client.platform.pass(100);
  assert.match(String(a.signal.reason), /permission denied/);
  assert.deepEqual(client.streams[1]!.sent, [b.id]);
});

test("all leases are lost at once, with the cause, when the client's certificate is revoked", async () => {
  const client = new Fixture();
  const leases = await Promise.all(Array.from({ length: 100 }, () => client.lease("9s")));
  client.platform.pass(3_000);
  const error = new StoreError("certificate refused: it has been revoked", { code: "UNAUTHENTICATED" });
  client.streams[0]!.handler.ended(error);
  for (const { signal } of leases) assert.match(String(signal.reason), /has been revoked/);
  assert.equal(client.streams.length, 1);
});

test("there is one stream at a time, also when a rejected renewal frees a slot", async () => {
  const client = new Fixture();
  await Promise.all(Array.from({ length: 100 }, () => client.lease("9s")));
  client.platform.pass(3_000);
  client.streams[0]!.handler.ended(new StoreError("etcdserver: permission denied", { code: "PERMISSION_DENIED" }));
  assert.equal(client.streams.length, 1);
  client.platform.pass(100);
  assert.deepEqual(
    client.streams.map(({ sent }) => sent.length),
    [64, 64],
  );
});

test("a lease that the store reports as gone is lost immediately", async () => {
  const client = new Fixture();
  const lease = await client.lease("9s");
  client.platform.pass(3_000);
  client.streams[0]!.answer(lease.id, 0);
  assert.equal(lease.state, "lost");
  assert.equal(lease.signal.aborted, true);
});

test("after a process pause, an expired lease reads as lost before any timer fires", async () => {
  for (const look of [
    (lease: Lease) => lease.signal.aborted,
    (lease: Lease) => lease.state === "lost",
    (lease: Lease) => lease.remainingMs === 0,
  ]) {
    const client = new Fixture();
    const lease = await client.lease("10s");
    const { signal } = lease;
    let isTold = false;
    signal.addEventListener("abort", () => {
      isTold = true;
    });
    client.platform.nowMs += 10_000;
    assert.equal(look(lease), true);
    assert.equal(isTold, true);
    assert.throws(() => signal.throwIfAborted(), LeaseLostError);
  }
});

test("a response delayed by a process pause does not revive a lease", async () => {
  const client = new Fixture();
  const lease = await client.lease("9s");
  client.platform.pass(3_000);
  client.platform.nowMs += 9_000;
  client.streams[0]!.answer(lease.id, 9);
  assert.equal(lease.signal.aborted, true);
});

test("a lease has the granted TTL, which a renewal can shorten but not lengthen", async () => {
  const client = new Fixture();
  client.answer = (_path, { ID }) => ({ ID, TTL: 3 });
  const lease = await client.lease("1s");
  assert.equal(lease.ttlMs, 3_000);
  client.platform.pass(1_000);
  client.streams[0]!.answer(lease.id, 6);
  assert.deepEqual([lease.ttlMs, lease.remainingMs], [3_000, 3_000]);
  client.platform.pass(1_000);
  client.streams[0]!.answer(lease.id, 2);
  assert.equal(lease.ttlMs, 2_000);
});

test("a grant whose response was lost is found by the retry", async () => {
  const client = new Fixture();
  client.answer = () => {
    throw new StoreError("etcdserver: lease already exists", { code: "FAILED_PRECONDITION" });
  };
  const lease = await client.lease("9s");
  assert.equal(lease.id, client.calls[0]!.request.ID);
  assert.equal(lease.state, "safe");
});

test("a lease that was granted after a long failover is replaced by a fresh one", async () => {
  const client = new Fixture();
  client.answer = (path, request) => {
    if (client.calls.length === 1) client.platform.nowMs += 8_000;
    return path.includes("Grant") ? request : {};
  };
  const lease = await client.lease("9s");
  assert.equal(lease.state, "safe");
  assert.deepEqual(
    client.calls.map(({ path }) => path.split("/").at(-1)),
    ["LeaseGrant", "LeaseRevoke", "LeaseGrant"],
  );
});

test("a closed lease is revoked once, aborts its signal and leaves no timer", async () => {
  const client = new Fixture();
  const lease = await client.lease("9s");
  await Promise.all([lease.close(), lease.close()]);
  assert.equal(lease.signal.aborted, true);
  assert.equal(lease.state, "lost");
  assert.equal(client.calls.filter(({ path }) => path.includes("Revoke")).length, 1);
  assert.equal(client.platform.timerCount, 0);
});

test("closing a lease succeeds if no member is reachable, or if the lease is gone", async () => {
  for (const code of ["UNAVAILABLE", "DEADLINE_EXCEEDED"] as const) {
    const client = new Fixture();
    const lease = await client.lease("9s");
    client.answer = () => {
      throw new StoreError("no", { code, retryable: true });
    };
    await lease.close();
  }
});

test("with delayMs, the client relies on a lease for less time than the store keeps it", async () => {
  const client = new Fixture();
  const lease = await client.lease("10s", { delayMs: 5_000 });
  assert.equal(client.calls[0]!.request.TTL, 15);
  assert.equal(lease.remainingMs, 10_000);
});
