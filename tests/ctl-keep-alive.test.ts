/** `quorate ctl lease keep-alive` while its member fails. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MAIN, NODE, ServerProcess } from "./harness/processes.ts";
import { Etcdctl } from "./harness/third-party-clients.ts";

test("a lease that cannot be renewed in time is reported as expired", async (t) => {
  const server = await ServerProcess.quorate();
  t.after(() => server.dispose());
  const ctl = new Etcdctl(server.endpoint, [], [NODE, MAIN, "ctl"]);
  t.after(() => ctl.stopAll());
  const [, id = ""] = /lease (\w+) granted/.exec(await ctl.ok(["lease", "grant", "3"])) ?? [];
  const command = ctl.start(["lease", "keep-alive", id]);
  assert.equal(await command.line(), `lease ${id} keepalived with TTL(3)`);
  await server.kill("SIGKILL");
  const { code, stdout } = await command.end();
  assert.deepEqual([code, stdout.split("\n").at(-2)], [0, `lease ${id} expired or revoked.`]);
});
