import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { UNDO_MANAGER } from "./managed-fields.ts";
import type { Plan } from "./plan.ts";
import { NOT_SERVED } from "./plan.ts";
import { DEPLOYMENT_REVISION } from "./resource-rules.ts";
import { MAINTAINED } from "./revert-rules.ts";
import { CLAIM, DEFINITION, MARK, ownedBy, type PlanView, Store, VOLUME, volume } from "./testing/history.ts";

const NAMESPACE = "namespaces/shop";
const SETTINGS = "configmaps/shop/settings";
const WEB = "deployments/shop/web";
const DB = "statefulsets/shop/db";

/** Plans the revert of what `change` does after `prepare`. */
function reverted(prepare: (store: Store) => unknown, change: (store: Store) => unknown, prefix?: string): PlanView {
  const store = new Store().put(NAMESPACE);
  prepare(store);
  const { revision } = store;
  change(store);
  return store.revert(revision, prefix);
}

/** Plans the revert of one object, each of whose versions is given as its fields and metadata. */
function revertedObject(path: string, then: [object, object?], now: [object, object?]): PlanView {
  return reverted(
    (store) => store.put(path, ...then),
    (store) => store.put(path, ...now),
  );
}

function nothing(): void {}

describe("the plan of a revert", () => {
  const prepare = (store: Store) => store.put(WEB, { spec: 1 }).put(`${WEB}-old`).put(SETTINGS).put("secrets/other/a");
  const change = (store: Store) => {
    store.put(WEB, { spec: 2 }).put(`${WEB}-new`).put("secrets/shop/new").remove(SETTINGS, `${WEB}-old`);
    store.remove("secrets/other/a").put("secrets/other/b").put("clusterroles/shop").put("leases/shop/a");
  };

  it("creates and updates in the order of creation, then deletes, and stays in the namespace", () => {
    assert.deepEqual(reverted(prepare, change).actions, [
      `create ${SETTINGS}`,
      `create ${WEB}-old`,
      `update ${WEB}`,
      `delete ${WEB}-new`,
      "delete secrets/shop/new",
    ]);
  });

  it("of one object has no other, even if its name begins alike", () => {
    const plan = reverted(prepare, change, WEB);
    assert.deepEqual([plan.actions, plan.at(WEB).spec], [[`update ${WEB}`], 1]);
  });

  it("is refused for a namespace that did not exist, and for a key that never did", () => {
    const store = new Store().put("namespaces/other").put(NAMESPACE).put(WEB);
    assert.match(JSON.stringify(store.revertOrRefusal(2, NAMESPACE)), /namespace shop did not exist/);
    assert.match(JSON.stringify(store.revertOrRefusal(3, `${WEB}s`)), /no such object/);
  });

  it("is incomplete if a value is encrypted, or an object is being deleted", () => {
    const encrypt = (text: string) => (store: Store) => store.write("secrets/shop/a", `k8s:enc:kms:v2:vault:${text}`);
    assert.equal(reverted(encrypt("a"), nothing).isComplete, true);

    const plans = [
      reverted(encrypt("a"), encrypt("b")),
      reverted(nothing, encrypt("b")),
      revertedObject(WEB, [{ spec: 1 }], [{ spec: 2 }, MARK]),
    ];
    for (const plan of plans) assert.deepEqual([plan.actions, plan.isComplete], [[], false]);
  });

  it("of one object is incomplete if it leaves that object out", () => {
    const secret = "secrets/shop/password";
    const prepare = (store: Store) =>
      store.put(VOLUME, volume("Retain", "Bound")).put(secret, { data: { a: "1" } }, ownedBy(WEB));
    const change = (store: Store) =>
      store
        .put(VOLUME, volume("Delete", "Bound"))
        .put(secret, { data: { a: "2" } }, ownedBy(WEB))
        .put(CLAIM);

    for (const path of [VOLUME, secret, CLAIM]) {
      const plan = reverted(prepare, change, path);
      assert.deepEqual([plan.actions, plan.isComplete], [[], false]);
    }
    assert.equal(reverted(prepare, nothing, secret).isComplete, true);
    assert.equal(reverted(prepare, change).isComplete, true);
  });

  it("of one object is complete if an earlier run has created it", () => {
    const token = (text: string) => ({ type: "kubernetes.io/service-account-token", data: { token: text } });
    const boundTo = (uid: string) => ({ spec: { claimRef: { namespace: "shop", name: "data", uid } } });
    const versions: [string, [object, object?], object][] = [
      [CLAIM, [{}, { annotations: { "pv.kubernetes.io/bound-by-controller": "yes" } }], {}],
      [VOLUME, [boundTo("old")], boundTo("new")],
      ["secrets/shop/token", [token("old")], token("new")],
    ];

    for (const [path, then, now] of versions) {
      const plan = reverted(
        (store) => store.put(path, ...then),
        (store) => store.remove(path).put(path, now, { uid: "new" }),
        path,
      );
      assert.deepEqual([plan.actions, plan.isComplete], [[], true]);
    }

    const path = "secrets/shop/token";
    const overwritten = reverted(
      (store) => store.put(path, token("old")),
      (store) => store.put(path, token("bad")),
      path,
    );
    assert.equal(overwritten.isComplete, false);
  });

  it("of a token is complete although the token was used since", () => {
    const token = { type: "kubernetes.io/service-account-token" };
    const usedOn = (day: string) => ({ labels: { "kubernetes.io/legacy-token-last-used": day } });
    for (const then of [{}, usedOn("2026-12-23")]) {
      const plan = revertedObject("secrets/shop/token", [token, then], [token, usedOn("2026-12-24")]);
      assert.deepEqual([plan.actions, plan.isComplete], [[], true]);
    }
  });

  it("finishes what a stopped run has written", () => {
    const plan = revertedObject(WEB, [{}], [{}, { managedFields: [{ manager: UNDO_MANAGER }] }]);
    assert.deepEqual(plan.actions, [`finish ${WEB}`]);
  });
});

describe("an object that exists at both moments", () => {
  it("is not written for its status, or for what Kubernetes has decided", () => {
    const rollout = (number: string) => ({ annotations: { [DEPLOYMENT_REVISION]: number } });
    const service = (ip: string) => ({ spec: { clusterIP: ip, clusterIPs: [ip] } });
    const job = (uid: string) => ({
      spec: { selector: { uid }, template: { metadata: { labels: { "controller-uid": uid } } } },
    });

    const plans = [
      revertedObject(WEB, [{ status: 1 }, rollout("1")], [{ status: 2 }, { ...rollout("3"), generation: 3 }]),
      revertedObject(WEB, [{}], [{}, rollout("1")]),
      revertedObject(SETTINGS, [{}, ownedBy(WEB, false)], [{}, { finalizers: ["a"], uid: "new" }]),
      revertedObject("services/specs/shop/web", [service("a")], [service("b")]),
      revertedObject("jobs/shop/a", [job("a")], [job("b"), { uid: "b" }]),
      revertedObject("pods/shop/a", [{ spec: {} }], [{ spec: { nodeName: "a" } }]),
    ];
    for (const plan of plans) assert.deepEqual([plan.actions, plan.isComplete], [[], true]);
  });

  it("is written if only its managers differ, unless they do in time, status or finalizers", () => {
    const helm = { manager: "helm", operation: "Apply", fieldsV1: { "f:data": { "f:a": {} } } };
    const kubectl = { ...helm, manager: "kubectl" };
    const actionsWith = (other: object, path = SETTINGS, metadata = {}): string[] => {
      const managedFields = [{ ...helm, time: "later" }, other];
      return revertedObject(path, [{}, { managedFields: [helm] }], [{}, { managedFields, ...metadata }]).actions;
    };

    assert.deepEqual(actionsWith(kubectl), [`update ${SETTINGS}`]);
    assert.deepEqual(actionsWith({ ...kubectl, subresource: "status" }), []);
    assert.deepEqual(actionsWith({ ...kubectl, fieldsV1: { "f:metadata": { "f:finalizers": { 'v:"a"': {} } } } }), []);
    assert.deepEqual(actionsWith(kubectl, CLAIM), []);
    assert.deepEqual(actionsWith(kubectl, "pods/shop/a", { uid: "new" }), []);
    assert.deepEqual(actionsWith(kubectl, SETTINGS, ownedBy(WEB)), []);
  });

  it("holds up no plan if only its managers differ, and it cannot be written", () => {
    const fields = { spec: 1, "unknown field 17": 1 };
    const managedFields = [{ manager: "kubectl", operation: "Apply", fieldsV1: { "f:spec": { "f:a": {} } } }];
    const plan = revertedObject(WEB, [fields], [fields, { managedFields }]);

    assert.deepEqual([plan.actions, plan.isComplete], [[], true]);
    assert.match(plan.why(WEB), /only their field managers differ/);
  });

  it("is not converted to a served version only for its managers", () => {
    const widget = "example.com/widgets/shop/a";
    const fields = { apiVersion: "example.com/v1beta1", spec: 1 };
    const managedFields = [{ manager: "kubectl", operation: "Apply", fieldsV1: { "f:spec": {} } }];
    const plan = reverted(
      (store) => store.put(widget, fields).put(DEFINITION, { spec: { versions: [{ name: "v1", served: true }] } }),
      (store) => store.put(widget, fields, { managedFields }),
    );

    assert.deepEqual([plan.actions, plan.isComplete], [[], true]);
    assert.match(plan.why(widget), /only their field managers differ, and their stored version is no longer served/);
  });

  it("gets its status back if that is data", () => {
    const widget = "example.com/widgets/shop/a";
    const plan = reverted(
      (store) => store.put(DEFINITION, { spec: { versions: [{ name: "v1" }] } }).put(widget, { status: 1 }),
      (store) => store.put(widget, { status: 2 }),
    );
    assert.equal(plan.at(widget).status, 1);
  });

  it("is left alone if it is a Job or Pod that was made again", () => {
    for (const path of ["jobs/shop/migrate", "pods/shop/test"]) {
      const plan = revertedObject(path, [{ spec: { image: 1 } }], [{ spec: { image: 2 } }, { uid: "new" }]);
      assert.deepEqual([plan.actions, plan.isComplete], [[], true]);
      assert.match(plan.why(path), /made again/);
    }

    const suspended = revertedObject("jobs/shop/a", [{ spec: {} }], [{ spec: { suspend: true } }]);
    assert.deepEqual(suspended.actions, ["update jobs/shop/a"]);
  });

  it("is left to its controller", () => {
    const secret = "secrets/shop/certificate";
    const plan = revertedObject(secret, [{ data: { a: "1" } }], [{ data: { a: "2" } }, ownedBy(WEB)]);
    assert.deepEqual([plan.actions, plan.why(secret)], [[], MAINTAINED]);
  });

  it("is left alone if it is a claim, or would delete claims", () => {
    assert.deepEqual(revertedObject(CLAIM, [{ spec: {} }], [{ spec: { volumeName: "disk" } }]).actions, []);

    const set = (replicas: number, whenScaled: string): [object] => [
      { spec: { replicas, persistentVolumeClaimRetentionPolicy: { whenScaled } } },
    ];
    const plan = revertedObject(DB, set(1, "Delete"), set(3, "Retain"));
    assert.deepEqual([plan.actions, plan.isComplete], [[], false]);
    assert.deepEqual(revertedObject(DB, set(1, "Retain"), set(3, "Delete")).actions, [`update ${DB}`]);
  });

  it("is left alone if it would delete the claims of Pods that are still terminating", () => {
    const set = (whenScaled: string) => ({
      spec: { replicas: 1, persistentVolumeClaimRetentionPolicy: { whenScaled } },
    });
    const planWith = (change: (store: Store) => unknown): PlanView =>
      reverted(
        (store) => store.put(DB, set("Delete")).put("pods/shop/db-0"),
        (store) => change(store.put(DB, set("Retain")).put("pods/shop/db-1", {}, MARK)),
        DB,
      );

    const plan = planWith(nothing);
    assert.deepEqual([plan.actions, plan.isComplete], [[], false]);
    assert.deepEqual(planWith((store) => store.remove("pods/shop/db-1")).actions, [`update ${DB}`]);
  });

  it("makes the plan incomplete if it gets a replica back whose deleted claim is not selected", () => {
    const claim = "persistentvolumeclaims/shop/data-db-1";
    const set = (replicas: number) => ({ spec: { replicas, volumeClaimTemplates: [{ metadata: { name: "data" } }] } });
    const prepare = (store: Store) => store.put(DB, set(2)).put(claim);
    const change = (store: Store) => store.put(DB, set(1)).remove(claim);

    const alone = reverted(prepare, change, DB);
    assert.deepEqual([alone.actions, alone.isComplete], [[`update ${DB}`], false]);

    const whole = reverted(prepare, change);
    assert.deepEqual([whole.actions, whole.isComplete], [[`create ${claim}`, `update ${DB}`], true]);
  });

  it("is left alone if other ordinals would delete claims", () => {
    const policy = { persistentVolumeClaimRetentionPolicy: { whenScaled: "Delete" } };
    const set = (start: number, replicas: number): [object] => [{ spec: { ordinals: { start }, replicas, ...policy } }];
    assert.deepEqual(revertedObject(DB, set(0, 3), set(1, 3)).actions, []);
    assert.deepEqual(revertedObject(DB, set(1, 3), set(0, 3)).actions, []);
    assert.deepEqual(revertedObject(DB, set(0, 4), set(1, 3)).actions, [`update ${DB}`]);
  });

  it("is named if it keeps an owner that it did not have", () => {
    const madeAgain = { ownerReferences: [{ kind: "Owner", name: "web", uid: "new" }] };
    assert.match(revertedObject(SETTINGS, [{}], [{}, madeAgain]).said, /keeps its new owner, the Owner web/);
    assert.equal(revertedObject(SETTINGS, [{}, ownedBy(WEB, false)], [{}, madeAgain]).said, "");
  });

  it("is named if it is a definition whose schema goes back", () => {
    const saidAfter = (spec: object): string =>
      reverted(
        (store) => store.put(DEFINITION, { spec: { versions: [{ name: "v1" }] } }),
        (store) => store.put(DEFINITION, { spec }),
        DEFINITION,
      ).said;

    assert.match(
      saidAfter({ versions: [{ name: "v1", schema: {} }] }),
      /lose any field that the earlier schema lacks$/,
    );
    assert.equal(saidAfter({ versions: [{ name: "v1" }], names: {} }), "");
  });

  it("is named if it is a claim with another volume", () => {
    const plan = revertedObject(CLAIM, [{ spec: { volumeName: "old" } }], [{ spec: { volumeName: "new" } }]);
    assert.match(plan.said, /does not get its volume old back/);
  });

  it("is missing from the plan if a client of the store has overwritten it", () => {
    for (const value of ["colour: blue", "k8s\0\n"]) {
      const plan = reverted(
        (store) => store.put(SETTINGS),
        (store) => store.write(SETTINGS, value),
      );
      assert.deepEqual([plan.actions, plan.isComplete], [[], false]);
      assert.match(plan.why(SETTINGS), /cannot be read: .*repair them/);
      assert.doesNotMatch(plan.why(SETTINGS), /quorate del/);
    }
  });

  it("is not replaced if it has fields that this release does not know", () => {
    const plan = revertedObject(WEB, [{ spec: 1 }], [{ spec: 2, "unknown field 17": 1 }]);
    assert.deepEqual([plan.actions, plan.isComplete], [[], false]);
  });
});

describe("a claim that is still being deleted, or whose namespace is,", () => {
  it("makes both commands advise the policy Retain, if its volume has Delete", () => {
    const claim = { spec: { volumeName: "disk" } };
    const cases = [
      ["Delete", CLAIM],
      ["Delete", NAMESPACE],
      ["Delete", SETTINGS],
      ["Retain", CLAIM],
    ] as const;

    for (const [policy, deleted] of cases) {
      const store = new Store().put(NAMESPACE).put(SETTINGS).put(CLAIM, claim).put(VOLUME, volume(policy, "Bound"));
      const { revision } = store;
      store.put(deleted, deleted === CLAIM ? claim : {}, { ...MARK, ...ownedBy(DB) });
      const isEndangered = policy === "Delete" && deleted !== SETTINGS;

      for (const { said } of [
        store.revert(revision),
        store.revert(revision, CLAIM),
        store.plan("", "shop"),
        store.plan(NAMESPACE),
      ])
        assert.equal(/its volume disk .* Set that policy to Retain at once/.test(said), isEndangered);
    }
  });
});

describe("an object that has vanished", () => {
  it("comes back with its namespace, and binds to its volume", () => {
    const plan = reverted(
      (store) => store.put(CLAIM, { spec: { volumeName: "disk" } }).put(VOLUME, volume("Retain", "Bound")),
      (store) => store.remove(CLAIM, NAMESPACE).put(VOLUME, volume("Retain", "Released")),
    );
    assert.deepEqual(plan.actions, [`create ${NAMESPACE}`, `update ${VOLUME}`, `create ${CLAIM}`]);
  });

  it("makes the plan incomplete if it is a claim whose volume has vanished too, until undelete has brought it back", () => {
    for (const [then, last] of [
      ["Delete", "Retain"],
      ["Retain", "Delete"],
    ] as const) {
      const store = new Store().put(NAMESPACE).put(CLAIM, { spec: { volumeName: "disk" } });
      const { revision } = store.put(VOLUME, volume(then, "Bound"));
      store.remove(CLAIM).put(VOLUME, volume(last, "Released")).remove(VOLUME);

      for (const plan of [store.revert(revision), store.revert(revision, CLAIM), store.revert(revision, VOLUME)]) {
        assert.equal(plan.isComplete, false);
        assert.match(plan.said, /persistentvolumes\/disk: .*"quorate undelete" reads the last policy/);
      }

      const undeleted = store.plan(CLAIM);
      assert.deepEqual(undeleted.paths, last === "Retain" ? [VOLUME, CLAIM] : [CLAIM]);
      for (const path of undeleted.paths) store.put(path, { spec: undeleted.at(path).spec }, { uid: "new" });
      assert.equal(store.revert(revision).isComplete, true);
    }
  });

  it("stays deleted if it may have finished, was being deleted, or has a controller", () => {
    const paths = ["jobs/shop/migrate", "pods/shop/debug", SETTINGS, "replicasets/shop/web-1"] as const;
    const plan = reverted(
      (store) => store.put(paths[0]).put(paths[1]).put(paths[2], {}, MARK).put(paths[3], {}, ownedBy(WEB)),
      (store) => store.remove(...paths),
    );
    assert.deepEqual([plan.actions, plan.isComplete], [[], true]);
    for (const path of paths) assert.notEqual(plan.why(path), "");
  });

  it("stays deleted if it is a StatefulSet that would adopt Pods and delete their claims", () => {
    const planWith = (whenScaled: string, pod: string): PlanView =>
      reverted(
        (store) => store.put(DB, { spec: { replicas: 2, persistentVolumeClaimRetentionPolicy: { whenScaled } } }),
        (store) => store.remove(DB).put(`pods/${pod}`),
        DB,
      );

    const plan = planWith("Delete", "shop/db-2");
    assert.deepEqual([plan.actions, plan.isComplete], [[], false]);

    const safe = ["shop/db-1", "shop/db-cache-2", "other/db-2"].map((pod) => planWith("Delete", pod));
    for (const { actions } of [...safe, planWith("Retain", "shop/db-2")]) assert.deepEqual(actions, [`create ${DB}`]);
  });

  it("makes the plan incomplete if it is a StatefulSet whose deleted claim is not selected", () => {
    const claim = "persistentvolumeclaims/shop/data-db-0";
    const prepare = (store: Store) =>
      store.put(DB, { spec: { volumeClaimTemplates: [{ metadata: { name: "data" } }] } }).put(claim);
    const change = (store: Store) => store.remove(DB, claim);

    const alone = reverted(prepare, change, DB);
    assert.deepEqual([alone.actions, alone.isComplete], [[`create ${DB}`], false]);
    assert.equal(reverted(prepare, change).isComplete, true);
  });

  it("waits for its definition, which brings no objects along", () => {
    const widget = "example.com/widgets/shop/a";
    const prepare = (store: Store) => store.put(DEFINITION).put(widget);
    const change = (store: Store) => store.remove(widget, DEFINITION);
    assert.match(reverted(prepare, change).why(widget), /must be back first/);
    assert.deepEqual(reverted(prepare, change, DEFINITION).actions, [`create ${DEFINITION}`]);
  });
});

describe("a custom resource that was stored in an older version", () => {
  const changed = "example.com/widgets/shop/changed";
  const deleted = "example.com/widgets/shop/deleted";
  const migrated = "example.com/widgets/shop/migrated";

  function planWith(isServed: boolean, strategy: string): PlanView {
    const versions = [
      { name: "v1beta1", served: isServed },
      { name: "v1beta2", served: true },
      { name: "v1", served: true, storage: true },
    ];
    const old = { apiVersion: "example.com/v1beta1", spec: 1 };

    return reverted(
      (store) => store.put(changed, old).put(deleted, old).put(migrated, old),
      (store) => {
        store.put(DEFINITION, { spec: { versions, conversion: { strategy } } });
        store.put(changed, { spec: 2 }).put(migrated, { spec: 1 }).remove(deleted);
      },
    );
  }

  it("is written in that version if it is served, and otherwise in the storage version", () => {
    for (const isServed of [true, false]) {
      const plan = planWith(isServed, "None");
      assert.deepEqual(plan.actions, [`create ${deleted}`, `update ${changed}`]);

      const expected = isServed ? "example.com/v1beta1" : "example.com/v1";
      for (const path of plan.paths) assert.equal(plan.at(path).apiVersion, expected);
    }
  });

  it("makes the plan incomplete if only a webhook could convert it to a served version", () => {
    const plan = planWith(false, "Webhook");
    assert.deepEqual([plan.actions, plan.isComplete], [[], false]);
    assert.deepEqual([plan.why(changed), plan.why(deleted)], [NOT_SERVED, NOT_SERVED]);
    assert.equal(planWith(true, "Webhook").isComplete, true);
  });
});

describe("a newer object", () => {
  it("is deleted with what it owns, which the plan names", () => {
    const plan = reverted(nothing, (store) => {
      store.put(WEB).put("replicasets/shop/web-1", {}, ownedBy(WEB));
      store.put("pods/shop/a", {}, ownedBy("replicasets/shop/web-1"));
      store.put("persistentvolumeclaims/shop/a-scratch", {}, ownedBy("pods/shop/a", true, "Pod"));
    });
    assert.deepEqual(plan.actions, [`delete ${WEB}`]);
    assert.match(plan.said, /takes along replicasets\/shop\/web-1, pods\/shop\/a, /);
  });

  describe("that is in the way", () => {
    const web = "services/specs/shop/web";
    const renamed = "services/specs/shop/web2";
    const onPort = (nodePort: number): object => ({ spec: { ports: [{ nodePort }] } });
    const prepare = (store: Store) => store.put(web, onPort(30080));

    it("is deleted early if it has the node port of a Service that is created or changed", () => {
      const created = reverted(prepare, (store) => {
        store.remove(web).put(renamed, onPort(30080)).put("endpointslices/shop/web2-a", {}, ownedBy(renamed));
        store.put("services/specs/shop/other", onPort(30081));
      });
      assert.deepEqual(created.actions, [`delete ${renamed}`, `create ${web}`, "delete services/specs/shop/other"]);
      assert.deepEqual(created.at(web).spec, { ports: [{ nodePort: 30080 }] });
      assert.match(
        created.said,
        /web2: it is deleted before the Services are written, because .*web needs its node port 30080/,
      );

      const changed = reverted(prepare, (store) => store.put(web, onPort(30081)).put(renamed, onPort(30080)));
      assert.deepEqual(changed.actions, [`delete ${renamed}`, `update ${web}`]);
    });

    it("keeps serving until the writes before the Services are done", () => {
      const plan = reverted(
        (store) => prepare(store).put(CLAIM),
        (store) => store.remove(web).remove(CLAIM).put(renamed, onPort(30080)),
      );
      assert.deepEqual(plan.actions, [`create ${CLAIM}`, `delete ${renamed}`, `create ${web}`]);
    });

    it("is deleted last, and keeps its port, if it owns another object or has a finalizer", () => {
      const replace = (store: Store, metadata = {}) => store.remove(web).put(renamed, onPort(30080), metadata);
      const plans = [
        reverted(prepare, (store) => replace(store).put("secrets/shop/a", {}, ownedBy(renamed))),
        reverted(prepare, (store) => replace(store, { finalizers: ["a"] })),
      ];
      for (const { actions, said } of plans) {
        assert.deepEqual(actions, [`create ${web}`, `delete ${renamed}`]);
        assert.match(said, /another Service has its node port 30080/);
      }
    });

    it("is deleted first if it is a quota or a limit range", () => {
      for (const path of ["resourcequotas/shop/a", "limitranges/shop/a"]) {
        const plan = reverted(prepare, (store) => store.remove(web).put(path).put(SETTINGS));
        assert.deepEqual(plan.actions, [`delete ${path}`, `create ${web}`, `delete ${SETTINGS}`]);
      }
    });
  });

  it("stays if it holds data, or owns data or an older object", () => {
    const widget = "example.com/widgets/shop/a";
    const plans = [
      reverted(nothing, (store) => store.put(CLAIM)),
      reverted(nothing, (store) => store.put(DEFINITION), DEFINITION),
      reverted(nothing, (store) => store.put(widget).put(DB, {}, ownedBy(widget)).put(CLAIM, {}, ownedBy(DB))),
      reverted(
        (store) => store.put(SETTINGS),
        (store) => store.put(WEB).put(SETTINGS, {}, ownedBy(WEB, false)),
        WEB,
      ),
    ];
    for (const plan of plans) assert.deepEqual(plan.actions, []);
  });

  it("stays if it is a volume's snapshot, or owns one", () => {
    const snapshot = "snapshot.storage.k8s.io/volumesnapshots/shop/before-revert";
    assert.deepEqual(reverted(nothing, (store) => store.put(snapshot)).actions, []);
    assert.deepEqual(reverted(nothing, (store) => store.put(WEB).put(snapshot, {}, ownedBy(WEB))).actions, []);
  });

  it("makes the plan incomplete if it may own an encrypted object", () => {
    const encrypt = (store: Store, text: string) => store.write("secrets/shop/a", `k8s:enc:kms:v2:vault:${text}`);
    const planWith = (text: string): PlanView =>
      reverted(
        (store) => encrypt(store, "old"),
        (store) => encrypt(store.put(WEB), text),
        WEB,
      );

    assert.equal(planWith("old").isComplete, true);
    assert.equal(planWith("new").isComplete, false);
    assert.match(planWith("new").said, /may take along secrets\/shop\/a/);
  });

  it("is noticed if it has gained data since the plan was shown", () => {
    const store = new Store().put(NAMESPACE).put(DB).put(WEB);
    const shown = store.revert(2);

    store.put("replicasets/shop/web-1", {}, ownedBy(WEB)).put(CLAIM, {}, ownedBy(DB));
    assert.deepEqual((store.revertOrRefusal(2, NAMESPACE) as Plan).differencesFrom(shown), [DB]);
  });

  it("stays if a controller makes it without a reference", () => {
    const plan = reverted(
      (store) => store.put("services/specs/shop/web", { spec: { selector: {} } }),
      (store) =>
        store
          .put("services/endpoints/shop/web")
          .put("configmaps/shop/kube-root-ca.crt")
          .put("serviceaccounts/shop/default"),
    );
    assert.deepEqual(plan.actions, []);
  });
});
