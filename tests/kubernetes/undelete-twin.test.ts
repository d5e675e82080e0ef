/**
 * The test of an undo is a twin namespace that was never touched. Both are deployed by Helm, and by client-side and
 * server-side `kubectl apply`. After `undelete` or `revert` in one, the same deployments must give the same objects in
 * both. There are no nodes. Each test continues where the previous one has ended.
 */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, it } from "node:test";
import { ServerProcess, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { ControlPlane } from "./control-plane.ts";
import { Shell, shown } from "./undelete-shell.ts";

interface ApiObject {
  readonly metadata: {
    name: string;
    uid: string;
    deletionTimestamp?: string;
    ownerReferences?: { uid: string }[];
    labels?: Record<string, string>;
    annotations?: Record<string, string>;
    managedFields?: { manager: string; operation: string; subresource?: string; fieldsV1: object }[];
  };
  readonly spec?: Record<string, unknown>;
  readonly data?: Record<string, string>;
  readonly type?: string;
}

const SHOP = "/api/v1/namespaces/shop";
const SETTINGS = `${SHOP}/configmaps/settings`;
const COLLECTIONS = [
  "/apis/apps/v1/namespaces/NAME/deployments",
  "/apis/rbac.authorization.k8s.io/v1/namespaces/NAME/rolebindings",
  "/api/v1/namespaces/NAME/configmaps",
  "/api/v1/namespaces/NAME/secrets",
  "/api/v1/namespaces/NAME/services",
  "/api/v1/namespaces/NAME/serviceaccounts",
];

/** What one tool deploys. Each version has another image, and drops the variable and the keys of the one before. */
function manifests(name: string, version: string): string {
  const labels = { app: name };
  const own = { [`only-${version}`]: "eWVz" };
  const container = { name, image: `${name}:${version}`, env: [{ name: `ONLY_${version}`, value: "yes" }] };
  const template = { metadata: { labels }, spec: { containers: [container] } };
  const ports = [{ name: `port-${version}`, port: 80 }];

  const objects = [
    { apiVersion: "apps/v1", kind: "Deployment", spec: { selector: { matchLabels: labels }, template } },
    { apiVersion: "v1", kind: "Service", spec: { selector: labels, ports } },
    { apiVersion: "v1", kind: "ConfigMap", data: { version, ...own } },
    { apiVersion: "v1", kind: "Secret", data: own },
  ];
  const metadata = { name, labels: { ...labels, ...own } };
  return objects.map((object) => `---\n${JSON.stringify({ ...object, metadata })}\n`).join("");
}

/** Returns what must be equal in the two namespaces. */
function essenceOf({ metadata, spec, data, type }: ApiObject): object {
  const { name, labels, annotations = {}, managedFields = [] } = metadata;
  // A record of Helm has times, and the name of its namespace.
  if (type === "helm.sh/release.v1") return { name, status: labels!.status };

  const { "deployment.kubernetes.io/revision": _rollout, ...ownAnnotations } = annotations;
  const { clusterIP: _ip, clusterIPs: _ips, ...ownSpec } = spec ?? {};
  const owners = managedFields.filter(({ subresource }) => subresource !== "status");
  const managers = Object.fromEntries(owners.map((each) => [`${each.manager} ${each.operation}`, each.fieldsV1]));
  return { name, labels, annotations: ownAnnotations, managers, spec: ownSpec, data };
}

const skip = without("kube-apiserver", "kube-controller-manager", "kubectl", "helm", "python3");

describe("an undo, compared with an untouched twin", { skip }, () => {
  let directory: string;
  let store: ServerProcess;
  let plane: ControlPlane;
  let shell: Shell;

  const get = (path: string): Promise<ApiObject | null> => plane.call("GET", path);
  const revert = (command: string, to: string): string => shown(command).replace("14:05", to);

  function write(path: string, text: string): void {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), text);
  }

  async function revisionNow(): Promise<string> {
    return (await plane.call<{ metadata: { resourceVersion: string } }>("GET", `${SHOP}/configmaps`))!.metadata
      .resourceVersion;
  }

  async function deploy(version: string, namespaces = ["shop", "twin"]): Promise<void> {
    write("chart/templates/objects.yaml", manifests("web", version));
    write("client-side.yaml", manifests("settings", version));
    write("server-side.yaml", manifests("worker", version));

    for (const namespace of namespaces) {
      await shell.type(`helm upgrade --install web ./chart -n ${namespace}`);
      await shell.type(`kubectl apply -f client-side.yaml -n ${namespace}`);
      await shell.type(`kubectl apply --server-side --field-manager=pipeline -f server-side.yaml -n ${namespace}`);
    }
  }

  async function stateOf(namespace: string): Promise<unknown> {
    const lists = await Promise.all(COLLECTIONS.map((path) => plane.list<ApiObject>(path.replace("NAME", namespace))));
    return JSON.parse(JSON.stringify(lists.flat().map(essenceOf)).replaceAll(namespace, "NAME"));
  }

  async function assertTwins(): Promise<void> {
    assert.deepEqual(await stateOf("shop"), await stateOf("twin"));
  }

  async function assertDeploymentsGoOn(version: string): Promise<void> {
    await assertTwins();
    await deploy(version);
    await assertTwins();

    for (const namespace of ["shop", "twin"]) await shell.type(`helm rollback web -n ${namespace}`);
    await assertTwins();
  }

  async function deleteShop(): Promise<void> {
    await plane.call("DELETE", SHOP);
    await until("the namespace is gone", async () => (await get(SHOP)) === null);
  }

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), "quorate-twin-"));
    store = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    plane = new ControlPlane("127.0.0.1", directory);
    await plane.startApiServer(`http://${store.endpoint}`, ["--etcd-compaction-interval=0"]);
    await plane.startControllers(["deployment", "replicaset"], ["--kube-api-qps=500"]);
    shell = new Shell(directory, { kubeconfig: plane.kubeconfig, endpoint: store.endpoint }, ["kubectl", "helm"]);

    write("chart/Chart.yaml", "{ apiVersion: v2, name: web, version: 1.0.0 }");
    for (const name of ["shop", "twin"]) {
      await plane.call("POST", "/api/v1/namespaces", { metadata: { name } });

      const account = `/api/v1/namespaces/${name}/serviceaccounts/default`;
      await until("there is a default account", () =>
        plane.call("PATCH", account, { imagePullSecrets: [{ name: "a" }] }),
      );
      await shell.type(`kubectl create rolebinding intern --clusterrole=admin --user=intern -n ${name}`);
      await shell.type(`kubectl delete rolebinding intern -n ${name}`);
    }
    await deploy("1");
  });

  after(async () => {
    await plane?.stop();
    await store?.dispose();
    rmSync(directory, { recursive: true, force: true });
  });

  it("changes nothing through an API server of another store, or without a cluster", async (t) => {
    await deleteShop();
    const other = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    t.after(() => other.dispose());

    const undelete = `${shown("--namespace shop --since")} --yes`;
    const { stderr } = await shell.type(`ETCDCTL_ENDPOINTS=${other.endpoint} ${undelete}`, 1);
    assert.match(stderr, /nothing was changed, because the API server at https:.*"test", does not use the store at/);
    assert.match((await shell.type(`${undelete} --kube-context other`, 1)).stderr, /kubectl finds no cluster/);

    const { stdout } = await shell.type(`${undelete} --dry-run`);
    assert.match(
      stdout,
      new RegExp(`Cluster: the API server at https://127.0.0.1:${plane.port}, of kubectl's context "test"`),
    );
    assert.match(stdout, /deleted before namespaces\/shop.*\n {2}rolebindings\/shop\/intern/);
    assert.equal(await get(SHOP), null);
  });

  it("changes nothing if the answer is no, and says so once", async () => {
    using asking = await shell.untilAsked(shown("--namespace shop --since"));
    asking.write("n\n");

    assert.equal((await asking.end()).code, 1);
    assert.equal(asking.output.match(/nothing was changed/g)?.length, 1, asking.output);
    assert.equal(await get(SHOP), null);
  });

  it("leaves no proxy behind when it is killed", async () => {
    using asking = await shell.untilAsked(`echo $$ > pid; exec ${shown("--namespace shop --since")}`);
    const proxies = (): string[] => readdirSync(shell.temporary).filter((name) => name.startsWith("quorate-kubectl-"));
    assert.equal(proxies().length, 1);

    process.kill(Number(readFileSync(join(directory, "pid"), "utf8")), "SIGKILL");
    await asking.end();
    await until("the proxy's socket is gone", () => proxies().length === 0);
    await until(
      "the proxy has exited",
      async () => !(await shell.type("ps -A -ww -o args")).stdout.includes(shell.temporary),
    );
  });

  it("finishes an undelete that could create the objects, but not restore their managers", async () => {
    await shell.type("kubectl create clusterrole creator --verb=list,create --resource=namespaces,leases");
    await shell.type("kubectl create clusterrolebinding creator --clusterrole=creator --user=creator");
    const config = JSON.parse(readFileSync(plane.kubeconfig, "utf8"));
    config.users.push({ name: "creator", user: { ...config.users[0].user, as: "creator" } });
    config.contexts.push({ name: "creator", context: { cluster: "test", user: "creator" } });
    writeFileSync(plane.kubeconfig, JSON.stringify(config));

    const undelete = `${shown("--namespace shop --since")} --yes`;
    const { stderr } = await shell.type(`${undelete} --kube-context creator`, 1);
    assert.match(stderr, /namespaces\/shop: it is written, but its managedFields are not restored: .*forbidden/);

    const [, resume] = /This command finishes it.*\n(.* --since .* --until .*)/.exec(stderr)!;
    await shell.type("kubectl create clusterrolebinding promoted --clusterrole=cluster-admin --user=creator");
    await until("the user may patch", async () => {
      const { stdout } = await shell.type("kubectl auth can-i patch namespaces --context creator || true");
      return stdout === "yes\n";
    });

    const { stdout } = await shell.type(`${resume} --yes`);
    assert.match(stdout, /of kubectl's context "creator"/);
    assert.match(stdout, /To finish: 1 object/);
    assert.match((await shell.type(undelete)).stdout, /Nothing to change/);

    const [ending] = /--until \d+(?= selects them)/.exec(stdout)!;
    const earlier = await shell.type(`${undelete} ${ending} --dry-run`);
    assert.match(earlier.stdout, /To bring back: 1 object.*\n {2}rolebindings\/shop\/intern/);
  });

  it("lets deployments go on after undelete", () => assertDeploymentsGoOn("2"));

  it("lets deployments go on after an undelete in one run, from a saved history", async () => {
    await deleteShop();
    await shell.type(shown("snapshot save"));
    // The API server keeps writing, and a compaction beyond the snapshot would leave a gap in the history.
    const { revision } = JSON.parse((await shell.type("quorate utl snapshot status history.db -w json")).stdout);
    await shell.type(`quorate ctl compaction ${revision}`);

    await shell.type(`${shown("--namespace shop --since")} --from history.db --yes`);
    await assertDeploymentsGoOn("3");
  });

  it("reverts one object, and takes that back with the command that it prints", async () => {
    const to = await revisionNow();
    write("bad.yaml", manifests("settings", "bad").split("---\n")[3]!);
    await shell.type("kubectl apply -f bad.yaml -n shop");
    const bad = await stateOf("shop");

    const command = revert("revert /registry/configmaps", to);
    await shell.type(`${command} --dry-run --exit-code`, 6);
    const { stdout } = await shell.type(`${command} --values --yes`);
    assert.match(stdout, /To change: 1 object\n {2}configmaps\/shop\/settings\n.* {4}data.version: "bad" -> "3"/s);
    await assertTwins();

    await shell.type(`${/To take it back.*\n(.*)/.exec(stdout)![1]} --yes`);
    assert.deepEqual(await stateOf("shop"), bad);
    await shell.type(`${command} --yes`);
  });

  it("overwrites and deletes nothing that has changed after the plan, and a rerun finishes the revert", async () => {
    const command = revert("revert /registry/ ", await revisionNow());
    await deploy("bad", ["shop"]);
    await shell.type("kubectl delete service worker -n shop && kubectl create deployment extra --image=extra -n shop");

    using asking = await shell.untilAsked(command);
    assert.match(asking.output, /To delete: 2 objects/);
    assert.match(asking.output, /data.only-bad: "\(hidden\)" -> \(none\)/);
    await plane.call("PATCH", SETTINGS, { data: { version: "hotfix" } });
    await plane.call("PATCH", "/apis/apps/v1/namespaces/shop/deployments/web/status", {
      status: { collisionCount: 1 },
    });
    asking.write("y\n");

    assert.equal((await asking.end()).code, 1, asking.output);
    assert.deepEqual(asking.output.match(/^.*since the plan/gm), [
      "configmaps/shop/settings: it has changed since the plan",
    ]);
    assert.equal((await get(SETTINGS))!.data!.version, "hotfix");
    assert.notEqual(await get("/apis/apps/v1/namespaces/shop/deployments/extra"), null);

    await shell.type(`${/This command finishes it.*\s+(.*)/.exec(asking.output)![1]} --yes`);
    assert.match((await shell.type(command)).stdout, /Nothing to change/);
  });

  it("lets deployments go on after revert", () => assertDeploymentsGoOn("4"));

  it("reverts a namespace that was emptied before it was deleted", async () => {
    const revision = await revisionNow();
    const command = revert("revert /registry/ ", revision);
    await shell.type("helm uninstall web -n shop");

    const undelete = shown("--namespace shop --since").replace("2h", `${Number(revision) + 1}`);
    assert.match((await shell.type(`${undelete} --yes`, 1)).stdout, /"quorate revert" undoes an uninstall/);
    await deleteShop();

    assert.doesNotMatch((await shell.type(`${command} --yes`)).stdout, /To take it back/);
    await assertDeploymentsGoOn("5");
  });

  it("takes back an apply that has changed only who manages the fields", async () => {
    const command = revert("revert /registry/ ", await revisionNow());
    await shell.type("helm get manifest web -n shop | kubectl apply --server-side --force-conflicts -n shop -f -");

    assert.match(
      (await shell.type(`${command} --yes`)).stdout,
      /configmaps\/shop\/web\n {4}only who manages its fields/,
    );
    assert.match((await shell.type(command)).stdout, /Nothing to change/);
    await assertDeploymentsGoOn("6");
  });

  it("advises revert after helm uninstall --keep-history, and that lets deployments go on", async () => {
    const revision = await revisionNow();
    await shell.type("helm uninstall web -n shop --keep-history");

    const undelete = shown("--namespace shop --since").replace("2h", `${Number(revision) + 1}`);
    assert.match((await shell.type(`${undelete} --yes`, 1)).stdout, /"quorate revert" undoes an uninstall/);

    await shell.type(`${revert("revert /registry/ ", revision)} --yes`);
    await assertDeploymentsGoOn("7");
  });

  it("brings back Helm's last record, although the one before it is deployed too", async () => {
    const { stdout } = await shell.type("helm history web -n shop -o json");
    const [earlier, last] = (JSON.parse(stdout) as { revision: number }[])
      .slice(-2)
      .map(({ revision }) => `sh.helm.release.v1.web.v${revision}`);
    await shell.type(`kubectl label secret ${earlier} status=deployed --overwrite -n shop`);
    const since = Number(await revisionNow()) + 1;
    await shell.type(`kubectl delete secret ${last} -n shop`);

    await shell.type(`${shown("--namespace shop --since").replace("2h", `${since}`)} --yes`);
    assert.equal((await shell.type("helm history web -n shop -o json")).stdout, stdout);
    await shell.type(`kubectl label secret ${earlier} status=superseded --overwrite -n shop`);
  });

  it("reverts an immutable field as the guide says, and keeps the claim that its StatefulSet owns", async () => {
    const claim = `${SHOP}/persistentvolumeclaims/data-db-0`;
    const setPath = "/apis/apps/v1/namespaces/shop/statefulsets";
    const createSet = (storage: string): Promise<unknown> => {
      const labels = { app: "db" };
      const claimSpec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage } } };
      const spec = {
        selector: { matchLabels: labels },
        template: { metadata: { labels }, spec: { containers: [{ name: "db", image: "db" }] } },
        volumeClaimTemplates: [{ metadata: { name: "data" }, spec: claimSpec }],
        persistentVolumeClaimRetentionPolicy: { whenDeleted: "Delete" },
      };
      return plane.call("POST", setPath, { metadata: { name: "db" }, spec });
    };
    const untilClaimIsOwned = (): Promise<unknown> =>
      until("the StatefulSet owns its claim", async () => {
        const owner = (await get(claim))?.metadata.ownerReferences?.[0];
        return owner?.uid === (await get(`${setPath}/db`))!.metadata.uid;
      });

    await createSet("1Gi");
    await untilClaimIsOwned();
    const { uid } = (await get(claim))!.metadata;
    const { spec } = (await get(`${setPath}/db`))!;
    const command = `${revert("revert /registry/ ", await revisionNow())} --yes`;

    await shell.type(shown("--cascade=orphan"));
    await createSet("2Gi");
    await untilClaimIsOwned();
    assert.match((await shell.type(command, 1)).stderr, /statefulsets\/shop\/db: .*Forbidden/);

    await shell.type(shown("--cascade=orphan"));
    await shell.type(command);
    await untilClaimIsOwned();
    assert.deepEqual((await get(`${setPath}/db`))!.spec, spec);

    const { metadata } = (await get(claim))!;
    assert.deepEqual([metadata.uid, metadata.deletionTimestamp], [uid, undefined]);
  });
});
