import assert from "node:assert/strict";
import { test } from "node:test";
import { Backend } from "@quorate/mvcc";
import { MemoryStorage } from "@quorate/mvcc/testing";
import { RevisionAges } from "./revision-ages.ts";

const HOUR_MS = 3_600_000;
const YEAR = 365 * 24;

/**
 * A member that samples hourly, with a store that gains one revision per hour, so a revision equals the hour of its
 * creation.
 */
class Fixture {
  hour = 1;
  /** How many hours this member's clock is ahead. */
  ahead = 0;
  /** The same for the member that timestamps the writes; null if the writes have no timestamps. */
  writerAhead: number | null = 0;
  readonly #stamps = new Backend({ storage: new MemoryStorage() }).revisionMetadata;
  #revision = 1;
  #ages!: RevisionAges;

  constructor() {
    this.restart();
  }

  restart(): void {
    const startHour = this.hour;
    const clock = { monotonicMs: () => (this.hour - startHour) * HOUR_MS, wallMs: () => this.#timeMs(this.ahead) };
    this.#ages = new RevisionAges(clock, 24 * HOUR_MS);
    this.#ages.sample(this.#revision, this.#stamps);
  }

  pass(hours: number, { isIdle = false, restartsEvery = Number.POSITIVE_INFINITY } = {}): this {
    for (let i = 1; i <= hours; i++) {
      this.hour++;
      if (!isIdle) {
        this.#revision = this.hour;
        this.#stamps.add(this.hour, this.writerAhead === null ? 0 : this.#timeMs(this.writerAhead), "", "", "put");
      }
      this.#ages.sample(this.#revision, this.#stamps);
      if (i % restartsEvery === 0) this.restart();
    }
    return this;
  }

  /** How many hours of history a compaction would leave. */
  get keptHours(): number {
    return this.hour - this.#ages.expiredRevision(this.#stamps);
  }

  #timeMs(ahead: number): number {
    return (50 * YEAR + this.hour + ahead) * HOUR_MS;
  }
}

test("a day of history is kept, however often the member restarts", () => {
  assert.equal(new Fixture().pass(100).keptHours, 24);
  assert.equal(new Fixture().pass(100, { restartsEvery: 6 }).keptHours, 25);
  const idle = new Fixture().pass(10).pass(30, { isIdle: true, restartsEvery: 6 });
  assert.equal(idle.keptHours, 30, "all that was written goes, also if nothing follows it");
});

test("revisions without a timestamp expire after a day of uptime, or when a later revision is a day old", () => {
  const unknown = Object.assign(new Fixture(), { writerAhead: null as number | null });
  assert.equal(unknown.pass(60).keptHours, 24);
  unknown.restart();
  unknown.writerAhead = 0;
  assert.equal(unknown.pass(20, { restartsEvery: 6 }).keptHours, unknown.hour);
  assert.equal(unknown.pass(10, { restartsEvery: 6 }).keptHours, 25);
});

test("a forward clock jump compacts nothing early: while the member runs, while it is down, or on one member only", () => {
  for (const [ahead, writerAhead, isRestarted] of [
    [YEAR, YEAR, false],
    [YEAR, YEAR, true],
    [20, 0, true],
  ] as const) {
    const fixture = new Fixture().pass(50, { restartsEvery: 10 });
    Object.assign(fixture, { ahead, writerAhead });
    if (isRestarted) fixture.restart();
    for (let i = 0; i < 40; i++) {
      const { keptHours } = fixture.pass(1);
      assert.ok(keptHours >= 24 && keptHours <= 25, `${keptHours} hours at hour ${fixture.hour}, ${ahead} ahead`);
    }
  }
});

test("a timestamp far in the past does not expire newer revisions, and one far in the future does not block compaction forever", () => {
  for (const writerAhead of [-YEAR, YEAR]) {
    const fixture = new Fixture().pass(50);
    Object.assign(fixture, { writerAhead }).pass(1);
    fixture.writerAhead = 0;
    fixture.pass(1).restart();
    assert.ok(fixture.pass(1).keptHours >= 24);
    assert.equal(fixture.pass(60, { restartsEvery: 6 }).keptHours, 25);
  }
});
