/** A periodic job runs once, whether a program names it in a namespace or `quorate exec` names it in full. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, describe, test } from "node:test";
import { connect, type Store } from "@quorate/client";
import { oncePer, queue } from "@quorate/client/recipes";
import { MAIN, NODE, ServerProcess } from "../harness/processes.ts";

describe("a job in the namespace pay/", async () => {
  const server = await ServerProcess.quorate();
  after(() => server.dispose());

  function quorate(command: string, line: string): string {
    const args = [MAIN, command, `--endpoints=${server.endpoint}`, ...line.split(" ")];
    return execFileSync(NODE, args, { encoding: "utf8", stdio: "pipe" });
  }

  const isDueForExec = (name: string): boolean =>
    quorate("exec", `--user=root:secret --once-per 1d --lock pay/${name} -- echo ran`) === "ran\n";
  const isDueIn = async (store: Store, name: string): Promise<boolean> =>
    (await oncePer(store.namespace("pay/"), name, "1d", () => {})).wasDue;
  const connectAs = (user: string): Store => connect(server.endpoint, { user, password: "secret" });

  for (const line of [
    "user add root:secret",
    "user grant-role root root",
    "user add app:secret",
    "role add app",
    "role grant-permission app readwrite pay/ --prefix",
    "role grant-permission app read __pay/readable/ --prefix",
    "user grant-role app app",
    "auth enable",
  ]) {
    quorate("ctl", line);
  }

  test("has one record, whoever runs it first", async () => {
    await using store = connectAs("root");
    assert.deepEqual([await isDueIn(store, "nightly"), isDueForExec("nightly")], [true, false]);
    assert.deepEqual([isDueForExec("report"), await isDueIn(store, "report")], [true, false]);

    const records = (await store.getAll("")).map(({ key }) => key);
    assert.deepEqual(records, ["pay/__nightly/last-run", "pay/__report/last-run"]);
  });

  test("counts the newer of two records, as release 1.3 leaves them", async () => {
    await using store = connectAs("root");
    await store.putAll({ "__pay/old/last-run": recordOf(3), "pay/__old/last-run": recordOf(0) });
    assert.equal(isDueForExec("old"), false);

    await store.put("pay/__old/last-run", recordOf(2));
    assert.equal(isDueForExec("old"), true);
    assert.equal((await store.get("pay/__old/last-run")).value, (await store.get("__pay/old/last-run")).value);
  });

  test("needs no permission beyond the namespace, and neither does a queue", async () => {
    await using root = connectAs("root");
    await using app = connectAs("app");
    await root.put("__pay/readable/last-run", recordOf(2));
    for (const name of ["limited", "readable"]) {
      assert.deepEqual([await isDueIn(app, name), await isDueIn(app, name), isDueForExec(name)], [true, false, false]);
    }

    await using jobs = queue(app.namespace("pay/"), "jobs", { maxAttempts: 1 });
    await jobs.add("job");
    await (await jobs.take()).close();
    const { value: letter } = await jobs.deadLetters().next();
    assert.deepEqual(
      [await jobs.retry(letter!.id), await jobs.discard(letter!.id), await jobs.size()],
      [true, false, 1],
    );
  });
});

function recordOf(daysAgo: number): string {
  const time = new Date(Date.now() - daysAgo * 86_400_000).toISOString();
  return JSON.stringify({ period: time, started: time, ended: time, by: "db-1" });
}
