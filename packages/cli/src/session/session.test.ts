import assert from "node:assert/strict";
import { test } from "node:test";
import { CommandError } from "../command/errors.ts";
import { readFlags } from "../command/parser.ts";
import { GLOBAL_FLAGS } from "./global-flags.ts";
import { reportOutages, withEnvironment } from "./session.ts";

test("a setting given as both a flag and an environment variable produces one etcdctl log line", () => {
  const lines: string[] = [];
  const { values } = readFlags(GLOBAL_FLAGS, ["--user=a"]);
  const read = (): unknown =>
    withEnvironment(GLOBAL_FLAGS, values, { ETCDCTL_USER: "b" }, [], (line) => lines.push(line));
  assert.throws(read, (error: CommandError) => error instanceof CommandError && error.message === "");
  assert.equal(lines.length, 1);
  assert.match(lines[0]!, /"level":"fatal".*shadowed.*"ETCDCTL_USER"/);
});

test("an outage is reported once, and again only after a member has served in between", (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const cluster: { problem: string | null } = { problem: "nobody there; pass one as tls.cert and tls.key" };
  const told: string[] = [];
  const end = reportOutages(cluster, 1_000, (text) => told.push(text));
  t.mock.timers.tick(500);
  assert.deepEqual(told, []);
  t.mock.timers.tick(10_000);
  assert.deepEqual(told, ["still trying: nobody there; name it with --cert and --key\n"]);
  cluster.problem = null;
  t.mock.timers.tick(500);
  cluster.problem = "gone";
  t.mock.timers.tick(10_000);
  assert.deepEqual(told.slice(1), ["still trying: gone\n"]);
  end();
});
