import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagValues } from "../command/flags.ts";
import { captureOutput } from "../command/testing/captured-output.ts";
import { recreateCluster } from "./cluster-recreation.ts";

test("the old witness's record is deleted after the last check, and before the recovery takes effect", async () => {
  using _hidden = captureOutput();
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
  const context = {
    recoveryTarget,
    values: FlagValues.of({ yes: true }),
    isRunning: false,
    local: null,
    kubeadm: null,
  };
  const finalCheck = async (): Promise<void> => void done.push("check");
  await assert.rejects(recreateCluster(context as never, plan as never, witness as never, finalCheck), /crashed/);
  assert.deepEqual(done, ["check", "delete", "install"]);
});

test("the start on a new machine has the settings of the old members that run, or says that they are unknown", async () => {
  const recoveryTarget = {
    owner: null,
    planCa: async () => ({ ca: null, keepsCa: false, backupStep: null }),
    build: async () => async () => 1n,
    lockMembers: async () => null,
  };
  const values = FlagValues.of({ yes: true, "data-dir": "/new" });
  const context = { recoveryTarget, values, isRunning: false, local: null, kubeadm: null, cachedMembers: null };
  const printedWith = async (...reporters: object[]): Promise<string> => {
    using printed = captureOutput();
    const own = { id: 1n, name: "m1", peerUrls: [] };
    const plan = { by: "rescue", copy: { path: "/data" }, own, along: [], left: [], others: [], reporters };
    await recreateCluster(context as never, { ...plan, backups: { to: "/b" } } as never, null, async () => {});
    return printed.stdout;
  };
  assert.match(
    await printedWith(),
    /No copy records .*\nIf this is a rehearsal .* backs up to \/b\.\nThe data is ready\..* --data-dir \/new --backup-to \/b\n$/,
  );
  const known = await printedWith({ isLearner: false, report: { settings: { forRoot: { "max-txn-ops": "9" } } } });
  assert.match(known, / --data-dir \/new --max-txn-ops 9 --backup-to \/b\n$/);
  assert.doesNotMatch(known, /No copy records/);
});
