/** With ETCD_ROOT_PASSWORD, no client ever finds the store without authentication. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import {
  allocateMembers,
  freePorts,
  runQuorate,
  ServerProcess,
  type StartOptions,
  until,
} from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

const PASSWORD = "p4ss wörd:$x";
const KEY = { key: "aw==" };
const NO_USER = /user name is empty/;

async function post(server: ServerProcess, path: string, body: object, authorization?: string): Promise<string> {
  const headers = { connection: "close", ...(authorization && { authorization }) };
  return (
    await fetch(`http://${server.endpoint}/v3/${path}`, { method: "POST", headers, body: JSON.stringify(body) })
  ).text();
}

async function tokenOf(server: ServerProcess, password: string): Promise<string | undefined> {
  return JSON.parse(await post(server, "auth/authenticate", { name: "root", password })).token;
}

/** Starts a member, and checks that a put which arrives as soon as its port is bound is denied. */
async function startGuarded(t: TestContext, options: StartOptions = {}): Promise<ServerProcess> {
  const server = await ServerProcess.quorate({
    environment: { ETCD_ROOT_PASSWORD: PASSWORD },
    ...options,
    waitUntilReady: false,
  });
  t.after(() => server.dispose());
  const first = await until("the port answers", async () => {
    const text = server.hasExited ? server.log : await post(server, "kv/put", KEY).catch(() => null);
    return !text?.startsWith("this machine waits") && text;
  });
  assert.match(first, NO_USER);
  assert.ok(!server.log.includes("p4ss"));
  return server;
}

function directoryFor(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  t.after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  return directory;
}

describe("ETCD_ROOT_PASSWORD", { timeout: 240_000 }, () => {
  it("protects a new cluster whose members all have it", async (t) => {
    const cluster = await allocateMembers(3);
    const servers = await Promise.all(cluster.map((member) => startGuarded(t, { ...member, cluster })));
    for (const server of servers)
      assert.match(await post(server, "kv/put", KEY, await tokenOf(server, PASSWORD)), /"revision"/);
  });

  it("is read from a file of Windows, also beside a configuration file", async (t) => {
    const directory = directoryFor(t);
    const ports = await freePorts();
    const [client, peer] = [ports.client, ports.peer].map((port) => `http://127.0.0.1:${port}`);
    const settings = {
      "data-dir": join(directory, "data"),
      "listen-client-urls": client,
      "advertise-client-urls": client,
      "listen-peer-urls": peer,
      "initial-advertise-peer-urls": peer,
      "bcrypt-cost": 4,
    };
    writeFileSync(join(directory, "etcd.yaml"), JSON.stringify(settings));
    writeFileSync(join(directory, "password"), `${PASSWORD}\r\n`);
    const environment = {
      ETCD_CONFIG_FILE: join(directory, "etcd.yaml"),
      ETCD_ROOT_PASSWORD_FILE: join(directory, "password"),
    };
    assert.ok(await tokenOf(await startGuarded(t, { directory, ports, environment }), PASSWORD));
  });

  for (const [how, user] of [
    ["with another", { password: "stranger" }],
    ["without one", { options: { no_password: true } }],
  ] as const) {
    it(`closes a store that was open, and sets the password of a root that someone has made ${how}`, async (t) => {
      const place = { directory: directoryFor(t), ports: await freePorts() };
      const open = await ServerProcess.quorate(place);
      t.after(() => open.dispose());
      await post(open, "kv/put", { ...KEY, value: "dg==" });
      await post(open, "auth/user/add", { name: "root", ...user });
      await open.kill("SIGTERM");
      const server = await startGuarded(t, place);
      assert.equal(await tokenOf(server, "stranger"), undefined);
      assert.match(await post(server, "kv/range", KEY, await tokenOf(server, PASSWORD)), /"value":"dg=="/);
    });
  }

  it("changes nothing in a directory of etcd that has authentication on", { skip: without("etcd 3.5") }, async (t) => {
    const place = { directory: directoryFor(t), ports: await freePorts() };
    const etcd = await ServerProcess.etcd(place);
    t.after(() => etcd.dispose());
    await post(etcd, "kv/put", { ...KEY, value: "dg==" });
    await post(etcd, "auth/user/add", { name: "root", password: "changed since" });
    await post(etcd, "auth/user/grant", { user: "root", role: "root" });
    await post(etcd, "auth/enable", {});
    await etcd.kill("SIGTERM");
    const server = await startGuarded(t, { ...place, flags: ["--import-etcd"] });
    assert.equal(await tokenOf(server, PASSWORD), undefined);
    assert.match(await post(server, "kv/range", KEY, await tokenOf(server, "changed since")), /"value":"dg=="/);
  });

  it("keeps a carriage return that is stored already, until the password is changed", async (t) => {
    const directory = directoryFor(t);
    const environment = { ETCD_ROOT_PASSWORD_FILE: join(directory, "password") };
    writeFileSync(environment.ETCD_ROOT_PASSWORD_FILE, "p4ss\r\n");
    const place = { directory, ports: await freePorts(), environment };
    const first = await startGuarded(t, place);
    await post(first, "auth/user/changepw", { name: "root", password: "p4ss\r" }, await tokenOf(first, "p4ss"));
    await first.kill("SIGTERM");

    const server = await startGuarded(t, place);
    const [, advised] = /has a carriage return.*root's password still has it.*?: quorate (.*? root)"/.exec(server.log)!;
    const script = `printf '%s\\n' ${JSON.parse(`"${advised}"`)} --endpoints=${server.endpoint}`;
    const words = execFileSync("sh", ["-c", script], { env: { ...process.env, ...environment }, encoding: "utf8" })
      .trimEnd()
      .split("\n");
    // As Windows PowerShell saves it.
    const input = Buffer.from("\ufeffp4ss\r\n", "utf16le");
    const { code, stderr } = await runQuorate([...words, "--interactive=false"], { input });
    assert.equal(code, 0, stderr);
    assert.ok(await tokenOf(server, "p4ss"));
  });

  it("stops the start if authentication cannot be enabled", async (t) => {
    const options = {
      environment: { ETCD_ROOT_PASSWORD: PASSWORD },
      flags: ["--max-request-bytes=60"],
      waitUntilReady: false,
    };
    const server = await ServerProcess.quorate(options);
    t.after(() => server.dispose());
    assert.equal((await server.ended()).code, 1);
    assert.match(
      server.log,
      /cannot start: ETCD_ROOT_PASSWORD is set, and authentication cannot be enabled: .*too large/,
    );
    assert.doesNotMatch(server.log, /ready to serve client requests/);
  });
});
