/** lua-cjson, which APISIX uses, writes numbers with 14 digits. A restored cluster's revisions have to survive that. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { freePorts, MAIN, NODE, RunningCommand, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-revisions-"));
const backup = join(root, "backup.db");

before(async () => {
  const lost = await ServerProcess.quorate();
  try {
    await quorate("put", "route", "0", `--endpoints=${lost.endpoint}`);
    await quorate("snapshot", "save", backup, `--endpoints=${lost.endpoint}`);
  } finally {
    await lost.dispose();
  }
});
after(() => rmSync(root, { recursive: true, force: true }));

test("after a restore on a new machine, a watch requested from Lua sees every change", {
  skip: without("lua-cjson"),
}, async (t) => {
  const [directory, ports] = [join(root, "restored"), await freePorts()];
  const peerUrl = `--peer-url=http://127.0.0.1:${ports.peer}`;
  await quorate("cluster", "restore", backup, `--data-dir=${directory}/data`, peerUrl, "--yes");
  const member = await ServerProcess.quorate({ directory, ports });
  t.after(() => member.dispose());
  const post = (path: string, body: string) => fetch(`http://${member.endpoint}/v3/${path}`, { method: "POST", body });

  const input = await (await post("kv/range", JSON.stringify({ key: btoa("route") }))).text();
  const script = `
    local json = require("cjson")
    local revision = tonumber(json.decode(io.read("*a")).header.revision)
    io.write(json.encode({ create_request = { key = "${btoa("route")}", start_revision = revision + 1 } }))`;
  const request = execFileSync(pathOf("lua-cjson"), ["-e", script], { input, encoding: "utf8" });
  assert.equal(JSON.parse(request).create_request.start_revision, Number(JSON.parse(input).header.revision) + 1);

  for (const value of ["1", "2", "3"]) await post("kv/put", JSON.stringify({ key: btoa("route"), value: btoa(value) }));
  let text = "";
  const values = () => [...text.matchAll(/"value":"(.*?)"/g)].map(([, value]) => atob(value!));
  for await (const chunk of (await post("watch", request)).body!) {
    text += Buffer.from(chunk).toString();
    if (values().length >= 3) break;
  }
  assert.deepEqual(values(), ["1", "2", "3"]);
});

test("status reports a 15-digit revision, and its suggested command copies the keys to a cluster with small revisions", async (t) => {
  const [directory, ports] = [join(root, "raised"), await freePorts()];
  const peerUrl = `http://127.0.0.1:${ports.peer}`;
  await quorate(
    ...["utl", "snapshot", "restore", backup, `--data-dir=${directory}/data`, "--mark-compacted"],
    ...[
      `--bump-revision=${10 ** 14}`,
      `--initial-cluster=default=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ],
  );
  const members = await Promise.all([ServerProcess.quorate({ directory, ports }), ServerProcess.quorate()]);
  t.after(() => Promise.all(members.map((member) => member.dispose())));
  const [raised, fresh] = members;
  assert.doesNotMatch(await quorate("cluster", "status", `--endpoints=${fresh.endpoint}`), /14 digits/);
  const status = await quorate("cluster", "status", `--endpoints=${raised.endpoint}`);
  assert.match(status, /The revision 100000000000002 has more than 14 digits/);

  const [advised] = /\bctl .*make-mirror.*/.exec(status)!;
  using _mirror = new RunningCommand(NODE, [MAIN, ...advised.replace("NEW_ENDPOINT", fresh.endpoint).split(" ")]);
  await until(
    "the key is copied",
    async () => (await (await fetch(`http://${fresh.endpoint}/kv/route`)).text()) === "0",
  );
});

async function quorate(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runQuorate(args, { cwd: root });
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}
