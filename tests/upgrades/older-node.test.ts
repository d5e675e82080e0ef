/** 1.2.0, the last release that runs on a Node before 26, shares a data directory with this one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Etcd3 } from "etcd3";
import { ServerProcess } from "../harness/processes.ts";
import { olderNodes, withoutOlderNodes } from "../harness/programs.ts";
import { RELEASE_1_2_0, release, withoutReleases } from "./release-builder.ts";

test("this release and 1.2.0 on an older Node lock each other out, and this one opens what the other wrote", {
  skip: withoutOlderNodes() || withoutReleases(RELEASE_1_2_0),
}, async () => {
  for (const node of olderNodes()) await shareDirectory(node, release(RELEASE_1_2_0));
});

/** `main` is the earlier release's command, which runs on `node` until it is killed. */
async function shareDirectory(node: string, main: string): Promise<void> {
  const older = await ServerProcess.quorate({ main, node });
  const { directory, ports } = older;
  const client = new Etcd3({ hosts: older.endpoint });
  let newer: ServerProcess | null = null;
  try {
    await client.put("written by").value(node);
    await isRefused({ directory });
    await older.kill("SIGKILL");

    newer = await ServerProcess.quorate({ directory, ports });
    assert.equal(await client.get("written by").string(), node);
    await isRefused({ main, node, directory });
  } finally {
    client.close();
    await newer?.dispose();
    await older.dispose();
  }
}

async function isRefused(options: { main?: string; node?: string; directory: string }): Promise<void> {
  const second = await ServerProcess.quorate({ ...options, waitUntilReady: false });
  assert.equal((await second.ended()).code, 1, second.log);
  assert.match(second.log, /cannot lock directory .*: it is in use by process \d+/);
}
