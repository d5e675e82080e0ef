import assert from "node:assert/strict";
import { test } from "node:test";
import { recreateCluster } from "./cluster-recreation.ts";

test("the old witness's record is deleted after the last check, and before the recovery takes effect", async (t) => {
  // Hide the plan. The test runner reports through the same stream, in buffers.
  const write = process.stdout.write.bind(process.stdout);
  t.mock.method(process.stdout, "write", (chunk: string | Buffer) => typeof chunk === "string" || write(chunk));
  const done: string[] = [];
  const install = async (): Promise<never> => {
    done.push("install");
    throw new Error("crashed");
  };
  const recoveryTarget = {
    planCa: async () => ({ ca: null, keepsCa: false, backupStep: null }),
    build: async () => install,
    lockMembers: async () => null,
  };
  const witness = {
    witness: { location: "/share" },
    recordPath: "/share/record",
    drillSign: async () => null,
    async delete(): Promise<null> {
      await new Promise(setImmediate);
      done.push("delete");
      return null;
    },
  };
  const own = { id: 1n, name: "m1", peerUrls: [] };
  const plan = { by: "rescue", copy: { path: "/data" }, own, along: [], left: [], others: [], revision: 9 };
  const context = { recoveryTarget, values: { yes: true }, isRunning: false, local: null };
  const finalCheck = async (): Promise<void> => void done.push("check");
  await assert.rejects(recreateCluster(context as never, plan as never, witness as never, finalCheck), /crashed/);
  assert.deepEqual(done, ["check", "delete", "install"]);
});
