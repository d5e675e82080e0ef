import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReportedMember } from "@quorate/health";
import { type LogFields, silentLog } from "@quorate/platform";
import { cluster, member, silent } from "../../../health/src/testing/reports.ts";
import { FindingLog } from "./finding-log.ts";

const WELL = [member(1), member(2), member(3)];
const down = (problem: string): ReportedMember[] => [member(1), member(2), silent(3, { problem })];

/** A finding log whose timer the test fires manually. */
class Watched {
  readonly lines: (readonly [message: string, fields: LogFields | undefined])[] = [];
  readonly log: FindingLog;
  next: { readonly delayMs: number; readonly fire: () => void } | null = null;
  nowMs = 0;
  #members: readonly ReportedMember[] = [];

  constructor() {
    const write = (message: string, fields?: LogFields): void => void this.lines.push([message, fields]);
    const after = (delayMs: number, fire: () => void) => {
      this.next = { delayMs, fire };
      return { cancel: () => {} };
    };
    this.log = new FindingLog(async () => cluster(this.#members), {
      clock: { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs },
      timers: { after, nextTurn: () => {} },
      log: { ...silentLog, info: write, warn: write },
    });
    this.log.start();
  }

  /** Runs one check per report, and resolves with the logged messages. */
  async sees(...looks: readonly (readonly ReportedMember[])[]): Promise<string[]> {
    const before = this.lines.length;
    for (const members of looks) {
      const { delayMs, fire } = this.next!;
      [this.#members, this.next] = [members, null];
      this.nowMs += delayMs;
      fire();
      await new Promise((resolve) => setImmediate(resolve));
    }
    return this.lines.slice(before).map(([message]) => message);
  }
}

test("a finding is logged with its command after two checks, daily while it lasts, and when it is resolved", async () => {
  const watched = new Watched();
  assert.deepEqual(await watched.sees(WELL, down("connection refused")), []);
  assert.deepEqual(await watched.sees(down("connection refused")), ["the diagnosis has a finding"]);
  assert.deepEqual(watched.lines[0]![1]!.commands, ["quorate cluster replace m3"]);
  assert.deepEqual(await watched.sees(down("other words"), down("timeout"), down("connection refused")), []);
  assert.deepEqual([watched.log.findings.length, watched.next!.delayMs], [1, 30_000]);
  watched.nowMs += 86_400_000;
  assert.deepEqual(await watched.sees(down("connection refused"), down("connection refused")), [
    "the diagnosis has a finding",
  ]);
  assert.deepEqual(await watched.sees(WELL, WELL, WELL), ["a finding has ended"]);
  assert.deepEqual(watched.log.findings, []);
});

test("a finding that flaps between checks is not logged", async () => {
  assert.deepEqual(await new Watched().sees(down(""), WELL, down(""), WELL, WELL), []);
});

test("a malformed report is logged, and the checks continue", async () => {
  const watched = new Watched();
  assert.deepEqual(await watched.sees([member(1, JSON.parse('{"certificates":null}'))], WELL), [
    "cannot diagnose the cluster",
  ]);
});

test("a check in progress at shutdown logs nothing, and no further check runs", async () => {
  const watched = new Watched();
  await watched.sees(down(""));
  const seen = watched.sees(down(""));
  watched.log.stop();
  assert.deepEqual([await seen, watched.next], [[], null]);
});
