/**
 * Encodes and decodes members as JSON, the format of the table `members` and of the context of a ConfChange. The `id`
 * is a decimal number up to 2^64-1, which JSON.parse would round, so it is parsed a second time as a string. Field
 * order, omitted fields and escapes match Go's encoder, because all members of a mixed cluster must write the same
 * bytes.
 */
import { ascending, idText } from "./member-id.ts";

export interface Member {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
  /** The member's name; empty until the member has started and published its name. */
  readonly name: string;
  readonly clientUrls: readonly string[];
}

/**
 * Thrown if a text is not the valid JSON encoding of a cluster member. If the text comes from a table or from the Raft
 * log, this error indicates corruption.
 */
export class MalformedMember extends Error {
  readonly kind = "MalformedMember";
}

export function encodeMember(member: Member): string {
  const attributes = encodeAttributes(member, ",");
  return `{"id":${member.id},${raftAttributes(member)}${attributes}}`;
}

/** Encodes the fields that configuration changes set: the peer URLs and the learner flag. */
function encodeRaftAttributes(member: Member): string {
  return `{${raftAttributes(member)}}`;
}

/** Encodes the fields that a member publishes itself: its name and client URLs. */
function encodeOwnAttributes(member: Member): string {
  return `{${encodeAttributes(member, "")}}`;
}

/** Returns the ConfChange context that marks an AddNode change as a promotion. */
export function encodePromotion(id: bigint): string {
  return `{"id":${id},"peerURLs":null,"isPromote":true}`;
}

/** Decodes a cluster member from JSON. Throws {@link MalformedMember}. */
export function decodeMember(text: string): Member {
  return memberOf(parse(text), text);
}

/** Decodes a JSON list of members; null if the text is other JSON. Throws SyntaxError or {@link MalformedMember}. */
export function decodeMembers(text: string): Member[] | null {
  const parsed: unknown = JSON.parse(text);
  if (!Array.isArray(parsed)) return null;
  const quoted = withoutNumbers(text) as { id: string }[];
  return parsed.map((each, at) =>
    memberOf(typeof each?.id === "number" ? { ...each, id: exactId(quoted[at]!) } : each, text),
  );
}

/** Decodes the context of a configuration change. Throws {@link MalformedMember}. */
export function decodeChangeContext(text: string): { readonly member: Member; readonly isPromote: boolean } {
  const parsed = parse(text);
  const member = memberOf(parsed, text);
  return { member, isPromote: (parsed as { isPromote?: unknown }).isPromote === true };
}

function raftAttributes(member: Member): string {
  return `"peerURLs":${strings(member.peerUrls)}${member.isLearner ? ',"isLearner":true' : ""}`;
}

/**
 * Encodes the member's name and client URLs as JSON fields. The separator `before` is prepended unless both the name
 * and the URLs are empty.
 */
function encodeAttributes(member: Member, before: "" | ","): string {
  const fields: string[] = [];
  if (member.name !== "") fields.push(`"name":${string(member.name)}`);
  if (member.clientUrls.length > 0) fields.push(`"clientURLs":${strings(member.clientUrls)}`);
  return fields.length === 0 ? "" : before + fields.join(",");
}

function strings(values: readonly string[]): string {
  return `[${values.map(string).join(",")}]`;
}

/**
 * Encodes a JSON string as Go does, which also escapes the HTML characters <, > and &, and the two Unicode line
 * separators.
 */
function string(value: string): string {
  return JSON.stringify(value.toWellFormed()).replace(/[<>&\u2028\u2029]/g, (character) => {
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  });
}

function parse(text: string): unknown {
  try {
    const parsed: unknown = JSON.parse(text);
    const hasId = typeof parsed === "object" && parsed !== null && "id" in parsed && typeof parsed.id === "number";
    return hasId ? { ...parsed, id: exactId(withoutNumbers(text) as { id: string }) } : parsed;
  } catch (error) {
    throw new MalformedMember(`member is not JSON: ${excerpt(text)}`, { cause: error });
  }
}

/** Matches each string and each number in valid JSON. */
const STRING_OR_NUMBER = /"(?:\\.|[^"\\])*"|[-\d][-+.\deE]*/g;

/** Parses valid JSON, returning every number as a string to avoid rounding. */
function withoutNumbers(text: string): unknown {
  return JSON.parse(text.replace(STRING_OR_NUMBER, (token) => (token.startsWith('"') ? token : `"${token}"`)));
}

/** Returns the ID as a bigint; null if it is negative or a fraction. */
function exactId({ id }: { id: string }): bigint | null {
  return /^\d{1,20}$/.test(id) ? BigInt(id) : null;
}

function memberOf(parsed: unknown, text: string): Member {
  const fields = parsed as Partial<Record<"id" | "peerURLs" | "isLearner" | "name" | "clientURLs", unknown>>;
  if (typeof parsed !== "object" || parsed === null || typeof fields.id !== "bigint" || fields.id >= 2n ** 64n) {
    throw new MalformedMember(`member has no id: ${excerpt(text)}`);
  }
  return {
    id: fields.id,
    peerUrls: stringsOf(fields.peerURLs),
    isLearner: fields.isLearner === true,
    name: typeof fields.name === "string" ? fields.name : "",
    clientUrls: stringsOf(fields.clientURLs),
  };
}

function stringsOf(value: unknown): string[] {
  return Array.isArray(value) ? value.filter((each): each is string => typeof each === "string") : [];
}

function excerpt(text: string): string {
  return text.slice(0, 200);
}

/**
 * The membership data that {@link encodeV2Store} encodes in the format of etcd's retired v2 store. That format is still
 * the payload of a Raft snapshot. etcd 3.6 panics if it cannot parse the payload. etcd 3.7 and Quorate write the
 * payload but do not read it.
 *
 *   /0/members/<hex>/raftAttributes  {"peerURLs":[..],"isLearner":true}
 *   /0/members/<hex>/attributes      {"name":"..","clientURLs":[..]}       of started members only
 *   /0/removed_members/<hex>         empty
 *   /0/version                       3.7.0                                 once decided
 *   /1                               where users' keys once were; always empty
 */
export interface MembershipView {
  members(): readonly Member[];
  removedIds(): readonly bigint[];
  readonly clusterVersion: string | null;
}

interface Node {
  readonly Path: string;
  readonly CreatedIndex: number;
  readonly ModifiedIndex: number;
  /** Go's zero time, which in etcd's v2 store means that the node never expires. */
  readonly ExpireTime: "0001-01-01T00:00:00Z";
  readonly Value: string;
  /** The children of a directory node; null for a leaf node. */
  readonly Children: Record<string, Node> | null;
}

/** Returns the encoded v2 store. Equal memberships give equal bytes. */
export function encodeV2Store(membership: MembershipView): Uint8Array {
  // etcd's v2 store gave each change an index. Assign the indexes that an empty v2 store would assign if its nodes were
  // created in this order.
  let lastIndex = 0;
  const file = (path: string, value: string): Node => {
    lastIndex++;
    return node(path, lastIndex, value, null);
  };
  const members: Record<string, Node> = {};
  for (const member of [...membership.members()].sort((a, b) => ascending(a.id, b.id))) {
    const path = `/0/members/${idText(member.id)}`;
    const children: Record<string, Node> = {};
    const raftAttributes = file(`${path}/raftAttributes`, encodeRaftAttributes(member));
    if (member.clientUrls.length > 0) children.attributes = file(`${path}/attributes`, encodeOwnAttributes(member));
    children.raftAttributes = raftAttributes;
    members[idText(member.id)] = node(path, raftAttributes.CreatedIndex, "", children);
  }
  const removed: Record<string, Node> = {};
  for (const id of membership.removedIds()) {
    removed[idText(id)] = file(`/0/removed_members/${idText(id)}`, "");
  }
  const cluster: Record<string, Node> = {};
  if (Object.keys(members).length > 0) cluster.members = node("/0/members", 1, "", members);
  const firstRemoved = Object.values(removed)[0];
  if (firstRemoved !== undefined) {
    cluster.removed_members = node("/0/removed_members", firstRemoved.CreatedIndex, "", removed);
  }
  if (membership.clusterVersion !== null) cluster.version = file("/0/version", membership.clusterVersion);
  const root = node("/", 0, "", { "0": node("/0", 0, "", cluster), "1": node("/1", 0, "", {}) });
  return Buffer.from(JSON.stringify({ Root: root, CurrentIndex: lastIndex, CurrentVersion: 2 }));
}

function node(path: string, index: number, value: string, children: Record<string, Node> | null): Node {
  return {
    Path: path,
    CreatedIndex: index,
    ModifiedIndex: index,
    ExpireTime: "0001-01-01T00:00:00Z",
    Value: value,
    Children: children,
  };
}
