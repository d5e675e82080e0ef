/** What `undelete` and `diff` refuse or hide of Kubernetes' objects. No API server is needed to store those. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type CommandResult, runQuorate, ServerProcess, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { Calls } from "../harness/rpc.ts";

function object(kind: string, value = "", metadata: object = {}): string {
  return JSON.stringify({ apiVersion: "v1", kind, metadata: { name: "a", ...metadata }, data: { value } });
}

describe("Kubernetes' objects at a member", () => {
  let server: ServerProcess;
  let calls: Calls;
  before(async () => {
    server = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    calls = new Calls(server.ports.client);
  });
  after(async () => {
    calls.close();
    await server.dispose();
  });

  const run = (words: string, { endpoint } = server): Promise<CommandResult> =>
    runQuorate([...words.split(" "), `--endpoints=${endpoint}`, `--command-timeout=${WAIT_TIMEOUT_MS}ms`]);

  test("an object that exists is left out, although a backup from before a rebuild has its deletion", async (t) => {
    const [key, file] = ["/rebuilt/configmaps/shop/a", join(server.directory, "old.db")];
    await calls.put(key, object("ConfigMap", "old"));
    await run(`del ${key}`);
    await run(`snapshot save ${file}`);
    const rebuilt = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    const others = new Calls(rebuilt.ports.client);
    t.after(async () => {
      others.close();
      await rebuilt.dispose();
    });
    await others.put(key, object("ConfigMap", "live"));
    for (let i = 0; i < 8; i++) await others.put("other");
    await run("ctl compaction 10", rebuilt);
    const { stdout, stderr } = await run(`undelete /rebuilt/ --since 2 --from ${file} -w yaml --yes`, rebuilt);
    assert.equal(stdout, "");
    assert.match(stderr, /because they exist again\n {2}configmaps\/shop\/a/);
  });

  test("objects are printed only with --yes if a Secret is missing, or if no member answers", async () => {
    const file = join(server.directory, "partial.db");
    await calls.put("/partial/secrets/shop/a", "k8s:enc:kms:v2:vault:data");
    const since = await calls.put("/partial/configmaps/shop/a", object("ConfigMap"));
    await run("del /partial/ --prefix");
    await run(`snapshot save ${file}`);
    const stopped = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    await stopped.dispose();
    for (const [words, member] of [
      ["undelete /partial/ --since 1h -w yaml", server],
      [`undelete /partial/configmaps/ --revision ${since + 1} --from ${file} -w yaml`, stopped],
    ] as const) {
      const { code, stdout, stderr } = await run(words, member);
      assert.deepEqual([code, stdout], [1, ""]);
      assert.match(stderr, /--allow-incomplete accepts that/);
      assert.match((await run(`${words} --yes`, member)).stdout, /kind: ConfigMap/);

      const accepted = await run(`${words} --allow-incomplete`, member);
      assert.deepEqual([accepted.code, /kind: ConfigMap/.test(accepted.stdout)], [0, true]);
    }
  });

  test("nothing is put back into a namespace that is still being deleted", async () => {
    await calls.put("/stuck/namespaces/shop", object("Namespace", "", { deletionTimestamp: "2026-12-24T18:00:00Z" }));
    for (const namespace of ["shop", "other"]) await calls.put(`/stuck/configmaps/${namespace}/a`, object("ConfigMap"));
    await run("del /stuck/configmaps/ --prefix");
    const { code, stdout } = await run("undelete /stuck/configmaps/ --since 1h --yes -w json");
    assert.deepEqual([code, JSON.parse(stdout).plan], [1, { "put-back": 1, "being-deleted": 1 }]);
  });

  test("a StatefulSet is not put back without its claim", async () => {
    const marked = object("PersistentVolumeClaim", "", { deletionTimestamp: "2026-12-24T18:00:00Z" });
    await calls.put("/claim/persistentvolumeclaims/shop/a", marked);
    for (const space of ["shop", "other"]) await calls.put(`/claim/statefulsets/${space}/a`, object("StatefulSet"));
    await run("del /claim/ --prefix");
    const { code, stdout } = await run("undelete /claim/ --since 1h --yes -w json");
    assert.deepEqual([code, JSON.parse(stdout).plan], [1, { "put-back": 1, "being-deleted": 2 }]);
  });

  test("an object with a null, which plain kubectl apply would drop, is named", async () => {
    await calls.put("/null/example.com/charts/shop/a", object("Chart").replace('""', "null"));
    await calls.put("/null/example.com/charts/shop/b", object("Chart"));
    await run("del /null/ --prefix");
    const { stderr } = await run("undelete /null/ --since 1h -w yaml --dry-run");
    assert.deepEqual(stderr.match(/\S+(?=: .* --server-side)/g), ["example.com/charts/shop/a"]);
  });

  test("after a swap from etcd, a change without a time matters only if the plan undoes it", {
    skip: without("etcd"),
  }, async (t) => {
    const directory = join(server.directory, "swap");
    const etcd = await ServerProcess.etcd({ directory });
    t.after(() => etcd.dispose());
    const put = (path: string, value: string, member = etcd) => run(`put /swap/${path} ${value}`, member);
    await put("namespaces/shop", object("Namespace"));
    for (const path of ["shop/a", "shop/revoked", "other/a", "other/b"])
      await put(`configmaps/${path}`, object("ConfigMap"));
    for (const path of ["shop/revoked", "other/a"]) await run(`del /swap/configmaps/${path}`, etcd);
    await etcd.end("SIGTERM");

    const swapped = await ServerProcess.quorate({ directory, ports: etcd.ports, flags: ["--import-etcd"] });
    t.after(() => swapped.dispose());
    await put("namespaces/shop", object("Namespace", "", { deletionTimestamp: "2026-12-24T18:00:00Z" }), swapped);
    for (const path of ["configmaps/shop/a", "namespaces/shop"]) await run(`del /swap/${path}`, swapped);

    const undated = await run("undelete /swap/ --since 2h -w yaml", swapped);
    assert.equal(undated.code, 1);
    assert.deepEqual(undated.stderr.match(/\S+(?=: its deletion has no recorded time)/g), ["configmaps/other/a"]);

    const assertShopReturns = async (): Promise<void> => {
      const { code, stdout, stderr } = await run("undelete /swap/ --namespace shop --since 2h -w yaml", swapped);
      assert.deepEqual([code, stdout.match(/(?<=^kind: ).*/gm)], [0, ["Namespace", "ConfigMap"]], stderr);
    };
    await assertShopReturns();

    // The API server compacts, also before the first backup is made.
    await run("ctl compaction 8", swapped);
    await assertShopReturns();
    await run("ctl compaction 9", swapped);
    assert.equal((await run("undelete /swap/ --namespace shop --since 2h -w yaml", swapped)).code, 1);
  });

  test("--kubectl refuses what it cannot do, before it runs kubectl", async () => {
    const refusals = {
      "revert /registry/ --to 1h --kubectl": /reverts one object or namespace/,
      "revert /registry/configmaps/ --to 1h --kubectl": /reverts one object or namespace/,
      "revert /registry/ --to 1h --kubectl --namespace=": /name of one namespace/,
      "revert /registry/ --to 1h --namespace shop": /--namespace needs --kubectl/,
      "revert app/ --to 1h --kubectl": /takes a prefix of Kubernetes' keys/,
      "undelete /registry/ --since 1h --kubectl -w yaml": /prints only text/,
      "undelete /registry/ --since 1h --kubectl --kube-context=": /--kube-context is empty/,
      "undelete /registry/ --since 1h --kube-context test": /--kube-context needs --kubectl/,
    };
    for (const [words, message] of Object.entries(refusals)) {
      const { code, stderr } = await run(words);
      assert.equal(code, 128, words);
      assert.match(stderr, message);
    }
  });

  test("diff names the changed data of a Secret, and shows it only with --values", async () => {
    await calls.put("/diff/secrets/shop/a", object("Secret", "hunter1"));
    const revision = await calls.put("/diff/secrets/shop/a", object("Secret", "hunter2"));
    const words = `diff /diff/ --revision ${revision} -w yaml`;
    const { stdout } = await run(words);
    assert.match(stdout, /path: data.value\n/);
    assert.doesNotMatch(stdout, /hunter/);
    assert.match((await run(`${words} --values`)).stdout, /before: hunter1\n {2}after: hunter2/);
  });
});
