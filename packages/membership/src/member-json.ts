/**
 * Encodes and decodes members as JSON. The table `members` stores them so, and configuration changes in the log have them as
 * their context. The `id` is a decimal number up to 2^64-1, which JSON.parse would round, so it is parsed once more as a
 * string. The order of fields, omissions and escapes are those of Go's encoder, because all members of a mixed cluster
 * must write the same bytes.
 */
import { ascending, idText } from "./member-id.ts";

export interface Member {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
  /** Empty until the member has started and published its name. */
  readonly name: string;
  readonly clientUrls: readonly string[];
}

/** The text is not a member as JSON. In the tables or the log this means that they are damaged. */
export class MalformedMember extends Error {
  readonly kind = "MalformedMember";
}

export function encodeMember(member: Member): string {
  const attributes = encodeAttributes(member, ",");
  return `{"id":${member.id},${raftAttributes(member)}${attributes}}`;
}

/** The part of a member that configuration changes set: its peer URLs, and whether it is a learner. */
function encodeRaftAttributes(member: Member): string {
  return `{${raftAttributes(member)}}`;
}

/** The part of a member that it publishes itself: its name and client URLs. */
function encodeOwnAttributes(member: Member): string {
  return `{${encodeAttributes(member, "")}}`;
}

/** The context that makes an AddNode change a promotion. */
export function encodePromotion(id: bigint): string {
  return `{"id":${id},"peerURLs":null,"isPromote":true}`;
}

/** Throws {@link MalformedMember}. */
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

/** `before` is written before the first field, if there is one. */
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
 * Go also escapes characters that could end a script element, and two line separators that old JavaScript forbids in strings.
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

/** Parses valid JSON, and gives each number as a string. */
function withoutNumbers(text: string): unknown {
  return JSON.parse(text.replace(STRING_OR_NUMBER, (token) => (token.startsWith('"') ? token : `"${token}"`)));
}

/** Null if the id is negative or a fraction. */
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
 * Encodes the membership in the form of etcd's retired v2 store, which is still the data of a raft snapshot. etcd 3.6 panics
 * if it can't parse it; etcd 3.7 writes it but does not read it, and neither does Quorate.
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
  /** Go's zero time, which means never. */
  readonly ExpireTime: "0001-01-01T00:00:00Z";
  readonly Value: string;
  /** Null for a file. */
  readonly Children: Record<string, Node> | null;
}

/** The encoded store. Equal memberships give equal bytes. */
export function encodeV2Store(membership: MembershipView): Uint8Array {
  // The store numbered its changes. These are the numbers of a new store that was filled in this order.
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
