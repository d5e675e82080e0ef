import assert from "node:assert/strict";
import { test } from "node:test";
import { Plan } from "@quorate/kubernetes/recovery/plan";
import { placeOf } from "@quorate/kubernetes/recovery/storage-keys";
import { execute, type KubectlRun } from "./kubectl-run.ts";

test("a run that loses the API server says how to resume it, and how to take it back", async () => {
  const plan = new Plan();
  const present = { apiVersion: "v1", kind: "ConfigMap", metadata: {} };
  plan.steps.push({ action: "delete", place: placeOf("configmaps/shop/a"), present, definition: undefined });
  const undoLines = (revision: number): string[] => [`revert --to ${revision}`];
  const proposal = { plan, lines: [], doubts: [], resumeCommand: "revert --to 5", undoLines };

  const printed: unknown[] = [];
  const print = (text: unknown): number => printed.push(text);
  const run = { reader: { header: async () => ({ revision: 7 }) }, output: { lines: print, notice: print } };
  const api = { request: () => Promise.reject(new Error("no response")) };

  await assert.rejects(execute(run as unknown as KubectlRun, api, proposal), /no response/);
  assert.match(printed.join("\n"), /finishes it.*\n {2}revert --to 5\nrevert --to 7/);
});
