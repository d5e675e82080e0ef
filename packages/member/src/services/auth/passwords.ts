/**
 * Passwords, as far as a member deals with them: they are hashed and checked by a {@link PasswordHasher}, which the server gives it.
 */

import { createHmac } from "node:crypto";
import type { ErrorKind } from "@quorate/api";
import { type AuthStore, ROOT } from "@quorate/auth";
import { NO_BYTES } from "@quorate/platform";

/**
 * What hashes and checks passwords for a member, in threads of its own (server/src/auth/passwords.ts). Tests use plain ones.
 */
export interface PasswordHasher {
  /** Hashes a password. Calls `done` once, with the hash as bcrypt writes it, in ASCII, which is transferred. */
  hash(password: string, call: PasswordCall, done: (result: Uint8Array | PasswordFailure) => void): void;
  /** Checks a password. Calls `done` once, and at once if the answer is known. */
  verify(check: PasswordCheck, done: (outcome: "right" | "wrong" | PasswordFailure) => void): void;
  /** Forgets the passwords remembered for a user that was deleted or has a new one. */
  dropUser(user: string): void;
}

/**
 * - `TooManyRequests`: the queues are full, all together or this user's, and this request was
 *   drawn to leave (responses/fair-queue.ts).
 * - `Timeout`: bcrypt took too long, or its thread was lost.
 * - `PasswordTooLong`: the password to be hashed has more than 72 bytes.
 * - `Stopped`: the server is stopping.
 */
export type PasswordFailure = Extract<ErrorKind, "TooManyRequests" | "Timeout" | "PasswordTooLong" | "Stopped">;

/** The call that needs the password hashed or checked. If it has ended before its turn comes, the work is dropped. */
export interface PasswordCall {
  readonly isOpen: boolean;
  /** The connection it came by. */
  readonly connection: object;
}

export interface PasswordCheck {
  readonly user: string;
  /** The stored hash. If it is empty or no bcrypt hash, every password is wrong, which takes as long as with a new hash. */
  readonly hash: Uint8Array;
  readonly password: string;
  readonly call: PasswordCall;
}

/** How many bytes of a password bcrypt uses. */
export const BCRYPT_INPUT_BYTES = 72;

/**
 * Cuts passwords to the part that bcrypt uses: the first 72 bytes. (A shorter password is followed by a NUL, and
 * repeated until there are 72.) So a huge password costs no more memory while it waits to be checked.
 *
 * A password cut to 73 characters, which hold at least the 72 bytes that bcrypt uses.
 */
export function truncatedForBcrypt(password: string): string {
  return truncated(password, BCRYPT_INPUT_BYTES + 1);
}

/** Whether bcrypt takes the password for the empty one, as it does if all it sees are NULs. */
export function isEmptyForBcrypt(password: string): boolean {
  return /^(?:\0{72}|\0*$)/.test(password);
}

/** A copy of the text's first characters. A slice would keep the memory of the whole text. */
export function truncated(text: string, characters: number): string {
  return text.length <= characters ? text : Buffer.from(text.slice(0, characters)).toString();
}

/** Salt and result of a hash in bcrypt's alphabet. */
const UNMATCHABLE_HASH = ".".repeat(22 + 31);

/**
 * Stands for the password of a name that nobody has. Checking a password takes a tenth of a second, and whoever is refused sooner
 * would learn which names exist. So a made-up name is checked against a hash that no password fits.
 *
 * Users may have hashes of several costs, after a change of --bcrypt-cost. A made-up name gets one of these costs, each as often
 * as users have it, and always the same: on every member, because the choice depends on root's hash, which all members have and
 * no stranger knows.
 *
 * Returns a hash in bcrypt's form; empty if no user has a password.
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
