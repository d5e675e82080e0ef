/** `quorate export`, `import` and `revert` at one member, each test under a prefix of its own. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { prefixEnd } from "@quorate/api";
import { TIME_SLACK_MS } from "@quorate/backups/catalog/archive";
import {
  type CommandResult,
  MAIN,
  NODE,
  RunningCommand,
  runQuorate,
  ServerProcess,
  sleep,
  until,
  WAIT_TIMEOUT_MS,
} from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

const root = mkdtempSync(join(tmpdir(), "quorate-revert-"));
let member: ServerProcess;

before(async () => {
  const backups = [`--backup-to=${join(root, "backups")}`, "--backup-continuous=1s"];
  member = await ServerProcess.quorate({ flags: ["--max-txn-ops=20", "--max-request-bytes=100000", ...backups] });
  await untilBackedUp();
});
after(async () => {
  await member.dispose();
  rmSync(root, { recursive: true });
});

async function run(words: string, { input = "", code = 0, at = member } = {}): Promise<CommandResult> {
  const flags = [`--endpoints=${at.endpoint}`, `--command-timeout=${WAIT_TIMEOUT_MS}ms`];
  const result = await runQuorate([...words.split(" "), ...flags], { input });
  assert.equal(result.code, code, result.stdout + result.stderr);
  return result;
}

// biome-ignore lint/suspicious/noExplicitAny: the responses are JSON, of which each caller knows the shape.
async function call(path: string, body: object, at = member): Promise<any> {
  const response = await fetch(`http://${at.endpoint}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });
  assert.ok(response.ok);
  return response.json();
}

async function put(key: string, value: string, lease = 0): Promise<number> {
  return Number((await call("kv/put", { key: btoa(key), value: btoa(value), lease })).header.revision);
}

async function stateOf(prefix: string, at = member): Promise<Record<string, string>> {
  const range = { key: btoa(prefix), range_end: Buffer.from(prefixEnd(Buffer.from(prefix))).toString("base64") };
  const { kvs = [] }: { kvs?: { key: string; value?: string }[] } = await call("kv/range", range, at);
  return Object.fromEntries(kvs.map(({ key, value = "" }) => [atob(key).slice(prefix.length), atob(value)]));
}

async function untilBackedUp(at = member): Promise<void> {
  const metrics = async () => (await fetch(`http://${at.endpoint}/metrics`)).text();
  await until("all writes are backed up", async () => /^quorate_backup_lag_seconds 0$/m.test(await metrics()));
}

function runLastLine({ stdout }: CommandResult): void {
  execFileSync("bash", ["-c", `node() { "$0" "$@"; }; ${stdout.trim().split("\n").at(-1)} --yes`, process.execPath]);
}

const AWKWARD = { "": "root", a: "007", "a/b": "line\n", empty: "", "\xff\0": "\xfe\r\n" };

test("an export is imported with the same bytes, and a second import writes nothing", async () => {
  for (const [name, value] of Object.entries(AWKWARD)) await put(`from/${name}`, value);
  const { stdout: input } = await run("export from/");

  await run("import to/ --dry-run --exit-code", { input, code: 6 });
  assert.deepEqual(await stateOf("to/"), {});

  const revision = await put("tick", "");
  await run("import to/ --yes", { input });
  await run("import to/ --prune", { input });
  assert.deepEqual(await stateOf("to/"), AWKWARD);
  assert.equal(await put("tick", ""), revision + 2);

  const refused = await run("export from/ --format json", { code: 1 });
  assert.match(refused.stderr, /--format yaml holds any/);
  assert.equal(refused.stdout, "");
});

test("keys are copied to etcd and back, and the import is taken back there", { skip: without("etcd") }, async (t) => {
  const at = await ServerProcess.etcd();
  t.after(() => at.dispose());
  for (const [name, value] of Object.entries(AWKWARD)) await put(`copy/${name}`, value);
  const { stdout: input } = await run("export copy/");

  const imported = await run("import copy/ --yes", { input, at });
  assert.deepEqual(await stateOf("copy/", at), AWKWARD);
  assert.equal((await run("export copy/", { at })).stdout, input);

  runLastLine(imported);
  assert.deepEqual(await stateOf("copy/", at), {});
});

test("--prune leaves leased keys and neighbors alone, and its last line takes it back", async () => {
  await call("lease/grant", { ID: 7, TTL: 1000 });
  await put("it's/lock/7", "", 7);
  await put("it's/old", "1");
  await put("it's0", "neighbor");
  assert.match((await run("export it's/")).stderr, /Left out 1 key with a lease/);

  const imported = await run("import it's/ --prune-all --yes", { input: "db:\n  port: 1.10\n" });
  assert.deepEqual(await stateOf("it's"), { "/db/port": "1.10", "/lock/7": "", 0: "neighbor" });

  runLastLine(imported);
  await run("import it's/ --prune --yes", { input: "lock/7: taken", code: 3 });
  await run("import it's/ --yes", { input: "lock/7: taken", code: 1 });
  assert.deepEqual(await stateOf("it's/"), { "lock/7": "", old: "1" });
});

test("undelete shows a diff without values, and its last line takes it back", async () => {
  await put("gone/stays", "1");
  for (let i = 0; i < 12; i++) await put(`gone/k${i}`, "secret");
  await call("kv/deleterange", { key: btoa("gone/k"), range_end: btoa("gone/l") });

  const undeleted = await run("undelete gone/ --since 1h --yes");
  assert.match(undeleted.stdout, /^\+ gone\/k9\n\+ \.\.\. and 2 more keys to create.*\nTo put back: 12 keys/m);
  assert.doesNotMatch(undeleted.stdout, /secret/);

  runLastLine(undeleted);
  assert.deepEqual(await stateOf("gone/"), { stays: "1" });
  assert.match(
    JSON.parse((await run("undelete gone/ --since 1h --yes -w json")).stdout).undo,
    / revert gone\/ --to \d/,
  );
});

test("the undo of an undelete of the root names only the level that has its keys", async () => {
  await put("/own/app/a", "1");
  await put("/own/app/b", "2");
  await put("/registry/namespaces/kube-system", "k8s\0\n\x0f\n\x02v1\x12\tNamespace");
  await call("kv/deleterange", { key: btoa("/own/"), range_end: btoa("/own0") });

  const undeleted = await run("undelete / --since 1h --yes");
  assert.match(undeleted.stdout, / revert \/own\/app\/ --to /);
  runLastLine(undeleted);
  assert.deepEqual(await stateOf("/own/"), {});
  await call("kv/deleterange", { key: btoa("/registry/namespaces/kube-system") });
});

test("undelete offers no undo that would leave its keys in place", async () => {
  await call("lease/grant", { ID: 8, TTL: 1000 });
  await put("held/a", "1", 8);
  await call("kv/deleterange", { key: btoa("held/a") });
  assert.match((await run("undelete held/ --since 1h --yes")).stdout, /Put back 1 key\.\n$/);
});

test("an empty, truncated or mistaken input prunes nothing", async () => {
  await put("safe/a", "1");
  await put("safe/b", "2");
  const { stdout } = await run("export safe/");

  const cases: [string, string, number, RegExp][] = [
    ["safe/", "", 3, /no permanent keys/],
    ["safe/", stdout.slice(0, stdout.indexOf("\nb:") + 1), 3, /cut off/],
    ["safe/", stdout.slice(0, stdout.indexOf("\nb:") + 1).replace(/^(?=.)/gm, "  "), 3, /cut off/],
    ["safe/", `${stdout.replace(/^(?=.)/gm, "  ")}${stdout.split("\n")[0]}\n`, 3, /cut off/],
    ["safe/", "404: Not Found", 3, /shares no key with the 2 permanent keys under safe\/.*--prune-all/s],
    ["safe/", '{"message": "Bad credentials"}', 3, /shares no key/],
    ["safe/", "x/y: 1\nx:\n  y: 2\n", 3, /line 3: the key safe\/x\/y is in line 1 too/],
    ["safe/", "safe/a: 1\n", 128, /twice/],
    ["safe/", '{"/a": "1"}', 128, /second separator/],
    ["safe", '[{"key":"safe/a","flags":0,"value":"MQ=="}]', 128, /without a separator/],
    ["safe/", 'A="x\nB=1\nCOLOR="#fff"\n', 3, /line 1: the quote is not closed/],
    ["safe/", "db:\n  host:x\n  port:5432\n", 3, /with the space/],
    ["safe/", '{"kvs":[{"key":"YQ==","mod_revision":2}],"count":1}', 3, /needs its "header"/],
    ["safe", stdout, 128, /without a separator/],
    ["safe/", '[{"key":"other/a","flags":0,"value":"MQ=="}]', 3, /other\/a is not under safe\//],
  ];
  for (const [prefix, input, code, message] of cases) {
    assert.match((await run(`import ${prefix} --prune --yes`, { input, code })).stderr, message);
  }
  assert.deepEqual(await stateOf("safe"), { "/a": "1", "/b": "2" });
  await run("import safe/ --prune --dry-run --exit-code", { input: stdout.replace(/^(?=.)/gm, "  ") });
});

test("a diff tells a backslash from the control character that it may stand for", async () => {
  await put("path/dir", "C:\\new");
  const { stdout } = await run("import path/ --dry-run --values", { input: 'dir="C:\\new"' });
  assert.ok(stdout.includes(String.raw`"C:\\new" -> "C:\new"`), stdout);
});

test("without a terminal, a diff shows keys unless values are asked for", async () => {
  const revision = await put("ci/password", "hunter1");
  const commands = ["import ci/ --yes", `revert ci/ --to ${revision} --yes -w json`];
  for (const words of [...commands, `diff ci/ --revision ${revision + 1} -w yaml`]) {
    const { stdout, stderr } = await run(words, { input: "password: hunter2" });
    assert.match(stdout, /ci\/password/);
    assert.doesNotMatch(stdout + stderr, /hunter/);
  }
  assert.match((await run("import ci/ --yes --values", { input: "password: hunter2" })).stdout, /hunter1 -> hunter2/);
});

test("a new file that gets stored values is private, and one that existed keeps its mode", async () => {
  await put("private/a", "secret");
  writeFileSync(join(root, "shared"), "");
  const modeAfter = (words: string, name: string): number => {
    const line = `umask 022; "$@" ${words} --endpoints=${member.endpoint} > ${name}`;
    execFileSync("sh", ["-c", line, "-", NODE, MAIN], { cwd: root });
    return statSync(join(root, name)).mode & 0o777;
  };

  for (const [i, words] of ["export private/", "history private/a", "diff private/ --since 1h --values"].entries()) {
    assert.equal(modeAfter(words, `new-${i}`), 0o600, words);
  }
  const { mode } = statSync(join(root, "shared"));
  assert.equal(modeAfter("export private/", "shared"), mode & 0o777);
});

test("an export that lacks its password prints nothing that could be imported", async () => {
  const { stdout, stderr } = await run("export safe/ --user bob", { code: 1 });
  assert.match(stderr, /set ETCDCTL_PASSWORD/);
  assert.equal(stdout, "");
});

test("the last line names the cluster that a variable has selected", async () => {
  const environment = { ETCDCTL_ENDPOINTS: member.endpoint };
  const imported = await runQuorate(["import", "env/", "--yes"], { input: "export A=1\r\n", environment });
  assert.ok(imported.stdout.includes(`\n  ETCDCTL_ENDPOINTS=${member.endpoint} `), imported.stdout);

  runLastLine(imported);
  assert.deepEqual(await stateOf("env/"), {});
});

test("an import goes on when the reader of its diff has left", async () => {
  using command = new RunningCommand(NODE, [MAIN, "import", "head/", "--yes", `--endpoints=${member.endpoint}`]);
  command.child.stdout!.destroy();
  command.child.stdin!.end("a: 1");
  assert.equal((await command.end()).code, 0);
  assert.deepEqual(await stateOf("head/"), { a: "1" });
});

test("a plan beyond the members' limits says that it is not atomic, and is applied", async () => {
  const many = Object.fromEntries(Array.from({ length: 21 }, (_, i) => [`k${i}`, "v"]));
  const large = { a: "a".repeat(60_000), b: "b".repeat(60_000) };
  for (const [name, state] of Object.entries({ many, large })) {
    const { stdout } = await run(`import ${name}/ --yes`, { input: JSON.stringify(state) });
    assert.match(stdout, /too large for one transaction/);
    assert.deepEqual(await stateOf(`${name}/`), state);
  }
});

test("Kubernetes' prefix is refused, but not another program's /registry/", async () => {
  await run("import /registry/services/ --yes", { input: "web: 10.0.0.1" });

  await put("/registry/namespaces/kube-system", "k8s\0object");
  for (const words of ["import /registry/configmaps/shop/ --yes", "revert --all-keys --to 1 --yes"]) {
    assert.match((await run(words, { input: "a: 1", code: 1 })).stderr, /belongs to Kubernetes/);
  }
});

test("revert reaches a compacted moment through the backups or a snapshot, and guesses none", async () => {
  const good = { changed: "1", deleted: "2" };
  for (const [name, value] of Object.entries(good)) await put(`past/${name}`, value);
  const snapshot = join(root, "good.db");
  await run(`snapshot save ${snapshot}`);
  const time = new Date().toISOString();
  await sleep(2);

  for (const source of [`--to ${time}`, `--from ${snapshot}`]) {
    await put("past/changed", "bad");
    await call("kv/deleterange", { key: btoa("past/deleted") });
    const revision = await put("past/created", "3");
    await untilBackedUp();
    await call("kv/compaction", { revision, physical: true });

    await run(`revert past/ ${source} --yes`);
    assert.deepEqual(await stateOf("past/"), good);
  }
  assert.deepEqual(JSON.parse((await run(`export past/ --at ${time} -w json`)).stdout), good);

  for (const moment of [`${time} --from none`, "30d", "999999", `now --from ${join(root, "backups")}`]) {
    await run(`revert past/ --to ${moment} --yes`, { code: 1 });
  }
  assert.deepEqual(await stateOf("past/"), good);
});

test("a time is refused if a wrong clock hides its revision, or if it is before the first write", async (t) => {
  const marker = join(root, "clock-is-ahead");
  const preload = join(root, "clock.cjs");
  const offset = `require("node:fs").existsSync(${JSON.stringify(marker)}) ? 600_000 : 0`;
  writeFileSync(preload, `const { now } = Date; Date.now = () => now() + (${offset});`);
  const flags = [`--backup-to=${join(root, "skewed")}`, "--backup-continuous=1s"];
  const at = await ServerProcess.quorate({ flags, environment: { NODE_OPTIONS: `--require=${preload}` } });
  t.after(() => at.dispose());

  const putAndBackUp = async (key: string): Promise<number> => {
    await sleep(2);
    const { revision } = (await call("kv/put", { key: btoa(key) }, at)).header;
    await untilBackedUp(at);
    return revision;
  };
  await untilBackedUp(at);
  const whileEmpty = new Date().toISOString();
  await putAndBackUp("app/first");
  writeFileSync(marker, "");
  await putAndBackUp("other");
  rmSync(marker);
  await putAndBackUp("app/keep");
  await sleep(TIME_SLACK_MS);
  const time = new Date().toISOString();
  await call("kv/compaction", { revision: await putAndBackUp("other"), physical: true }, at);

  const from = `--from=${join(root, "skewed")}`;
  assert.match((await run(`revert app/ --to ${time} ${from} --yes`, { at, code: 1 })).stderr, /out of order/);
  assert.match(
    (await run(`revert app/ --to ${whileEmpty} ${from} --yes`, { at, code: 1 })).stderr,
    /no write from before/,
  );
  assert.deepEqual(await stateOf("app/", at), { first: "", keep: "" });
});
