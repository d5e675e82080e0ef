/**
 * Row keys for users and roles whose names exceed the key size limit of the tables authUsers and authRoles. Quorate's
 * API rejects such names, but etcd's accepts them, so they can appear in the Raft log of a mixed cluster. The database
 * stores such a row under a hash of the name. A bbolt snapshot stores it under the name itself, unless the name also
 * exceeds bbolt's key size limit.
 *
 *     hashed key   0xff  SHA-256 of the name      33 bytes; cannot collide with a name, because names are UTF-8
 *
 * The name is not lost: the row's value, etcd's User or Role message, contains it too.
 *
 * This is separate from revision-key.ts because decoding names needs the API's message codecs. Only the bbolt reader
 * and writer need that, and the commit and defragmentation threads start faster without it.
 */
import { createHash } from "node:crypto";
import { Role, User } from "@quorate/api/messages";
import { TABLE_KEY_BYTES_MAX, type Table } from "./storage.ts";

const HASHED_KEY_PREFIX = 0xff;
const HASHED_KEY_BYTES = 33;

/** Returns the row key for a user or role: the name if it is short enough, otherwise its hashed key. */
export function rowKeyOfName(name: Uint8Array): Uint8Array {
  if (name.length <= TABLE_KEY_BYTES_MAX) return name;
  return Buffer.concat([Buffer.of(HASHED_KEY_PREFIX), createHash("sha256").update(name).digest()]);
}

/** True if the row key is a hashed user or role name. */
export function isHashedNameKey(table: Table, key: Uint8Array): boolean {
  return isUserOrRoleTable(table) && key.length === HASHED_KEY_BYTES && key[0] === HASHED_KEY_PREFIX;
}

export function isUserOrRoleTable(table: Table): boolean {
  return table === "authUsers" || table === "authRoles";
}

/** Returns the name in an encoded User or Role, borrowed from `record`. Throws if decoding fails. */
export function nameInRecord(table: Table, record: Uint8Array): Uint8Array {
  return (table === "authUsers" ? User : Role).decode(record).name;
}
