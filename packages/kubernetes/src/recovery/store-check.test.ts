import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { Decoded } from "../decoding/decode-object.ts";
import type { ApiServer } from "./api-server.ts";
import { checkStore, type Store } from "./store-check.ts";

const CLUSTER = { revision: 50, uid: "a", leaseRevision: 50, renewTime: "18:00:00.000001" };

function objectsOf({ uid, renewTime }: typeof CLUSTER) {
  return {
    namespace: { metadata: { name: "kube-system", uid, resourceVersion: "5" } },
    lease: { metadata: { name: "apiserver", uid, resourceVersion: "40" }, spec: { renewTime } },
  };
}

function apiOf(differences: Partial<typeof CLUSTER> = {}): ApiServer {
  const cluster = { ...CLUSTER, ...differences };
  const { namespace, lease } = objectsOf(cluster);
  return {
    async request(method, path) {
      assert.equal(method, "GET");
      const isLeases = path.includes("/leases");
      const metadata = { resourceVersion: `${isLeases ? cluster.leaseRevision : cluster.revision}` };
      return { code: 200, body: { metadata, items: [isLeases ? lease : namespace] } };
    },
  };
}

function storeOf(isEncrypted = false): Store {
  const { namespace, lease } = objectsOf(CLUSTER);
  return {
    revision: async () => CLUSTER.revision,
    async read(path) {
      const object = path === "namespaces/kube-system" ? namespace : lease;
      const decoded: Decoded = isEncrypted
        ? { kind: "encrypted", provider: "kms", keyName: "a", why: "" }
        : { kind: "object", object, unknownFields: [] };
      return { modRevision: Number(object.metadata.resourceVersion), decoded };
    },
  };
}

describe("the check of an API server's store", () => {
  it("accepts this store, also if its values are encrypted, or the Leases are in another", async () => {
    assert.equal((await checkStore(apiOf(), storeOf())).kind, "same");
    assert.equal((await checkStore(apiOf(), storeOf(true))).kind, "same");
    assert.equal((await checkStore(apiOf({ leaseRevision: 900, renewTime: "" }), storeOf())).kind, "same");
  });

  it("tells another cluster, and a copy even at the same revision", async () => {
    for (const other of [{ uid: "b" }, { revision: 49 }, { revision: 51 }, { renewTime: "18:00:00.000002" }]) {
      assert.equal((await checkStore(apiOf(other), storeOf())).kind, "other", JSON.stringify(other));
    }
    assert.equal((await checkStore(apiOf(), { ...storeOf(), read: async () => undefined })).kind, "other");
  });

  it("does not take a refusal for an answer", async () => {
    const refusing: ApiServer = { request: async () => ({ code: 403, body: { message: "forbidden" } }) };
    assert.deepEqual(await checkStore(refusing, storeOf()), { kind: "unknown", why: "forbidden" });
  });
});
