/**
 * Makes sure that an API server uses this store, before a plan from the one is applied to the other. It writes nothing.
 *
 * A list's resource version is a revision of the API server's store. It must lie between the revisions that this store
 * has before and after the request, and at that revision this store must have the listed objects. The namespace
 * kube-system tells clusters apart. A copy of a cluster has the same one, and may even be at the same revision, but its
 * Leases were renewed at other microseconds.
 */
import type { Decoded } from "../decoding/decode-object.ts";
import { fieldOf } from "../decoding/values.ts";
import { type ApiServer, isSuccess, messageOf } from "./api-server.ts";
import { type ApiObject, objectOf } from "./object-fields.ts";

export interface Store {
  /** Resolves with the current revision, by a linearizable read. */
  revision(): Promise<number>;
  /** Resolves with the version of the key at `path` under the API server's prefix. A `revision` of 0 means now. */
  read(
    path: string,
    revision: number,
  ): Promise<{ readonly modRevision: number; readonly decoded: Decoded } | undefined>;
}

/** Each `why` is a clause about the API server. */
export type StoreVerdict = { readonly kind: "same" } | { readonly kind: "other" | "unknown"; readonly why: string };

interface Listing {
  readonly revision: number;
  /** True if this store had that revision during the request. */
  readonly isCurrent: boolean;
  readonly objects: readonly ApiObject[];
}

const SYSTEM_NAMESPACE = "/api/v1/namespaces?fieldSelector=metadata.name%3Dkube-system";
const SYSTEM_LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases?limit=20";

/** Rejects like `api` and `store`. */
export async function checkStore(api: ApiServer, store: Store): Promise<StoreVerdict> {
  const namespaces = await list(SYSTEM_NAMESPACE, api, store);
  if (typeof namespaces === "string") return { kind: "unknown", why: namespaces };
  if (namespaces.objects.length === 0) return { kind: "unknown", why: "it has no namespace kube-system" };
  if (!namespaces.isCurrent) {
    return {
      kind: "other",
      why: `its store is at revision ${namespaces.revision}, and this one at ${await store.revision()}`,
    };
  }

  const hasSameNamespace = await isStored(namespaces, "namespaces/", store);
  if (!hasSameNamespace) return { kind: "other", why: "its namespace kube-system is not the stored one" };

  const leases = await list(SYSTEM_LEASES, api, store);
  if (typeof leases === "string") return { kind: "unknown", why: leases };

  // With --etcd-servers-overrides, a large cluster keeps its Leases in a store of their own.
  const hasOtherLeases = leases.isCurrent && !(await isStored(leases, "leases/kube-system/", store));
  return hasOtherLeases ? { kind: "other", why: "its Leases are not the stored ones, as in a copy" } : { kind: "same" };
}

/** Resolves with the API server's message if it refuses. */
async function list(path: string, api: ApiServer, store: Store): Promise<Listing | string> {
  const earliest = await store.revision();
  const response = await api.request("GET", path);
  const latest = await store.revision();
  if (!isSuccess(response)) return messageOf(response);

  const revision = Number(fieldOf(fieldOf(response.body, "metadata"), "resourceVersion"));
  const items = fieldOf(response.body, "items");
  if (!Array.isArray(items) || !(revision > 0)) return "its response is no list of objects";

  return { revision, isCurrent: earliest <= revision && revision <= latest, objects: items };
}

async function isStored({ revision, objects }: Listing, directory: string, store: Store): Promise<boolean> {
  for (const { metadata, spec } of objects) {
    const stored = await store.read(directory + metadata.name, revision);
    if (stored === undefined || `${stored.modRevision}` !== metadata.resourceVersion) return false;
    if (stored.decoded.kind === "encrypted") continue;

    const object = objectOf(stored.decoded);
    const isSame = object?.metadata.uid === metadata.uid && object?.spec?.renewTime === spec?.renewTime;
    if (!isSame) return false;
  }
  return true;
}
