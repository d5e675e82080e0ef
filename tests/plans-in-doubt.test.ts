/** `import`, `revert` and `undelete` write only what they can show to be right, and only by a plan that still holds. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, type TestContext, test } from "node:test";
import { namesIn, newDirectory, type Storage, testInDirectoryAndBucket } from "./backup-catalog/destinations.ts";
import { Machine } from "./backup-catalog/machine.ts";
import { type ClusterMember, withCluster } from "./harness/cluster.ts";
import {
  CTL_TIMEOUTS,
  MAIN,
  NODE,
  RunningCommand,
  runQuorate,
  ServerProcess,
  sleep,
  until,
} from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

const ON_A_TERMINAL = "import os, pty, sys; sys.exit(os.waitstatus_to_exitcode(pty.spawn(sys.argv[1:])))";

const root = mkdtempSync(join(tmpdir(), "quorate-plans-"));
after(() => rmSync(root, { recursive: true }));

/** Returns a machine with default flags and full backups, whose latest backup has these keys. */
async function backedUp(t: TestContext, keys: Record<string, string>, destination = newDirectory()): Promise<Machine> {
  const machine = await Machine.create(t, destination);
  await machine.start(["--backup-every=1s"]);
  for (const [key, value] of Object.entries(keys)) await machine.put(key, value);

  await untilBackedUp(machine, destination, Object.keys(keys).length + 1);
  return machine;
}

/** Resolves with the backup's location. Afterwards the member makes no further backup. */
async function untilBackedUp(machine: Machine, storage: Storage, revision: number): Promise<string> {
  const complete = new RegExp(`-rev${revision}-\\w+\\.db$`);
  const name = await until("a backup has the keys", async () =>
    (await namesIn(storage, "quorate-")).find((each) => complete.test(each)),
  );
  await machine.stop();
  await machine.start([]);
  return `${storage.place}/${name}`;
}

function typeAt(machine: Machine, words: string, code = 0): Promise<string> {
  return machine.type(`quorate ${words} ${machine.connection}`, { code });
}

test("with only full backups, undelete writes no old password, and revives no token from before --since", async (t) => {
  const machine = await backedUp(t, { "app/password": "old", "app/token": "revoked" });
  await typeAt(machine, "del app/token");
  await sleep(2);
  const undelete = `undelete app/ --since ${new Date().toISOString()} --yes`;
  await machine.put("app/password", "new");
  await typeAt(machine, "del app/password");
  await machine.compact(await machine.put("app/recent", "exact"));
  await typeAt(machine, "del app/recent");

  const said = await typeAt(machine, undelete, 1);
  assert.match(said, /Left alone: 2 keys whose last value may be .*\n {2}app\/password\n {2}app\/token\n/);
  assert.deepEqual(await machine.data(), { "app/recent": "exact" });

  await typeAt(machine, `${undelete} --allow-incomplete`);
  assert.deepEqual(await machine.data(), { "app/password": "old", "app/recent": "exact", "app/token": "revoked" });
});

test("undelete holds back a deletion that a snapshot has without its time, until a revision selects it", async (t) => {
  const machine = await backedUp(t, { "app/token": "revoked", stays: "1" });
  await typeAt(machine, "del app/token");
  await sleep(2);
  const since = new Date().toISOString();
  const revision = await machine.put("other", "1");
  await typeAt(machine, "snapshot save own.db");
  await machine.compact(revision);

  assert.match(await typeAt(machine, `undelete app/ --since ${since} --from own.db --yes`, 1), /has no recorded time/);
  assert.equal((await machine.data())["app/token"], undefined);

  await typeAt(machine, `undelete app/ --revision ${revision - 1} --from own.db --yes`);
  assert.equal((await machine.data())["app/token"], "revoked");
});

test("staging's backups and snapshots change nothing in production, although both have the same ID", async (t) => {
  const destination = newDirectory();
  const { place } = destination;
  const staging = await backedUp(t, { "app/name": "shop", "app/db": "staging", "app/debug": "on" }, destination);
  await typeAt(staging, "del app/debug");
  const snapshot = join(root, "staging.db");
  await typeAt(staging, `snapshot save ${snapshot}`);
  const backup = join(place, (await staging.type(`ls ${place}`)).trim().split("\n").at(-1)!);
  await staging.stop();

  // The same ports give the same cluster ID and member ID, and the machine's commands reach that member.
  const member = await ServerProcess.quorate({ name: staging.name, ports: staging.ports });
  t.after(() => member.dispose());
  const production = staging;
  const keys = { "app/name": "shop", "app/db": "production", "app/key": "secret", "app/more": "1" };
  for (const [key, value] of Object.entries(keys)) await production.put(key, value);

  const refusal = /cannot be shown to be this cluster's past, because the two differ in app\/db/;
  assert.match(await typeAt(production, `revert app/ --from ${snapshot} --yes`, 1), refusal);

  await production.compact(5);
  for (const source of [snapshot, backup, `${place} --to latest`]) {
    assert.match(await typeAt(production, `revert app/ --from ${source} --yes`, 1), refusal);
  }
  assert.match(await typeAt(production, `undelete app/ --since 2 --from ${snapshot} --yes`, 1), refusal);
  assert.deepEqual(await production.data(), keys);

  await typeAt(production, `revert app/ --from ${snapshot} --yes --allow-incomplete`);
  assert.deepEqual(await production.data(), { "app/db": "staging", "app/name": "shop" });
});

test("a clone's files change nothing in the original, although the two agree in every key that can be compared", async (t) => {
  const destination = newDirectory();
  const { place } = destination;
  const staging = await backedUp(t, { "app/name": "shop", "app/db": "staging", "app/debug": "on" }, destination);
  await typeAt(staging, "del app/debug");
  const snapshot = join(root, "clone.db");
  await typeAt(staging, `snapshot save ${snapshot}`);
  const backup = join(place, (await staging.type(`ls ${place}`)).trim().split("\n").at(-1)!);

  const production = await backedUp(t, { "app/name": "shop" });
  for (const value of ["a", "b", "c", "production"]) await production.put("app/db", value);
  await production.compact(6);

  const refusal = /cannot be shown to be this cluster's past, because it lists none of this cluster's members/;
  for (const source of [snapshot, backup, `${place} --to latest`]) {
    assert.match(await typeAt(production, `revert app/ --from ${source} --yes`, 1), refusal);
  }
  for (const source of [snapshot, backup]) {
    assert.match(await typeAt(production, `undelete app/ --since 2 --from ${source} --yes`, 1), refusal);
  }
  assert.deepEqual(await production.data(), { "app/db": "production", "app/name": "shop" });
});

test("a snapshot stays usable after every member has been replaced", () =>
  withCluster({ size: 1 }, async (cluster) => {
    const first = cluster.members[0]!;
    const snapshot = join(root, "replaced.db");
    const run = async (member: ClusterMember, ...words: string[]): Promise<void> => {
      const { code, stderr } = await runQuorate([...words, `--endpoints=${member.clientUrl}`, ...CTL_TIMEOUTS]);
      assert.equal(code, 0, stderr);
    };
    await first.calls.put("app/name", "shop");
    await run(first, "snapshot", "save", snapshot);

    const second = await cluster.add();
    await cluster.untilHealthy();
    await cluster.remove(first);
    await second.untilHealthy();
    await second.calls.put("app/mistake", "1");
    await run(second, "revert", "app/", `--from=${snapshot}`, "--yes");
  }));

testInDirectoryAndBucket("undelete accepts the cluster's own file as --from", async (t, storage) => {
  const machine = await Machine.create(t, storage);
  await machine.start(["--backup-every=1s"]);
  await machine.put("app/name", "shop");
  await machine.put("app/db", "production");
  await typeAt(machine, "del app/db");
  const backup = await untilBackedUp(machine, storage, 4);
  await machine.compact(await machine.put("other", "1"));

  await typeAt(machine, `undelete app/ --since 2 --from ${backup} --yes`);
  assert.deepEqual(await machine.data(), { "app/db": "production", "app/name": "shop", other: "1" });
});

test("a restored cluster without a backup destination accepts the backups of the one that it replaced", async (t) => {
  const destination = newDirectory();
  const machine = await backedUp(t, { "app/name": "shop", "app/db": "production" }, destination);
  const backup = await untilBackedUp(machine, destination, 3);
  await machine.stop();
  await machine.restore(backup);

  const { name, ports, directory } = machine;
  const member = await ServerProcess.quorate({ name, ports, directory });
  t.after(() => member.kill("SIGKILL"));
  await machine.put("app/db", "mistake");

  await typeAt(machine, `revert app/ --from ${backup} --yes`);
  assert.deepEqual(await machine.data(), { "app/db": "production", "app/name": "shop" });
});

test("undelete fails for a key whose time to live has ended with its deletion, but not for one that expired", async (t) => {
  const machine = await backedUp(t, { stays: "1" });
  await typeAt(machine, "put app/session kept --ttl 720h");
  await typeAt(machine, "put expired/session gone --ttl 2s");
  await typeAt(machine, "del app/session");
  await until("both leases have ended", async () => /found 0 leases/.test(await typeAt(machine, "ctl lease list")));

  assert.match(
    await typeAt(machine, "undelete expired/ --since 1h --yes"),
    /Left alone: 1 key whose lease has expired/,
  );
  assert.match(await typeAt(machine, "undelete app/ --since 1h --yes", 1), /1 key whose time to live .*--leased all/);
  await typeAt(machine, "undelete app/ --since 1h --yes --leased all");
  assert.deepEqual(await machine.data(), { "app/session": "kept", stays: "1" });
});

test("after a restore, the snapshots of the replaced cluster stay usable, also the later ones", async (t) => {
  const machine = await backedUp(t, { "app/name": "shop", "app/db": "first" });
  await typeAt(machine, "snapshot save first.db");
  await machine.put("app/db", "second");
  await typeAt(machine, "snapshot save second.db");
  await machine.stop();
  await machine.restore("first.db");
  await machine.start([]);

  for (const name of ["second", "first"]) {
    await typeAt(machine, `revert app/ --from ${name}.db --yes`);
    assert.equal((await machine.data())["app/db"], name);
  }
});

for (const kind of ["quorate", "etcd"] as const) {
  describe(`a plan at a member of ${kind}`, {
    skip: kind === "etcd" ? without("etcd", "python3") : without("python3"),
  }, () => {
    let started: Promise<ServerProcess> | undefined;
    const member = (): Promise<ServerProcess> => (started ??= ServerProcess[kind]());
    after(async () => (await started)?.dispose());

    const argumentsOf = async (words: string): Promise<string[]> => [
      ...words.split(" "),
      `--endpoints=${(await member()).endpoint}`,
      ...CTL_TIMEOUTS,
    ];

    async function run(words: string): Promise<string> {
      const { code, stdout, stderr } = await runQuorate(await argumentsOf(words));
      assert.equal(code, 0, stdout + stderr);
      return stdout;
    }

    async function call(path: string, body: object): Promise<{ header: { revision: string } }> {
      const url = `http://${(await member()).endpoint}/v3/${path}`;
      const response = await fetch(url, { method: "POST", body: JSON.stringify(body) });
      assert.ok(response.ok);
      return (await response.json()) as { header: { revision: string } };
    }

    async function untilAsked(words: string): Promise<RunningCommand> {
      const command = new RunningCommand("python3", ["-c", ON_A_TERMINAL, NODE, MAIN, ...(await argumentsOf(words))]);
      await command.until("it asks", () => command.output.includes("Go on?"));
      return command;
    }

    async function confirm(command: RunningCommand): Promise<number | string> {
      command.write("y\n");
      return (await command.end()).code;
    }

    let fileCount = 0;
    function importOf(prefix: string, state: object): string {
      const path = join(root, `${kind}-${fileCount++}.json`);
      writeFileSync(path, JSON.stringify(state));
      return `import ${prefix} ${path} --prune`;
    }

    const stateOf = async (prefix: string): Promise<object> => JSON.parse(await run(`export ${prefix} -w json`));
    const many = (name: string): object => Object.fromEntries(Array.from({ length: 300 }, (_, i) => [name + i, "1"]));

    const RIVALS = {
      "creates another key": [{ a: "1" }, { a: "1", x: "1" }, { a: "1", y: "1" }],
      "only deletes a key": [{ a: "1", b: "1" }, { a: "2", b: "1" }, { a: "1" }],
      "is larger than one transaction too": [{ a: "1" }, { a: "1", ...many("x") }, { a: "1", ...many("y") }],
    };
    for (const [i, [name, [start, own, rival]]] of Object.entries(RIVALS).entries()) {
      test(`is refused after another import that ${name}`, async () => {
        const prefix = `rival${i}/`;
        await run(`${importOf(prefix, start!)} --yes`);
        using asking = await untilAsked(importOf(prefix, own!));
        await run(`${importOf(prefix, rival!)} --yes`);

        assert.equal(await confirm(asking), 1, asking.output);
        assert.match(asking.output, /Written since the plan.*nothing was changed/s);
        assert.deepEqual(await stateOf(prefix), rival);
      });
    }

    test("succeeds after another import of the same file", async () => {
      const words = importOf("twice/", many("x"));
      using asking = await untilAsked(words);
      await run(`${words} --yes`);
      assert.equal(await confirm(asking), 0, asking.output);
    });

    test("is applied while keys with a lease are written without pause", async () => {
      await call("lease/grant", { ID: 7, TTL: 1000 });
      let isDone = false;
      const churn = Array.from({ length: 4 }, async (_, i) => {
        while (!isDone) await call("kv/put", { key: btoa(`busy/lock/${i}`), lease: 7 });
      });

      try {
        for (const state of [
          { a: "1", b: "1" },
          { a: "2", ...many("x") },
        ]) {
          await run(`${importOf("busy/", state)} --yes`);
          assert.deepEqual(await stateOf("busy/"), state);
        }
      } finally {
        isDone = true;
        await Promise.all(churn);
      }
    });

    test("of undelete outlasts a compaction during the question", async () => {
      await call("kv/put", { key: btoa("compacted/a"), value: btoa("only copy") });
      const deletion = (await call("kv/deleterange", { key: btoa("compacted/a") })).header.revision;
      using asking = await untilAsked(`undelete compacted/ --since ${deletion}`);
      await call("kv/put", { key: btoa("other") });
      await call("kv/compaction", { revision: (await call("kv/put", { key: btoa("other") })).header.revision });

      assert.equal(await confirm(asking), 0, asking.output);
      assert.deepEqual(await stateOf("compacted/"), { a: "only copy" });
    });

    test("of undelete leaves out a key that was written and deleted again during the question", async () => {
      for (const name of ["a", "b"]) await call("kv/put", { key: btoa(`again/${name}`), value: btoa("old") });
      const { header } = await call("kv/deleterange", { key: btoa("again/"), range_end: btoa("again0") });
      using asking = await untilAsked(`undelete again/ --since ${header.revision}`);
      await call("kv/put", { key: btoa("again/a"), value: btoa("new") });
      await call("kv/deleterange", { key: btoa("again/a") });

      assert.equal(await confirm(asking), 0, asking.output);
      assert.deepEqual(await stateOf("again/"), { b: "old" });
    });
  });
}
