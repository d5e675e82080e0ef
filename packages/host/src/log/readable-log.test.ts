import assert from "node:assert/strict";
import { test } from "node:test";
import { entryText, ReadableWarnings } from "./readable-log.ts";

test("an error that the message contains is not repeated, and another is never cut", () => {
  const error = "x".repeat(400);
  assert.equal(entryText({ level: "fatal", msg: "cannot start: no disk", error: "no disk" }), "cannot start: no disk");
  assert.equal(entryText({ level: "fatal", msg: "failed", error }), `failed (error: ${error})`);
  assert.equal(entryText({ level: "warn", msg: "slow", key: error }), `slow (key: ${"x".repeat(300)}...)`);
});

test("a finding is its sentences and its commands", () => {
  const fields = { kind: "unreachable", finding: "m2 is down.", advice: "Start it.", commands: ["quorate top"] };
  const text = entryText({ level: "warn", msg: "the diagnosis has a finding", ...fields });
  assert.equal(text, 'm2 is down. Start it. "quorate top"');
});

test("two insecure settings, or two findings, are no repeats of each other", () => {
  const warnings = new ReadableWarnings();
  for (const id of ["a", "b"]) {
    const setting = { level: "warn", msg: "insecure setting", id, risk: `Risk ${id}.`, remedy: "Remedy." };
    assert.equal(warnings.textOf(setting, 0), `warning: Risk ${id}. Remedy.`);
    const found = { level: "warn", msg: "the diagnosis has a finding", finding: `Finding ${id}.` };
    assert.equal(warnings.textOf(found, 0), `warning: Finding ${id}.`);
  }
});

test("an error is no repeat of a warning, or of another error", () => {
  const warnings = new ReadableWarnings();
  const shown = ["warn a", "error a", "error b"].map((each) => {
    const [level, error] = each.split(" ");
    return warnings.textOf({ level: level!, msg: "x", error }, 0);
  });
  assert.deepEqual(shown, ["warning: x (error: a)", "error: x (error: a)", "error: x (error: b)"]);
});
