/**
 * The code by which a new member finds its cluster and is let in:
 *
 *   q1-  base64url of:  member id │ replaces │ valid until │ authority │ proof │ peer addresses
 *                       8 bytes   │ 8        │ 4, seconds  │ 16        │ 16    │ each: length, host:port
 *
 *   authority   the start of the SHA-256 of the authority's public key: nobody in between can pass for the cluster
 *   proof       the start of an HMAC-SHA-256 of all the rest, by a key that only the cluster's voters have
 *
 * Nobody has to remember an invitation. Its member's id is new, so the list of members, those removed included, shows whether it was
 * used; and any voter can check the proof.
 *
 * Observers take no place in that list, so an invitation lets any number of them in until it ends or a member uses it. One for
 * observers alone has the member id 0, and a proof by another key: a release that knows no observers takes it for forged, and does not
 * add a member 0.
 */
import { createHash, createHmac, type KeyObject, timingSafeEqual } from "node:crypto";
import { timeText } from "../time-text.ts";

export interface JoinToken {
  /** The id that the new member will have; {@link FOR_OBSERVERS} if no member may come by it. */
  readonly memberId: bigint;
  /** The id of a member that is down, and is removed when the new one has caught up; 0n: none. */
  readonly replaces: bigint;
  /** Milliseconds since 1970, in whole seconds. */
  readonly untilMs: number;
  /** {@link fingerprintOf} the authority's public key. */
  readonly authority: Buffer;
  /** `host:port` of members' peer ports, at least one. */
  readonly peers: readonly string[];
}

/** The text is no invitation, or not all of one. */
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
/** More would only make the code longer: one that answers names the others. */
const PEERS_MAX = 3;
/** Voters decide by their own clocks when invitations end. */
const CLOCKS_APART_MS = 10 * 60_000;

/** Identifies an authority by its public key, which stays when its certificate is renewed. */
export function fingerprintOf(publicKey: KeyObject): Buffer {
  const bytes = publicKey.export({ type: "spki", format: "der" });
  return createHash("sha256").update(bytes).digest().subarray(0, FINGERPRINT_BYTES);
}

/** `secret`: the voters' key for proofs. Of `peers` the first three are named. */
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

/** The code in what people paste: blanks, line ends and quotes around and in it do not count, nor the command before it. */
export function codeIn(text: string): string {
  const characters = text.replace(/[^\w-]/g, "");
  return characters.slice(Math.max(0, characters.indexOf(PREFIX)));
}

/** `text`: as {@link codeIn} takes it. Throws {@link BadJoinToken}. */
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

/** Whether a voter of this cluster has made the code, and nobody has changed it. False for anything else. */
export function isGenuine(code: string, secret: Buffer): boolean {
  // Node reads other spellings of the same bytes, which decodeJoinToken() does not take.
  if (!/^q1-[\w-]+$/.test(code)) return false;
  const bytes = Buffer.from(code.slice(PREFIX.length), "base64url");
  if (bytes.length <= PEERS_AT) return false;
  const contents = Buffer.concat([bytes.subarray(0, PROOF_AT), bytes.subarray(PEERS_AT)]);
  return timingSafeEqual(bytes.subarray(PROOF_AT, PEERS_AT), proofOf(contents, secret));
}

export const NOT_GENUINE = "the join token is not by a member of this cluster, or was altered";

export function expiredText(untilMs: number): string {
  return `the join token expired at ${timeText(untilMs)}; create a new one`;
}

/** Why a machine whose clock says `theirsMs` is not let in, for people; null if it is near enough to the voter's `ownMs`. */
export function clockProblem(theirsMs: number, ownMs: number): string | null {
  if (Math.abs(theirsMs - ownMs) <= CLOCKS_APART_MS) return null;
  const minutes = Math.round(Math.abs(theirsMs - ownMs) / 60_000);
  const apart = minutes < 48 * 60 ? `${minutes} minutes` : `${Math.round(minutes / (24 * 60))} days`;
  const time = timeText(ownMs);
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
