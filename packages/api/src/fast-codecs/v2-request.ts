/**
 * The requests of etcd's retired v2 store, which etcd 3.4 and 3.5 still write to the Raft log, even without any v2 client.
 * Such an entry is not an InternalRaftRequest:
 *
 *   {1 ID, 2 method, 3 path, 4 value, ...}
 *
 *   PUT /0/members/<hex>/attributes {"name":..,"clientURLs":[..]}  ─▶ ClusterMemberAttrSet
 *   PUT /0/version 3.4.0                                           ─▶ ClusterVersionSet
 *   QGET (a read through the Raft log), SYNC (expires v2 keys)     ─▶ no effect
 *   anything else writes keys or users of the v2 API, which is not supported
 */
import { Reader, Writer } from "@quorate/protobuf";
import { ClusterMemberAttrSetRequest, ClusterVersionSetRequest } from "../messages/index.ts";

export interface V2Request {
  readonly method: string;
  readonly path: string;
  readonly value: string;
}

/** The tag of a v2 request's method. In an InternalRaftRequest the same tag holds a whole v2 request. */
export const V2_TAG = 0x12;
const PATH = 0x1a;
const VALUE = 0x22;
const ATTRIBUTES_PATH = /^\/0\/members\/([0-9a-f]{1,16})\/attributes$/;

/** Decodes an entry's data. Returns null if it is not a v2 request. Throws MalformedMessage. */
export function decodeV2Request(data: Uint8Array): V2Request | null {
  const reader = new Reader();
  reader.reset(data, 0, data.length);
  let [method, path, value] = ["", "", ""];
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if (tag === V2_TAG) method = Buffer.from(reader.bytes()).toString();
    else if (tag === PATH && method !== "") path = Buffer.from(reader.bytes()).toString();
    else if (tag === VALUE && method !== "") value = Buffer.from(reader.bytes()).toString();
    else reader.skip(tag);
  }
  return /^[A-Z]+$/.test(method) ? { method, path, value } : null;
}

/** An operation of InternalRaftRequest, by its name in RaftOp. */
export interface V3Form {
  readonly op: "ClusterMemberAttrSet" | "ClusterVersionSet" | "DowngradeVersionTest" | "None";
  readonly bytes: Uint8Array;
}

/** Returns the operation that has the effect of the v2 request, or "None" if there is no such operation. */
export function v3FormOf({ method, path, value }: V2Request): V3Form {
  const bytes = new Uint8Array(0);
  if (method === "QGET" || method === "SYNC") return { op: "DowngradeVersionTest", bytes };
  if (method !== "PUT") return { op: "None", bytes };
  if (path === "/0/version" && /^\d+\.\d+\.\d+$/.test(value)) {
    return { op: "ClusterVersionSet", bytes: ClusterVersionSetRequest.encode({ ver: value }) };
  }
  const [, id] = ATTRIBUTES_PATH.exec(path) ?? [];
  const memberAttributes = id === undefined ? null : attributesOf(value);
  if (memberAttributes === null) return { op: "None", bytes };
  const request = { memberID: BigInt(`0x${id}`), memberAttributes };
  return { op: "ClusterMemberAttrSet", bytes: ClusterMemberAttrSetRequest.encode(request) };
}

/** Parses a member's attributes from JSON. Returns null if the text is not in etcd's format. */
function attributesOf(text: string): { readonly name: string; readonly clientUrls: readonly string[] } | null {
  let parsed: { readonly name?: unknown; readonly clientURLs?: unknown };
  try {
    parsed = JSON.parse(text);
  } catch {
    return null;
  }
  const { name = "", clientURLs = [] } = parsed ?? {};
  const isText = (each: unknown): each is string => typeof each === "string";
  if (!isText(name) || !Array.isArray(clientURLs) || !clientURLs.every(isText)) return null;
  return { name, clientUrls: clientURLs };
}

/** Returns the v2 form of an encoded ClusterMemberAttrSetRequest. */
export function v2AttributesRequest(bytes: Uint8Array, start: number, end: number): V2Request {
  const { memberID, memberAttributes } = ClusterMemberAttrSetRequest.decode(bytes, start, end);
  const value = JSON.stringify({ name: memberAttributes?.name, clientURLs: memberAttributes?.clientUrls });
  return { method: "PUT", path: `/0/members/${memberID.toString(16)}/attributes`, value };
}

/**
 * Returns a copy of an InternalRaftRequest that also holds a v2 request. etcd up to 3.6 applies the v2 request instead of
 * the operation. etcd 3.7 and every release of Quorate skip it.
 */
export function withV2Request(data: Uint8Array, { method, path, value }: V2Request): Uint8Array {
  const request = new Writer();
  request.stringField(V2_TAG, method);
  request.stringField(PATH, path);
  request.stringField(VALUE, value);
  const bytes = request.bytes();
  const field = new Writer();
  field.bytesField(V2_TAG, bytes, 0, bytes.length);
  return Buffer.concat([field.bytes(), data]);
}
