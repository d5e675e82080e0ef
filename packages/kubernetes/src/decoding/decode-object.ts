/**
 * Decodes a value that Kubernetes' API server has stored. Built-in kinds are protobuf in an envelope, and custom
 * resources are JSON or CBOR. Encryption at rest wraps either:
 *
 *     "k8s\0"  Unknown { 1: TypeMeta { 1: apiVersion, 2: kind }, 2: the object }
 *     "k8s:enc:PROVIDER:VERSION:KEY NAME:"  ciphertext
 */
import { nullOnError } from "@quorate/platform/assert";
import { parseCbor } from "./cbor.ts";
import { type Format, formatOf } from "./formats.ts";
import { parseJson } from "./json.ts";
import { decodeMessage, UNKNOWN_FIELD } from "./protobuf.ts";
import { KUBERNETES_VERSION, typeOfKind } from "./schema.ts";
import { servedDefinition } from "./served-definition.ts";
import { isMap, type KubernetesObject, MalformedValue, textOf } from "./values.ts";
import { bytesAt, splitFields } from "./wire.ts";
import { inlineOf } from "./yaml.ts";

export type { KubernetesObject };

/** Each `why` is a clause about the value, such as "its JSON is invalid". It has no control characters. */
export type Decoded =
  /** `unknownFields` has the paths of the fields that `object` shows as "unknown field NUMBER". */
  | { readonly kind: "object"; readonly object: KubernetesObject; readonly unknownFields: readonly string[] }
  | { readonly kind: "encrypted"; readonly provider: string; readonly keyName: string; readonly why: string }
  /** The value is corrupt, or of an unknown kind. Then `partial` has its metadata, and its other fields by number. */
  | { readonly kind: "unknown"; readonly why: string; readonly partial?: KubernetesObject }
  /** The value is not Kubernetes'. */
  | { readonly kind: "other" };

/** Several times what the API server accepts in a request. */
const VALUE_BYTES_MAX = 16 * 1024 * 1024;
const ENCRYPTED = /^k8s:enc:([\w-]+):v\d+:([^:\p{C}]*):/u;
const ENCRYPTED_HEAD_BYTES = 512;
/** The field numbers of the envelope and of its TypeMeta. */
const ENVELOPE = { typeMeta: 1, object: 2 } as const;
const TYPE_META = { apiVersion: 1, kind: 2 } as const;

/**
 * Decodes the value of `key`. The API server stores no resource version, and reports the key's `modRevision` as that.
 * Never throws for bad bytes, and keeps none of them.
 */
export function decodeObject(key: Uint8Array, value: Uint8Array, modRevision = 0): Decoded {
  const format = formatOf(value);
  if (format === null) return { kind: "other" };
  if (format === "encrypted") return fromCiphertext(value);

  try {
    const decoded = fromPlaintext(value, format);
    if (decoded.kind !== "object") return decoded;

    return { ...decoded, object: asServed(decoded.object, key, modRevision) };
  } catch (error) {
    if (!(error instanceof MalformedValue)) throw error;

    const isOfKubernetes = format === "protobuf" || textOf(key).startsWith("/registry/");
    return isOfKubernetes ? { kind: "unknown", why: error.message } : { kind: "other" };
  }
}

/** Completes a stored object as the API server does when it reads one. May change `object`. */
function asServed(object: KubernetesObject, key: Uint8Array, modRevision: number): KubernetesObject {
  if (modRevision > 0 && isMap(object.metadata)) object.metadata.resourceVersion ||= `${modRevision}`;

  const isDefinition = textOf(key).includes("/customresourcedefinitions/");
  return isDefinition ? servedDefinition(object) : object;
}

function fromCiphertext(value: Uint8Array): Decoded {
  const head = textOf(value.subarray(0, ENCRYPTED_HEAD_BYTES));
  const [, provider = "unknown", keyName = ""] = ENCRYPTED.exec(head) ?? [];

  const why = `the API server encrypted it with the key ${inlineOf(keyName)} of the provider ${provider}`;
  return { kind: "encrypted", provider, keyName, why };
}

/** Throws MalformedValue. */
function fromPlaintext(value: Uint8Array, format: Exclude<Format, "encrypted">): Decoded {
  if (value.length > VALUE_BYTES_MAX) throw new MalformedValue(`it has more than ${VALUE_BYTES_MAX} bytes`);

  switch (format) {
    case "protobuf":
      return fromEnvelope(value.subarray("k8s\0".length));
    case "cbor":
      return fromDocument(parseCbor(value));
    case "json":
      return fromDocument(parseJson(textOf(value)));
  }
}

function fromDocument(object: unknown): Decoded {
  const isObject = isMap(object) && typeof object.apiVersion === "string" && typeof object.kind === "string";
  return isObject ? { kind: "object", object, unknownFields: [] } : { kind: "other" };
}

function fromEnvelope(bytes: Uint8Array): Decoded {
  const envelope = splitFields(bytes);
  const typeMeta = splitFields(bytesAt(envelope, ENVELOPE.typeMeta));
  const apiVersion = textOf(bytesAt(typeMeta, TYPE_META.apiVersion));
  const kind = textOf(bytesAt(typeMeta, TYPE_META.kind));
  if (kind === "" || !envelope.has(ENVELOPE.object))
    throw new MalformedValue("its envelope lacks the kind or the object");

  const unknownFields: string[] = [];
  const decodeAs = (type: string): KubernetesObject => {
    const fields = decodeMessage(type, bytesAt(envelope, ENVELOPE.object), { path: "", depth: 0, unknownFields });
    return { apiVersion, kind, ...(fields as KubernetesObject) };
  };

  const type = typeOfKind(apiVersion, kind);
  if (type !== null) return { kind: "object", object: decodeAs(type), unknownFields };

  const why = `Kubernetes ${KUBERNETES_VERSION} has no built-in kind ${inlineOf(kind)} in ${inlineOf(apiVersion)}`;
  // Every stored kind begins with its metadata.
  const partial = nullOnError(() => decodeAs("meta/v1.PartialObjectMetadata"));
  return partial === null ? { kind: "unknown", why } : { kind: "unknown", why, partial };
}

/** Returns a copy of a decoded object without its unknown fields, which the API server would reject by those names. */
export function withoutUnknownFields<Value>(value: Value): Value {
  if (Array.isArray(value)) return value.map(withoutUnknownFields) as Value;
  if (!isMap(value)) return value;

  const known = Object.entries(value).filter(([name]) => !name.startsWith(UNKNOWN_FIELD));
  return Object.fromEntries(known.map(([name, field]) => [name, withoutUnknownFields(field)])) as Value;
}
