/** The few fields of decoded objects that a recovery reads or changes. All other fields pass through untouched. */
import type { Decoded } from "../decoding/decode-object.ts";

export interface OwnerReference {
  readonly kind: string;
  readonly name: string;
  readonly uid: string;
  readonly controller?: boolean;
}

export interface Metadata {
  name?: string;
  uid?: string;
  resourceVersion?: string;
  deletionTimestamp?: string;
  labels?: Record<string, string>;
  annotations?: Record<string, string>;
  ownerReferences?: OwnerReference[];
}

export interface Spec {
  volumeName?: string;
  claimRef?: { namespace: string; name: string; uid?: string; resourceVersion?: string };
  persistentVolumeReclaimPolicy?: string;
  clusterIPs?: string[];
  ports?: { nodePort?: number }[];
  healthCheckNodePort?: number;
  selector?: object;
  manualSelector?: boolean;
  template?: { metadata?: Metadata };
  parentRef?: { namespace?: string; name: string };
  versions?: { name: string; subresources?: { status?: object } }[];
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

/** Returns the object, as far as its kind is known, or undefined if the value has no readable metadata. */
export function objectOf(decoded: Decoded): ApiObject | undefined {
  const object = decoded.kind === "object" ? decoded.object : decoded.kind === "unknown" ? decoded.partial : undefined;
  return typeof object?.metadata === "object" && object.metadata !== null
    ? (object as unknown as ApiObject)
    : undefined;
}

export function isBeingDeleted(object: ApiObject | undefined): boolean {
  return typeof object?.metadata.deletionTimestamp === "string";
}

export function remove(from: object | undefined, ...names: readonly string[]): void {
  for (const name of names) Reflect.deleteProperty(from ?? {}, name);
}
