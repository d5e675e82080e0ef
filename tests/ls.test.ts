/** `quorate ls` at a real member and at etcd, with and without RangeStream. The test that enables users comes last. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { MESSAGE_TYPES } from "@quorate/api/messages";
import { CHEAP_PASSWORDS, runQuorate, ServerProcess, WAIT_TIMEOUT_MS } from "./harness/processes.ts";
import { pathOf } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";

const flags = [CHEAP_PASSWORDS];
const SERVERS = {
  Quorate: () => ServerProcess.quorate({ flags }),
  etcd: () => ServerProcess.etcd({ flags }),
  "etcd 3.5": () => ServerProcess.etcd({ flags, program: pathOf("etcd-3.5.16") }),
};

const APP_LEVEL = ["app/", "app/big/", "app/big0", "app/db", "app/db/", "app/leased", '"app/\\xff\\n"'];

for (const [kind, start] of Object.entries(SERVERS)) {
  describe(`quorate ls at ${kind}`, { timeout: 300_000 }, () => {
    let server: ServerProcess;
    let calls: Calls;

    async function call(method: string, name: string, request: object): Promise<void> {
      const requestType = MESSAGE_TYPES.get(`etcdserverpb.${name}Request`)!;
      const responseType = MESSAGE_TYPES.get(`etcdserverpb.${name}Response`)!;
      await calls.unary(`etcdserverpb.${method}`, requestType, responseType, request as never);
    }

    function put(keys: readonly string[], lease = 0n): Promise<void> {
      const value = Buffer.from("value");
      const success = keys.map((key) => ({ requestPut: { key: Buffer.from(key, "latin1"), value, lease } }));
      return call("KV/Txn", "Txn", { success });
    }

    const run = (...words: string[]) =>
      runQuorate(["ls", ...words, `--endpoints=${server.endpoint}`, `--command-timeout=${WAIT_TIMEOUT_MS}ms`]);

    async function lines(...words: string[]): Promise<string[]> {
      const { code, stdout, stderr } = await run(...words);
      assert.equal(code, 0, stderr);
      return stdout.split("\n").slice(0, -1);
    }

    before(async () => {
      server = await start();
      calls = new Calls(server.ports.client);

      await put(["app", "app/", "app/big0", "app/db", "app/db/host", "app/\xff\n", "apple"]);
      await call("Lease/LeaseGrant", "LeaseGrant", { ID: 0xabn, TTL: 900 });
      await put(["app/leased"], 0xabn);
      for (let at = 0; at < 4000; at += 100) await put(Array.from({ length: 100 }, (_, i) => `app/big/${at + i}`));
    });
    after(async () => {
      calls.close();
      await server.dispose();
    });

    test("without a prefix, it lists the top level", async () => {
      assert.deepEqual(await lines(), ["app", "app/", "apple"]);
    });

    test("a name without a slash means the key and the folder, or else the names that begin with it", async () => {
      assert.deepEqual(await lines("app"), ["app", ...APP_LEVEL]);
      assert.deepEqual(await lines("app/d"), ["app/db", "app/db/"]);
    });

    test("a long level is listed whole", async () => {
      const keys = Array.from({ length: 4000 }, (_, i) => `app/big/${i}`);
      assert.deepEqual(await lines("app/big/"), keys.sort());
    });

    test("JSON has the exact bytes of each name, and with -l the details of each key", async () => {
      const entries = (await lines("app/", "-l", "-w", "json")).map((line) => JSON.parse(line));
      assert.deepEqual(entries[1], { key: "app/big/", type: "prefix" });
      assert.equal(atob(entries[6].keyBase64), "app/\xff\n");

      const leased = entries[5];
      assert.partialDeepStrictEqual(leased, { key: "app/leased", type: "key", sizeBytes: 5, lease: "ab", revision: 3 });
      assert.ok(leased.ttlSeconds > 0 && leased.ttlSeconds <= 900);
      assert.equal(leased.time !== null, kind === "Quorate");
    });

    test("a user with a role for one prefix lists it, and is pointed to it from the top level", async () => {
      const auth = (name: string, request: object) => call(`Auth/${name}`, `Auth${name}`, request);
      for (const name of ["root", "ann"]) {
        await auth("UserAdd", { name, password: "secret" });
        await auth("RoleAdd", { name });
        await auth("UserGrantRole", { user: name, role: name });
      }
      const perm = { key: Buffer.from("app/"), rangeEnd: Buffer.from("app0") };
      await auth("RoleGrantPermission", { name: "ann", perm });
      await call("Auth/AuthEnable", "AuthEnable", {});

      const table = await lines("app", "-l", "--user=ann:secret");
      const names = table.map((line) => line.split(" ").at(-1));
      assert.deepEqual(names, ["KEY", ...APP_LEVEL]);
      assert.match(table[6]!, /^5 B +\d+s +3 /);

      const { code, stderr } = await run("--user=ann:secret");
      assert.equal(code, 1);
      assert.match(stderr, /permission denied\n.* read all keys\. You may list: app\/\n/);
      assert.match((await run("--user=ann:secret", "other/")).stderr, /the whole prefix "other\/"/);
    });
  });
}
