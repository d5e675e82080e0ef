/** The kernel stops a command that no check can, before the member in its container is killed. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { MAIN } from "../harness/processes.ts";
import { smallCluster } from "./small-cluster.ts";

const OPTIONS = {
  skip: withoutMemoryCgroups() || (MAIN.endsWith(".ts") && "it needs the build, because stripping types takes memory"),
  timeout: 540_000,
};

test("a response that does not fit once it is decoded ends the command, and not the member", OPTIONS, async (t) => {
  const cluster = await smallCluster(t, 256, { names: ["a"] });
  await cluster.fill(400_000);

  for (const flag of ["--limit=400000", "--order=DESCEND"]) {
    const get = cluster.runInContainer("get", "big/", "--prefix", flag, "--command-timeout=5m");
    await assert.rejects(get, { stdout: "", stderr: /out of memory|not enough memory|allocation failed/ });
    cluster.assertNoneKilled();
  }

  await cluster.calls.put("still", "serving");
});

test("a command has the kernel's limit, and the program that it runs has not", OPTIONS, async (t) => {
  const cluster = await smallCluster(t, 256, { names: ["a"] });
  const printOwn = "ulimit -d; ulimit -c; cat /proc/self/oom_score_adj";
  const awaitParentLimit = 'until grep -q "^Max data size  *[0-9]" /proc/$PPID/limits; do sleep 0.01; done';

  const script = `${printOwn}; ${awaitParentLimit}`;
  const { stdout } = await cluster.runInContainer("exec", "--lock=job", "--", "sh", "-c", script);
  assert.equal(stdout, String(execFileSync("sh", ["-c", printOwn])));
});
