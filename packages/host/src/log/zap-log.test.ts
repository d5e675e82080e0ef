import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "@quorate/platform";
import { ZapLog } from "./zap-log.ts";

function logTo(lines: string[], format: "json" | "console" = "json", clock: Partial<Clock> = {}): ZapLog {
  const at = { monotonicMs: () => 0, wallMs: () => Date.UTC(2026, 7, 20, 10, 0, 0, 7) + 0.25, ...clock };
  return new ZapLog({ level: "info", format, clock: at, write: (line) => lines.push(line) });
}

test("a line is one JSON object in zap's order and shape", () => {
  const lines: string[] = [];
  logTo(lines)
    .for("raft/raft.ts", "raft")
    .warn('quoted "text"\n', { id: 2n ** 64n - 1n, "took-ms": 1.5, error: new Error("x"), absent: undefined });
  const line = JSON.parse(lines[0]!);
  assert.deepEqual(Object.keys(line), ["level", "ts", "logger", "caller", "msg", "id", "took-ms", "error"]);
  assert.equal(line.id, "18446744073709551615");
  assert.equal(line.error, "x");
  assert.match(line.ts, /^2026-08-\d\dT\d\d:\d\d:00\.007250(Z|[+-]\d{4})$/);
});

test("lines below the level are not written", () => {
  const lines: string[] = [];
  logTo(lines).debug("x");
  assert.equal(lines.length, 0);
  assert.equal(logTo(lines).isEnabled("debug"), false);
});

// covers: LI-12 (etcd#12106)
test("a field that cannot be rendered does not throw", () => {
  const lines: string[] = [];
  const loop: { self?: unknown } = {};
  loop.self = loop;
  logTo(lines).info("x", { loop });
  assert.match(lines[0]!, /"loop":"\(unprintable\)"/);
});

test("of a repeated message the first 100 lines in a second are written, and then every 100th", () => {
  const lines: string[] = [];
  let now = 0;
  const log = logTo(lines, "json", { monotonicMs: () => now });
  for (let i = 0; i < 350; i++) log.info("again");
  assert.equal(lines.length, 102);
  now = 1000;
  log.info("again");
  assert.equal(lines.length, 103);
});

test("fields given as a function are made only for lines that are written", () => {
  const lines: string[] = [];
  const log = logTo(lines);
  let calls = 0;
  const fields = () => ({ call: ++calls });
  log.debug("quiet", fields);
  for (let i = 0; i < 350; i++) log.warn("again", fields);
  assert.equal(calls, 102);
  assert.equal(JSON.parse(lines.at(-1)!).call, 102);
});

test("console format separates the same columns with tabs", () => {
  const lines: string[] = [];
  logTo(lines, "console").info("hello", { a: 1 });
  assert.match(lines[0]!, /^[^\t]+\tINFO\tserver\thello\t\{"a":1\}\n$/);
});
