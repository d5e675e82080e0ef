import assert from "node:assert/strict";
import { test } from "node:test";
import { type LogFields, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import type { ConnectionUse } from "@quorate/rpc";
import { moreDatabaseFiles } from "../system/process-stats.ts";
import { Door, makeDoors, placesWithin } from "./connection-limiter.ts";

class Connection {
  isOpen = true;
  destroy(): void {
    this.isOpen = false;
  }
}

interface Scene {
  readonly door: Door;
  readonly clock: ManualPlatform;
  readonly lines: (readonly [message: string, fields: LogFields])[];
  /** One that came in; it wants to stay if `seated`. */
  enter(seated?: boolean): Connection;
}

function doorWith(places: number, visitors: number): Scene {
  const clock = new ManualPlatform();
  const lines: [string, LogFields][] = [];
  const log = { ...silentLog, warn: (message: string, fields: LogFields = {}) => void lines.push([message, fields]) };
  const door = new Door({ endpoint: "client", places, visitors, clock, log, advice: { advice: "fewer" } });
  const enter = (seated = false): Connection => {
    const connection = new Connection();
    assert.ok(door.enter(connection));
    if (seated) assert.ok(door.seat(connection));
    return connection;
  };
  return { door, clock, lines, enter };
}

test("a client that wants to stay when all places are taken is turned away, until another leaves", () => {
  const { door, enter } = doorWith(2, 1);
  const [first] = [enter(true), enter(true)];
  const third = enter();
  assert.equal(door.seat(third), false);
  door.leave(third);
  door.leave(first!);
  enter(true);
  assert.deepEqual([door.count, door.turnedAway], [2, 1]);
});

test("the longest idle connection makes room for a new one; one whose request is under way does not", () => {
  const { door, enter } = doorWith(2, 2);
  const seated = enter(true);
  const asking = enter();
  door.asks(asking);
  const answered = enter();
  const later = enter();
  for (const each of [answered, later]) door.asks(each);
  for (const each of [answered, later]) door.answered(each);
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
  door.leave(later);
  assert.equal(door.count, 4);
});

test("a connection whose answer has no end keeps its place like one over HTTP/2, if there is one for it", () => {
  const { door, clock, enter } = doorWith(1, 1);
  const [watching, visiting] = [enter(), enter()];
  for (const each of [watching, visiting]) {
    door.asks(each);
    door.stays(each);
  }
  clock.nowMs += 60_000;
  enter();
  assert.deepEqual([watching.isOpen, visiting.isOpen], [true, false]);
  door.answered(watching);
  clock.nowMs += 1000;
  enter();
  assert.equal(watching.isOpen, false);
});

test("a connection whose client may have gone gives its place back, and has its time to be answered", () => {
  const { door, clock, enter } = doorWith(1, 1);
  const watching = enter();
  door.asks(watching);
  door.stays(watching);
  door.mayHaveGone(watching);
  const next = enter(true);
  assert.ok(watching.isOpen);
  clock.nowMs += 2000;
  enter();
  assert.deepEqual([watching.isOpen, next.isOpen], [false, true]);
});

test("a connection that has just come in, or just asked, is left its time; then it makes room, whatever it still sends", () => {
  const { door, clock, enter } = doorWith(2, 0);
  const asking = enter();
  door.asks(asking);
  clock.nowMs += 500;
  const silent = enter();
  clock.nowMs += 1499;
  assert.equal(door.enter(new Connection()), false);
  clock.nowMs += 501;
  enter();
  assert.deepEqual([asking.isOpen, silent.isOpen], [false, true]);
  enter();
  assert.ok(!silent.isOpen);
  assert.equal(door.enter(new Connection()), false);
});

test("a client gets the place of one that has not asked for anything over HTTP/2, or for a minute; never of one that asks", () => {
  const { door, clock, enter } = doorWith(3, 1);
  const use = (hasAsked: boolean, streamCount: number): ConnectionUse => ({ hasAsked, streamCount, idleSinceMs: 0 });
  clock.nowMs = 0;
  const seated = [use(true, 1), use(true, 0), use(false, 0)].map((each) => {
    const connection = enter(true);
    door.serves(connection, each);
    return connection;
  });
  const open = (): boolean[] => seated.map(({ isOpen }) => isOpen);
  const early = enter();
  clock.nowMs = 1999;
  assert.equal(door.seat(early), false);
  clock.nowMs = 2000;
  assert.equal(door.seat(early), true);
  assert.deepEqual(open(), [true, true, false]);
  const late = enter();
  clock.nowMs = 59_999;
  assert.equal(door.seat(late), false);
  clock.nowMs = 60_000;
  assert.equal(door.seat(late), true);
  assert.deepEqual([open(), door.seat(enter())], [[true, false, false], false]);
});

test("a connection that waits for its handshake is not closed for a new one, and then has its time", () => {
  const { door, clock, enter } = doorWith(1, 0);
  const waiting = enter();
  door.waits(waiting);
  clock.nowMs += 60_000;
  assert.equal(door.enter(new Connection()), false);
  door.arrives(waiting);
  clock.nowMs += 1999;
  assert.equal(door.enter(new Connection()), false);
  clock.nowMs += 1;
  enter();
  assert.ok(!waiting.isOpen);
});

test("other members' requests keep their connections while strangers' fill the port, until they are answered", () => {
  const { door, clock, enter } = doorWith(3, 0);
  const member = enter();
  door.asks(member, true);
  for (let i = 0; i < 10; i++) {
    door.asks(enter());
    door.asks(enter());
    clock.nowMs += 2000;
  }
  assert.ok(member.isOpen);
  const another = enter();
  door.asks(another, true);
  assert.ok(another.isOpen);
  door.answered(member);
  enter();
  assert.ok(!member.isOpen);
});

test("a connection is idle when all the requests that came on it have their answers", () => {
  const { door, enter } = doorWith(1, 0);
  const pipelining = enter();
  door.asks(pipelining);
  door.asks(pipelining);
  door.answered(pipelining);
  assert.equal(door.enter(new Connection()), false);
  door.answered(pipelining);
  enter();
  assert.ok(!pipelining.isOpen);
});

test("for want of descriptors the idle are closed first, and of those that stay the newest", () => {
  const { door, enter } = doorWith(3, 4);
  const [first, second, third] = [enter(true), enter(true), enter(true)];
  const [asking, waiting, arriving, idle] = [enter(), enter(), enter(), enter()];
  door.asks(asking);
  door.waits(waiting);
  door.asks(idle);
  door.answered(idle);
  for (const next of [idle, arriving, waiting, asking, third, second, first]) {
    assert.ok(next.isOpen);
    assert.ok(door.giveUpOne());
    assert.ok(!next.isOpen);
  }
  assert.ok(!door.giveUpOne());
  assert.deepEqual([door.count, door.turnedAway], [0, 7]);
});

test("nobody comes in when all others are at work", () => {
  const { door, enter } = doorWith(1, 1);
  enter(true);
  door.asks(enter());
  assert.equal(door.enter(new Connection()), false);
  assert.equal(door.turnedAway, 1);
});

test("a flood of connections leaves one log line every ten seconds, which counts them", () => {
  const { door, clock, lines, enter } = doorWith(1, 0);
  enter(true);
  for (let i = 0; i < 50; i++) door.enter(new Connection());
  clock.nowMs += 10_000;
  door.enter(new Connection());
  const message = "too many connections; turning new ones away";
  assert.deepEqual(lines, [
    [message, { endpoint: "client", connections: 1, limit: 1, "turned-away": 1, advice: "fewer" }],
    [message, { endpoint: "client", connections: 1, limit: 1, "turned-away": 50, advice: "fewer" }],
  ]);
});

test("the log tells connections closed for new ones from new ones turned away", () => {
  const { door, lines, enter } = doorWith(1, 0);
  const answered = enter();
  door.asks(answered);
  door.answered(answered);
  enter();
  door.enter(new Connection());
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
  [400, 32_768, { client: 250, visitors: 8, peer: 48, metrics: 12 }],
  [1024, 32_768, { client: 874, visitors: 8, peer: 48, metrics: 12 }],
  [65_536, 32_768, { client: 32_768, visitors: 8, peer: 1024, metrics: 12 }],
  [1_048_576, Number.POSITIVE_INFINITY, { client: 1_046_426, visitors: 8, peer: 1024, metrics: 12 }],
  [Number.POSITIVE_INFINITY, 32_768, { client: 32_768, visitors: 8, peer: 1024, metrics: 12 }],
  // Not enough for all of it.
  [102, 32_768, { client: 9, visitors: 1, peer: 8, metrics: 2 }],
] as const) {
  test(`with ${limit} descriptors and ${most} clients at most there are ${expected.client} places for clients`, () => {
    assert.deepEqual(placesWithin(limit, most), expected);
  });
}

test("however low the limit, connections leave the member the descriptors that it needs itself", () => {
  for (let limit = 102; limit < 3000; limit++) {
    const { client, visitors, peer, metrics } = placesWithin(limit, Number.POSITIVE_INFINITY);
    assert.equal(limit - client - visitors - peer - metrics, 82 + moreDatabaseFiles(limit));
    assert.ok(Math.min(client, visitors, peer, metrics) > 0);
  }
  assert.throws(() => makeDoors(101, 32_768, new ManualPlatform(), silentLog), {
    message: "file descriptor limit of etcd process is too low; please set higher: it is 101, and 102 the least",
  });
});
