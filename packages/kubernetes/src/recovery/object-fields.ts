/** The few fields of decoded objects that a recovery reads or changes. All other fields pass through untouched. */
import type { Decoded } from "../decoding/decode-object.ts";
import type { ManagedFields } from "./managed-fields.ts";

export interface OwnerReference {
  readonly kind: string;
  readonly name: string;
  readonly uid: string;
  readonly controller?: boolean;
}

export interface Metadata {
  name?: string;
  namespace?: string;
  uid?: string;
  resourceVersion?: string;
  deletionTimestamp?: string;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
  ownerReferences?: OwnerReference[];
  finalizers?: string[];
  managedFields?: readonly ManagedFields[];
}

export interface Spec {
  volumeName?: string;
  claimRef?: { namespace: string; name: string; uid?: string; resourceVersion?: string };
  persistentVolumeReclaimPolicy?: string;
  dataSource?: object;
  dataSourceRef?: object;
  replicas?: number;
  ordinals?: { start?: number };
  persistentVolumeClaimRetentionPolicy?: { whenScaled?: string };
  volumeClaimTemplates?: { metadata?: Metadata }[];
  renewTime?: string;
  clusterIPs?: string[];
  ports?: { nodePort?: number }[];
  healthCheckNodePort?: number;
  selector?: object;
  manualSelector?: boolean;
  template?: { metadata?: Metadata };
  parentRef?: { namespace?: string; name: string };
  versions?: { name: string; served?: boolean; storage?: boolean; subresources?: { status?: object } }[];
  conversion?: { strategy?: string };
}

export interface ApiObject {
  apiVersion: string;
  kind: string;
  metadata: Metadata;
  spec?: Spec;
  status?: { phase?: string; conditions?: { type: string; status: string }[] };
  type?: string;
  data?: Record<string, string>;
}

export const LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration";

const SET_BY_SERVER = [
  "uid",
  "resourceVersion",
  "generation",
  "selfLink",
  "managedFields",
  "creationTimestamp",
  "deletionTimestamp",
  "deletionGracePeriodSeconds",
];

/** Returns the object, as far as its kind is known, or undefined if the value has no readable metadata. */
export function objectOf(decoded: Decoded): ApiObject | undefined {
  if (decoded.kind !== "object" && decoded.kind !== "unknown") return undefined;

  const object = decoded.kind === "object" ? decoded.object : decoded.partial;
  const hasMetadata = typeof object?.metadata === "object" && object.metadata !== null;
  return hasMetadata ? (object as unknown as ApiObject) : undefined;
}

/**
 * Returns a copy without what the API server sets. `definition` is that of a custom resource, whose copy is in a served
 * version if it can be.
 */
export function contentOf(stored: ApiObject, definition: ApiObject | undefined): ApiObject {
  const object = structuredClone(stored);
  remove(object.metadata, ...SET_BY_SERVER);
  object.apiVersion = servedVersionOf(stored, definition) ?? stored.apiVersion;

  // Without the status subresource, the status of a custom resource is data like any other.
  const version = definition?.spec?.versions?.find(({ name }) => object.apiVersion.endsWith(`/${name}`));
  const isStatusData = version !== undefined && version.subresources?.status === undefined;
  if (!isStatusData) remove(object, "status");

  return object;
}

/**
 * Returns the API version in which a custom resource can be written as it is stored, or null if there is none. Without
 * a webhook, the API server converts an object by changing only its `apiVersion`.
 */
export function servedVersionOf({ apiVersion }: ApiObject, definition: ApiObject | undefined): string | null {
  const versions = definition?.spec?.versions;
  if (versions === undefined) return apiVersion;

  const [group, storedName] = apiVersion.split("/");
  const served = versions.filter((version) => version.served !== false);
  if (served.some(({ name }) => name === storedName)) return apiVersion;
  if (definition?.spec?.conversion?.strategy === "Webhook") return null;

  const substitute = served.find(({ storage }) => storage) ?? served[0];
  return substitute === undefined ? null : `${group}/${substitute.name}`;
}

export function isBeingDeleted(object: ApiObject | undefined): boolean {
  return typeof object?.metadata.deletionTimestamp === "string";
}

export function controllerOf(metadata: Metadata | undefined): OwnerReference | undefined {
  return metadata?.ownerReferences?.find((owner) => owner.controller === true);
}

/** What a Pod owns is ephemeral, except a StatefulSet's claim under `whenScaled: Delete`, which is named after it. */
export function isEphemeral({ metadata }: ApiObject): boolean {
  const controller = controllerOf(metadata);
  return controller?.kind === "Pod" && !metadata.name?.endsWith(`-${controller.name}`);
}

export function remove(from: object | undefined, ...names: readonly string[]): void {
  for (const name of names) Reflect.deleteProperty(from ?? {}, name);
}
