import assert from "node:assert/strict";
import { test } from "node:test";
import { assert as claim } from "@quorate/platform";
import { type HardState, index, term } from "@quorate/raft";
import type { SnapshotMark } from "@quorate/wal";
import { type WalFile, WalWriter } from "./wal-writer.ts";

/** A WAL that records its calls and completes each write on demand. */
class FakeLog implements WalFile {
  readonly calls: string[] = [];
  #done: ((error: Error | null) => void) | null = null;
  refusal: Error | null = null;
  /** The hard state of the newest snapshot marker. */
  marked: HardState | null = null;
  readonly writesDone = 0;
  readonly writtenBytes = 0;

  save(_entries: unknown, hardState: HardState | null, done: (error: Error | null) => void): void {
    this.#begin(`save ${hardState!.commit}`, done);
  }

  saveSnapshotMark(marker: SnapshotMark, hardState: HardState | null, done: (error: Error | null) => void): void {
    this.marked = hardState;
    this.#begin(`mark ${marker.index} (${hardState!.commit})`, done);
  }

  replaceWithSnapshot(marker: SnapshotMark, hardState: HardState, done: (error: Error | null) => void): void {
    this.#begin(`replace ${marker.index} (${hardState.commit})`, done);
  }

  release(upTo: number): void {
    if (this.refusal !== null) throw this.refusal;
    this.calls.push(`release ${upTo}`);
  }

  trimSpares(): void {
    if (this.refusal !== null) throw this.refusal;
    this.calls.push("trim");
  }

  end(error: Error | null = null): void {
    const done = this.#done!;
    this.#done = null;
    done(error);
  }

  #begin(call: string, done: (error: Error | null) => void): void {
    claim(this.#done === null, "the log takes one write at a time");
    if (this.refusal !== null) throw this.refusal;
    this.calls.push(call);
    this.#done = done;
  }
}

const state = (commit: number): HardState => ({ term: term(1), vote: 1n, commit: index(commit) });
const marker = (at: number): SnapshotMark => ({ index: index(at), term: term(1), confState: new Uint8Array(0) });

function make(): { log: FakeLog; writer: WalWriter; failures: string[]; heard: string[] } {
  const log = new FakeLog();
  const failures: string[] = [];
  return { log, writer: new WalWriter(log, 0, (error) => failures.push(error.message)), failures, heard: [] };
}

// covers: WA-18
test("a snapshot marker waits for the current save, precedes the next, and releases segments only once it is durable", () => {
  const { log, writer, heard } = make();
  writer.save([], state(1), () => {
    heard.push("saved 1");
    writer.save([], state(2), () => heard.push("saved 2"));
  });
  writer.writeMarker(marker(1), state(1), () => heard.push("marked"));
  assert.deepEqual(log.calls, ["save 1"]);
  log.end();
  assert.deepEqual(log.calls, ["save 1", "mark 1 (1)"]);
  log.end();
  assert.deepEqual(log.calls, ["save 1", "mark 1 (1)", "release 1", "save 2"]);
  log.end();
  assert.deepEqual(heard, ["saved 1", "marked", "saved 2"]);
});

test("of two pending markers only the newer is written, and a marker that is not newer than the last is skipped", () => {
  const { log, writer, heard } = make();
  writer.save([], state(9), () => {});
  writer.writeMarker(marker(3), state(9), () => {});
  writer.writeMarker(marker(5), state(9), () => heard.push("five"));
  writer.writeMarker(marker(4), state(9), () => heard.push("four"));
  log.end();
  log.end();
  assert.deepEqual(log.calls, ["save 9", "mark 5 (9)", "release 5"]);
  assert.deepEqual(heard, ["five", "four"]);
  assert.equal(writer.markerIndex, 5);
});

test("a marker that becomes due during another marker's write follows a pending save, which its hard state may refer to", () => {
  const { log, writer, heard } = make();
  writer.save([], state(1), () => {});
  log.end();
  writer.writeMarker(marker(1), state(1), () => {});
  writer.save([], state(5), () => {
    heard.push("saved 5");
    writer.save([], state(6), () => {});
  });
  writer.writeMarker(marker(4), state(5), () => heard.push("marked 4"));
  log.end();
  log.end();
  log.end();
  assert.deepEqual(log.calls.slice(3), ["save 5", "mark 4 (5)", "release 4", "save 6"]);
  assert.deepEqual(heard, ["saved 5", "marked 4"]);
});

test("a marker overtaken by a later save rolls back neither that save's vote nor its commit index", () => {
  const { log, writer } = make();
  const unvoted = { term: term(2), vote: 0n, commit: index(5) };
  const voted = { term: term(2), vote: 7n, commit: index(6) };
  writer.writeMarker(marker(1), unvoted, () => {});
  writer.writeMarker(marker(5), unvoted, () => {});
  writer.save([], voted, () => {});
  log.end();
  log.end();
  assert.deepEqual(log.calls, ["mark 1 (5)", "release 1", "save 6", "mark 5 (6)"]);
  assert.deepEqual(log.marked, voted);
});

test("the writer is idle when no write is in progress or pending", () => {
  const { log, writer, heard } = make();
  writer.whenIdle(() => heard.push("at once"));
  writer.save([], state(1), () => writer.save([], state(2), () => {}));
  writer.whenIdle(() => heard.push("idle"));
  log.end();
  assert.deepEqual(heard, ["at once"]);
  log.end();
  assert.deepEqual(heard, ["at once", "idle"]);
});

// covers: WA-08, WA-10
test("after any kind of failure nothing more is written", () => {
  for (const kind of ["save", "mark", "release", "refused save"] as const) {
    const { log, writer, failures, heard } = make();
    if (kind === "refused save") log.refusal = new Error("ENOSPC");
    if (kind === "mark" || kind === "release") writer.writeMarker(marker(1), state(1), () => heard.push("marked"));
    if (kind === "release") log.refusal = new Error("ENOSPC");
    writer.save([], state(1), (error) => {
      heard.push("saved");
      if (error !== null) failures.push(error.message);
    });
    if (kind !== "refused save") log.end(kind === "release" ? null : new Error("ENOSPC"));
    assert.deepEqual(failures, ["ENOSPC"], kind);
    const written = log.calls.length;
    log.refusal = null;
    writer.writeMarker(marker(7), state(7), () => heard.push("marked"));
    writer.whenIdle(() => heard.push("idle"));
    assert.equal(log.calls.length, written, kind);
    assert.deepEqual(heard, kind === "save" ? ["saved"] : [], kind);
  }
});

// covers: SN-01
test("a snapshot replaces the WAL after the current marker write, and later markers at or below its index are skipped", () => {
  const { log, writer, heard } = make();
  writer.writeMarker(marker(1), state(1), () => heard.push("marked"));
  writer.replace(marker(9), state(9), () => heard.push("replaced"));
  assert.deepEqual(log.calls, ["mark 1 (1)"]);
  log.end();
  assert.deepEqual(log.calls, ["mark 1 (1)", "release 1", "replace 9 (9)"]);
  writer.writeMarker(marker(5), state(5), () => heard.push("late"));
  log.end();
  assert.deepEqual(log.calls.slice(3), ["release 9"]);
  assert.deepEqual(heard, ["marked", "replaced", "late"]);
  assert.equal(writer.markerIndex, 9);
});

test("a WAL that fails while the member is idle is reported once, without waiting for the next write", () => {
  const { log, writer, failures } = make();
  writer.trimSpares();
  log.refusal = new Error("cannot remove a spare segment");
  writer.trimSpares();
  writer.trimSpares();
  assert.deepEqual([log.calls, failures], [["trim"], ["cannot remove a spare segment"]]);
});
