/**
 * Encodes and decodes members as JSON, the format of the table `members` and of the context of a ConfChange. The `id`
 * is a decimal number up to 2^64-1, which JSON.parse would round, so it is parsed a second time as a string. Field
 * order, omitted fields and escapes match Go's encoder, because all members of a mixed cluster must write the same
 * bytes.
 */

export interface Member {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
  /** The member's name; empty until the member has started and published its name. */
  readonly name: string;
  readonly clientUrls: readonly string[];
}

/** The contents of the tables `members` and `members_removed`, without a witness. */
export interface MemberList {
  readonly members: readonly Member[];
  readonly removedIds: readonly bigint[];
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
export function encodeRaftAttributes(member: Member): string {
  return `{${raftAttributes(member)}}`;
}

/** Encodes the fields that a member publishes itself: its name and client URLs. */
export function encodeOwnAttributes(member: Member): string {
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
