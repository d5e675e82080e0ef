/** The members under a real kube-apiserver are swapped from etcd to Quorate and back, one by one and on their own directories. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { allocateMembers, runQuorate, ServerProcess, sleep, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { ControlPlane } from "./control-plane.ts";

const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";
const WRITES_PER_STEP = 100;

const skip =
  process.env.QUORATE_SLOW_TESTS === "1" ? without("etcd 3.7", "kube-apiserver") : "set QUORATE_SLOW_TESTS=1";

test("three etcd members are swapped for Quorate and back without a lost write", { skip }, async (context) => {
  const root = mkdtempSync(join(tmpdir(), "swap-"));
  const cluster = await allocateMembers(3);
  const plane = new ControlPlane("127.0.0.1", root);
  const members: ServerProcess[] = [];
  let isWriting = true;
  context.after(async () => {
    isWriting = false;
    await Promise.all([plane.stop(), ...members.map((member) => member.dispose())]);
    rmSync(root, { recursive: true });
  });
  const start = async (at: number, program: "etcd" | "quorate"): Promise<void> => {
    const flags = program === "quorate" ? ["--import-etcd"] : [];
    const options = { ...cluster[at]!, cluster, directory: join(root, String(at)), flags, waitUntilReady: false };
    members[at] = await ServerProcess[program](options);
    await members[at].untilReady();
  };
  await Promise.all(cluster.map((_, at) => start(at, "etcd")));
  await plane.startApiServer(members.map(({ endpoint }) => `http://${endpoint}`).join());

  const acknowledged: string[] = [];
  let failedCount = 0;
  const writers = ["a", "b", "c"].map(async (writer) => {
    for (let count = 0; isWriting; count++) {
      const name = `${writer}-${count}`;
      try {
        if ((await plane.call("POST", CONFIG_MAPS, { metadata: { name } })) !== null) acknowledged.push(name);
      } catch {
        failedCount++;
      }
      await sleep(20);
    }
  });
  const untilWritten = async (): Promise<void> => {
    const count = acknowledged.length + WRITES_PER_STEP;
    await until("writes go on", () => acknowledged.length >= count);
  };

  await untilWritten();
  for (const program of ["quorate", "etcd"] as const) {
    for (const at of cluster.keys()) {
      await members[at]!.kill(at === 1 ? "SIGKILL" : "SIGTERM");
      if (program === "etcd") {
        const { code, stderr } = await runQuorate(["utl", "export-etcd", "--in-place", join(root, String(at), "data")]);
        assert.equal(code, 0, stderr);
      }
      await start(at, program);
      await untilWritten();
    }
  }
  isWriting = false;
  await Promise.all(writers);

  // Each member is asked, because the API server might answer from its cache.
  for (const { endpoint } of members) {
    const prefix = "/registry/configmaps/default/";
    const { stdout } = await runQuorate(["ctl", `--endpoints=${endpoint}`, "get", prefix, "--prefix", "--keys-only"]);
    const stored = new Set(stdout.split("\n"));
    assert.deepEqual(
      acknowledged.filter((name) => !stored.has(prefix + name)),
      [],
    );
  }
  context.diagnostic(`${acknowledged.length} writes were acknowledged, and ${failedCount} failed`);
});
