import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { UNDO_MANAGER } from "./managed-fields.ts";
import { LAST_APPLIED } from "./object-fields.ts";
import { MADE_AGAIN } from "./resource-rules.ts";
import { rootOf } from "./storage-keys.ts";
import { CLAIM, DEFINITION, MARK, ownedBy, Store, VOLUME, volume } from "./testing/history.ts";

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

describe("what deployment tools remember", () => {
  const path = "configmaps/shop/a";
  const managedFields = [{ manager: "helm" }];
  const annotations = { [LAST_APPLIED]: "{}" };
  const deleted = () => new Store().put(path, {}, { managedFields, annotations }).remove(path);

  it("is part of the plan", () => {
    const { object, managers } = deleted()
      .plan()
      .steps.find((step) => step.action === "create")!;
    assert.deepEqual([object.metadata, managers], [{ name: "a", annotations }, managedFields]);
  });

  it("is restored by a rerun, but only for an object that an undo has written", () => {
    const rerun = (manager: string) =>
      deleted()
        .put(path, {}, { uid: "new", managedFields: [{ manager }] })
        .plan();
    assert.deepEqual(rerun("kubectl").actions, []);

    const [step, ...others] = rerun(UNDO_MANAGER).steps;
    assert.ok(step?.action === "finish");
    assert.deepEqual([step.managers, others], [managedFields, []]);
  });
});

describe("a deleted namespace", () => {
  const namespace = "namespaces/shop";
  const binding = "rolebindings/shop/intern";
  const secret = "secrets/shop/password";
  const deleteNamespace = (store: Store, ...paths: string[]) =>
    store.put(namespace, {}, MARK).remove(...paths, namespace);

  it("comes back without what was deleted before it, also in a rerun", () => {
    const store = new Store().put(namespace).put(binding).put(secret).remove(binding);
    const { revision } = store;
    deleteNamespace(store, secret);

    for (const plan of [store.plan("", "shop"), store.plan(), store.plan(namespace)]) {
      assert.deepEqual([plan.paths, plan.isComplete], [[namespace, secret], true]);
      assert.match(plan.why(binding), new RegExp(`deleted before namespaces/shop.*--until ${revision} `));
    }
    assert.deepEqual(store.put(namespace, {}, { uid: "new" }).plan("", "shop").paths, [secret]);
    assert.deepEqual(store.plan(binding).paths, [binding]);
  });

  it("is one installation, if it was installed and deleted twice", () => {
    const store = new Store()
      .put(namespace)
      .put(CLAIM)
      .put(secret, { data: { a: "old" } });
    const { revision } = deleteNamespace(store, CLAIM, secret);
    store.put(namespace).put(secret, { data: { a: "new" } });
    const plan = deleteNamespace(store, secret).plan("", "shop");

    assert.deepEqual([plan.paths, plan.at(secret).data], [[namespace, secret], { a: "new" }]);
    assert.equal(plan.why(CLAIM), "they belong to an earlier namespaces/shop");
    assert.match(
      plan.said,
      new RegExp(`^namespaces/shop: it was deleted more than once.*--until ${revision} [^\\n]*$`),
    );
  });

  it("is not mixed with what was made and deleted in its successor", () => {
    const store = new Store()
      .put(namespace)
      .put(CLAIM)
      .put(secret, { data: { a: "old" } });
    deleteNamespace(store, CLAIM, secret).put(namespace);
    const plan = store
      .put(secret, { data: { a: "new" } })
      .put(binding)
      .remove(secret, binding)
      .plan("", "shop");

    assert.deepEqual([plan.paths, plan.at(secret).data], [[CLAIM, secret], { a: "old" }]);
    assert.match(plan.why(binding), /after namespaces\/shop was made again/);
    assert.match(plan.said, /password: it was made and deleted again later/);
  });

  it("needs a narrower period if one of its objects was deleted again in its successor", () => {
    const planWith = (tag: Store["tag"]) => {
      const store = new Store().put(namespace).put(secret);
      const { revision } = deleteNamespace(store, secret);
      store.tag = tag;
      return { revision, ...store.put(namespace).put(secret).remove(secret).plan("", "shop") };
    };

    const { revision, isComplete, said } = planWith("inside");
    assert.equal(isComplete, false);
    assert.match(said, new RegExp(`--since ${revision + 1} for the later deletion, or --until ${revision} for`));
    assert.equal(planWith("outside").isComplete, true);
  });

  it("has a claim that was still in use, but nothing else whose deletion had begun", () => {
    const store = new Store().put(namespace).put(CLAIM).put(binding).put(CLAIM, {}, MARK).put(binding, {}, MARK);
    assert.deepEqual(deleteNamespace(store, CLAIM, binding).plan("", "shop").paths, [namespace, CLAIM]);
  });

  it("has the objects whose removal, between two backups, is noticed after its own", () => {
    const store = new Store().put(namespace).put(secret);
    store.stamp = undefined;
    assert.deepEqual(store.remove(namespace).put(namespace).remove(secret).plan("", "shop").paths, [secret]);
  });

  it("needs no history from before its deletion, unlike a prefix of several objects", () => {
    const store = new Store().put(namespace).put(secret);
    const beginning = store.revision + 1;
    deleteNamespace(store, secret);

    const plans = [store.plan("", "shop"), store.plan(secret), store.plan(), store.plan("secrets/shop/")];
    assert.deepEqual(
      plans.map((plan) => plan.firstRelevantRevision),
      [beginning, beginning, 0, 0],
    );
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

  it("may be a Node, of which only one version is read, and which does not come back", () => {
    const node = "minions/a";
    const store = new Store().put(child, {}, ownedBy(node, false, "Node")).remove(child);
    const references = () => store.plan("", "shop").at(child).metadata.ownerReferences?.length;

    store.put(node).put(node).put(node);
    assert.equal(references(), 1);
    assert.equal(store.plan().said, "");

    store.remove(node);
    assert.equal(references(), undefined);
    assert.deepEqual(store.plan().paths, [child]);

    store.put(node, {}, { uid: "new" });
    assert.equal(references(), undefined);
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
    assert.equal(plan.at(VOLUME).spec?.claimRef?.uid, "");
    const { present } = plan.steps.find((step) => step.action === "update")!;
    assert.deepEqual([present.metadata.resourceVersion, present.spec?.claimRef?.uid], ["4", CLAIM]);
    assert.equal(plan.isComplete, true);
    assert.deepEqual([plan.at(CLAIM).spec, plan.at(CLAIM).metadata.annotations], [{ volumeName: "disk" }, {}]);
  });

  it("warns of a released volume whose policy is Delete", () => {
    const plan = withDeletedClaim().put(VOLUME, volume("Delete", "Released")).plan("", "shop");
    assert.deepEqual([plan.paths, plan.isComplete], [[VOLUME, CLAIM], false]);
    assert.match(plan.said, /reclaim policy Delete, so its storage may be gone/);
  });

  it("keeps its data source only with its volume", () => {
    const spec = { volumeName: "disk", dataSource: { name: "old" }, dataSourceRef: { name: "old" } };
    const store = new Store().put(CLAIM, { spec }).remove(CLAIM);
    assert.deepEqual(store.put(VOLUME, volume("Retain", "Released")).plan().at(CLAIM).spec, spec);

    const plan = store.put(VOLUME, volume("Retain", "Bound", "other")).plan();
    assert.deepEqual(plan.at(CLAIM).spec, {});
    assert.match(plan.said, /loses its dataSource/);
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

  it("give a new default account the settings that it lacks", () => {
    const path = "serviceaccounts/shop/default";
    const settings = { imagePullSecrets: [{ name: "a" }] };
    const store = new Store().put(path, settings).remove(path).put(path);
    assert.deepEqual(store.plan().actions, [`update ${path}`]);
    assert.deepEqual(store.plan().at(path), { ...store.plan().at(path), ...settings });
    assert.deepEqual(store.put(path, { imagePullSecrets: [{ name: "b" }] }).plan().actions, []);
  });

  it("name a Secret that exists again with other data", () => {
    const path = "secrets/shop/password";
    const store = new Store().put(path, { data: { a: "old" } }).remove(path);
    assert.equal(store.put(path, { data: { a: "old" } }).plan().said, "");
    assert.match(store.put(path, { data: { a: "new" } }).plan().said, /exists again with other data/);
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

describe("what happens after a deletion has begun", () => {
  it("keeps a Job from running again if it completes, but not if it fails", () => {
    const job = "jobs/shop/migrate";
    const returnsAfter = (type: string): boolean => {
      const store = new Store().put("namespaces/shop").put(job).put("namespaces/shop", {}, MARK);
      store.put(job, { status: { conditions: [{ type, status: "True" }] } }).remove(job, "namespaces/shop");
      return store.plan().paths.includes(job);
    };
    assert.deepEqual(["Complete", "Failed"].map(returnsAfter), [false, true]);
  });

  it("is named by a resumed run, if an object was brought back and deleted again", () => {
    const binding = "rolebindings/shop/admin";
    const store = new Store().put(binding).remove(binding);
    store.tag = "outside";
    store.put(binding, {}, { uid: "new" }).remove(binding);
    assert.match(store.plan().said, /deleted again later/);
  });
});

describe("a StatefulSet and its claims", () => {
  const set = "statefulsets/shop/db";
  const claim = "persistentvolumeclaims/shop/data-db-2";
  const spec = { ordinals: { start: 1 }, replicas: 2, volumeClaimTemplates: [{ metadata: { name: "data" } }] };

  it("make a complete plan only if each deleted claim comes back too", () => {
    const store = new Store().put(set, { spec }).put(claim).remove(set);
    assert.equal(store.plan(set).isComplete, true);

    store.remove(claim);
    assert.equal(store.plan("", "shop").isComplete, true);
    assert.equal(store.plan(set).isComplete, false);
    assert.match(store.plan(set).said, /would replace persistentvolumeclaims\/shop\/data-db-2/);
  });

  it("are planned although the number of replicas is absurd", () => {
    const store = new Store().put(set, { spec: { ...spec, replicas: 2 ** 31 - 1 } }).remove(set);
    assert.deepEqual(store.plan().paths, [set]);
  });

  it("are named if a claim exists again with another volume", () => {
    const saidWith = (volumeName: string): string =>
      withDeletedClaim().put(CLAIM, { spec: { volumeName } }, { uid: "new" }).plan().said;

    assert.match(saidWith("empty"), /exists again without its volume disk/);
    assert.equal(saidWith("disk"), "");
  });
});

describe("Helm's record of a release", () => {
  for (const resource of ["secrets", "configmaps"]) {
    it(`in ${resource} makes the plan incomplete if an uninstall had begun`, () => {
      const record = `${resource}/shop/sh.helm.release.v1.web.v1`;
      const isCompleteWith = (labels: object): boolean =>
        new Store().put(record, {}, { labels }).remove(record).plan().isComplete;

      assert.equal(isCompleteWith({ owner: "helm", status: "uninstalling" }), false);
      assert.equal(isCompleteWith({ owner: "helm", status: "deployed" }), true);
      assert.equal(isCompleteWith({ status: "uninstalling" }), true);
    });

    const recordOf = (version: number | string) => `${resource}/shop/sh.helm.release.v1.web.v${version}`;
    const OF_WEB = { "meta.helm.sh/release-name": "web", "meta.helm.sh/release-namespace": "shop" };

    /** Returns a store with a deleted Deployment, and the records of the release "web" by version. */
    function storeWith(statuses: Record<number, string>, annotations: object | null = OF_WEB): Store {
      const store = new Store().put("deployments/shop/web", {}, { annotations }).remove("deployments/shop/web");
      for (const [version, status] of Object.entries(statuses)) {
        store.put(recordOf(version), {}, { labels: { owner: "helm", status } });
      }
      return store;
    }

    it(`in ${resource} makes the plan incomplete if it is the last, and says that the release is uninstalled`, () => {
      const kept = storeWith({ 9: "superseded", 10: "uninstalled" });
      const purged = storeWith({ 1: "uninstalled" }).remove(recordOf(1));
      const interrupted = storeWith({ 1: "uninstalling" });

      for (const store of [kept, purged, interrupted]) assert.equal(store.plan().isComplete, false);
      for (const store of [kept, purged, interrupted]) assert.match(store.plan().said, /told to uninstall/);
    });

    it(`in ${resource} does not count if a rollback has repaired an interrupted uninstall`, () => {
      const store = storeWith({ 1: "uninstalling", 2: "deployed" });
      const beforeDeletion = store.revision;
      store.remove(recordOf(1), recordOf(2));

      for (const plan of [store.plan(), store.revert(beforeDeletion)]) {
        assert.ok(plan.paths.includes(recordOf(1)));
        assert.equal(plan.isComplete, true, plan.said);
      }
    });

    it(`in ${resource} is held back, and the plan is incomplete, if the release was installed again`, () => {
      for (const old of [
        { 1: "superseded", 2: "superseded", 3: "uninstalling" },
        { 1: "superseded", 2: "superseded", 3: "uninstalled" },
        { 1: "superseded", 2: "superseded", 3: "deployed" },
        { 1: "deployed", 2: "failed", 3: "pending-upgrade" },
      ]) {
        const store = storeWith(old).remove(recordOf(1), recordOf(2), recordOf(3));
        store.put(
          recordOf(1),
          { data: { release: "new" } },
          { uid: "new", labels: { owner: "helm", status: "deployed" } },
        );

        const plan = store.plan();
        assert.deepEqual(plan.paths, ["deployments/shop/web"]);
        assert.match(plan.why(recordOf(3))!, /has changed since they were deleted/);
        assert.equal(plan.isComplete, false);
      }
    });

    it(`in ${resource} is held back if the release was upgraded since`, () => {
      const store = storeWith({ 1: "superseded", 2: "deployed" }).remove(recordOf(1));
      const plan = store.put(recordOf(3), {}, { labels: { owner: "helm", status: "deployed" } }).plan();

      assert.deepEqual([plan.paths, plan.isComplete], [["deployments/shop/web"], false]);
    });

    it(`in ${resource} comes back beside the other records of its installation, as after a stopped run`, () => {
      for (const statuses of [
        { 1: "superseded", 2: "deployed" },
        { 1: "failed", 2: "deployed" },
        { 1: "deployed", 2: "failed" },
        { 1: "deployed", 2: "deployed" },
        { 1: "failed", 2: "uninstalled" },
        { 2: "uninstalled", 10: "deployed" },
        { 2: "deployed", 3: "failed", 4: "deployed" },
      ]) {
        assert.ok(storeWith(statuses).remove(recordOf(2)).plan().paths.includes(recordOf(2)));
      }
    });

    it(`in ${resource} comes back above a deployed record that a stopped run has brought back`, () => {
      for (const last of ["deployed", "pending-upgrade"]) {
        const store = storeWith({ 1: "deployed", 2: "superseded", 3: last });
        store.remove(recordOf(1), recordOf(2), recordOf(3));
        store.put(recordOf(1), {}, { uid: "new", labels: { owner: "helm", status: "deployed" } });

        assert.deepEqual(store.plan().paths.toSorted(), ["deployments/shop/web", recordOf(2), recordOf(3)].toSorted());
      }
    });

    it(`in ${resource} makes a revert to a moment within an uninstall incomplete`, () => {
      const labelled = (status: string) => ({ uid: "record", labels: { owner: "helm", status } });
      const endings = [
        (store: Store) => store,
        (store: Store) => store.put(recordOf(1), {}, labelled("uninstalled")),
        (store: Store) => store.remove(recordOf(1)),
      ];

      for (const end of endings) {
        const store = new Store().put("deployments/shop/web", {}, { annotations: OF_WEB });
        const before = store.put(recordOf(1), {}, labelled("deployed")).revision;
        const within = store.put(recordOf(1), {}, labelled("uninstalling")).revision;
        end(store.remove("deployments/shop/web"));

        assert.equal(store.revert(before).isComplete, true);
        assert.equal(store.revert(within).isComplete, false);
        assert.match(store.revert(within).said, /Give an earlier --to/);
      }
    });

    it(`in ${resource} comes back without the objects, as --keep-history had left it`, () => {
      const plan = storeWith({ 1: "uninstalled" }, null).remove(recordOf(1)).plan();

      assert.ok(plan.paths.includes(recordOf(1)));
      assert.equal(plan.isComplete, true);
    });

    it(`in ${resource} does not count after a reinstall, for other objects, or outside the selection`, () => {
      assert.equal(storeWith({ 9: "uninstalled", 10: "deployed" }).plan().isComplete, true);
      assert.equal(storeWith({ 1: "uninstalled" }).plan("deployments/").isComplete, true);

      const ofOther = { ...OF_WEB, "meta.helm.sh/release-name": "other" };
      const outliving = { ...OF_WEB, "helm.sh/resource-policy": "keep" };
      for (const annotations of [ofOther, outliving, null]) {
        assert.equal(storeWith({ 1: "uninstalled" }, annotations).plan().isComplete, true);
      }
    });
  }
});
