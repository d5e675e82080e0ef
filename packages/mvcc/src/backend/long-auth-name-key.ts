/**
 * Keys for rows of the tables authUsers and authRoles whose name is longer than a table's key may be. Our own services
 * refuse such names, but etcd's accept them, and the log of a cluster with members of both kinds must be applied. The
 * database keeps such a row under a stand-in; a bbolt file, in which databases travel, has it under the name itself,
 * unless that is longer than bbolt's keys may be.
 *
 *     stand-in   0xff  SHA-256 of the name      33 bytes; no name begins so, because names are UTF-8
 *
 * Nothing is lost: the row's value, etcd's record of a user or role, states the name as well.
 *
 * Only what reads and writes bbolt files needs the names in records, and with them the messages of the API. The threads that commit
 * and defragment start sooner without those, so this is not part of revision-key.ts.
 */
import { createHash } from "node:crypto";
import { Role, User } from "@quorate/api/messages";
import { TABLE_KEY_BYTES_MAX, type Table } from "./storage.ts";

const HASHED_KEY_PREFIX = 0xff;
const HASHED_KEY_BYTES = 33;

/** The key of a user's or role's row: its name if that is short enough, otherwise a stand-in. */
export function rowKeyOfName(name: Uint8Array): Uint8Array {
  if (name.length <= TABLE_KEY_BYTES_MAX) return name;
  return Buffer.concat([Buffer.of(HASHED_KEY_PREFIX), createHash("sha256").update(name).digest()]);
}

/** Whether a row's key is a stand-in for its name. */
export function isHashedNameKey(table: Table, key: Uint8Array): boolean {
  return isUserOrRoleTable(table) && key.length === HASHED_KEY_BYTES && key[0] === HASHED_KEY_PREFIX;
}

/** Whether the rows of the table are users or roles. */
export function isUserOrRoleTable(table: Table): boolean {
  return table === "authUsers" || table === "authRoles";
}

/** The name in a record of authUsers or authRoles, borrowed from it. Throws what decoding throws. */
export function nameInRecord(table: Table, record: Uint8Array): Uint8Array {
  return (table === "authUsers" ? User : Role).decode(record).name;
}
