import assert from "node:assert/strict";
import { test } from "node:test";
import type { ErrorKind } from "@quorate/api";
import { CompactionRequest, CompactionResponse, PutRequest, PutResponse } from "@quorate/api/messages";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { parseAutoCompaction } from "../../../host/src/config/config.ts";
import type { EtcdCompaction } from "../member-options.ts";
import type { PendingProposal } from "../proposals/pending-proposals.ts";
import { ApplyResult } from "../state-machine/apply-result.ts";
import { type ClusterMachine, SimulatedCluster } from "../testing/simulated-cluster.ts";
import { AutoCompactor } from "./auto-compactor.ts";

const MINUTE_MS = 60_000;

/** A compactor for a store that gains one revision per minute, starting at 1. */
class Fixture {
  readonly platform = new ManualPlatform();
  /** The proposed compactions, as "minute: revision". */
  readonly compacted: string[] = [];
  isLeader = true;
  readonly term = 1;
  /** The result of each proposal; "silence" means that it never completes. */
  outcome: ErrorKind | null | "silence" = null;
  readonly compactor: AutoCompactor;
  readonly #startMs = this.platform.nowMs;

  constructor(mode: string, retention: string) {
    const settings = parseAutoCompaction(mode, retention) as EtcdCompaction;
    const fixture = this;
    this.compactor = new AutoCompactor(
      settings,
      {
        state: {
          store: {
            get revision() {
              return 1 + Math.floor(fixture.minute);
            },
          },
        },
        consensus: this,
        proposals: {
          proposeOwn: (_op, bytes, handler) => {
            this.compacted.push(`${this.minute}: ${CompactionRequest.decode(bytes).revision}`);
            if (this.outcome === "silence") return;
            const outcome = new ApplyResult();
            outcome.error = this.outcome;
            handler.applied(null as unknown as PendingProposal, outcome);
          },
        },
      },
      { clock: this.platform, timers: this.platform, log: silentLog },
    );
    this.compactor.start();
  }

  get minute(): number {
    return (this.platform.nowMs - this.#startMs) / MINUTE_MS;
  }

  advance(minutes: number): void {
    const untilMs = this.platform.nowMs + minutes * MINUTE_MS;
    while (this.platform.fireNext(untilMs)) {
      // Run until no timer is due.
    }
  }
}

// covers: QU-09
test("periodic mode compacts history older than the retention, after one retention period and then at most hourly", () => {
  const table: [retention: string, minutes: number, compacted: string[]][] = [
    ["1", 190, ["60: 1", "120: 55", "180: 115"]],
    ["60m", 60, ["60: 1"]],
    ["10m", 31, ["10: 1", "20: 10", "30: 20"]],
    ["5h", 430, ["300: 1", "360: 55", "420: 115"]],
  ];
  for (const [retention, minutes, compacted] of table) {
    const fixture = new Fixture("periodic", retention);
    fixture.advance(minutes);
    assert.deepEqual(fixture.compacted, compacted, retention);
  }
});

test("revision mode compacts all but the last n revisions every five minutes", () => {
  const fixture = new Fixture("revision", "10");
  fixture.advance(31);
  assert.deepEqual(fixture.compacted, ["10: 1", "15: 6", "20: 11", "25: 16", "30: 21"]);
});

// covers: QU-09
test("only the leader compacts, using the samples that it took as a follower", () => {
  for (const [mode, retention, first] of [
    ["periodic", "1h", "126: 61"],
    ["revision", "10", "125: 116"],
  ] as const) {
    const fixture = new Fixture(mode, retention);
    fixture.isLeader = false;
    fixture.advance(121);
    assert.deepEqual(fixture.compacted, [], mode);
    fixture.isLeader = true;
    fixture.advance(6);
    assert.deepEqual(fixture.compacted, [first], mode);
  }
});

test("a rejected or lost compaction is retried at the next check, and an already compacted revision counts as success", () => {
  const fixture = new Fixture("periodic", "1h");
  fixture.outcome = "Timeout";
  fixture.advance(60);
  fixture.outcome = "Compacted";
  fixture.advance(6);
  fixture.advance(12);
  assert.deepEqual(fixture.compacted, ["60: 1", "66: 1"]);
});

test("a pending compaction is not proposed twice, and a stop cancels all checks", () => {
  const fixture = new Fixture("revision", "10");
  fixture.outcome = "silence";
  fixture.advance(60);
  assert.deepEqual(fixture.compacted, ["10: 1"]);
  fixture.compactor.stop();
  assert.equal(fixture.platform.timerCount, 0);
});

test("nothing is compacted if nothing was written since the last compaction", () => {
  const fixture = new Fixture("revision", "1000");
  fixture.advance(60);
  assert.deepEqual(fixture.compacted, []);
});

test("a cluster compacts automatically, and continues after a leader change", async () => {
  const cluster = await SimulatedCluster.serving(3, { autoCompaction: { mode: "revision", retention: 5 } });
  const put = (): void => {
    for (let i = 0; i < 10; i++) {
      const request = { key: Buffer.from(`k${i}`) };
      cluster.call(cluster.leader, "/etcdserverpb.KV/Put", PutRequest, request, PutResponse);
    }
  };
  const compacted = (): number[] => cluster.machines.map((each) => each.member.state.store.compactRevision);
  put();
  cluster.advance(5 * MINUTE_MS + 1000);
  assert.deepEqual(compacted(), [6, 6, 6]);
  const old: ClusterMachine = cluster.leader;
  cluster.partition(old);
  cluster.advance(5000);
  assert.notEqual(cluster.leader, old);
  put();
  cluster.reconnect(old);
  cluster.advance(5 * MINUTE_MS);
  assert.deepEqual(compacted(), [16, 16, 16]);
  const request = { revision: 10 };
  assert.throws(
    () => cluster.call(cluster.leader, "/etcdserverpb.KV/Compact", CompactionRequest, request, CompactionResponse),
    /has been compacted/,
  );
});
