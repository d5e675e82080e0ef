/**
 * A cluster whose first member starts with a wrong clock accepts clients, including strict ones, and new members once
 * the clock is corrected.
 */
import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { it, type TestContext } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { expectExit, type Machine, READY, VOTES, withMachines } from "./simulated-machines.ts";

const DAY_MS = 86_400_000;

/** A preload script that shifts a program's clock by the milliseconds in the file `offset` of its working directory. */
const WRONG_CLOCK = `--import=data:text/javascript,${encodeURIComponent(`
  import { readFileSync } from "node:fs";
  const now = Date.now;
  let [offset, readAt] = [0, 0];
  Date.now = () => {
    if (now() - readAt > 20) [offset, readAt] = [Number(readFileSync("offset", "utf8")), now()];
    return now() + offset;
  };`)}`;

function setClock({ directory }: Machine, offsetMs: number): void {
  writeFileSync(join(directory, "offset"), String(offsetMs));
}

function runOn({ host, directory }: Machine, program: string, ...args: string[]): Promise<string> {
  return expectExit(new RunningCommand(...host.command(program, args), { cwd: directory }));
}

function hand(name: string, from: Machine, to: Machine): void {
  copyFileSync(join(from.directory, name), join(to.directory, name));
}

/** Starts a cluster on `a` with a wrong clock, writes app.pem, sets the clock right, and resolves with a join token. */
async function beginWrongly(a: Machine, offsetMs: number): Promise<string> {
  setClock(a, offsetMs);
  a.server = [NODE, WRONG_CLOCK, MAIN, "serve"];
  await a.serve(["--address", a.address]).untilLogged(READY);
  await runOn(a, NODE, WRONG_CLOCK, MAIN, "cluster", "client", "app", "--days", "90");
  const invitation = await runOn(a, NODE, WRONG_CLOCK, MAIN, "cluster", "invite");
  setClock(a, 0);
  return /q1-\S+/.exec(invitation)![0];
}

/** Asserts that our CLI, and the Go and Python clients if installed, can connect from `app` with its app.pem. */
async function clientsGetIn(t: TestContext, app: Machine, member: Machine): Promise<void> {
  assert.equal(await app.run("put k v --client-file app.pem"), "OK\n");
  await app.run("cluster client --split app.pem");
  await t.test("etcdctl can connect", { skip: without("etcdctl") }, async () => {
    const flags = [
      `--endpoints=https://${member.address}:2379`,
      "--cacert=app-ca.pem",
      "--cert=app.pem",
      "--key=app.pem",
    ];
    assert.equal(await runOn(app, pathOf("etcdctl"), ...flags, "--dial-timeout=30s", "put", "k", "v"), "OK\n");
  });
  await t.test("a strict Python client can connect", { skip: without("python3-etcd3gw") }, async () => {
    const script = join(import.meta.dirname, "../python/etcd3gw_strict.py");
    assert.equal(
      await runOn(app, pathOf("python3-etcd3gw"), script, member.address, "app.pem", "app-ca.pem"),
      "python\n",
    );
  });
}

it(
  "a first start with the clock a year ahead locks nobody out, and another cluster's client file is not valid",
  { skip: withoutNamespaces() },
  (t) =>
    withMachines(t, async (machines) => {
      const [a, b] = [await machines.add(), await machines.add()];
      const token = await beginWrongly(a, 365 * DAY_MS);
      hand("app.pem", a, b);
      await clientsGetIn(t, b, a);
      const text = readFileSync(join(b.directory, "app.pem"), "utf8");
      writeFileSync(join(b.directory, "windows.pem"), `\ufeff${text.replaceAll("\n", "\r\n")}`);
      assert.match(await b.run("cluster certificates windows.pem"), /All are valid/);

      await b.serve(["--address", b.address]).untilLogged(READY);
      await b.run("cluster client other");
      hand("other.pem", b, a);
      assert.match(
        await a.run("cluster certificates other.pem", 1),
        /other.pem is of another cluster than the member in/,
      );
      const named = `cluster certificates other.pem --endpoints https://${a.address}:2379`;
      assert.match(await a.run(named, 1), /other.pem is of another cluster: it is not signed by this cluster's CA/);
      const KEY = /-----BEGIN PRIVATE KEY-----[^-]*/;
      const otherKey = KEY.exec(readFileSync(join(a.directory, "other.pem"), "utf8"))![0];
      writeFileSync(join(a.directory, "mixed.pem"), text.replace(KEY, otherKey));
      assert.match(await a.run("cluster certificates mixed.pem", 2), /no certificate that fits its key/);

      await b.loseDisk();
      await b.serve(["--join", token]).untilLogged(VOTES);
    }),
);
