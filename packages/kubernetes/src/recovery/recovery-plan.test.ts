import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { decodeObject } from "../decoding/decode-object.ts";
import type { Version } from "./deletion-history.ts";
import { planRecovery, Selection } from "./recovery-plan.ts";
import { MADE_AGAIN } from "./resource-rules.ts";
import { placeOf, rootOf } from "./storage-keys.ts";

const MARK = { deletionTimestamp: "2026-12-24T18:00:00Z" };
const CLAIM = "persistentvolumeclaims/shop/data";
const VOLUME = "persistentvolumes/disk";
const DEFINITION = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";

/** A store's history. An object's UID is its path, unless another is given. */
class Store {
  tag: Version["tag"] = "inside";
  stamp: Version["stamp"] = { timeMs: 1 };
  decodedCount = 0;
  readonly #versions: Version[] = [];

  put(path: string, fields: object = {}, metadata: object = {}): this {
    const { resource, name } = placeOf(path);
    const object = {
      apiVersion: "example.com/v1",
      kind: resource,
      metadata: { name, uid: path, ...metadata },
      ...fields,
    };
    return this.write(path, JSON.stringify(object));
  }

  remove(...paths: string[]): this {
    for (const path of paths) this.write(path, "");
    return this;
  }

  write(path: string, text: string): this {
    const [key, value] = [Buffer.from(`/registry/${path}`), Buffer.from(text)];
    const modRevision = this.#versions.length + 2;
    const { tag, stamp } = this;
    this.#versions.push({ key, value, modRevision, createRevision: text === "" ? 0 : 2, tag, stamp });
    return this;
  }

  plan(prefix = "", namespace = "") {
    const selection = new Selection("/registry/", `/registry/${prefix}`, namespace);
    const versions = this.#versions.filter(({ key }) => selection.needs(`${key}`));
    versions.sort((a, b) => Buffer.compare(a.key, b.key));
    const plan = planRecovery(selection, versions, (key, value, revision) => {
      this.decodedCount++;
      return decodeObject(key, value, revision);
    });
    return {
      ...plan,
      paths: plan.objects.map(({ place }) => place.path),
      at: (path: string) => plan.objects.find(({ place }) => place.path === path)!.object,
      why: (path: string) => [...plan.leftOut].find(([, paths]) => paths.includes(path))?.[0] ?? "",
      said: plan.notes.map((note) => note.join(": ")).join("\n"),
    };
  }
}

function ownedBy(path: string, controller = true, kind = "Owner"): { ownerReferences: object[] } {
  return { ownerReferences: [{ kind, name: placeOf(path).name, uid: path, controller }] };
}

function volume(policy: string, phase: string, claimName = "data"): object {
  const claimRef = { namespace: "shop", name: claimName, uid: `persistentvolumeclaims/shop/${claimName}` };
  return { spec: { claimRef, persistentVolumeReclaimPolicy: policy }, status: { phase } };
}

function withDeletedClaim(): Store {
  const annotations = { "pv.kubernetes.io/bind-completed": "yes" };
  return new Store().put(CLAIM, { spec: { volumeName: "disk" } }, { annotations }).remove(CLAIM);
}

describe("the version that comes back", () => {
  const child = "example.com/widgets/shop/a";
  for (const larger of ["namespaces/shop", DEFINITION, "deployments/shop/web"]) {
    it(`is the last before the deletion of ${larger} began`, () => {
      const owned = ownedBy("deployments/shop/web", false);
      const store = new Store().put(larger).put(child, { spec: 1 }, owned).put(child, { spec: 2 }, owned);
      store.put(larger, {}, MARK).put(child, { spec: 3 }, owned).put(child, { spec: 4 }, MARK).remove(child, larger);
      assert.equal(store.plan().at(child).spec, 2);
      assert.equal(store.put(larger, {}, { uid: "new" }).plan().at(child).spec, 2);
    });
  }

  it("does not depend on an earlier deletion of its namespace", () => {
    const store = new Store().put("namespaces/shop").remove("namespaces/shop").put("namespaces/shop");
    store.put(child, { spec: 1 }).put(child, { spec: 2 }).remove(child);
    assert.equal(store.plan().at(child).spec, 2);
  });

  it("is the first of an object that was created while its namespace was being deleted", () => {
    const store = new Store().put("namespaces/shop").put(child, { spec: 0 }).remove(child);
    store.put("namespaces/shop", {}, MARK).put(child, { spec: 1 }).put(child, { spec: 2 });
    assert.equal(store.remove(child, "namespaces/shop").plan().at(child).spec, 1);
  });

  it("is that of the last deletion in the period", () => {
    const store = new Store().put(child, { spec: 1 }).remove(child).put(child, { spec: 2 }).remove(child);
    store.tag = "outside";
    const plan = store.put(child, { spec: 3 }).remove(child).plan();
    assert.equal(plan.at(child).spec, 2);
    assert.match(plan.said, /deleted more than once/);
  });

  it("is intact although the last value was put back and deleted again", () => {
    const store = new Store().put(child, { spec: 1 }).put(child, { spec: 2 }, MARK).remove(child);
    assert.equal(store.put(child, { spec: 2 }, MARK).remove(child).plan().at(child).spec, 1);
  });

  it("is reported if the history does not reach back to it", () => {
    const plan = new Store().put("namespaces/shop", {}, MARK).remove("namespaces/shop").plan();
    assert.deepEqual(plan.at("namespaces/shop").metadata, { name: "shop" });
    assert.match(plan.said, /earlier --since/);
    assert.equal(plan.isComplete, false);
  });

  it("keeps its finalizers, and a status that is not a subresource", () => {
    const metadata = { finalizers: ["a"], generation: 4, managedFields: [], creationTimestamp: "2026" };
    for (const subresources of [{}, { status: {} }]) {
      const store = new Store().put(DEFINITION, { spec: { versions: [{ name: "v1", subresources }] } });
      const object = store.put(child, { status: 1 }, metadata).remove(child).plan().at(child);
      assert.deepEqual(object.metadata, { name: "a", finalizers: ["a"] });
      assert.equal("status" in object, !("status" in subresources));
    }
  });
});

describe("the selection", () => {
  const paths = ["resourcequotas/shop/a", "statefulsets/shop/a", "secrets/shop/a", "serviceaccounts/shop/a", CLAIM];
  const others = ["namespaces/shop2", "secrets/shop2/a", "clusterroles/shop", "events/shop/a", "minions/a"];
  const store = new Store();
  for (const path of ["namespaces/shop", ...paths, ...others]) store.put(path);
  store.remove(...paths, "namespaces/shop", ...others);

  it("has a namespace with its objects, in the order of creation", () => {
    assert.deepEqual(store.plan("", "shop").paths, ["namespaces/shop", ...paths.toReversed()]);
    assert.deepEqual(store.plan("namespaces/shop2").paths, ["namespaces/shop2", "secrets/shop2/a"]);
  });

  it("has only whole names", () => {
    assert.deepEqual(store.plan("namespaces/shop").paths, store.plan("", "shop").paths);
    assert.deepEqual([...store.plan("secrets/shop").leftOut.values()], [["secrets/shop/a"]]);
  });

  it("has what a namespace owns outside of it", () => {
    const [namespace, binding] = ["namespaces/shop", "clusterrolebindings/a"];
    const owning = new Store().put(namespace).put(binding, {}, ownedBy(namespace, false));
    assert.deepEqual(owning.remove(namespace, binding).plan("", "shop").paths, [namespace, binding]);
  });

  it("has records of the running cluster only if the prefix names them", () => {
    assert.deepEqual(
      store.plan().paths.filter((path) => /^(events|minions)/.test(path)),
      [],
    );
    assert.deepEqual(store.plan("minions/").paths, ["minions/a"]);
  });

  it("has all objects of a namespace whose deletion only ended in the period", () => {
    const stuck = new Store();
    stuck.tag = "outside";
    stuck.put("namespaces/shop").put("secrets/shop/a").put("secrets/shop/b").remove("secrets/shop/b");
    stuck.put("namespaces/shop", {}, MARK).remove("secrets/shop/a").tag = "inside";
    assert.deepEqual(stuck.remove("namespaces/shop").plan().paths, ["namespaces/shop", "secrets/shop/a"]);
  });

  it("reports an object whose namespace stays deleted", () => {
    const plan = store.plan("secrets/shop/");
    assert.deepEqual([plan.why("secrets/shop/a"), plan.isComplete], ["namespaces/shop must be back first", false]);
  });

  it("reports a namespace that is still being deleted, and leaves out its objects", () => {
    const stuck = new Store().put("namespaces/shop").put("secrets/shop/a").put("namespaces/shop", {}, MARK);
    const plan = stuck.remove("secrets/shop/a").plan("", "shop");
    assert.deepEqual(
      [plan.paths, plan.why("namespaces/shop"), plan.isComplete],
      [[], "they are still being deleted", false],
    );
  });

  it("reports encrypted values, unless they exist again", () => {
    const secret = new Store().write("secrets/shop/a", "k8s:enc:kms:v2:vault:data").remove("secrets/shop/a");
    assert.deepEqual([secret.plan().encrypted.length, secret.plan().isComplete], [1, false]);
    assert.equal(secret.write("secrets/shop/a", "k8s:enc:kms:v2:vault:data").plan().isComplete, true);
  });

  it("decodes one version of a key that only changes", () => {
    const busy = new Store();
    for (let i = 0; i < 100; i++) busy.put("configmaps/shop/a").put("leases/shop/a").put("pods/other/a");
    busy.plan("", "shop");
    assert.equal(busy.decodedCount, 1);
  });

  it("finds the API server's prefix", () => {
    const prefixes = ["/registry", "/registry/pods/registry/a", "/a/registry/pods", "/kubernetes.io/pods", "/", "app/"];
    assert.deepEqual(prefixes.map(rootOf), ["/registry/", "/registry/", "/a/registry/", "/kubernetes.io/", null, null]);
  });
});

describe("owners", () => {
  const [owner, child] = ["deployments/shop/web", "configmaps/shop/a"];

  it("keep their reference only while they exist with that UID", () => {
    const store = new Store().put(owner).put(child, {}, ownedBy(owner, false)).remove(child);
    assert.equal(store.plan().at(child).metadata.ownerReferences?.length, 1);
    assert.deepEqual(store.remove(owner).plan().at(child).metadata, { name: "a" });
    assert.deepEqual(store.put(owner, {}, { uid: "new" }).plan().at(child).metadata, { name: "a" });
  });

  it("make again what they control, but for claims and Secrets", () => {
    const paths = [child, CLAIM, "secrets/shop/a"];
    const store = new Store().put(owner).put(`${CLAIM}-ephemeral`, {}, ownedBy("pods/shop/a", true, "Pod"));
    for (const path of paths) store.put(path, {}, ownedBy(owner));
    store.remove(owner, ...paths, `${CLAIM}-ephemeral`);
    assert.deepEqual(store.plan().paths, [CLAIM, "secrets/shop/a", owner]);
    assert.equal(store.plan().why(child), MADE_AGAIN);
    assert.match(store.plan("configmaps/").why(child), /controller is deleted too/);
  });

  it("may form a cycle", () => {
    const store = new Store().put(owner, {}, ownedBy(child, false)).put(child, {}, ownedBy(owner, false));
    assert.deepEqual(store.remove(owner, child).plan().paths, [child, owner]);
  });
});

describe("a claim", () => {
  it("binds to its released volume, which must not have changed meanwhile", () => {
    const plan = withDeletedClaim().put(VOLUME, volume("Retain", "Released")).plan("", "shop");
    assert.deepEqual(plan.paths, [VOLUME, CLAIM]);
    assert.deepEqual([plan.at(VOLUME).spec?.claimRef?.uid, plan.at(VOLUME).metadata.resourceVersion], ["", "4"]);
    assert.deepEqual([plan.at(CLAIM).spec, plan.at(CLAIM).metadata.annotations], [{ volumeName: "disk" }, {}]);
  });

  it("that is back already still gets its volume, unless it is bound", () => {
    const store = withDeletedClaim().put(VOLUME, volume("Retain", "Released"));
    assert.deepEqual(store.put(CLAIM, { spec: { volumeName: "disk" } }, { uid: "new" }).plan().paths, [VOLUME]);
    assert.deepEqual(store.put(CLAIM, { spec: { volumeName: "disk" } }).plan().paths, []);
  });

  it("brings back a deleted volume whose storage was not reclaimed", () => {
    for (const last of [volume("Retain", "Released"), volume("Delete", "Bound")]) {
      const store = withDeletedClaim()
        .put(VOLUME, last)
        .put(`${VOLUME}2`, volume("Retain", "Released", "other"));
      const plan = store.remove(VOLUME, `${VOLUME}2`).plan("", "shop");
      assert.deepEqual(plan.paths, [VOLUME, CLAIM]);
      assert.deepEqual([plan.at(VOLUME).spec?.claimRef?.uid, plan.at(CLAIM).spec?.volumeName], ["", "disk"]);
    }
  });

  it("waits for a retained volume that is still being deleted, or was deleted after the period", () => {
    const [terminating, late] = [withDeletedClaim(), withDeletedClaim()];
    terminating.put(VOLUME, volume("Retain", "Bound")).put(VOLUME, volume("Retain", "Released"), MARK);
    late.put(VOLUME, volume("Retain", "Released")).tag = "outside";
    for (const plan of [terminating.plan("", "shop"), late.remove(VOLUME).plan("", "shop")])
      assert.deepEqual([plan.paths, plan.at(CLAIM).spec, plan.isComplete], [[CLAIM], { volumeName: "disk" }, false]);
  });

  it("that is being deleted does not get back a volume that was rescued with the policy Retain", () => {
    const store = new Store().put(VOLUME, volume("Delete", "Bound")).put(CLAIM).put(CLAIM, {}, MARK);
    store.put(VOLUME, volume("Delete", "Bound"), MARK).put(VOLUME, volume("Retain", "Bound"), MARK);
    const { spec } = store.remove(VOLUME).plan(VOLUME).at(VOLUME);
    assert.deepEqual([spec?.persistentVolumeReclaimPolicy, spec?.claimRef?.uid], ["Retain", ""]);
  });

  it("asks for a new volume if its own had the policy Delete, and vanished between two backups", () => {
    const store = withDeletedClaim().put(VOLUME, volume("Delete", "Bound"));
    store.stamp = undefined;
    const plan = store.remove(VOLUME).plan("", "shop");
    assert.deepEqual([plan.paths, plan.at(CLAIM).spec], [[CLAIM], {}]);
    assert.match(plan.why(VOLUME), /probably deleted their storage/);
  });

  it("comes back after a StatefulSet has deleted it with its Pod", () => {
    const path = `${CLAIM}-db-0`;
    const store = new Store().put(path, {}, ownedBy("pods/shop/db-0", true, "Pod")).remove(path);
    assert.deepEqual(store.plan(path).at(path).metadata, { name: "data-db-0" });
  });

  it("asks for a new volume if its own was reclaimed, or has another claim", () => {
    const reclaimed = withDeletedClaim().put(VOLUME, volume("Delete", "Released")).remove(VOLUME);
    for (const plan of [
      reclaimed.plan(),
      withDeletedClaim()
        .put(VOLUME, volume("Retain", "Bound", "other"))
        .plan(),
    ]) {
      assert.deepEqual([plan.paths, plan.at(CLAIM).spec], [[CLAIM], {}]);
      assert.match(plan.said, /a new, empty one/);
    }
  });
});

describe("the rules for kinds", () => {
  const planOf = (path: string, fields: object, store = new Store()) => store.put(path, fields).remove(path).plan();

  it("keep the addresses of a Service that no other has", () => {
    const spec = { clusterIP: "a", clusterIPs: ["a"], ports: [{ nodePort: 1 }, { nodePort: 1 }, { nodePort: 2 }] };
    const path = "services/specs/shop/web";
    assert.deepEqual(planOf(path, { spec }).at(path).spec, spec);
    const other = { spec: { clusterIPs: ["a"], healthCheckNodePort: 2 } };
    const taken = planOf(path, { spec }, new Store().put("services/specs/other/a", other));
    assert.deepEqual(taken.at(path).spec, { ports: [{ nodePort: 1 }, { nodePort: 1 }, {}] });
    const headless = { spec: { clusterIP: "None", clusterIPs: ["None"] } };
    assert.deepEqual(planOf(path, headless, new Store().put(`${path}2`, headless)).at(path).spec, headless.spec);
  });

  it("bring back only hand-written Endpoints", () => {
    const paths = (spec: object) =>
      planOf("services/endpoints/shop/a", {}, new Store().put("services/specs/shop/a", { spec })).paths;
    assert.deepEqual([paths({ selector: { a: "b" } }), paths({})], [[], ["services/endpoints/shop/a"]]);
  });

  it("bring back the default account only if it has settings", () => {
    assert.equal(planOf("serviceaccounts/shop/default", {}).paths.length, 0);
    assert.equal(planOf("serviceaccounts/shop/default", { imagePullSecrets: [{ name: "a" }] }).paths.length, 1);
  });

  it("report the settings that a new default account lacks", () => {
    const [path, settings] = ["serviceaccounts/shop/default", { imagePullSecrets: [{ name: "a" }] }];
    const store = new Store().put(path, settings).remove(path).put(path);
    assert.match(store.plan().said, /lacks its old settings/);
    assert.deepEqual([store.plan().isComplete, store.put(path, settings).plan().isComplete], [false, true]);
  });

  it("run nothing again that had finished", () => {
    assert.deepEqual(planOf("pods/shop/a", { status: { phase: "Succeeded" } }).paths, []);
    assert.deepEqual(
      planOf("jobs/shop/a", { status: { conditions: [{ type: "Complete", status: "True" }] } }).paths,
      [],
    );
  });

  it("keep a Job's manual selector, and schedule a Pod again", () => {
    const spec = { manualSelector: true, selector: {} };
    assert.deepEqual(planOf("jobs/shop/a", { spec }).at("jobs/shop/a").spec, spec);
    assert.deepEqual(planOf("pods/shop/a", { spec: { nodeName: "a" } }).at("pods/shop/a").spec, {});
  });
});

describe("one selected object", () => {
  it("brings along the claims and Secrets that it owned, also through other objects", () => {
    const [widget, set, secret] = ["example.com/widgets/shop/a", "statefulsets/shop/db", "secrets/shop/password"];
    const store = new Store().put(DEFINITION).put(widget).put(set, {}, ownedBy(widget)).put("secrets/shop/other");
    store.put(secret, {}, ownedBy(widget)).put(CLAIM, {}, ownedBy(set));
    store.put(DEFINITION, {}, MARK).remove(widget, DEFINITION, set, secret, CLAIM, "secrets/shop/other");
    assert.deepEqual(store.plan(DEFINITION).paths, [DEFINITION, CLAIM, secret, widget]);
    assert.deepEqual(store.plan(set).paths, [CLAIM]);
  });

  it("leaves what was deleted before it, and a later object of the same name", () => {
    const [widget, revoked, secret] = ["example.com/widgets/shop/a", "secrets/shop/revoked", "secrets/shop/password"];
    const store = new Store().put(widget).put(revoked, {}, ownedBy(widget)).put(secret, {}, ownedBy(widget));
    store.remove(revoked, widget, secret).put(secret, {}, { uid: "new" }).remove(secret);
    assert.deepEqual(store.plan(widget).paths, [widget]);
  });

  it("brings along the Endpoints of a Service without a selector", () => {
    const [service, endpoints] = ["services/specs/shop/ext", "services/endpoints/shop/ext"];
    const store = new Store().put(service, { spec: {} }).put(endpoints).remove(endpoints, service);
    assert.deepEqual(store.plan(service).paths, [service, endpoints]);
    assert.equal(store.plan(endpoints).why(endpoints), "their Service is deleted");
    const owner = "example.com/widgets/shop/a";
    const owned = new Store().put(owner).put(service, { spec: {} }, ownedBy(owner, false)).put(endpoints);
    assert.deepEqual(owned.remove(owner, service, endpoints).plan(owner).paths, [service, endpoints, owner]);
  });
});
