/**
 * Prepares Kubernetes' objects for display. With the table of their types it is large, so it is a bundle of its own
 * (build.js), which the page fetches for the first value that needs it.
 */
import { decodeObject } from "@quorate/kubernetes/decoding/decode-object";
import { UNKNOWN_FIELD } from "@quorate/kubernetes/decoding/protobuf";
import { fieldOf, isMap, type KubernetesObject, textOf } from "@quorate/kubernetes/decoding/values";
import { inlineOf } from "@quorate/kubernetes/decoding/yaml";

export { changedFields } from "@quorate/kubernetes/decoding/changed-fields";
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

/** Replaces a Secret's data. What differs from the version `before` gets another text, so that a diff still has it. */
export function withHiddenData(secret: KubernetesObject, before: KubernetesObject | null = null): KubernetesObject {
  const hide = (value: unknown, old: unknown): unknown => {
    if (isMap(value)) return mapped(value, (name, each) => hide(each, fieldOf(old, name)));
    return old === undefined || inlineOf(old) === inlineOf(value) ? "(hidden)" : "(hidden, changed)";
  };
  // kubectl's last-applied-configuration is a copy of the object, and other tools keep one in the same way.
  const annotationsOf = (metadata: unknown): unknown => fieldOf(metadata, "annotations");
  const hideCopy = (name: string, text: unknown): unknown =>
    typeof text !== "string" || /^\s*\{/.test(text) ? hide(text, fieldOf(annotationsOf(before?.metadata), name)) : text;
  return mapped(secret, (name, value) => {
    if (name === "data" || name === "stringData" || name.startsWith(UNKNOWN_FIELD)) return hide(value, before?.[name]);
    const annotations = name === "metadata" ? annotationsOf(value) : undefined;
    return isMap(annotations) ? { ...(value as object), annotations: mapped(annotations, hideCopy) } : value;
  });
}

function mapped(map: KubernetesObject, convert: (name: string, value: unknown) => unknown): KubernetesObject {
  return Object.fromEntries(Object.entries(map).map(([name, value]) => [name, convert(name, value)]));
}
