/** A role's limits, and the count of its user's leases, survive a restart and a restore. etcd can read their rows. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { CHEAP_PASSWORDS, freePorts, runQuorate, ServerProcess } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

const ACCESS = "roles: { ads: { write: [ads/], limits: { storage: 1kB, leases: 1 } } }\nusers: { ads: [ads] }\n";
const VALUE = "v".repeat(600);

describe("limits that were reached", () => {
  const servers: ServerProcess[] = [];
  let first: ServerProcess;
  let snapshot: string;

  async function started(starting: Promise<ServerProcess>): Promise<ServerProcess> {
    const server = await starting;
    servers.push(server);
    return server;
  }

  async function run(server: ServerProcess, user: string | null, ...args: string[]): Promise<string> {
    const flags = [`--endpoints=${server.endpoint}`, ...(user === null ? [] : [`--user=${user}:${user}`])];
    const { stdout, stderr } = await runQuorate([...args, ...flags], { input: "ads\n" });
    return stdout + stderr;
  }

  async function assertStillReached(server: ServerProcess): Promise<void> {
    assert.match(await run(server, "ads", "put", "ads/2", VALUE), /over the storage limit of role ads/);
    assert.match(await run(server, "ads", "ctl", "lease", "grant", "600"), /over the leases limit of user ads/);
  }

  before(async () => {
    first = await started(ServerProcess.quorate({ flags: [CHEAP_PASSWORDS] }));
    const file = join(first.directory, "access.yaml");
    snapshot = join(first.directory, "backup.db");
    writeFileSync(file, ACCESS);
    await run(first, null, "ctl", "user", "add", "root:root");
    await run(first, null, "ctl", "user", "grant-role", "root", "root");
    await run(first, null, "access", "apply", file, "--yes");
    await run(first, null, "ctl", "user", "passwd", "ads", "--interactive=false");
    assert.match(await run(first, null, "ctl", "auth", "enable"), /Authentication Enabled/);

    assert.equal(await run(first, "ads", "put", "ads/1", VALUE), "OK\n");
    assert.match(await run(first, "ads", "ctl", "lease", "grant", "600"), /granted/);
    await assertStillReached(first);
    await run(first, "root", "snapshot", "save", snapshot);
    await first.end("SIGTERM");
  });
  after(async () => {
    for (const server of servers.toReversed()) await server.dispose();
  });

  it("hold after a restart", async () => {
    await assertStillReached(await started(ServerProcess.quorate({ directory: first.directory, ports: first.ports })));
  });

  it("hold after a restore on a new machine", async () => {
    const [directory, ports] = [join(first.directory, "new-machine"), await freePorts()];
    const place = [`--data-dir=${directory}/data`, `--peer-url=http://127.0.0.1:${ports.peer}`];
    const { code, stderr } = await runQuorate(["cluster", "restore", snapshot, ...place, "--yes"]);
    assert.equal(code, 0, stderr);

    await assertStillReached(await started(ServerProcess.quorate({ directory, ports })));
  });

  it("are kept by etcd, which has the lease too", { skip: without("etcd 3.6", "etcdutl") }, async () => {
    const [directory, ports] = [join(first.directory, "etcd"), await freePorts()];
    const peerUrl = `http://127.0.0.1:${ports.peer}`;
    const member = [
      "--name=default",
      `--initial-cluster=default=${peerUrl}`,
      `--initial-advertise-peer-urls=${peerUrl}`,
    ];
    execFileSync(pathOf("etcdutl"), ["snapshot", "restore", snapshot, `--data-dir=${directory}/data`, ...member], {
      stdio: "pipe",
    });
    const etcd = await started(ServerProcess.etcd({ directory, ports }));

    assert.match(await run(etcd, "root", "ctl", "lease", "list"), /found 1 leases/);
    assert.match(await run(etcd, "root", "ctl", "role", "get", "ads"), /quorate:limit:leases=1\n/);
  });
});
