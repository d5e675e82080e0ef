/**
 * Password helpers of the Auth service. Hashing and verification are done by a {@link PasswordHasher} that the server
 * provides.
 */

import { createHmac } from "node:crypto";
import type { ErrorKind } from "@quorate/api";
import { type AuthStore, ROOT } from "@quorate/auth";
import { NO_BYTES } from "@quorate/platform";

/** Hashes and verifies passwords in worker threads (server/src/auth/passwords.ts). Tests use a simple stand-in. */
export interface PasswordHasher {
  /** Hashes a password. Calls `done` once with the bcrypt string in ASCII; the receiver owns the buffer. */
  hash(password: string, call: PasswordCall, done: (result: Uint8Array | PasswordFailure) => void): void;
  /** Verifies a password. Calls `done` once, synchronously if the result is already known. */
  verify(check: PasswordCheck, done: (outcome: "right" | "wrong" | PasswordFailure) => void): void;
  /** Drops the cached verification results of a user who was deleted or has a new password. */
  dropUser(user: string): void;
}

/**
 * Why a password could not be hashed or verified:
 * - `TooManyRequests`: the queue is full, overall or for this user, and this request was evicted
 *   (responses/fair-queue.ts).
 * - `Timeout`: bcrypt took too long, or its worker thread died.
 * - `PasswordTooLong`: the password to be hashed has more than 72 bytes.
 * - `Stopped`: the server is stopping.
 */
export type PasswordFailure = Extract<ErrorKind, "TooManyRequests" | "Timeout" | "PasswordTooLong" | "Stopped">;

/** The call that needs a password hashed or verified. If the call ends while it is queued, the work is skipped. */
export interface PasswordCall {
  readonly isOpen: boolean;
  /** The connection on which the call arrived. */
  readonly connection: object;
}

export interface PasswordCheck {
  readonly user: string;
  /**
   * The stored hash. If it is empty or not a bcrypt hash, every password is rejected, after the same delay as for a
   * newly made hash.
   */
  readonly hash: Uint8Array;
  readonly password: string;
  readonly call: PasswordCall;
}

/** How many bytes of a password bcrypt uses. */
export const BCRYPT_INPUT_BYTES = 72;

/**
 * Truncates a password to 73 characters, so that a huge password takes no extra memory while it is queued. The result
 * contains at least the 72 bytes that bcrypt uses. (To a shorter password, bcrypt appends a NUL, and then repeats the
 * result up to 72 bytes.)
 */
export function truncatedForBcrypt(password: string): string {
  return truncated(password, BCRYPT_INPUT_BYTES + 1);
}

/** True if bcrypt treats the password as empty, which it does if all the bytes that it uses are NULs. */
export function isEmptyForBcrypt(password: string): boolean {
  return /^(?:\0{72}|\0*$)/.test(password);
}

/** Returns a copy of the text's first characters. A V8 string slice would keep the whole text in memory. */
export function truncated(text: string, characters: number): string {
  return text.length <= characters ? text : Buffer.from(text.slice(0, characters)).toString();
}

/** A salt and checksum in bcrypt's alphabet that no password matches. */
const UNMATCHABLE_HASH = ".".repeat(22 + 31);

/**
 * Returns a decoy hash for a user name that does not exist, to prevent user enumeration by timing: verifying a password
 * takes about 100 ms, so a faster rejection would reveal which names exist. No password matches the decoy.
 *
 * After a change of --bcrypt-cost, users have hashes of different costs. An unknown name gets one of these costs, with
 * the same distribution as real users. The choice is the same on every attempt and every member, because it is keyed by
 * root's hash, which all members have and attackers do not know.
 *
 * The result is in bcrypt's format, or empty if no user has a password.
 */
export function decoyHash(auth: Pick<AuthStore, "hashKinds" | "passwordHashOf">, name: string): Uint8Array {
  const { hashKinds } = auth;
  let users = 0;
  for (const count of hashKinds.values()) users += count;
  const digest = createHmac("sha256", auth.passwordHashOf(ROOT) ?? NO_BYTES)
    .update(name)
    .digest();
  let place = (digest.readUInt32BE(0) / 2 ** 32) * users;
  for (const kind of [...hashKinds.keys()].sort()) {
    place -= hashKinds.get(kind)!;
    if (place < 0) return Buffer.from(kind + UNMATCHABLE_HASH, "latin1");
  }
  return NO_BYTES;
}
