/** `quorate access` against three members with the built-in CA, by a client file and one endpoint. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { AccessCommand } from "./harness/access-command.ts";
import { directory, invitation, NETWORK, quorate, serve, skip, untilVotes } from "./harness/loopback-machines.ts";
import { until } from "./harness/processes.ts";

const FILE = "roles:\n  pay: { write: [pay/] }\nusers:\n  root: [root]\n  admin: [root]\n  shop: [pay]\n";

test("the holder of a client file reaches every member for a limit, and cannot lock itself out", { skip }, async () => {
  const first = serve(1);
  await until("it serves", () => first.log.includes("ready to serve client requests"));
  for (const machine of [2, 3]) await untilVotes(serve(machine, "--join", await invitation(1)));

  writeFileSync(join(directory, "access.yaml"), FILE);
  await quorate(1, "access", "apply", "access.yaml", "--yes");
  await quorate(1, "cluster", "client", "admin", "shop");
  await quorate(1, "ctl", "auth", "enable");
  const as = (name: string): AccessCommand =>
    new AccessCommand(`${NETWORK}.2:2379`, `--client-file=${join(directory, `${name}.pem`)}`);

  const limited = await as("admin").apply(FILE.replace("[pay/]", "[pay/], limits: { leases: 5 }"));
  assert.equal(limited.code, 0, limited.stderr);
  assert.match(limited.stdout, /\+ leases 5\n\nPlan .*\nApplied 1 change\.\n$/);

  const demoted = await as("admin").apply(FILE.replace("admin: [root]", "admin: []"));
  assert.match(demoted.stderr, /would take the role root from admin, its caller/);

  const denied = await as("shop").apply(FILE.replace("shop: [pay]", "shop: [root]"));
  assert.deepEqual([denied.code, denied.stdout], [1, ""]);
  assert.match(denied.stderr, /permission denied/);
});
