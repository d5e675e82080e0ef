import assert from "node:assert/strict";
import { test } from "node:test";
import { type LogFields, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import type { ConnectionUse } from "@quorate/rpc";
import { extraDatabaseFiles } from "../system/process-stats.ts";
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
  /** One that came in; it wants to stay if `seated`. */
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

test("a client that wants to stay when all places are taken is turned away, until another leaves", () => {
  const { limiter, enter } = doorWith(2, 1);
  const [first] = [enter(true), enter(true)];
  const third = enter();
  assert.equal(limiter.takeSlot(third), false);
  limiter.release(third);
  limiter.release(first!);
  enter(true);
  assert.deepEqual([limiter.count, limiter.rejectedCount], [2, 1]);
});

test("the longest idle connection makes room for a new one; one whose request is under way does not", () => {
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
  // Their "close" comes later and must not count twice.
  limiter.release(later);
  assert.equal(limiter.count, 4);
});

test("a connection whose answer has no end keeps its place like one over HTTP/2, if there is one for it", () => {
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

test("a connection whose client may have gone gives its place back, and has its time to be answered", () => {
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

test("a connection that has just come in, or just asked, is left its time; then it makes room, whatever it still sends", () => {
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

test("a client gets the place of one that has not asked for anything over HTTP/2, or for a minute; never of one that asks", () => {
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

test("a connection that waits for its handshake is not closed for a new one, and then has its time", () => {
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

test("other members' requests keep their connections while strangers' fill the port, until they are answered", () => {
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

test("a connection is idle when all the requests that came on it have their answers", () => {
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

test("for want of descriptors the idle are closed first, and of those that stay the newest", () => {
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

test("nobody comes in when all others are at work", () => {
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

test("the log tells connections closed for new ones from new ones turned away", () => {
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
  // As many clients as etcd has.
  [400, 32_768, { client: 250, overflowSlots: 8, peer: 48, metrics: 12 }],
  [1024, 32_768, { client: 874, overflowSlots: 8, peer: 48, metrics: 12 }],
  [65_536, 32_768, { client: 32_768, overflowSlots: 8, peer: 1024, metrics: 12 }],
  [1_048_576, Number.POSITIVE_INFINITY, { client: 1_046_426, overflowSlots: 8, peer: 1024, metrics: 12 }],
  [Number.POSITIVE_INFINITY, 32_768, { client: 32_768, overflowSlots: 8, peer: 1024, metrics: 12 }],
  // Not enough for all of it.
  [102, 32_768, { client: 9, overflowSlots: 1, peer: 8, metrics: 2 }],
] as const) {
  test(`with ${limit} descriptors and ${most} clients at most there are ${expected.client} places for clients`, () => {
    assert.deepEqual(slotsWithin(limit, most), expected);
  });
}

test("however low the limit, connections leave the member the descriptors that it needs itself", () => {
  for (let limit = 102; limit < 3000; limit++) {
    const { client, overflowSlots: overflowSlots, peer, metrics } = slotsWithin(limit, Number.POSITIVE_INFINITY);
    assert.equal(limit - client - overflowSlots - peer - metrics, 82 + extraDatabaseFiles(limit));
    assert.ok(Math.min(client, overflowSlots, peer, metrics) > 0);
  }
  assert.throws(() => createLimiters(101, 32_768, new ManualPlatform(), silentLog), {
    message: "file descriptor limit of etcd process is too low; please set higher: it is 101, and 102 the least",
  });
});
