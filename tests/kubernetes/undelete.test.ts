/**
 * Follows docs/guides/undelete-kubernetes.md under a real API server and controller manager. There are no nodes, so
 * pods stay pending. Each test continues where the previous one has ended.
 */
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, describe, it } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { parseAllDocuments } from "yaml";
import {
  type CommandResult,
  MAIN,
  NODE,
  RunningCommand,
  repeatWhile,
  ServerProcess,
  sleep,
  until,
} from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { line } from "./container.ts";
import { ControlPlane, LEAN_API_SERVER } from "./control-plane.ts";

interface ApiObject {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { name: string; namespace?: string; uid: string; resourceVersion: string; labels?: object };
  readonly spec: {
    clusterIP: string;
    ports: { nodePort: number }[];
    volumeClaimTemplates?: object[];
    claimRef: { uid: string };
  };
  readonly status: { phase: string };
  readonly data: Record<string, string>;
}

const GUIDE = readFileSync(join(import.meta.dirname, "../../docs/guides/undelete-kubernetes.md"), "utf8");
/** Returns the guide's command that contains `text`. */
const shown = (text: string): string =>
  GUIDE.match(/(?<=```sh\n).*/g)!.find((each) => each.includes(text)) ?? assert.fail(`the guide lacks ${text}`);

const CONTROLLERS = [
  ..."deployment replicaset job endpoint serviceaccount-token root-ca-cert-publisher".split(" "),
  ..."persistentvolume-binder pv-protection".split(" "),
];
const DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const NAMESPACES = "/api/v1/namespaces";
const SHOP = `${NAMESPACES}/shop`;
const VAULT = `${NAMESPACES}/vault`;
const ELSEWHERE = `${NAMESPACES}/default`;
const WEB = "/apis/apps/v1/namespaces/shop/deployments/web";
const CLAIM = `${SHOP}/persistentvolumeclaims/data-db-0`;
const WIDGET = "/apis/example.com/v1/namespaces/shop/widgets/first";
const GADGET = "/apis/example.com/v1/namespaces/default/gadgets/first";
/** The objects whose labels, spec and data must come back unchanged. */
const EQUAL = [
  SHOP,
  WEB,
  "/apis/apps/v1/namespaces/shop/statefulsets/db",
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

  /** Runs a command line as an administrator. A pipe fails if any of its commands does. */
  async function type(command: string, code = 0): Promise<CommandResult> {
    const env = {
      PATH: `${join(directory, "bin")}:${process.env.PATH}`,
      HOME: directory,
      KUBECONFIG: plane.kubeconfig,
      ETCDCTL_ENDPOINTS: store.endpoint,
      ETCDCTL_COMMAND_TIMEOUT: "30s",
    };
    const result = await new RunningCommand("bash", ["-o", "pipefail", "-c", command], { cwd: directory, env }).end();
    assert.equal(result.code, code, `${command}\n${result.stdout.slice(-3000)}${result.stderr}`);
    return result;
  }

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
    for (const name of ["bin", "manifests"]) mkdirSync(join(directory, name));
    symlinkSync(pathOf("kubectl"), join(directory, "bin/kubectl"));
    writeFileSync(join(directory, "bin/quorate"), `#!/bin/sh\nexec ${line(NODE, MAIN)} "$@"\n`, { mode: 0o755 });
    copyFileSync(join(import.meta.dirname, "undelete-objects.yaml"), join(directory, "manifests/objects.yaml"));
    const providers = [{ aescbc: { keys: [{ name: "one", secret: randomBytes(32).toString("base64") }] } }];
    const resources = [{ resources: ["secrets"], providers }];
    const encryption = { apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration", resources };
    writeFileSync(join(directory, "encryption.yaml"), JSON.stringify(encryption));

    const environment = { ETCD_BACKUP_TO: join(directory, "backups"), ETCD_BACKUP_CONTINUOUS: "1s" };
    store = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"], environment });
    plane = new ControlPlane("127.0.0.1", directory);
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
    await plane.call("POST", `${VAULT}/configmaps`, { metadata: { name: "large" }, data: { a: "x".repeat(300_000) } });
    for (const name of ["changed", "deleted"])
      await plane.call("POST", `${ELSEWHERE}/configmaps`, { metadata: { name } });
    await Promise.all([
      untilBound(CLAIM),
      untilBound(`${VAULT}/persistentvolumeclaims/files`),
      untilPods(4),
      untilToken(),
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
    assert.match(stderr, /undelete \/registry\/ --since=1h -w yaml \| kubectl apply -f -/);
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

    const uncovered = await type(`${shown("--dry-run")} --from none`, 1);
    assert.match(uncovered.stderr, /To bring back: 0 objects.*up to revision \d+/s);
    const plan = await type(shown("--dry-run"), 1);
    assert.equal(plan.stdout, "");
    assert.match(plan.stderr, /2 objects, because they cannot be read: .*\n {2}secrets\/shop\/password/);
    const { stderr } = await type(shown("--encryption-provider-config"));
    assert.match(stderr, /because a controller makes them again/);
    assert.match(stderr, /services\/specs\/shop\/cache: another Service has its cluster IP/);
    assert.match(stderr, /The contents of a volume cannot be brought back/);
    await Promise.all([untilBound(CLAIM), untilPods(4)]);
    assert.notEqual(await untilToken(), old.get(`${SHOP}/secrets/token`)!.data.token);
    assert.notEqual((await get(`${SHOP}/services/cache`))!.spec.clusterIP, clusterIP);
  });

  it("brings back a large object, and Secrets whose keys it lacks, with the commands that it prints", async () => {
    const undelete = shown("2h -w yaml | kubectl").replace("shop", "vault").replace(/\|.*/, "");
    const { stderr } = await type(`${undelete} --yes > vault.yaml`, 1);
    const apply = `${/kubectl apply --server-side.*/.exec(stderr)![0]} < vault.yaml`;
    await type(apply);
    assert.match((await type(`${/^ {2}(.* undelete .*)/m.exec(stderr)![1]} --yes`)).stdout, /Put back 1 key/);
    await untilBound(`${VAULT}/persistentvolumeclaims/files`);
    // Emptying the UID a second time would make the claim lose its volume.
    assert.match((await type(apply, 1)).stderr, /persistentvolumes "vault-disk": the object has been modified/);
  });

  it("brings back a definition, and at the second run its objects", async () => {
    assert.match((await type(shown("gadgets"), 1)).stderr, /Run the same command again/);
    await untilServed("gadgets");
    assert.equal((await type(shown("gadgets"))).stdout, "gadget.example.com/first created\n");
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

  it("lets the old manifests be applied again", async () => {
    assert.match((await type("kubectl apply --dry-run=server -f manifests/", 1)).stderr, /spec is immutable/);
    await type(`${shown("set-last-applied")} && kubectl apply -f manifests/`);
  });

  it("brings back one Deployment, and finds it without a member too", async () => {
    await plane.call("DELETE", WEB);
    await untilPods(2);
    await untilCompacted();
    const [undelete, apply] = shown("deployments/shop/web").split("|");
    const { stdout } = await type(`${undelete} | tee web.yaml | ${apply} --dry-run=server`);
    assert.equal(stdout, "deployment.apps/web created (server dry run)\n");
    await plane.stop();
    await store.end("SIGTERM");
    const offline = await type(`${undelete} --from backups --yes`, 1);
    assert.equal(offline.stdout, readFileSync(join(directory, "web.yaml"), "utf8"));
    assert.match(offline.stderr, /No member answers/);
  });
});
