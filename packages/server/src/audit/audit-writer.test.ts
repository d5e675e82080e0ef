import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { Timers } from "@quorate/platform";
import { AuditWriter, BATCH_MS, BUSY_CHECK_MS, RENAME_GRACE_MS, RETRY_MS, STALL_MS } from "./audit-writer.ts";
import type { AuditOutput } from "./outputs.ts";

/** A writer with a simulated clock, and files on a simulated disk. */
class Fixture {
  nowMs = 0;
  freeBytes = Number.POSITIVE_INFINITY;
  hangs = false;
  isRenamed = false;
  readonly files = [""];
  readonly writer: AuditWriter;
  readonly #due = new Map<() => void, number>();

  constructor() {
    const timers: Timers = {
      after: (delayMs, fire) => {
        this.#due.set(fire, this.nowMs + delayMs);
        return { cancel: () => this.#due.delete(fire) };
      },
      nextTurn: () => assert.fail(),
    };
    const clock = { monotonicMs: () => this.nowMs };
    this.writer = new AuditWriter(this.#open(), { open: async () => this.#open(), clock, timers });
  }

  async pass(ms: number): Promise<void> {
    this.nowMs += ms;
    for (const [fire, dueMs] of [...this.#due]) if (dueMs <= this.nowMs && this.#due.delete(fire)) fire();
    await setImmediate();
  }

  #open(): AuditOutput {
    if (this.isRenamed) this.files.push("");
    this.isRenamed = false;
    const i = this.files.length - 1;
    return {
      write: async (bytes, start, end) => {
        if (this.hangs) await new Promise(() => {});
        if (this.freeBytes === 0) throw new Error("ENOSPC");
        const count = Math.min(this.freeBytes, end - start);
        this.freeBytes -= count;
        this.files[i] += bytes.toString("latin1", start, start + count);
        return count;
      },
      placement: async () => (this.isRenamed ? "renamed" : "in place"),
      retract: async (sizeBytes) => {
        this.files[i] = this.files[i]!.slice(0, -sizeBytes);
      },
      writeAtExit: () => {},
      close: async () => {},
    };
  }
}

test("at whatever byte the disk fills up, each line is written once and in full", async () => {
  for (let freeBytes = 0; freeBytes < 8; freeBytes++) {
    const fixture = Object.assign(new Fixture(), { freeBytes });
    fixture.writer.queue.add("one\ntwo\n");
    await fixture.pass(BATCH_MS);
    fixture.writer.queue.add("three\n");
    await fixture.pass(RETRY_MS);
    assert.equal(fixture.writer.problem, "ENOSPC");
    fixture.freeBytes = 100;
    await fixture.pass(RETRY_MS);
    assert.deepEqual([fixture.files, fixture.writer.problem], [["one\ntwo\nthree\n"], null]);
  }
});

test("the first line after a rename goes to a new file, which logrotate gets a moment to create", async () => {
  const fixture = new Fixture();
  fixture.writer.queue.add("one\n");
  await fixture.pass(BATCH_MS);
  fixture.isRenamed = true;
  await fixture.pass(3_600_000);
  fixture.writer.queue.add("two\n");
  await fixture.pass(BATCH_MS);
  assert.deepEqual(fixture.files, ["one\n"]);
  await fixture.pass(RENAME_GRACE_MS);
  assert.deepEqual(fixture.files, ["one\n", "two\n"]);
});

test("under load, the path is still checked, and no line is lost", async () => {
  const fixture = Object.assign(new Fixture(), { isRenamed: true });
  const line = `${"x".repeat(1_500_000)}\n`;
  let count = 0;
  for (; fixture.files.length === 1; count += 2) {
    assert.ok(fixture.nowMs <= RENAME_GRACE_MS + 2 * BUSY_CHECK_MS);
    fixture.writer.queue.add(line);
    fixture.writer.queue.add(line);
    await fixture.pass(BATCH_MS - 1);
  }
  assert.equal(fixture.files.join("").length, count * line.length);
});

test("an output that hangs is reported, and does not hold up the shutdown", async () => {
  const fixture = Object.assign(new Fixture(), { hangs: true });
  fixture.writer.queue.add("one\n");
  await fixture.pass(BATCH_MS);
  assert.equal(fixture.writer.problem, null);
  fixture.writer.queue.add("two\n");
  await fixture.pass(STALL_MS);
  assert.match(fixture.writer.problem!, /no progress/);
  const closed = fixture.writer.close(100);
  await fixture.pass(100);
  assert.equal(await closed, 2);
});
