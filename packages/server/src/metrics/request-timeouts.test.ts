import assert from "node:assert/strict";
import { test } from "node:test";
import { StatusCode } from "@quorate/api";
import { ManualTime } from "@quorate/platform/testing";
import { RequestTimes } from "./call-metrics.ts";
import { MetricsRegistry } from "./exposition.ts";
import { RequestTimeouts } from "./request-timeouts.ts";

class Load {
  term: number | null = 2;
  readonly time = new ManualTime();
  readonly #times: RequestTimes = new RequestTimes(new MetricsRegistry(), (tookMs) => this.timeouts.failed(tookMs));
  readonly #puts = this.#times.of("/etcdserverpb.KV/Put")!;
  readonly timeouts = new RequestTimeouts({
    clock: this.time,
    electionTimeoutMs: 1000,
    requestCount: () => this.#times.count,
    leaderTerm: () => this.term,
  });

  /** Every 100 ms, one put ends with `code` after `tookSeconds`, and one succeeds. */
  run(durationMs: number, code: number, tookSeconds: number): void {
    for (let ms = 0; ms < durationMs; ms += 100) {
      this.#times.ended(this.#puts, false, code, tookSeconds);
      this.#times.ended(this.#puts, false, StatusCode.Ok, 0.001);
      this.time.pass(100);
    }
  }
}

test("timeouts are reported once they persist, and until they have stopped for a while", () => {
  const load = new Load();
  load.run(2000, StatusCode.DeadlineExceeded, 2);
  assert.equal(load.timeouts.report, undefined);
  load.run(1000, StatusCode.Unavailable, 7);
  assert.deepEqual(load.timeouts.report, { count: 30, requestCount: 60 });
  load.time.pass(7000);
  assert.equal(load.timeouts.report, undefined);
});

test("a client's short deadline and its invalid requests are not the member's fault", () => {
  const load = new Load();
  load.run(5000, StatusCode.DeadlineExceeded, 0.05);
  load.run(5000, StatusCode.InvalidArgument, 2);
  assert.equal(load.timeouts.count, 0);
});

test("timeouts under an earlier leader, or under none, are not reported", () => {
  const load = new Load();
  load.run(3000, StatusCode.Unavailable, 7);
  load.term = null;
  load.run(3000, StatusCode.Unavailable, 7);
  load.term = 3;
  assert.deepEqual([load.timeouts.report, load.timeouts.count], [undefined, 30]);
});
