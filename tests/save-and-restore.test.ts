/** A snapshot is saved from one member, and restored on a new machine. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { freePorts, runQuorate, ServerProcess } from "./harness/processes.ts";

test("a restore has the snapshot's keys, and begins at the revision that its plan names", async (t) => {
  const lost = await ServerProcess.quorate();
  let restored: ServerProcess | undefined;
  t.after(async () => {
    await restored?.dispose();
    await lost.dispose();
  });
  const quorate = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await runQuorate(args, { cwd: lost.directory });
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  };
  await quorate("put", "route", "saved", `--endpoints=${lost.endpoint}`);
  await quorate("snapshot", "save", "backup.db", `--endpoints=${lost.endpoint}`);
  await lost.end("SIGKILL");

  const [directory, ports] = [join(lost.directory, "new-machine"), await freePorts()];
  const peerUrl = `--peer-url=http://127.0.0.1:${ports.peer}`;
  const plan = await quorate("cluster", "restore", "backup.db", `--data-dir=${directory}/data`, peerUrl, "--yes");
  restored = await ServerProcess.quorate({ directory, ports });
  const { header, kvs } = JSON.parse(await quorate("get", "route", "-w", "json", `--endpoints=${restored.endpoint}`));
  assert.equal(atob(kvs[0].value), "saved");
  assert.equal(`${header.revision}`, /raise the revision to (\d+) and compact/.exec(plan)?.[1]);
});
