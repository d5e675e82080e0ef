/** `quorate history`, `diff` and `undelete` at one member, each test under a prefix of its own. The tests that compact come last. */
import assert from "node:assert/strict";
import { copyFileSync, cpSync, lstatSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { prefixEnd } from "@quorate/api";
import type { Init, KeyValue } from "@quorate/api/messages";
import * as messages from "@quorate/api/messages";
import { readFlags } from "../packages/cli/src/command/parser.ts";
import { SOURCE_FLAGS } from "../packages/cli/src/history/backup-selection.ts";
import { withHistoryReader } from "../packages/cli/src/history/history-reader.ts";
import { type VisitPast, visitPast } from "../packages/cli/src/history/past-revisions.ts";
import { GLOBAL_FLAGS } from "../packages/cli/src/session/global-flags.ts";
import { type CommandIo, Session } from "../packages/cli/src/session/session.ts";
import {
  CHEAP_PASSWORDS,
  type CommandResult,
  runQuorate,
  ServerProcess,
  until,
  WAIT_TIMEOUT_MS,
} from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

const rangeOf = (prefix: string) => ({ key: Buffer.from(prefix), rangeEnd: prefixEnd(Buffer.from(prefix)) });

describe("the history of keys", { timeout: 300_000 }, () => {
  let server: ServerProcess;
  let calls: Calls;

  before(async () => {
    // The commands must discover this limit themselves.
    server = await ServerProcess.quorate({ flags: [CHEAP_PASSWORDS, "--max-txn-ops=100"] });
    calls = new Calls(server.ports.client);
  });
  after(async () => {
    calls.close();
    await server.dispose();
  });

  const run = (words: string): Promise<CommandResult> =>
    runQuorate([...words.split(" "), `--endpoints=${server.endpoint}`, `--command-timeout=${WAIT_TIMEOUT_MS}ms`]);

  async function ok(words: string): Promise<string> {
    const { code, stdout, stderr } = await run(words);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }

  async function jsonLines(words: string): Promise<Record<string, unknown>[]> {
    return (await ok(`${words} -w json`))
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
  }

  async function txn(success: Init<messages.RequestOp>[]): Promise<messages.TxnResponse> {
    return calls.unary("etcdserverpb.KV/Txn", messages.TxnRequest, messages.TxnResponse, { success });
  }

  /** Resolves with the revision. */
  async function remove(prefix: string): Promise<number> {
    return (await txn([{ requestDeleteRange: rangeOf(prefix) }])).header!.revision;
  }

  /** In the order of creation. */
  async function keysOf(prefix: string): Promise<KeyValue[]> {
    const { responses } = await txn([{ requestRange: rangeOf(prefix) }]);
    return responses[0]!.responseRange!.kvs.toSorted((a, b) => a.createRevision - b.createRevision);
  }

  async function pairsOf(prefix: string): Promise<string[]> {
    return (await keysOf(prefix)).map(({ key, value }) =>
      Buffer.concat([key, Buffer.from("="), value]).toString("latin1"),
    );
  }

  async function call(method: string, name: string, request: object): Promise<void> {
    const [asked, answered] = ["Request", "Response"].map(
      (end) => messages.MESSAGE_TYPES.get(`etcdserverpb.${name}${end}`)!,
    );
    await calls.unary(`etcdserverpb.${method}`, asked!, answered!, request as never);
  }

  test("for ten thousand deleted keys, the command shows when and from where, and restores them in order", async () => {
    for (let at = 0; at < 10_000; at += 500) {
      await Promise.all(Array.from({ length: 500 }, (_, i) => calls.put(`app/${((at + i) * 7919) % 10_000}`, `v${i}`)));
    }
    const pairs = await pairsOf("app/");
    const revision = await remove("app/");
    await calls.put("app/7", "newer");

    const asked = await run("undelete app/ --since 1h");
    assert.match(
      asked.stdout,
      RegExp(`\n  ${revision} +\\d{4}-\\d\\d-\\d\\d [\\d:]{8} +- +127.0.0.1 +txn +10,000 +app/0\n`),
    );
    assert.match(asked.stdout, /1 key that somebody has written since\n.*\n.* put +app\/7\n/);
    assert.equal(asked.code, 1);
    assert.equal(asked.stderr, "Error: there is no terminal to ask at: --yes goes on without asking\n");
    assert.deepEqual(await pairsOf("app/"), ["app/7=newer"]);

    assert.match(await ok("undelete app/ --since 1h --yes"), /Put back 9,999 keys/);
    assert.deepEqual(await pairsOf("app/"), ["app/7=newer", ...pairs.filter((pair) => !pair.startsWith("app/7="))]);
    const [again] = await jsonLines("undelete app/ --since 1h --yes");
    assert.deepEqual([again!.plan, again!.done], [{ "back-already": 9999, "written-since": 1 }, null]);
  });

  test("history and diff show each change, and keys and values stay text", async () => {
    await calls.put("d/same", "1");
    await calls.put("d/gone", "1");
    const first = await calls.put("d/a", "one");
    await remove("d/a");
    await calls.put("d/a", "two\n\x1b[2J");
    await calls.put("d/same", "1");
    await remove("d/gone");
    await txn([{ requestPut: { key: Buffer.from("d/\xff", "latin1"), value: Buffer.of(0xfe) } }]);

    const [, ...lines] = (await ok("history d/a")).trimEnd().split("\n");
    assert.deepEqual(
      lines.map((line) => line.split(/ +/).toSpliced(1, 2).join(" ")),
      [
        `${first + 2} - 127.0.0.1 put created "two\\n\\x1b[2J"`,
        `${first + 1} - 127.0.0.1 txn deleted`,
        `${first} - 127.0.0.1 put created one`,
      ],
    );
    const differences = await jsonLines(`diff d/ --since ${first + 1} --values`);
    assert.deepEqual(
      differences.map(({ time, user, address, request, ...rest }) => rest),
      [
        { key: "d/a", change: "changed", revision: first + 2, before: "one", after: "two\n\x1b[2J" },
        { key: "d/gone", change: "deleted", revision: first + 4, before: "1" },
        { keyBase64: "ZC//", change: "added", revision: first + 5, afterBase64: "/g==" },
      ],
    );
  });

  test("a period includes the day of --until, and accepts the time formats of other commands", async () => {
    await calls.put("p/a", "1");
    const timeMs = Date.parse((await jsonLines("history p/a"))[0]!.time as string);
    const day = `${new Date(timeMs).toISOString().slice(0, 10)}Z`;
    const seconds = Math.floor(timeMs / 1000);
    for (const period of [`${day} --until ${day}`, "-6h --until now", `${seconds} --until ${seconds}`]) {
      assert.match(await ok(`diff p/ --since ${period}`), /^added .* p\/a$/m, period);
    }
    assert.doesNotMatch(await ok(`diff p/ --since -6h --until ${seconds - 1}`), /p\/a/);
    const month = await run("undelete p/ --since 1M");
    assert.match(month.stderr, /M may mean months or minutes/);
  });

  test("only a key's last deletion is undone, and only if it was selected", async () => {
    await calls.put("t/twice", "first");
    await txn([{ requestPut: { key: Buffer.from("t/\xff\0", "latin1"), value: Buffer.of(0xfe) } }]);
    const revision = await remove("t/");
    await calls.put("t/twice", "second");
    await remove("t/twice");
    assert.match(await ok(`undelete t/ --revision ${revision} --yes`), /1 key that somebody has written since/);
    assert.deepEqual(await pairsOf("t/"), ["t/\xff\0=\xfe"]);
    await ok("undelete t/ --since 1h --yes");
    assert.deepEqual(await pairsOf("t/"), ["t/\xff\0=\xfe", "t/twice=second"]);
  });

  test("a Kubernetes object that was being deleted is refused, and the named command prints it as it was", async () => {
    const object = (metadata: object): string => JSON.stringify({ apiVersion: "v1", kind: "Thing", metadata });
    for (const path of ["namespaces/shop", "things/shop/a", "things/other/a"])
      await calls.put(`/k8s/${path}`, object({ name: path.split("/").at(-1), uid: path }));
    await calls.put("/k8s/namespaces/shop", object({ name: "shop", deletionTimestamp: "2026-12-24T18:00:00Z" }));
    await remove("/k8s/");
    const { code, stdout, stderr } = await run("undelete /k8s/ --since 1h --yes -w json");
    assert.deepEqual([code, JSON.parse(stdout).plan], [1, { "put-back": 1, "being-deleted": 2 }]);
    assert.equal((await keysOf("/k8s/")).length, 1);
    const command = / (undelete .* --kubectl.*)/.exec(stderr)![1]!;
    const advised = await runQuorate(command.replace("--kubectl", "-w yaml").split(" "));
    const documents = ["shop", "a"].map((name) => `---\napiVersion: v1\nkind: Thing\nmetadata:\n  name: ${name}\n`);
    assert.deepEqual([advised.code, advised.stdout], [0, documents.join("")]);
    assert.match(advised.stderr, /because they exist again\n {2}things\/other\/a/);
    assert.match((await run("undelete /k8s/namespaces/sh --since 1h -w yaml")).stderr, /0 objects.* whole names/);
    assert.match((await run("undelete /k8s/ --since 1h --namespace shop --yes")).stderr, /--namespace needs -w yaml/);
    assert.match((await run("undelete /k8s/ --since 1h --namespace= -w yaml")).stderr, /name of one namespace/);
    assert.match((await run("undelete /registy/ --since 1h -w yaml")).stderr, /no API server has stored anything/);
  });

  test("a key is restored with its lease, but locks and keys with an expired lease only on request", async () => {
    for (const ID of [0xa1n, 0xa2n]) await call("Lease/LeaseGrant", "LeaseGrant", { ID, TTL: 3600 });
    await calls.put("l/service", "", { lease: 0xa1n });
    await calls.put("l/lock/a1", "", { lease: 0xa1n });
    await calls.put("l/dead", "", { lease: 0xa2n });
    await call("Lease/LeaseRevoke", "LeaseRevoke", { ID: 0xa2n });
    await remove("l/");
    const leases = async (): Promise<string[]> =>
      (await keysOf("l/")).map(({ key, lease }) => `${Buffer.from(key)} ${lease}`);
    const [report] = await jsonLines("undelete l/ --since 1h --yes");
    assert.deepEqual(report!.plan, { "lease-ended": 1, lock: 1, "put-back": 1 });
    assert.deepEqual(await leases(), ["l/service 161"]);
    await ok("undelete l/ --since 1h --yes --leased all");
    assert.deepEqual(await leases(), ["l/service 161", "l/lock/a1 161", "l/dead 0"]);
  });

  test("across a compaction it reports what is gone, and continues from a backup", async () => {
    for (const name of ["b", "a", "early", "kept", "late"]) await calls.put(`c/${name}`, "saved");
    const since = (await remove("c/early")) + 1;
    const file = join(server.directory, "saved.db");
    await ok(`snapshot save ${file}`);
    await calls.put("c/late", "newest");
    await remove("c/a");
    await call("KV/Compact", "Compaction", { revision: await remove("c/b") });
    await remove("c/late");

    writeFileSync(`${file}.bad`, "no snapshot");
    const damaged = await run(`undelete c/ --since ${since} --yes --from ${file}.bad`);
    assert.match(damaged.stderr, /the backup saved.db.bad cannot be read/);
    assert.deepEqual(await pairsOf("c/"), ["c/kept=saved"]);

    const without = await run(`undelete c/ --since ${since} --yes`);
    assert.equal(without.code, 1);
    assert.match(
      without.stderr,
      RegExp(`deleted up to revision ${since + 2}, if any, are not back: no member has --backup-to`),
    );
    assert.deepEqual(await pairsOf("c/"), ["c/kept=saved", "c/late=newest"]);

    const { clusterId } = (await txn([])).header!;
    const folder = join(server.directory, "backups");
    const name = `quorate-20261224T180000Z-rev${since - 1}-${clusterId.toString(16)}.db`;
    mkdirSync(folder);
    await ok(`snapshot save ${join(folder, `quorate-20261224T190000Z-rev${since + 3}-${clusterId.toString(16)}.db`)}`);
    const tooNew = await run(`undelete c/ --since ${since} --yes --from ${folder}`);
    assert.equal(tooNew.code, 1);
    assert.match(tooNew.stdout, /Note: .* this cluster has no backup before .* --from names/);
    assert.match(
      tooNew.stderr,
      RegExp(`up to revision ${since + 2}, if any, are not back: this cluster has no backup before`),
    );

    copyFileSync(file, join(folder, name));
    const held = await run(`undelete c/ --since ${since} --yes --from ${folder}`);
    assert.deepEqual([held.code, await pairsOf("c/")], [1, ["c/kept=saved", "c/late=newest"]]);

    const said = await ok(`undelete c/ --since ${since} --yes --from ${folder} --allow-incomplete`);
    assert.match(said, RegExp(`${name} .* 2\n.* 0\nNote: the changes from revision \\d+ to \\d+ were not all found`));
    assert.deepEqual(await pairsOf("c/"), ["c/kept=saved", "c/late=newest", "c/b=saved", "c/a=saved"]);
    assert.match(await ok("history c/kept"), /127.0.0.1 +put +created +saved\n$/);

    assert.equal((await run("history c/kept")).stderr, `the history before revision ${since + 2} is compacted\n`);

    // A file is shown by itself, because nothing says that it is this cluster's.
    const saved = await run(`history c/early --from ${file}`);
    assert.match(saved.stdout, /^REVISION.*\n\d+ +unknown .* deleted\n\d+ +unknown .* created +saved\n$/);
    assert.match(saved.stderr, RegExp(`saved.db ends at revision ${since - 1}\n`));
    assert.match(await ok(`diff c/ --revision ${since - 1} --from ${file}`), /^deleted .* c\/early\n0 added/m);
  });

  test("root sees who deleted and can undo one user's deletions, and a read-only user changes nothing", async () => {
    for (const name of ["u/a", "u/b"]) await calls.put(name);
    for (const name of ["root", "deploy", "reader"]) {
      await call("Auth/UserAdd", "AuthUserAdd", { name, password: "p" });
      await call("Auth/RoleAdd", "AuthRoleAdd", { name });
      const perm = { ...rangeOf("u/"), permType: name === "reader" ? 0 : 2 };
      await call("Auth/RoleGrantPermission", "AuthRoleGrantPermission", { name, perm });
      await call("Auth/UserGrantRole", "AuthUserGrantRole", { user: name, role: name });
    }
    await call("Auth/AuthEnable", "AuthEnable", {});
    const since = (await jsonLines("history u/b --user root:p"))[0]!.revision;
    await ok("del u/a --user deploy:p");
    await ok("del u/b --user root:p");

    const reader = await run(`undelete u/ --since ${since} --yes --user reader:p`);
    assert.doesNotMatch(reader.stdout, /deploy|127.0.0.1/);
    assert.match(reader.stderr, /only a user who may observe.*0 of 2 keys are back.*permission denied/s);
    const said = await ok(`undelete u/ --since ${since} --by deploy --yes --list --user root:p`);
    assert.match(said, /^put-back +u\/a\n.* deploy +127.0.0.1 +delete +1 +u\/a\n.*Put back 1 key\./s);
  });

  test("an undelete that stops halfway prints the command that takes back what it has written", async () => {
    await ok("ctl role grant-permission reader readwrite u/half/a --user root:p");
    await ok("put u/half/a 1 --user root:p");
    await ok("put u/half/b 2 --user root:p");
    await ok("del u/half/ --prefix --user root:p");

    const { code, stdout, stderr } = await run("undelete u/half/ --since 1h --yes --user reader:p");
    assert.equal(code, 1);
    assert.match(stderr, /1 of 2 keys are back/);
    assert.match(stdout, /To take it back.*\n.* revert u\/half\/ --to \d+/);
  });

  test("an object is held back if the user may not read its namespace", async () => {
    await ok("ctl role grant-permission deploy readwrite /k8s/things/ --prefix --user root:p");
    await ok("del /k8s/things/other/a --user root:p");
    const undelete = "undelete /k8s/things/other/ --since 1h --yes --user deploy:p";
    assert.match(
      (await run(undelete)).stdout,
      /Left alone: 1 key of Kubernetes objects that may have been in deletion/,
    );
    assert.match(await ok(`${undelete} --allow-incomplete`), /Put back 1 key\./);
  });
});

describe("compacted history with --backup-continuous", { timeout: 300_000 }, () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-history-"));
  const folder = join(root, "backups");
  const WIDGET = "/registry/example.com/widgets/shop/w";
  let server: ServerProcess;
  let calls: Calls;
  /** The commands whose output must not depend on where the history comes from, with what they printed at first. */
  const printed = new Map<string, string>();

  const filesOf = (prefix: string): string[] => readdirSync(folder).filter((name) => name.startsWith(prefix));

  before(async () => {
    server = await ServerProcess.quorate({ flags: [`--backup-to=${folder}`, "--backup-continuous=1s"] });
    calls = new Calls(server.ports.client);
    await until("the first backup is made", () => server.logged("made a backup").length > 0);
  });
  after(async () => {
    calls.close();
    await server.dispose();
    rmSync(root, { recursive: true });
  });

  const run = (words: string): Promise<CommandResult> =>
    runQuorate([...words.split(" "), `--endpoints=${server.endpoint}`, `--command-timeout=${WAIT_TIMEOUT_MS}ms`]);

  async function remove(prefix: string): Promise<number> {
    const { DeleteRangeRequest: asked, DeleteRangeResponse: answered } = messages;
    return (await calls.unary("etcdserverpb.KV/DeleteRange", asked, answered, rangeOf(prefix))).header!.revision;
  }

  async function stored(revision: number): Promise<number> {
    await until("an increment is stored", () =>
      filesOf("increment-").some((name) => name.endsWith(`-${revision}.inc`)),
    );
    return revision;
  }

  async function compact(revision: number): Promise<void> {
    await calls.unary("etcdserverpb.KV/Compact", messages.CompactionRequest, messages.CompactionResponse, { revision });
  }

  function widget(replicas: number, manager: string): string {
    const managedFields = [{ manager, operation: "Update", fieldsV1: { "f:spec": { "f:replicas": {} } } }];
    const metadata = { name: "w", namespace: "shop", managedFields };
    return JSON.stringify({ apiVersion: "example.com/v1", kind: "Widget", metadata, spec: { replicas } });
  }

  test("history and diff print the same after a compaction, as tables, JSON and YAML", async () => {
    for (const name of ["a", "b", "same"]) await calls.put(`app/${name}`, "1");
    await stored(await calls.put(WIDGET, widget(1, "helm")));
    const since = await calls.put("app/a", "2");
    await calls.put("app/same", "1");
    await calls.put("app/brief", "only");
    await calls.put(WIDGET, widget(5, "kubectl-scale"));
    const last = await stored(await calls.put("app/b", "last"));
    await remove("app/a");
    await remove("app/b");
    await calls.put("app/a", "3");
    const revision = await stored(await calls.put("app/new", "1"));

    const commands = [
      "history app/a",
      "diff app/ --since 1h -w json",
      `diff app/ --since ${since} --until ${last} --values`,
      `history ${WIDGET} -w yaml`,
      `diff /registry/ --since ${since} -w yaml`,
    ];
    for (const words of commands) printed.set(words, (await run(words)).stdout);
    const [history, , diff, historyYaml, diffYaml] = printed.values();
    assert.match(history!, /created +3\n.*deleted\n.*changed +2\n.*127\.0\.0\.1 +put +created +1\n$/);
    assert.match(diff!, /^1 added, 2 changed, 0 deleted between revisions 5 and 10; 1 key written without/m);
    assert.match(historyYaml!, /^---\n# revision: 9\n# time: .*\n# user: ""\n# address: 127\.0\.0\.1\n/);
    assert.match(
      historyYaml!,
      /# change: changed\napiVersion: example.com\/v1\n.* {2}replicas: 5\n---\n.* {2}replicas: 1\n$/s,
    );
    assert.match(diffYaml!, /\nfields:\n- path: spec.replicas\n {2}manager: kubectl-scale\n$/);
    assert.match((await run(`${commands.at(-1)} --values`)).stdout, /spec.replicas\n {2}before: 1\n {2}after: 5\n/);

    await compact(revision);
    for (const [words, stdout] of printed) assert.deepEqual(await run(words), { code: 0, stdout, stderr: "" }, words);
    assert.match((await run(`diff app/ --revision ${since} --from none`)).stderr, /compacted, and with it all changes/);
  });

  test("undelete has the last value, time and author of a compacted deletion, without encryption", async () => {
    assert.match((await run("undelete app/ --since 1h --by 10.0.0.1 --yes")).stdout, /Nothing to put back/);
    const { code, stdout, stderr } = await run("undelete app/ --since 1h --by 127.0.0.1 --yes");
    assert.deepEqual([code, stderr], [0, ""]);
    assert.match(stdout, /^ +12 +\d{4}-.* 127\.0\.0\.1 +delete +2 +app\/b\n.*^ +increments .* 2\n.*Put back 2 keys/ms);
    assert.doesNotMatch(stdout, /may be/);
    assert.equal((await run("get app/b --prefix --print-value-only")).stdout, "last\nonly\n");
  });

  test("each change is visited once if compactions overtake the reading, wherever it is", async () => {
    const expected: string[] = [];
    const put = async (name: string): Promise<number> => {
      const revision = await calls.put(name, "x");
      expected.push(`${name} ${revision}`);
      return revision;
    };
    for (let i = 10; i < 40; i++) await put(`o/${i}`);
    const since = await put("o/40");
    const flags = [`--endpoints=${server.endpoint}`, `--command-timeout=${WAIT_TIMEOUT_MS}ms`];
    const io = { environment: {}, progress: { columns: null, write() {} } } as unknown as CommandIo;
    const session = new Session(readFlags([...GLOBAL_FLAGS, ...SOURCE_FLAGS], flags).values, io);
    const range = rangeOf("o/");
    await withHistoryReader(session, range, async (reader, output) => {
      const overtake = async (): Promise<void> => {
        const revision = await put(`o/${expected.length + 10}`);
        expected.push(`o/${expected.length - 21} ${await remove(`o/${expected.length - 21}`)} deleted`);
        await compact(await stored(revision + 1));
      };
      // The first compaction comes between two pages of the member's keys, and the second after the increments.
      const [stamps, bounds] = [reader!.stamps.bind(reader), reader!.bounds.bind(reader)];
      let [stampsCount, boundsCount] = [0, 0];
      reader!.stamps = (revisions) => stamps(revisions).finally(() => ++stampsCount === 1 && overtake());
      reader!.bounds = async () => {
        if (++boundsCount === 3) await overtake();
        return bounds();
      };
      const seen: string[] = [];
      const visit: VisitPast = ({ key, modRevision, createRevision }, stamp, isInPeriod) => {
        seen.push(`${Buffer.from(key)} ${modRevision}${createRevision === 0 ? " deleted" : ""}`);
        // The period ends with the revision at which the reading began.
        assert.deepEqual([stamp?.revision, isInPeriod], [modRevision, modRevision === since]);
      };
      const boundaries = { since: { revision: since }, until: {} };
      const { uncovered } = await visitPast(session, { reader, range, boundaries }, visit, output);
      assert.deepEqual([seen, uncovered, seen.length], [expected, [], 35]);
    }).finally(() => session.close());
  });

  test("a missing increment is named, and undelete fails after putting back what it can", async () => {
    const copy = join(root, "holed");
    cpSync(folder, copy, { recursive: true });
    rmSync(join(copy, filesOf("increment-").find((name) => name.endsWith("-10.inc"))!));
    const named = /the changes from revision \d+ to \d+ were not all found: the increment increment-\S+ is missing/;
    for (const words of ["history app/a", "diff app/ --since 1h"]) {
      assert.match((await run(`${words} --from ${copy}`)).stderr, named, words);
    }
    const { code, stdout, stderr } = await run(`undelete app/ --since 1h --yes --from ${copy}`);
    assert.match(stdout, named);
    assert.match(stderr, /if any, are not back: the increment \S+ is missing/);
    assert.equal(code, 1);
  });

  test("without a member they read --from, say where it ends, and undelete says that it cannot write", async () => {
    await server.end("SIGKILL");
    for (const words of [...printed.keys()].toSpliced(1, 1)) {
      const { code, stdout, stderr } = await run(`${words} --from ${folder}`);
      assert.deepEqual([code, stdout], [0, printed.get(words)], stderr);
      assert.equal(/unknown: \S+ ends at revision/.test(stderr), !words.includes("--until"), stderr);
    }
    const { code, stdout, stderr } = await run(`undelete app/ --since 1h --yes --from ${folder}`);
    assert.match(stdout, /^ +12 .* 127\.0\.0\.1 +delete +2 +app\/b$/m);
    assert.match(stderr, /nothing was put back, because that needs a running member/);
    assert.equal(code, 1);
  });

  test("a destination that two clusters share is refused, with a choice that works", async () => {
    const [own] = filesOf("quorate-");
    copyFileSync(join(folder, own!), join(folder, own!.replace(/\w+\.db$/, "c1.db")));
    const { code, stderr } = await run(`history app/a --from ${folder}`);
    const choice = stderr.match(/--from \S+/g)?.find((each) => each.endsWith(own!));
    assert.deepEqual([code, /several clusters share/.test(stderr)], [1, true], stderr);
    assert.equal((await run(`history app/a ${choice}`)).stdout, printed.get("history app/a"));
  });
});

test("writes that a rollback of the disk has undone are not shown as history", { timeout: 300_000 }, async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-history-"));
  const [folder, data, copy] = ["backups", "data/member", "copy"].map((name) => join(directory, name)) as [
    string,
    string,
    string,
  ];
  let server: ServerProcess;
  t.after(() => server.dispose().then(() => rmSync(directory, { recursive: true })));
  const run = (words: string): Promise<CommandResult> =>
    runQuorate([...words.split(" "), `--endpoints=${server.endpoint}`, `--command-timeout=${WAIT_TIMEOUT_MS}ms`]);
  async function start(): Promise<void> {
    const flags = [`--backup-to=${folder}`, "--backup-continuous=1s"];
    server = await ServerProcess.quorate({ directory, flags, ...(server && { ports: server.ports }) });
    await until("a backup is made", () => server.logged("made a backup").length > 0);
  }
  async function put(value: string, count: number): Promise<number> {
    const calls = new Calls(server.ports.client);
    let revision = 0;
    for (let i = 0; i < count; i++) revision = await calls.put(`k/${value}`, `${i}`);
    calls.close();
    const isStored = (name: string): boolean => name.endsWith(`-${revision}.inc`);
    await until("an increment is stored", () => readdirSync(folder).filter(isStored).length > 0);
    return revision;
  }

  await start();
  await put("before", 2);
  process.kill(server!.pid!, "SIGSTOP");
  cpSync(data, copy, { recursive: true, filter: (path) => !lstatSync(path).isSocket() });
  process.kill(server!.pid!, "SIGCONT");
  await put("undone", 6);
  await server!.end("SIGTERM");
  // A rollback counts as one if the names are farther apart than the members' clocks may be.
  const stoppedMs = Date.now();
  await until("three seconds have passed", () => Date.now() > stoppedMs + 3000);
  // The directory itself stays, because a member takes a new one for a copy.
  for (const name of readdirSync(data)) rmSync(join(data, name), { recursive: true });
  cpSync(copy, data, { recursive: true });
  await start();
  assert.equal((await run(`ctl compact ${await put("after", 9)}`)).code, 0);

  const { stdout, stderr } = await run("diff k/ --since 1h");
  assert.match(stdout, /k\/after/, stderr);
  assert.doesNotMatch(stdout, /undone/);
  assert.match((await run("history k/undone")).stderr, /nothing is kept of the key/);
  assert.equal((await run("history k/after -w json")).stdout.trim().split("\n").length, 9);
});
