import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { ApiResponse, Method } from "./api-server.ts";
import { UNDO_MANAGER } from "./managed-fields.ts";
import type { ApiObject } from "./object-fields.ts";
import type { Step } from "./plan.ts";
import { executePlan } from "./plan-execution.ts";
import { CLAIM, DEFINITION, Store } from "./testing/history.ts";

const SETTINGS = "configmaps/shop/settings";
const WEB = "deployments/shop/web";
const HELM = { manager: "helm", operation: "Apply", fieldsV1: { "f:spec": {} } };
const UNDO = { manager: UNDO_MANAGER, operation: "Update", fieldsV1: { "f:spec": {} } };
const KINDS = [
  "configmaps",
  "deployments",
  "persistentvolumeclaims",
  "resourcequotas",
  "serviceaccounts",
  "example.com/widgets",
];

interface Body {
  readonly apiVersion?: string;
  readonly metadata?: ApiObject["metadata"];
  readonly preconditions?: object;
}

/** An API server that accepts every request, except those that have a scripted response. */
class Script {
  /** Each write as its method and the URL's last segment. */
  readonly writes: string[] = [];
  readonly bodies: Body[] = [];
  readonly urls: string[] = [];
  /** Further discovery documents, by path. */
  readonly documents = new Map<string, object>();
  readonly failures: string[] = [];
  readonly droppedFields: string[] = [];
  readonly responses = new Map<string, ApiResponse[]>();
  /** What the store has now under any key. */
  stored: object | undefined;
  pauseCount = 0;
  /** The widgets are served after this many pauses. */
  discoveryPauses = 0;
  writesMax = Infinity;

  refuse(request: string, code: number, reason = "Conflict", count = 1): this {
    this.responses.set(request, Array(count).fill({ code, body: { reason, message: reason } }));
    return this;
  }

  async run({ steps }: { steps: readonly Step[] }): Promise<this> {
    const object = { ...this.stored };
    await executePlan(steps, {
      api: { request: async (method, path, body) => this.#respond(method, path, body) },
      store: { read: async () => ({ modRevision: 1, decoded: { kind: "object", object, unknownFields: [] } }) },
      pause: async () => void this.pauseCount++,
      isStopped: () => this.writes.length >= this.writesMax,
      settled: ({ place }, failure) => {
        if (failure !== null) this.failures.push(`${place.path}: ${failure}`);
      },
      dropped: (_, fields) => void this.droppedFields.push(...fields),
    });
    return this;
  }

  #respond(method: Method, path: string, body: Body | undefined): ApiResponse {
    if (path === "/apis/example.com/v1") {
      const kinds = this.pauseCount < this.discoveryPauses ? [] : KINDS;
      const resources = kinds.map((kind) => ({ kind, name: kind.split("/").at(-1) }));
      return {
        code: 200,
        body: { resources: [...resources, { kind: DEFINITION.replace(/\/[^/]*$/, ""), name: "crds" }] },
      };
    }
    if (body === undefined) return { code: 200, body: this.documents.get(path) ?? this.stored };

    const request = `${method} ${path.replace(/\?.*/, "").split("/").at(-1)}`;
    this.writes.push(request);
    this.bodies.push(body);
    this.urls.push(path);

    const metadata = { uid: "written", resourceVersion: "90", managedFields: [UNDO] };
    return this.responses.get(request)?.shift() ?? { code: 200, body: { ...body, metadata } };
  }
}

function undeleted(...paths: string[]): { steps: Step[] } {
  const store = new Store();
  for (const path of paths) store.put(path, { imagePullSecrets: [] }, { managedFields: [HELM] });
  return store.remove(...paths).plan();
}

/** Updates the Deployment, which is at revision 4, and deletes the ConfigMap, which is at 5. */
function reverted(): { steps: Step[] } {
  return new Store().put("namespaces/shop").put(WEB, { spec: 1 }).put(WEB, { spec: 2 }).put(SETTINGS).revert(3);
}

function storedWeb(fields: object, metadata: object = {}): object {
  const own = { name: "web", uid: WEB, resourceVersion: "7", ...metadata };
  return { apiVersion: "example.com/v1", kind: "deployments", metadata: own, spec: 2, ...fields };
}

describe("a creation", () => {
  it("is followed by a patch of nothing but the managers of that version", async () => {
    const { writes, bodies } = await new Script().run(undeleted(WEB));
    assert.deepEqual(writes, ["POST deployments", "PATCH web"]);
    assert.deepEqual(bodies[1], { metadata: { resourceVersion: "90", managedFields: [HELM] } });
  });

  it("patches again after a controller's write, but not another object of the same name", async () => {
    for (const [uid, patchCount] of [
      ["written", 2],
      ["other", 1],
    ] as const) {
      const script = new Script().refuse("PATCH web", 409);
      script.stored = storedWeb({}, { uid, managedFields: [UNDO] });
      await script.run(undeleted(WEB));
      assert.deepEqual([script.writes.length - 1, script.failures.length], [patchCount, 2 - patchCount]);
    }
  });

  it("leaves an object alone that was created since the plan, unless that is a plain default account", async () => {
    const account = "serviceaccounts/shop/default";
    for (const [settings, isReplaced] of [
      [{}, true],
      [{ imagePullSecrets: [] }, false],
    ] as const) {
      const script = new Script().refuse("POST serviceaccounts", 409, "AlreadyExists");
      script.stored = { metadata: { name: "default" }, ...settings };
      await script.run(undeleted(account));
      assert.equal(script.writes.includes("PUT default"), isReplaced);
    }

    const script = new Script().refuse("POST deployments", 409, "AlreadyExists");
    script.stored = storedWeb({});
    await script.run(undeleted(WEB));
    assert.deepEqual(
      [script.writes, script.failures],
      [["POST deployments"], [`${WEB}: it was created since the plan`]],
    );
  });

  it("waits until the kind of a definition in the plan is served, and for no other", async () => {
    const widget = "example.com/widgets/shop/a";
    const waiting = Object.assign(new Script(), { discoveryPauses: 3 });
    const steps = undeleted(DEFINITION, widget).steps.filter(({ place }) => place.path === widget);
    await waiting.run({ steps: [...steps, ...undeleted(DEFINITION).steps] });
    assert.deepEqual([waiting.pauseCount, waiting.failures], [3, []]);

    const failing = await Object.assign(new Script(), { discoveryPauses: 3 }).run({ steps });
    assert.match(failing.failures[0]!, /does not serve the kind/);
    assert.equal(failing.pauseCount, 0);
  });
});

describe("an update or deletion", () => {
  it("names the version that the plan has seen", async () => {
    const { writes, bodies } = await new Script().run(reverted());
    assert.deepEqual(writes, ["PUT web", "PATCH web", "DELETE settings"]);
    assert.deepEqual([bodies[0]!.metadata!.uid, bodies[0]!.metadata!.resourceVersion], [WEB, "4"]);
    assert.deepEqual(bodies[2]!.preconditions, { uid: SETTINGS, resourceVersion: "5" });
  });

  it("is repeated if only the status has changed since", async () => {
    const script = new Script().refuse("PUT web", 409);
    script.stored = storedWeb({ status: { replicas: 1 } });
    await script.run(reverted());
    assert.deepEqual([script.failures, script.bodies[1]!.metadata!.resourceVersion], [[], "7"]);
  });

  it("is given up after any other change, and then nothing is deleted", async () => {
    const changes = [{ labels: { a: "b" } }, { uid: "new" }, { deletionTimestamp: "2026" }];
    for (const stored of [storedWeb({ spec: 3 }), ...changes.map((metadata) => storedWeb({}, metadata))]) {
      const script = new Script().refuse("PUT web", 409);
      script.stored = stored;
      await script.run(reverted());
      assert.deepEqual([script.writes, script.failures], [["PUT web"], [`${WEB}: it has changed since the plan`]]);
    }
  });

  it("ends although the status keeps changing", async () => {
    const script = new Script().refuse("PUT web", 409, "Conflict", 100);
    script.stored = storedWeb({});
    assert.equal((await script.run(reverted())).failures.length, 1);
  });
});

describe("an object whose stored version is not served", () => {
  const path = "resourceclaimtemplates/shop/gpu";
  const kind = "ResourceClaimTemplate";

  function serving(group: string): Script {
    const script = new Script();
    const versions = ["v2", "v3"].map((name) => ({ groupVersion: `${group}/${name}` }));
    script.documents.set(`/apis/${group}`, { versions });
    script.documents.set(`/apis/${group}/v3`, { resources: [{ kind, name: "templates" }] });
    return script;
  }

  it("is written in a served one if it is built in, and may lose no field by that", async () => {
    const store = new Store().put(path, { apiVersion: "resource.k8s.io/v1beta2", kind }).remove(path);
    const { urls, bodies, failures } = await serving("resource.k8s.io").run(store.plan());

    assert.deepEqual([failures, bodies[0]!.apiVersion], [[], "resource.k8s.io/v3"]);
    assert.match(urls[0]!, /^\/apis\/resource.k8s.io\/v3\/namespaces\/shop\/templates\?.*fieldValidation=Strict/);
  });

  it("may lose no field either if it is a custom resource whose version the plan has changed", async () => {
    const widget = "example.com/widgets/shop/a";
    const old = { apiVersion: "example.com/v1beta1", kind };
    const store = new Store().put("namespaces/shop").put(widget, old).put(`${widget}2`, old);
    store.put(DEFINITION, { spec: { versions: [{ name: "v3", served: true }] } });
    store.put(widget, { apiVersion: "example.com/v3", kind, spec: 1 }).remove(`${widget}2`);

    const { writes, urls } = await serving("example.com").run(store.revert(4));
    const strictCount = urls.filter((url) => url.includes("fieldValidation=Strict")).length;
    assert.equal(strictCount, 2, writes.join());
  });

  it("is deleted through a served one, but not written, if it is a custom resource", async () => {
    const store = new Store().put("namespaces/shop").put(path, { apiVersion: "example.com/v1beta1", kind });
    const deleting = await serving("example.com").run(store.revert(2));
    assert.deepEqual(deleting.urls, ["/apis/example.com/v3/namespaces/shop/templates/gpu"]);

    const creating = await serving("example.com").run(store.remove(path).plan());
    assert.deepEqual(creating.writes, []);
    assert.match(creating.failures[0]!, /does not serve the kind ResourceClaimTemplate in example.com\/v1beta1/);
  });
});

describe("the execution", () => {
  it("goes on after a failure, unless workloads would start without their data", async () => {
    const plan = undeleted(CLAIM, `${CLAIM}2`, SETTINGS, WEB);
    const goingOn = await new Script().refuse("POST configmaps", 422).run(plan);
    assert.equal(goingOn.writes.at(-1), "PATCH web");

    const held = await new Script().refuse("POST persistentvolumeclaims", 422).run(plan);
    assert.equal(held.writes.at(-1), "PATCH data2");
  });

  it("goes on with the writes that follow a deletion which a failure holds back", async () => {
    const [update, deletion] = reverted().steps;
    const [creation] = undeleted(SETTINGS).steps;

    const script = await new Script().refuse("POST configmaps", 422).run({ steps: [creation!, deletion!, update!] });
    assert.deepEqual(script.writes, ["POST configmaps", "PUT web", "PATCH web"]);
  });

  it("finishes the step in flight when it is stopped", async () => {
    const script = await Object.assign(new Script(), { writesMax: 1 }).run(undeleted(SETTINGS, WEB));
    assert.deepEqual(script.writes, ["POST configmaps", "PATCH settings"]);
  });

  it("lets the API server notice a deleted quota before it writes", async () => {
    const store = new Store().put("namespaces/shop").put(SETTINGS).remove(SETTINGS).put("resourcequotas/shop/a");
    const script = await new Script().run(store.revert(3));
    assert.deepEqual([script.writes, script.pauseCount], [["DELETE a", "POST configmaps", "PATCH settings"], 1]);
  });

  it("slows down when the API server asks for it", async () => {
    const script = await new Script().refuse("POST deployments", 429, "TooManyRequests", 2).run(undeleted(WEB));
    assert.deepEqual([script.pauseCount, script.failures], [2, []]);
  });
});

describe("a write that the API server accepts with warnings", () => {
  it("is done, and reports the fields that were dropped", async () => {
    const script = new Script();
    const warnings = ['299 - "this version is deprecated"', '299 - "unknown field \\"spec.color\\""'];
    script.responses.set("POST configmaps", [{ code: 201, body: { metadata: {} }, warnings }]);

    await script.run(undeleted(SETTINGS, WEB));
    assert.deepEqual([script.droppedFields, script.failures], [["spec.color"], []]);
  });
});
