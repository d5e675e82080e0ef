/**
 * The join token, with which a new member finds its cluster and is admitted. A token is "q1-" followed by these fields,
 * encoded as base64url:
 *
 *   member ID       8 bytes   the ID that the new member will have
 *   replaces        8 bytes   the ID of the member that the new member replaces, or 0
 *   valid until     4 bytes   the expiry time, in seconds
 *   authority       16 bytes  a prefix of the SHA-256 of the CA's public key
 *   proof           16 bytes  a prefix of an HMAC-SHA-256 of all other fields
 *   peer addresses  the rest  for each address: its length, then host:port
 *
 * The new member checks the cluster's CA against `authority`, so that no man in the middle can impersonate the cluster.
 * The cluster checks `proof`, whose HMAC key only the voters have.
 *
 * The cluster does not store tokens. Any voter can verify a token's proof. Each token has a new member ID, so a token
 * has been used if that ID is among the current or removed members.
 *
 * Observers that use a token stay outside the member list, and so do not use it up. A token admits any number of
 * observers, until it expires or a member uses it. An observer-only token has the member ID 0, and its proof is made
 * with a different key.
 */
import { createHash, createHmac, type KeyObject, timingSafeEqual } from "node:crypto";
import { isoTimeText } from "@quorate/platform/formats";
import type { Presented } from "../pki/verdict.ts";

export interface JoinToken {
  /** The ID that the new member will have; {@link FOR_OBSERVERS} if the token admits only observers. */
  readonly memberId: bigint;
  /**
   * The ID of the failed member that the new member replaces; 0n for none. The failed member is removed once the new
   * member has caught up.
   */
  readonly replaces: bigint;
  /** The expiry time, in milliseconds since 1970, rounded down to whole seconds. */
  readonly untilMs: number;
  /** The {@link fingerprintOf} the CA's public key. */
  readonly authority: Buffer;
  /** `host:port` of members' peer ports, at least one. */
  readonly peers: readonly string[];
}

/** The text is not a join token, or is truncated. */
export class BadJoinToken extends Error {
  readonly kind = "BadJoinToken";
}

export const FOR_OBSERVERS = 0n;
const PREFIX = "q1-";
const FINGERPRINT_BYTES = 16;
const PROOF_BYTES = 16;
const FINGERPRINT_AT = 8 + 8 + 4;
const PROOF_AT = FINGERPRINT_AT + FINGERPRINT_BYTES;
const PEERS_AT = PROOF_AT + PROOF_BYTES;
/**
 * The maximum number of peer addresses in a join token. More addresses would only lengthen the token, because any
 * member that responds can name the other members.
 */
const PEERS_MAX = 3;
/**
 * The maximum allowed difference between a joining machine's clock and a voter's clock. Voters check the expiry of join
 * tokens by their own clocks.
 */
const CLOCKS_APART_MS = 10 * 60_000;

/** Returns the fingerprint of a CA's public key, which does not change when the CA certificate is renewed. */
export function fingerprintOf(publicKey: KeyObject): Buffer {
  const bytes = publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(bytes).digest().subarray(0, FINGERPRINT_BYTES);
}

/** Encodes and signs a join token. `secret` is the voters' HMAC key. Only the first three `peers` are included. */
export function encodeJoinToken({ memberId, replaces, untilMs, authority, peers }: JoinToken, secret: Buffer): string {
  const head = Buffer.alloc(FINGERPRINT_AT);
  head.writeBigUInt64BE(memberId, 0);
  head.writeBigUInt64BE(replaces, 8);
  head.writeUInt32BE(Math.floor(untilMs / 1000), 16);
  const addresses = peers
    .slice(0, PEERS_MAX)
    .map((peer) => Buffer.from(`${String.fromCharCode(peer.length)}${peer}`, "latin1"));
  const proof = proofOf(Buffer.concat([head, authority, ...addresses]), secret);
  return PREFIX + Buffer.concat([head, authority, proof, ...addresses]).toString("base64url");
}

/** Extracts the join token from pasted text, ignoring whitespace, line breaks, quotes and a preceding command. */
export function codeIn(text: string): string {
  const characters = text.replace(/[^\w-]/g, "");
  return characters.slice(Math.max(0, characters.indexOf(PREFIX)));
}

/** True if the text holds something that begins like a join token, and is longer than any client's name. */
export function isJoinTokenText(text: string): boolean {
  return /(?<![\w-])q1-(?:\s*[\w-]){61}/.test(text);
}

/** Like {@link codeIn}, but also ignores what follows the token, such as further flags or the lines of a unit file. */
export function joinTokenIn(text: string): string {
  return codeIn(WRAPPED_TOKEN.exec(text)?.[0] ?? text);
}

/** A line of a token may begin with two dashes too, but only a flag goes on in lower case to its end. */
const FLAG = /--[a-z][a-z-]*(?![\w-])/.source;
/** A further line of a token: one word, which only a closing quote or a flag may follow. */
const CONTINUATION = String.raw`[^\S\n]*\n\s*(?!${FLAG})[\w-]+(?=["']?(?:\s*$|\s+--))`;
const WRAPPED_TOKEN = new RegExp(String.raw`(?<![\w-])q1-[\w-]*(?:${CONTINUATION})*`, "m");

/** Decodes a join token from any text that {@link codeIn} accepts. Throws {@link BadJoinToken}. */
export function decodeJoinToken(text: string): JoinToken {
  const code = codeIn(text);
  if (!code.startsWith(PREFIX)) {
    throw new BadJoinToken(`a join token begins with ${PREFIX}; "quorate cluster invite" prints one`);
  }
  const bytes = Buffer.from(code.slice(PREFIX.length), "base64url");
  const peers: string[] = [];
  for (let at = PEERS_AT; at < bytes.length; at += 1 + bytes[at]!) {
    const peer = bytes.toString("latin1", at + 1, at + 1 + bytes[at]!);
    if (peer.length !== bytes[at] || !/^[\w.:[\]-]+:\d{1,5}$/.test(peer)) throw incomplete();
    peers.push(peer);
  }
  if (peers.length === 0) throw incomplete();
  return {
    memberId: bytes.readBigUInt64BE(0),
    replaces: bytes.readBigUInt64BE(8),
    untilMs: bytes.readUInt32BE(16) * 1000,
    authority: bytes.subarray(FINGERPRINT_AT, PROOF_AT),
    peers,
  };
}

/** Returns true only if a voter of this cluster has issued the token and it is unmodified. */
export function isGenuine(code: string, secret: Buffer): boolean {
  // Check the characters first, because Node's base64 decoder also accepts other encodings of the same bytes, which
  // decodeJoinToken() rejects.
  if (!/^q1-[\w-]+$/.test(code)) return false;
  const bytes = Buffer.from(code.slice(PREFIX.length), "base64url");
  if (bytes.length <= PEERS_AT) return false;
  const contents = Buffer.concat([bytes.subarray(0, PROOF_AT), bytes.subarray(PEERS_AT)]);
  return timingSafeEqual(bytes.subarray(PROOF_AT, PEERS_AT), proofOf(contents, secret));
}

/**
 * Returns the ID by which the certificate registry knows a join token, from any text that {@link codeIn} accepts. The
 * ID is a hash of the token's proof, so it reveals nothing, and every spelling of one token has the same ID.
 */
export function tokenIdOf(text: string): string {
  const proof = Buffer.from(codeIn(text).slice(PREFIX.length), "base64url").subarray(PROOF_AT, PEERS_AT);
  return createHash("sha256").update(proof).digest("hex").slice(0, 16);
}

/** Describes a join token for the certificate registry. Throws {@link BadJoinToken}. */
export function presentedToken(text: string): Presented {
  const { memberId, authority, untilMs: expiresAtMs } = decodeJoinToken(text);
  const kind = memberId === FOR_OBSERVERS ? "observerToken" : "joinToken";
  const ca = authority.toString("hex");
  return { kind, serial: tokenIdOf(text), key: "", name: "", hosts: [], ca, expiresAtMs, issuedAfter: [] };
}

export const NOT_GENUINE = "the join token is not by a member of this cluster, or was altered";

/**
 * Returns why a token that is not genuine is rejected. A token of a CA that has been rotated cannot be verified, so
 * `checkToken` is asked whether the registry knows a better reason.
 */
export function notGenuineText(code: string, registry?: { checkToken(token: string): string | null }): string {
  try {
    return registry?.checkToken(code) ?? NOT_GENUINE;
  } catch (error) {
    if (error instanceof BadJoinToken) return NOT_GENUINE;
    throw error;
  }
}

export function expiredText(untilMs: number): string {
  return `the join token expired at ${isoTimeText(untilMs)}; create a new one`;
}

/**
 * Returns a message if a joining machine's clock (`theirsMs`) is too far from the voter's (`ownMs`); otherwise null.
 */
export function clockProblem(theirsMs: number, ownMs: number): string | null {
  if (Math.abs(theirsMs - ownMs) <= CLOCKS_APART_MS) return null;
  const minutes = Math.round(Math.abs(theirsMs - ownMs) / 60_000);
  const apart = minutes < 48 * 60 ? `${minutes} minutes` : `${Math.round(minutes / (24 * 60))} days`;
  const time = isoTimeText(ownMs);
  return `this machine's clock is ${apart} off the cluster's, which says ${time}: set the one that is wrong`;
}

/** `host:port` of a URL. */
export function peerOf(url: string): string {
  return url.replace(/^[a-z]+:\/\//, "");
}

function proofOf(contents: Buffer, secret: Buffer): Buffer {
  const isForObservers = contents.readBigUInt64BE(0) === FOR_OBSERVERS;
  const key = isForObservers ? createHmac("sha256", secret).update("observers").digest() : secret;
  return createHmac("sha256", key).update(contents).digest().subarray(0, PROOF_BYTES);
}

function incomplete(): BadJoinToken {
  return new BadJoinToken('the join token is not complete: copy all of the line that "quorate cluster invite" printed');
}
