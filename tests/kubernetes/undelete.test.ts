/**
 * Follows docs/guides/undelete-kubernetes.md under a real API server and controller manager. There are no nodes, so
 * pods stay pending. Each test continues where the previous one has ended.
 */
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, describe, it } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { parseAllDocuments } from "yaml";
import { type CommandResult, repeatWhile, ServerProcess, sleep, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { ControlPlane, LEAN_API_SERVER } from "./control-plane.ts";
import { Shell, shown } from "./undelete-shell.ts";

interface ApiObject {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: {
    name: string;
    namespace?: string;
    uid: string;
    resourceVersion: string;
    labels?: object;
    ownerReferences?: object[];
  };
  readonly spec: {
    clusterIP: string;
    ports: { nodePort: number }[];
    volumeClaimTemplates?: object[];
    claimRef: { uid: string };
  };
  readonly status: { phase: string; completionTime?: string };
  readonly data: Record<string, string>;
}

const CONTROLLERS = [
  "deployment",
  "replicaset",
  "job",
  "endpoint",
  "serviceaccount-token",
  "root-ca-cert-publisher",
  "persistentvolume-binder",
  "pv-protection",
];
const UNDELETE_SHOP = shown("--namespace shop --since");
const DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const NAMESPACES = "/api/v1/namespaces";
const SHOP = `${NAMESPACES}/shop`;
const VAULT = `${NAMESPACES}/vault`;
const ELSEWHERE = `${NAMESPACES}/default`;
const WEB = "/apis/apps/v1/namespaces/shop/deployments/web";
const DB = "/apis/apps/v1/namespaces/shop/statefulsets/db";
const FINISHED_JOB = "/apis/batch/v1/namespaces/vault/jobs/migrate";
const CLAIM = `${SHOP}/persistentvolumeclaims/data-db-0`;
const WIDGET = "/apis/example.com/v1/namespaces/shop/widgets/first";
const GADGET = "/apis/example.com/v1/namespaces/default/gadgets/first";
/** The objects whose labels, spec and data must come back unchanged. */
const EQUAL = [
  SHOP,
  WEB,
  DB,
  CLAIM,
  ...["services/web", "services/db", "secrets/password", "configmaps/owned"].map((path) => `${SHOP}/${path}`),
  WIDGET,
  GADGET,
  `${DEFINITIONS}/gadgets.example.com`,
  ...["secrets/password", "configmaps/large", "persistentvolumeclaims/files"].map((path) => `${VAULT}/${path}`),
];

describe("undelete under Kubernetes", { skip: without("kube-apiserver", "kube-controller-manager", "kubectl") }, () => {
  let directory: string;
  let store: ServerProcess;
  let plane: ControlPlane;
  let shell: Shell;
  const old = new Map<string, ApiObject>();
  let elsewhere: unknown;

  const get = (path: string): Promise<ApiObject | null> => plane.call("GET", path);
  const untilGone = (path: string): Promise<unknown> =>
    until(`${path} is gone`, async () => (await get(path)) === null);
  const untilBound = (path: string): Promise<unknown> =>
    until(`${path} is bound`, async () => (await get(path))?.status.phase === "Bound");
  const untilPods = (count: number): Promise<unknown> =>
    until(`there are ${count} pods`, async () => (await plane.list(`${SHOP}/pods`)).length === count);
  const untilToken = (): Promise<string> =>
    until("there is a token", async () => (await get(`${SHOP}/secrets/token`))!.data?.token);
  const untilServed = (plural: string): Promise<unknown> =>
    until(`${plural} are served`, async () =>
      (await text(await plane.open("GET", "/apis/example.com/v1"))).includes(plural),
    );
  const listElsewhere = (): Promise<unknown> =>
    Promise.all(["configmaps", "services"].map((resource) => plane.list(`${ELSEWHERE}/${resource}`)));

  const type = (command: string, code = 0): Promise<CommandResult> => shell.type(command, code);

  /** Waits until the API server has compacted all that has happened so far. */
  async function untilCompacted(): Promise<void> {
    const moment = async (): Promise<{ header: { revision: string }; compact_revision?: string }> => {
      const url = `http://${store.endpoint}/v3/quorate/history/moment`;
      return (await fetch(url, { method: "POST", body: '{"time_ms":1}' })).json() as never;
    };
    const { header } = await moment();
    await until("it is compacted", async () => Number((await moment()).compact_revision) > Number(header.revision));
  }

  async function define(kind: string, object: string): Promise<void> {
    const plural = `${kind.toLowerCase()}s`;
    const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
    const versions = [{ name: "v1", served: true, storage: true, schema, subresources: { status: {} } }];
    const spec = { group: "example.com", scope: "Namespaced", names: { kind, plural }, versions };
    await plane.call("POST", DEFINITIONS, { metadata: { name: `${plural}.example.com` }, spec });
    const first = { apiVersion: "example.com/v1", kind, metadata: { name: "first" }, spec: { size: 3, on: "yes" } };
    await untilServed(plural);
    await plane.call("POST", object.replace("/first", ""), first);
  }

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), "quorate-kubernetes-"));
    mkdirSync(join(directory, "manifests"));
    copyFileSync(join(import.meta.dirname, "undelete-objects.yaml"), join(directory, "manifests/objects.yaml"));
    const providers = [{ aescbc: { keys: [{ name: "one", secret: randomBytes(32).toString("base64") }] } }];
    const resources = [{ resources: ["secrets"], providers }];
    const encryption = { apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration", resources };
    writeFileSync(join(directory, "encryption.yaml"), JSON.stringify(encryption));

    const environment = { ETCD_BACKUP_TO: join(directory, "backups"), ETCD_BACKUP_CONTINUOUS: "1s" };
    store = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"], environment });
    plane = new ControlPlane("127.0.0.1", directory);
    shell = new Shell(directory, { kubeconfig: plane.kubeconfig, endpoint: store.endpoint }, ["kubectl"]);
    await plane.startApiServer(`http://${store.endpoint}`, [
      ...LEAN_API_SERVER,
      `--encryption-provider-config=${join(directory, "encryption.yaml")}`,
      "--etcd-compaction-interval=4s",
    ]);
    await plane.startControllers(CONTROLLERS, ["--kube-api-qps=500", "--pvclaimbinder-sync-period=2s"]);

    await type("kubectl apply -f manifests/");
    await define("Widget", WIDGET);
    await define("Gadget", GADGET);
    const ownerReferences = [
      { apiVersion: "apps/v1", kind: "Deployment", name: "web", uid: (await get(WEB))!.metadata.uid },
    ];
    await plane.call("POST", `${SHOP}/configmaps`, {
      metadata: { name: "owned", ownerReferences },
      data: { a: "1\n" },
    });
    const node = await plane.call<ApiObject>("POST", "/api/v1/nodes", { metadata: { name: "first" } });
    const ofNode = [{ apiVersion: "v1", kind: "Node", name: "first", uid: node!.metadata.uid }];
    await plane.call("POST", `${SHOP}/configmaps`, { metadata: { name: "of-node", ownerReferences: ofNode } });
    await plane.call("POST", `${VAULT}/configmaps`, { metadata: { name: "large" }, data: { a: "x".repeat(300_000) } });
    for (const name of ["changed", "deleted"])
      await plane.call("POST", `${ELSEWHERE}/configmaps`, { metadata: { name } });
    await Promise.all([
      untilBound(CLAIM),
      untilBound(`${VAULT}/persistentvolumeclaims/files`),
      untilPods(4),
      untilToken(),
      until("the Job has finished", async () => (await get(FINISHED_JOB))!.status.completionTime),
    ]);
    for (const path of [...EQUAL, `${SHOP}/services/cache`, `${SHOP}/secrets/token`]) old.set(path, (await get(path))!);
  });

  after(async () => {
    await plane?.stop();
    await store?.dispose();
    rmSync(directory, { recursive: true, force: true });
  });

  it("decodes every stored object to what the API server returns", async (t) => {
    const paths = new Map<string, string>();
    const pathOfObject = async ({ apiVersion, kind, metadata: { namespace, name } }: ApiObject): Promise<string> => {
      const group = `/${apiVersion === "v1" ? "api" : "apis"}/${apiVersion}`;
      if (!paths.has(group + kind)) {
        const { resources } = (await plane.call<{ resources: { kind: string; name: string }[] }>("GET", group))!;
        for (const each of resources) if (!each.name.includes("/")) paths.set(group + each.kind, each.name);
      }
      return `${group}${namespace ? `/namespaces/${namespace}` : ""}/${paths.get(group + kind)}/${name}`;
    };
    const read = "quorate get /registry/ --prefix -w yaml --encryption-provider-config encryption.yaml";
    await repeatWhile(/has changed meanwhile/, "the controllers rest", async () => {
      const documents = parseAllDocuments((await type(read)).stdout);
      // The API server keeps its allocations and its own addresses for itself.
      const stored = documents
        .map((each): ApiObject => each.toJS())
        .filter(({ kind, metadata }) => kind !== "RangeAllocation" && (kind !== "Endpoints" || metadata.name));
      const differing: [ApiObject, ApiObject][] = [];
      for (const object of stored) {
        const served = await get(await pathOfObject(object));
        if (served?.metadata.resourceVersion !== object.metadata.resourceVersion)
          throw new Error(`the ${object.kind} ${object.metadata.name} has changed meanwhile`);
        // The API server adds these on reading.
        for (const template of object.spec?.volumeClaimTemplates ?? [])
          Object.assign(template, { apiVersion: "v1", kind: "PersistentVolumeClaim" });
        if (!isDeepStrictEqual(object, served)) differing.push([object, served]);
      }
      assert.deepEqual(
        differing.map(([object]) => object),
        differing.map(([, served]) => served),
      );
      const kinds = new Set(stored.map(({ kind }) => kind));
      assert.ok(kinds.size > 20 && kinds.has("Secret") && kinds.has("Widget"), `${[...kinds]}`);
      t.diagnostic(`${stored.length} objects of ${kinds.size} kinds`);
    });
  });

  it("refuses to put back a deleted namespace key by key, and names the command that brings it back", async () => {
    await type("kubectl delete namespace shop vault --wait=false");
    await Promise.all([untilGone(SHOP), untilGone(VAULT)]);
    const { stdout, stderr } = await type("quorate undelete /registry/ --since 1h --yes", 1);
    assert.match(stdout, /Left alone: \d+ keys of Kubernetes objects that were being deleted/);
    assert.match(stdout, /Nothing to put back/);
    const advised = /^ {2}(.* undelete \/registry\/ --since=1h --kubectl)$/m.exec(stderr)![1];
    assert.match((await type(`${advised} --dry-run`, 1)).stdout, /To bring back.*\n {2}namespaces\/shop/);
  });

  it("brings the namespace back after a compaction", async () => {
    await plane.call("DELETE", `${DEFINITIONS}/gadgets.example.com`);
    await untilGone(`${DEFINITIONS}/gadgets.example.com`);
    await plane.call("PATCH", `${ELSEWHERE}/configmaps/changed`, { data: { later: "true" } });
    await plane.call("DELETE", `${ELSEWHERE}/configmaps/deleted`);
    const { clusterIP, ports } = old.get(`${SHOP}/services/cache`)!.spec;
    const spec = { type: "NodePort", clusterIP, ports };
    await plane.call("POST", `${ELSEWHERE}/services`, { metadata: { name: "squatter" }, spec });
    elsewhere = await listElsewhere();
    await untilCompacted();

    const uncovered = await type(`${UNDELETE_SHOP} --from none`, 1);
    assert.match(uncovered.stdout, /To bring back: 0 objects.*up to revision \d+/s);
    const refused = await type(`${UNDELETE_SHOP} --yes`, 1);
    assert.match(
      refused.stdout,
      /Objects left out \(2\), because they cannot be read: .*\n {2}secrets\/shop\/password/,
    );
    assert.equal(await get(SHOP), null);

    const { stdout } = await type(`${shown("--encryption-provider-config")} --yes`);
    assert.match(stdout, /because a controller makes them again/);
    assert.match(stdout, /services\/specs\/shop\/cache: another Service has its cluster IP/);
    assert.match(stdout, /The contents of a volume cannot be brought back/);
    await Promise.all([untilBound(CLAIM), untilPods(4)]);
    assert.equal((await get(`${SHOP}/configmaps/of-node`))!.metadata.ownerReferences?.length, 1);
    assert.notEqual(await untilToken(), old.get(`${SHOP}/secrets/token`)!.data.token);
    assert.notEqual((await get(`${SHOP}/services/cache`))!.spec.clusterIP, clusterIP);
  });

  it("brings back a large object, and Secrets whose keys it lacks, with the commands that it prints", async () => {
    const undelete = UNDELETE_SHOP.replace("shop", "vault").replace("--kubectl", "-w yaml");
    const { stderr } = await type(`${undelete} --yes > vault.yaml`, 1);
    const apply = `${/kubectl apply --server-side.*/.exec(stderr)![0]} < vault.yaml`;
    await type(apply);
    assert.match((await type(`${/^ {2}(.* undelete .*)/m.exec(stderr)![1]} --yes`)).stdout, /Put back 1 key/);
    await untilBound(`${VAULT}/persistentvolumeclaims/files`);
    // Emptying the UID a second time would make the claim lose its volume.
    assert.match((await type(apply, 1)).stderr, /persistentvolumes "vault-disk": the object has been modified/);
  });

  it("applies an incomplete plan on request, and then a large object needs nothing special", async () => {
    await plane.call("DELETE", VAULT);
    await untilGone(VAULT);

    const { stdout } = await type(`${UNDELETE_SHOP.replace("shop", "vault")} --allow-incomplete --yes`);
    assert.match(stdout, /Applied (\d+) of \1 changes/);
    assert.match((await type(`${/^ {2}(.* undelete .*)/m.exec(stdout)![1]} --yes`)).stdout, /Put back 1 key/);
    await untilBound(`${VAULT}/persistentvolumeclaims/files`);
  });

  it("brings back a definition with its objects", async () => {
    assert.match((await type(`${shown("gadgets")} --yes`)).stdout, /Applied 2 of 2 changes/);
  });

  it("reverts built-in and custom objects from the backups, and a definition", async () => {
    const { header } = JSON.parse((await type("quorate get none -w json")).stdout);
    const definition = `${DEFINITIONS}/gadgets.example.com`;
    const patches = {
      [SHOP]: { metadata: { labels: { team: null } } },
      [DB]: { spec: { minReadySeconds: 5 } },
      [WIDGET]: { spec: { size: 4, on: null } },
      [`${SHOP}/secrets/password`]: { stringData: { password: "wrong" } },
      [`${SHOP}/services/web`]: { spec: { type: "ClusterIP", ports: [{ port: 81 }] } },
      [definition]: { spec: { names: { shortNames: ["g"] } } },
    };
    for (const [path, patch] of Object.entries(patches)) await plane.call("PATCH", path, patch);
    await untilCompacted();

    const revert = `${shown("revert /registry/ ").replace("14:05", header.revision)} --yes`;
    assert.match((await type(revert, 1)).stdout, /they cannot be read: .*\n {2}secrets\/shop\/password/);
    const { stdout } = await type(`${revert} --encryption-provider-config encryption.yaml`);
    assert.match(stdout, /Applied 5 of 5 changes/);

    const key = "/registry/apiextensions.k8s.io/customresourcedefinitions/gadgets.example.com";
    assert.match((await type(revert.replace("/registry/ --namespace shop", key))).stdout, /Applied 1 of 1 change/);
  });

  it("keeps all of it, unchanged, while the controllers work, and has touched nothing else", {
    timeout: 600_000,
  }, async () => {
    // The garbage collector and the namespace controller delete these only after they have seen the restored objects.
    const ownerReferences = [{ apiVersion: "apps/v1", kind: "Deployment", name: "web", uid: randomUUID() }];
    await plane.call("POST", `${SHOP}/configmaps`, { metadata: { name: "garbage", ownerReferences } });
    await plane.call("POST", NAMESPACES, { metadata: { name: "garbage" } });
    await plane.call("DELETE", `${NAMESPACES}/garbage`);
    await Promise.all([untilGone(`${SHOP}/configmaps/garbage`), untilGone(`${NAMESPACES}/garbage`)]);
    await sleep(1000 * Number(process.env.QUORATE_UNDELETE_SECONDS ?? 0));

    const essence = ({ metadata: { labels }, spec, data }: ApiObject): object => ({ labels, spec, data });
    for (const path of EQUAL)
      assert.deepEqual(essence((await get(path)) ?? assert.fail(`${path} is gone`)), essence(old.get(path)!), path);
    assert.equal((await get(SHOP))!.status.phase, "Active");
    const { metadata, status } = (await get(CLAIM))!;
    assert.equal(status.phase, "Bound");
    assert.equal((await get("/api/v1/persistentvolumes/shop-disk"))!.spec.claimRef.uid, metadata.uid);
    await untilPods(4);
    assert.deepEqual(await listElsewhere(), elsewhere);
  });

  it("lets the old manifests be applied again, also that of a Job that had finished", async () => {
    assert.equal(await get(FINISHED_JOB), null);
    await type("kubectl apply -f manifests/");
  });

  it("brings back one Deployment, and finds it without a member too", async () => {
    await plane.call("DELETE", WEB);
    await untilPods(2);
    await untilCompacted();
    await type(`${shown("deployments/shop/web")} --yes`);
    await untilPods(4);

    await plane.call("DELETE", WEB);
    await untilPods(2);
    await untilCompacted();
    const print = shown("-w yaml");
    await type(print);
    const { stdout } = await type("kubectl apply --dry-run=server -f web.yaml");
    assert.equal(stdout, "deployment.apps/web created (server dry run)\n");

    await plane.stop();
    await store.end("SIGTERM");
    const offline = await type(`${print.replace("> web.yaml", "")} --from backups --yes`, 1);
    assert.equal(offline.stdout, readFileSync(join(directory, "web.yaml"), "utf8"));
    assert.match(offline.stderr, /No member answers/);
  });
});
