import assert from "node:assert/strict";
import { test } from "node:test";
import { extraDatabaseFiles } from "@quorate/host/system/process-stats";
import { type LogFields, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import type { ConnectionUse } from "@quorate/rpc";
import { ConnectionLimiter, createLimiters, slotsWithin } from "./connection-limiter.ts";

class Connection {
  isOpen = true;
  destroy(): void {
    this.isOpen = false;
  }
}

interface Scene {
  readonly limiter: ConnectionLimiter;
  readonly clock: ManualPlatform;
  readonly lines: (readonly [message: string, fields: LogFields])[];
  /** Admits a connection, which also takes a slot if `seated`. */
  enter(seated?: boolean): Connection;
}

function doorWith(slots: number, overflowSlots: number): Scene {
  const clock = new ManualPlatform();
  const lines: [string, LogFields][] = [];
  const log = { ...silentLog, warn: (message: string, fields: LogFields = {}) => void lines.push([message, fields]) };
  const limiter = new ConnectionLimiter({
    endpoint: "client",
    slots,
    overflowSlots,
    clock,
    log,
    advice: { advice: "fewer" },
  });
  const enter = (seated = false): Connection => {
    const connection = new Connection();
    assert.ok(limiter.admit(connection));
    if (seated) assert.ok(limiter.takeSlot(connection));
    return connection;
  };
  return { limiter, clock, lines, enter };
}

test("a long-lived client is rejected while all slots are taken, until another disconnects", () => {
  const { limiter, enter } = doorWith(2, 1);
  const [first] = [enter(true), enter(true)];
  const third = enter();
  assert.equal(limiter.takeSlot(third), false);
  limiter.release(third);
  limiter.release(first!);
  enter(true);
  assert.deepEqual([limiter.count, limiter.rejectedCount], [2, 1]);
});

test("a new connection evicts the longest idle one, but not one with a request in progress", () => {
  const { limiter, enter } = doorWith(2, 2);
  const seated = enter(true);
  const asking = enter();
  limiter.requestStarted(asking);
  const answered = enter();
  const later = enter();
  for (const each of [answered, later]) limiter.requestStarted(each);
  for (const each of [answered, later]) limiter.requestFinished(each);
  const all = [seated, asking, answered, later];
  enter();
  assert.deepEqual(
    all.map((each) => each.isOpen),
    [true, true, false, true],
  );
  enter();
  assert.deepEqual(
    all.map((each) => each.isOpen),
    [true, true, false, false],
  );
  // The "close" event of an evicted connection arrives later, and must not count twice.
  limiter.release(later);
  assert.equal(limiter.count, 4);
});

test("a connection with a streaming response holds a slot like an HTTP/2 one, if a slot is free", () => {
  const { limiter, clock, enter } = doorWith(1, 1);
  const [watching, visiting] = [enter(), enter()];
  for (const each of [watching, visiting]) {
    limiter.requestStarted(each);
    limiter.responseStreaming(each);
  }
  clock.nowMs += 60_000;
  enter();
  assert.deepEqual([watching.isOpen, visiting.isOpen], [true, false]);
  limiter.requestFinished(watching);
  clock.nowMs += 1000;
  enter();
  assert.equal(watching.isOpen, false);
});

test("a half-closed connection gives up its slot, and has a grace period for its response", () => {
  const { limiter, clock, enter } = doorWith(1, 1);
  const watching = enter();
  limiter.requestStarted(watching);
  limiter.responseStreaming(watching);
  limiter.halfClosed(watching);
  const next = enter(true);
  assert.ok(watching.isOpen);
  clock.nowMs += 2000;
  enter();
  assert.deepEqual([watching.isOpen, next.isOpen], [false, true]);
});

test("a connection has a grace period after connecting or requesting, and can then be evicted even if it is still sending", () => {
  const { limiter, clock, enter } = doorWith(2, 0);
  const asking = enter();
  limiter.requestStarted(asking);
  clock.nowMs += 500;
  const silent = enter();
  clock.nowMs += 1499;
  assert.equal(limiter.admit(new Connection()), false);
  clock.nowMs += 501;
  enter();
  assert.deepEqual([asking.isOpen, silent.isOpen], [false, true]);
  enter();
  assert.ok(!silent.isOpen);
  assert.equal(limiter.admit(new Connection()), false);
});

test("a client takes the slot of an HTTP/2 connection that never made a call or was idle for a minute, never of an active one", () => {
  const { limiter, clock, enter } = doorWith(3, 1);
  const use = (hasAsked: boolean, streamCount: number): ConnectionUse => ({ hasAsked, streamCount, idleSinceMs: 0 });
  clock.nowMs = 0;
  const seated = [use(true, 1), use(true, 0), use(false, 0)].map((each) => {
    const connection = enter(true);
    limiter.trackUse(connection, each);
    return connection;
  });
  const open = (): boolean[] => seated.map(({ isOpen }) => isOpen);
  const early = enter();
  clock.nowMs = 1999;
  assert.equal(limiter.takeSlot(early), false);
  clock.nowMs = 2000;
  assert.equal(limiter.takeSlot(early), true);
  assert.deepEqual(open(), [true, true, false]);
  const late = enter();
  clock.nowMs = 59_999;
  assert.equal(limiter.takeSlot(late), false);
  clock.nowMs = 60_000;
  assert.equal(limiter.takeSlot(late), true);
  assert.deepEqual([open(), limiter.takeSlot(enter())], [[true, false, false], false]);
});

test("a connection that waits for its handshake is not evicted, and then has its grace period", () => {
  const { limiter, clock, enter } = doorWith(1, 0);
  const waiting = enter();
  limiter.waitingForServer(waiting);
  clock.nowMs += 60_000;
  assert.equal(limiter.admit(new Connection()), false);
  limiter.waitingForClient(waiting);
  clock.nowMs += 1999;
  assert.equal(limiter.admit(new Connection()), false);
  clock.nowMs += 1;
  enter();
  assert.ok(!waiting.isOpen);
});

test("peer requests keep their connections until the response, while other clients flood the port", () => {
  const { limiter, clock, enter } = doorWith(3, 0);
  const member = enter();
  limiter.requestStarted(member, true);
  for (let i = 0; i < 10; i++) {
    limiter.requestStarted(enter());
    limiter.requestStarted(enter());
    clock.nowMs += 2000;
  }
  assert.ok(member.isOpen);
  const another = enter();
  limiter.requestStarted(another, true);
  assert.ok(another.isOpen);
  limiter.requestFinished(member);
  enter();
  assert.ok(!member.isOpen);
});

test("a connection is idle when all of its requests have responses", () => {
  const { limiter, enter } = doorWith(1, 0);
  const pipelining = enter();
  limiter.requestStarted(pipelining);
  limiter.requestStarted(pipelining);
  limiter.requestFinished(pipelining);
  assert.equal(limiter.admit(new Connection()), false);
  limiter.requestFinished(pipelining);
  enter();
  assert.ok(!pipelining.isOpen);
});

test("when file descriptors run out, idle connections are closed first, then the newest slot holder", () => {
  const { limiter, enter } = doorWith(3, 4);
  const [first, second, third] = [enter(true), enter(true), enter(true)];
  const [asking, waiting, arriving, idle] = [enter(), enter(), enter(), enter()];
  limiter.requestStarted(asking);
  limiter.waitingForServer(waiting);
  limiter.requestStarted(idle);
  limiter.requestFinished(idle);
  for (const next of [idle, arriving, waiting, asking, third, second, first]) {
    assert.ok(next.isOpen);
    assert.ok(limiter.evictOne());
    assert.ok(!next.isOpen);
  }
  assert.ok(!limiter.evictOne());
  assert.deepEqual([limiter.count, limiter.rejectedCount], [0, 7]);
});

test("a new connection is rejected when all others are busy", () => {
  const { limiter, enter } = doorWith(1, 1);
  enter(true);
  limiter.requestStarted(enter());
  assert.equal(limiter.admit(new Connection()), false);
  assert.equal(limiter.rejectedCount, 1);
});

test("a flood of connections leaves one log line every ten seconds, which counts them", () => {
  const { limiter, clock, lines, enter } = doorWith(1, 0);
  enter(true);
  for (let i = 0; i < 50; i++) limiter.admit(new Connection());
  clock.nowMs += 10_000;
  limiter.admit(new Connection());
  const message = "too many connections; turning new ones away";
  assert.deepEqual(lines, [
    [message, { endpoint: "client", connections: 1, limit: 1, "turned-away": 1, advice: "fewer" }],
    [message, { endpoint: "client", connections: 1, limit: 1, "turned-away": 50, advice: "fewer" }],
  ]);
});

test("the log output distinguishes evicted connections from rejected ones", () => {
  const { limiter, lines, enter } = doorWith(1, 0);
  const answered = enter();
  limiter.requestStarted(answered);
  limiter.requestFinished(answered);
  enter();
  limiter.admit(new Connection());
  assert.deepEqual(
    lines.map(([message, fields]) => [message, fields.closed, fields["turned-away"]]),
    [
      ["too many connections; closing some to make room", 1, undefined],
      ["too many connections; turning new ones away", undefined, 1],
    ],
  );
});

for (const [limit, most, expected] of [
  // The same number of client connections as in etcd.
  [400, 32_768, { client: 250, overflowSlots: 8, peer: 48, metrics: 12 }],
  [1024, 32_768, { client: 874, overflowSlots: 8, peer: 48, metrics: 12 }],
  [65_536, 32_768, { client: 32_768, overflowSlots: 8, peer: 1024, metrics: 12 }],
  [1_048_576, Number.POSITIVE_INFINITY, { client: 1_046_426, overflowSlots: 8, peer: 1024, metrics: 12 }],
  [Number.POSITIVE_INFINITY, 32_768, { client: 32_768, overflowSlots: 8, peer: 1024, metrics: 12 }],
  // Too few file descriptors for all reserved slots.
  [102, 32_768, { client: 9, overflowSlots: 1, peer: 8, metrics: 2 }],
] as const) {
  test(`with ${limit} file descriptors and at most ${most} clients there are ${expected.client} client slots`, () => {
    assert.deepEqual(slotsWithin(limit, most), expected);
  });
}

test("however low the limit, connections leave the member the file descriptors that it needs", () => {
  for (let limit = 102; limit < 3000; limit++) {
    const { client, overflowSlots, peer, metrics } = slotsWithin(limit, Number.POSITIVE_INFINITY);
    assert.equal(limit - client - overflowSlots - peer - metrics, 82 + extraDatabaseFiles(limit));
    assert.ok(Math.min(client, overflowSlots, peer, metrics) > 0);
  }
  assert.throws(() => createLimiters(101, 32_768, new ManualPlatform(), silentLog), {
    message: "file descriptor limit of etcd process is too low; please set higher: it is 101, and 102 the least",
  });
});

test("less memory leaves fewer slots, and closes no connection that is in use", () => {
  const { limiter, enter } = doorWith(10, 0);
  let memoryBytes = 1024 ** 3;
  limiter.limitMemory(() => memoryBytes);
  const held = [enter(true), enter(true), enter(true)];
  assert.equal(limiter.slots, 10);

  memoryBytes = 64 * 1024;
  assert.equal(limiter.slots, 2);
  assert.equal(limiter.admit(new Connection()), false);
  assert.ok(held.every(({ isOpen }) => isOpen));
});
