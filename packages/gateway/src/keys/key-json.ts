/** Keys, their values and their changes as text: in lines that people copy, and in JSON. */
import { isUtf8 } from "node:buffer";
import { EventType } from "@quorate/api";
import type { Event, KeyValue } from "@quorate/api/messages";
import type { HeaderFields } from "@quorate/rpc";
import { leaseText } from "./get-value.ts";
import { pathOf } from "./key-request.ts";

/**
 * The key as it is written behind "/kv/", and as a parameter's value. It holds nothing that a shell, a URL parser or a terminal
 * takes for anything but text.
 */
export function nameOf(key: Uint8Array): string {
  return pathOf(key).replace(/[!$&'()*+;]/g, (character) => {
    return `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
  });
}

/** Headers of an answer that has one JSON object in each line. */
export const JSON_LINES: HeaderFields = {
  "content-type": "application/x-ndjson",
  "x-content-type-options": "nosniff",
};

/** Bytes without a copy, with the methods of Buffer. */
export function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** What names a key, or a group of keys, in a list. */
export interface JsonName {
  /** As text, with U+FFFD for what is not UTF-8. */
  readonly name: string;
  /** The bytes, only if they are not UTF-8. */
  readonly nameBase64?: string;
  /** What to put behind "/kv/", only if it is not simply the name. */
  readonly path?: string;
}

export function jsonNameOf(key: Buffer): JsonName {
  const name = key.toString();
  const path = nameOf(key);
  if (path === name) return { name };
  return isUtf8(key) ? { name, path } : { name, nameBase64: key.toString("base64"), path };
}

/** What names a key that comes with its value or a change. */
interface JsonKey {
  /** As text, with U+FFFD for what is not UTF-8. */
  readonly key: string;
  /** The bytes, only if they are not UTF-8. */
  readonly keyBase64?: string;
}

export function jsonKeyOf(bytes: Uint8Array): JsonKey {
  const key = bufferOf(bytes);
  return isUtf8(key) ? { key: key.toString() } : { key: key.toString(), keyBase64: key.toString("base64") };
}

/** A value as text, or as base64 if it is not UTF-8. */
type JsonValue = { readonly value: string } | { readonly valueBase64: string };

function jsonValueOf(bytes: Uint8Array): JsonValue {
  const value = bufferOf(bytes);
  return isUtf8(value) ? { value: value.toString() } : { valueBase64: value.toString("base64") };
}

/** The revisions, the version and the lease of a key. */
export interface JsonKeyFacts {
  /** The revision of its last change. */
  readonly revision: number;
  readonly createRevision: number;
  /** How many times it was written since it was created. */
  readonly version: number;
  /** Its lease in hexadecimal digits, as etcdctl shows it; left out if it has none. */
  readonly lease?: string;
}

export function jsonFactsOf({ modRevision, createRevision, version, lease }: KeyValue): JsonKeyFacts {
  const facts = { revision: modRevision, createRevision, version };
  return lease === 0n ? facts : { ...facts, lease: leaseText(lease) };
}

type JsonVersion = JsonValue & JsonKeyFacts;

export type JsonChange = JsonKey & { readonly previous?: JsonVersion } & (
    | ({ readonly type: "put" } & JsonVersion)
    | { readonly type: "delete"; readonly revision: number }
  );

/** With `previous` if the event has it. */
export function jsonChangeOf({ type, kv, prevKv }: Event): JsonChange {
  const key = jsonKeyOf(kv!.key);
  const previous = prevKv === undefined ? {} : { previous: jsonVersionOf(prevKv) };
  return type === EventType.DELETE
    ? { type: "delete", ...key, revision: kv!.modRevision, ...previous }
    : { type: "put", ...key, ...jsonVersionOf(kv!), ...previous };
}

export function jsonVersionOf(kv: KeyValue): JsonVersion {
  return { ...jsonValueOf(kv.value), ...jsonFactsOf(kv) };
}
