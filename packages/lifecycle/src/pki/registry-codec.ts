/**
 * Encodes the certificate registry, for its file and for the peer port alike:
 *
 *   quorate-registry 1 <SHA-256 of the second line, in hexadecimal>
 *   {"issued":[...],"revocations":[...],"rotation":null,"shedUntilMs":0}
 *
 * Equal registries have equal encodings, so the checksum also serves as the digest by which machines compare them.
 */

import { createHash } from "node:crypto";
import { canonicalJson } from "./canonical-json.ts";
import { type Issued, Registry, type Revocation } from "./registry.ts";
import { isText, parseRotation } from "./rotation.ts";

/** The text is not an intact registry. */
export class CorruptRegistry extends Error {
  readonly kind = "CorruptRegistry";
}

/** The maximum size of an encoded registry that is accepted from another machine. */
export const REGISTRY_BYTES_MAX: number = 64 * 1024 * 1024;

const HEAD = "quorate-registry 1 ";
const DIGEST_LENGTH = 64;

/**
 * Returns the registry as ASCII text. `texts` caches the encoding of each record, for a caller that encodes one growing
 * registry again and again.
 */
export function encodeRegistry(
  { issued, revocations, shedUntilMs, rotation, unknown }: Registry,
  texts: WeakMap<object, string> = new WeakMap(),
): string {
  const fields: Record<string, unknown> = { ...unknown, issued, revocations, shedUntilMs, rotation };
  // One join for everything, because each further one would copy megabytes.
  const pieces: string[] = [];
  for (const name of Object.keys(fields).sort()) {
    pieces.push(pieces.length === 0 ? "{" : ",", asciiJson(name), ":");
    if (name === "issued" || name === "revocations") pushList(pieces, name === "issued" ? issued : revocations, texts);
    else pieces.push(asciiJson(fields[name]));
  }
  pieces.push("}");
  const json = pieces.join("");
  return `${HEAD}${checksumOf(json)}\n${json}\n`;
}

function pushList(pieces: string[], records: readonly object[], texts: WeakMap<object, string>): void {
  pieces.push("[");
  for (const record of records) {
    if (record !== records[0]) pieces.push(",");
    pieces.push(texts.get(record) ?? texts.set(record, asciiJson(record)).get(record)!);
  }
  pieces.push("]");
}

function asciiJson(value: unknown): string {
  return canonicalJson(value).replace(
    /[\u007f-\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}

/** Returns the digest of a registry that {@link encodeRegistry} has encoded. */
export function digestIn(encoded: string): string {
  // A mere slice would keep the whole text in memory.
  return [...encoded.slice(HEAD.length, HEAD.length + DIGEST_LENGTH)].join("");
}

/** Decodes a registry. A byte order mark and CRLF line ends are ignored. Throws {@link CorruptRegistry}. */
export function decodeRegistry(text: string): Registry {
  const [head = "", json = "", ...rest] = text
    .trim()
    .split("\n")
    .map((line) => line.trimEnd())
    .filter((line) => line !== "");
  if (!head.startsWith(HEAD)) throw new CorruptRegistry("it is not a certificate registry that this release can read");
  if (head !== HEAD + checksumOf(json) || rest.length > 0) throw new CorruptRegistry("its checksum does not match");
  const { issued, revocations, shedUntilMs, rotation: stored = null, ...unknown } = objectIn(json);
  const rotation = stored === null ? null : parseRotation(stored);
  if (
    !isListOf(issued, isIssued) ||
    !isListOf(revocations, isRevocation) ||
    typeof shedUntilMs !== "number" ||
    !Number.isFinite(shedUntilMs) ||
    (stored !== null && rotation === null)
  ) {
    throw new CorruptRegistry("it has a malformed record");
  }
  return Registry.EMPTY.merge({ issued, revocations, shedUntilMs, rotation, unknown });
}

function objectIn(json: string): Record<string, unknown> {
  try {
    return { ...JSON.parse(json) };
  } catch (cause) {
    throw new CorruptRegistry("it is not JSON", { cause });
  }
}

function checksumOf(json: string): string {
  return createHash("sha256").update(json).digest("hex");
}

/** Any `kind` is accepted, here and in revocations, because a later release may add kinds. */
function isIssued(value: unknown): value is Issued {
  const record: Record<string, unknown> = { ...(value as object) };
  return (
    [record.kind, record.id, record.name, record.ca].every(isText) &&
    [record.expiresAtMs, record.recordedAtMs].every(Number.isFinite) &&
    [record.serial, record.key, record.token, record.memberId].every((each) => each === undefined || isText(each)) &&
    [record.hosts, record.formerAddresses, record.issuedAfter].every((each = []) => isListOf(each, isText))
  );
}

function isRevocation(value: unknown): value is Revocation {
  const record: Record<string, unknown> = { label: "", supersedes: [], expiresAtMs: 0, ...(value as object) };
  return (
    [record.id, record.kind, record.value, record.by, record.label].every(isText) &&
    [record.revokedAtMs, record.expiresAtMs].every(Number.isFinite) &&
    [record.cas, record.supersedes].every((each) => isListOf(each, isText))
  );
}

function isListOf<T>(value: unknown, isItem: (item: unknown) => item is T): value is T[] {
  return Array.isArray(value) && value.every(isItem);
}
