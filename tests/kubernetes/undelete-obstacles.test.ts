/** `undelete` and `revert` where a real API server rejects the stored object as it is. Each test has its own namespace. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { ServerProcess, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { ControlPlane, LEAN_API_SERVER } from "./control-plane.ts";
import { Shell, shown } from "./undelete-shell.ts";

interface ApiObject {
  readonly metadata: { uid: string; resourceVersion: string; labels?: object };
  readonly spec: object;
}

const DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

describe("an undo that meets an obstacle", { skip: without("kube-apiserver", "kubectl") }, () => {
  let directory: string;
  let store: ServerProcess;
  let plane: ControlPlane;
  let shell: Shell;

  const get = (path: string): Promise<ApiObject | null> => plane.call("GET", path);

  /** Resolves with the command that takes the namespace back to this moment. */
  async function revertToNow(namespace: string): Promise<string> {
    const { resourceVersion } = (await get("/api/v1/namespaces"))!.metadata;
    return `${shown("revert /registry/ ").replace("shop", namespace).replace("14:05", resourceVersion)} --yes`;
  }

  /** Resolves with the command's output. */
  async function revertInOneRun(command: string): Promise<string> {
    const { stdout } = await shell.type(command);
    assert.match((await shell.type(command)).stdout, /Nothing to change/);
    return stdout;
  }

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), "quorate-obstacles-"));
    store = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    plane = new ControlPlane("127.0.0.1", directory);
    await plane.startApiServer(`http://${store.endpoint}`, [...LEAN_API_SERVER, "--etcd-compaction-interval=0"]);
    shell = new Shell(directory, { kubeconfig: plane.kubeconfig, endpoint: store.endpoint }, ["kubectl"]);
  });

  after(async () => {
    await plane?.stop();
    await store?.dispose();
    rmSync(directory, { recursive: true, force: true });
  });

  it("creates, changes and deletes a built-in kind whose stored version is not served", async () => {
    const templates = "/apis/resource.k8s.io/v1/namespaces/devices/resourceclaimtemplates";
    const spec = { spec: { devices: { requests: [{ name: "gpu", exactly: { deviceClassName: "gpu" } }] } } };
    await plane.call("POST", "/api/v1/namespaces", { metadata: { name: "devices" } });
    for (const name of ["changed", "deleted"]) await plane.call("POST", templates, { metadata: { name }, spec });
    const old = await get(`${templates}/deleted`);
    const revert = await revertToNow("devices");

    await plane.call("PATCH", `${templates}/changed`, { metadata: { labels: { bad: "yes" } } });
    await plane.call("DELETE", `${templates}/deleted`);
    await plane.call("POST", templates, { metadata: { name: "newer" }, spec });

    assert.match(await revertInOneRun(revert), /Applied 3 of 3 changes/);
    assert.deepEqual((await get(`${templates}/deleted`))!.spec, old!.spec);
    assert.equal((await get(`${templates}/changed`))!.metadata.labels, undefined);
    assert.equal(await get(`${templates}/newer`), null);
  });

  it("does so for a custom resource whose definition has stopped serving the stored version", async () => {
    const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
    const versionsFor = (current: string): object[] =>
      ["v1beta1", "v1"].map((name) => ({ name, served: name === current, storage: name === current, schema }));
    const widgetsIn = (version: string): string => `/apis/example.com/${version}/namespaces/custom/widgets`;
    const create = (name: string): Promise<unknown> => {
      const widget = { apiVersion: "example.com/v1beta1", kind: "Widget", metadata: { name }, spec: { size: 1 } };
      return plane.call("POST", widgetsIn("v1beta1"), widget);
    };

    const names = { kind: "Widget", plural: "widgets" };
    const spec = { group: "example.com", scope: "Namespaced", names, versions: versionsFor("v1beta1") };
    await plane.call("POST", "/api/v1/namespaces", { metadata: { name: "custom" } });
    await plane.call("POST", DEFINITIONS, { metadata: { name: "widgets.example.com" }, spec });
    await shell.type("kubectl wait --for=condition=Established crd/widgets.example.com");
    for (const name of ["changed", "deleted"]) await create(name);
    const revert = await revertToNow("custom");

    await create("newer");
    await plane.call("PATCH", `${DEFINITIONS}/widgets.example.com`, { spec: { versions: versionsFor("v1") } });
    await until("only v1 is served", async () => {
      const { stdout } = await shell.type("kubectl api-versions");
      return stdout.match(/^example\.com.*/gm)?.join() === "example.com/v1";
    });
    await plane.call("PATCH", `${widgetsIn("v1")}/changed`, { spec: { size: 2 } });
    await plane.call("DELETE", `${widgetsIn("v1")}/deleted`);

    assert.doesNotMatch(await revertInOneRun(revert), /apiVersion/);
    const widgets = await plane.list<ApiObject>(widgetsIn("v1"));
    assert.deepEqual(
      widgets.map((widget) => widget.spec),
      [{ size: 1 }, { size: 1 }],
    );
  });

  it("names a field that the API server drops, because the definition's schema has lost it", async () => {
    const definition = "cups.example.org";
    const cups = "/apis/example.org/v1/namespaces/schema/cups";
    const versionsWith = (properties: object): object[] => {
      const openAPIV3Schema = { type: "object", properties: { spec: { type: "object", properties } } };
      return [{ name: "v1", served: true, storage: true, schema: { openAPIV3Schema } }];
    };
    const text = { type: "string" };

    const names = { kind: "Cup", plural: "cups" };
    const spec = {
      group: "example.org",
      scope: "Namespaced",
      names,
      versions: versionsWith({ color: text, size: text }),
    };
    await plane.call("POST", "/api/v1/namespaces", { metadata: { name: "schema" } });
    await plane.call("POST", DEFINITIONS, { metadata: { name: definition }, spec });
    await shell.type(`kubectl wait --for=condition=Established crd/${definition}`);
    const cup = {
      apiVersion: "example.org/v1",
      kind: "Cup",
      metadata: { name: "a" },
      spec: { color: "red", size: "S" },
    };
    await plane.call("POST", cups, cup);
    const revert = await revertToNow("schema");

    await plane.call("PATCH", `${DEFINITIONS}/${definition}`, { spec: { versions: versionsWith({ size: text }) } });
    await until("the color is pruned", async () => !("color" in (await get(`${cups}/a`))!.spec));
    await plane.call("DELETE", `${cups}/a`);

    assert.match((await shell.type(revert, 1)).stderr, /cups\/schema\/a: it is written without spec\.color,/);
    assert.deepEqual((await get(`${cups}/a`))!.spec, { size: "S" });
  });

  it("gives a renamed Service its node port back", async () => {
    const create = (name: string): string =>
      `kubectl create service nodeport ${name} --tcp=80 --node-port=30080 -n ports`;
    await shell.type(`kubectl create namespace ports && ${create("web")}`);
    const old = await get("/api/v1/namespaces/ports/services/web");
    const revert = await revertToNow("ports");

    await shell.type(`kubectl delete service web -n ports && ${create("web2")}`);
    await revertInOneRun(revert);
    assert.deepEqual((await get("/api/v1/namespaces/ports/services/web"))!.spec, old!.spec);
  });

  it("fails for a key that no object has had, and says how to find the right one", async () => {
    await shell.type("kubectl create namespace keys && kubectl create service clusterip web --tcp=80 -n keys");
    await shell.type("kubectl delete service web -n keys");
    const undelete = (words: string): string => `quorate undelete ${words} --since 2h --kubectl`;

    for (const words of ["/registry/services/keys/web", "/registry/ --namespace kyes"]) {
      assert.match((await shell.type(undelete(words), 1)).stderr, /no such object.*prefix \/registry\/ and --dry-run/s);
    }

    const { stdout } = await shell.type(undelete("/registry/ --dry-run"));
    const [path] = /\S+\/keys\/web\b/.exec(stdout)!;
    assert.match((await shell.type(undelete(`/registry/${path} --yes`))).stdout, /Applied 1 of 1 change/);
  });

  it("is not blocked by a newer quota", async () => {
    const quota = "/api/v1/namespaces/quota/resourcequotas/zero";
    await shell.type("kubectl create namespace quota && kubectl create configmap settings -n quota");
    const revert = await revertToNow("quota");

    await shell.type(
      "kubectl delete configmap settings -n quota && kubectl create quota zero --hard=configmaps=0 -n quota",
    );
    await plane.call("PATCH", `${quota}/status`, { status: { hard: { configmaps: "0" }, used: { configmaps: "0" } } });
    assert.match((await shell.type("kubectl create configmap other -n quota", 1)).stderr, /exceeded quota/);

    assert.match(await revertInOneRun(revert), /Applied 2 of 2 changes/);
  });

  it("says how to repair a value that has got a newline, after which its kind can be listed again", async () => {
    const key = "/registry/configmaps/newline/settings";
    await shell.type("kubectl create namespace newline && kubectl create configmap settings -n newline");
    const revert = await revertToNow("newline");
    const original = (await get("/api/v1/namespaces/newline/configmaps/settings"))!;

    await shell.type(`quorate get ${key} --print-value-only | quorate put ${key}`);
    await shell.type("kubectl get configmaps -n newline", 1);
    assert.match((await shell.type(revert, 1)).stdout, /repair them \(docs\/guides\/undelete-kubernetes.md\)/);

    const repair = shown("--raw").replaceAll("shop", "newline").replace("1234", original.metadata.resourceVersion);
    await shell.type(repair);
    assert.match((await shell.type("kubectl get configmaps -n newline")).stdout, /^settings /m);

    // With another UID, Kubernetes would delete what the object owns.
    assert.equal((await get("/api/v1/namespaces/newline/configmaps/settings"))!.metadata.uid, original.metadata.uid);
  });
});
