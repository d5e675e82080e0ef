import assert from "node:assert/strict";
import { test } from "node:test";
import { fanOut } from "./fan-out.ts";

test("all requests are sent before any response arrives, and the responses keep the members' order", async () => {
  const waiting = new Map<string, (outcome: unknown) => void>();
  const asked = fanOut(["a", "b", "c", "d"], (name) => new Promise((resolve) => waiting.set(name, resolve)));
  waiting.get("d")!(false);
  waiting.get("c")!(null);
  waiting.get("b")!({ kind: "unreachable", message: "b: connection refused" });
  waiting.get("a")!({ kind: "answered" });
  const { answers, problems } = await asked;
  assert.deepEqual([...answers.keys(), ...answers.values()], ["a", "d", { kind: "answered" }, false]);
  assert.deepEqual(problems, ["b: connection refused"]);
});
