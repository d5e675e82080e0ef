/**
 * Prepares Kubernetes' objects for display. With the table of their types it is large, so it is a bundle of its own
 * (build.js), which the page fetches for the first value that needs it.
 */
import { decodeObject } from "@quorate/kubernetes/decoding/decode-object";
import { isMap, type KubernetesObject, textOf } from "@quorate/kubernetes/decoding/values";

export { changedFields } from "@quorate/kubernetes/decoding/changed-fields";
export { withHiddenData } from "@quorate/kubernetes/decoding/hidden-data";
export { inlineOf, yamlOf } from "@quorate/kubernetes/decoding/yaml";

export interface ReadObject {
  /** Null if the value is encrypted or corrupt. */
  readonly object: KubernetesObject | null;
  /** A sentence about what could not be decoded. */
  readonly note: string | null;
  /** True if the stored bytes may show a Secret's data. */
  readonly isSecret: boolean;
}

/** Returns null if the value is not Kubernetes'. */
export function readObject(key: Uint8Array, value: Uint8Array, modRevision: number): ReadObject | null {
  const decoded = decodeObject(key, value, modRevision);
  if (decoded.kind === "other") return null;
  if (decoded.kind === "encrypted") {
    return { object: null, note: `This value cannot be shown as an object: ${decoded.why}.`, isSecret: false };
  }
  const object = decoded.kind === "object" ? decoded.object : (decoded.partial ?? null);
  const isSecret = object === null ? textOf(key).includes("/secrets/") : object.kind === "Secret";
  if (decoded.kind === "unknown") return { object, note: `This object is unknown: ${decoded.why}.`, isSecret };
  const note =
    decoded.unknownFields.length === 0 ? null : "Fields that this release does not know are shown by number.";
  return { object, note, isSecret };
}

/** Returns the object as kubectl shows it by default. */
export function withoutManagedFields(object: KubernetesObject): KubernetesObject {
  return isMap(object.metadata) ? { ...object, metadata: { ...object.metadata, managedFields: undefined } } : object;
}
