/**
 * Encodes and decodes the table rows for users, roles and the auth status in etcd's format, so that snapshots can be
 * exchanged with etcd:
 *
 *     table       key             value
 *     auth        authEnabled     one byte, 0 or 1
 *                 authRevision    8 bytes, big-endian
 *     authUsers   name            authpb.User { name, bcrypt hash, roles in byte order, options }
 *     authRoles   name            authpb.Role { name, permissions by key }
 */
import { Role, User } from "@quorate/api/messages";

/**
 * The maximum length in bytes of a user or role name that a member may propose. The store accepts longer names from the
 * Raft log, because etcd members can propose them.
 */
export const NAME_BYTES_MAX = 1024;

export type AuthTable = "auth" | "authUsers" | "authRoles";

/** The database tables in which the auth store keeps its rows. */
export interface AuthTables {
  /**
   * Writes a row; a null value deletes the row. Keys may have any length, because user and role names may. The auth
   * store does not modify the bytes afterwards.
   */
  put(table: AuthTable, key: Uint8Array, value: Uint8Array | null): void;
  /** Visits all rows of a table. The key and value are only valid until `visit` returns. */
  scan(table: AuthTable, visit: (key: Uint8Array, value: Uint8Array) => void): void;
}

export const enabledKey: Uint8Array = Buffer.from("authEnabled");
export const revisionKey: Uint8Array = Buffer.from("authRevision");

export function encodeEnabled(isEnabled: boolean): Uint8Array {
  return Uint8Array.of(isEnabled ? 1 : 0);
}

/** Decodes the enabled flag. As in etcd, any value other than 1 means disabled. */
export function decodeEnabled(value: Uint8Array): boolean {
  return value.length === 1 && value[0] === 1;
}

export function encodeRevision(revision: number): Uint8Array {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64BE(BigInt(revision));
  return bytes;
}

/** Decodes the auth revision. Throws {@link AuthRecordCorruptError}, also for a revision above 2^53. */
export function decodeRevision(value: Uint8Array): number {
  if (value.length !== 8) throw new AuthRecordCorruptError("auth", revisionKey, `${value.length} bytes`);
  const revision = Number(Buffer.from(value).readBigUInt64BE(0));
  if (!Number.isSafeInteger(revision)) throw new AuthRecordCorruptError("auth", revisionKey, `revision ${revision}`);
  return revision;
}

/** Decodes a user row. Throws {@link AuthRecordCorruptError}. */
export function decodeUser(key: Uint8Array, value: Uint8Array): User {
  try {
    return User.decode(value);
  } catch (error) {
    throw new AuthRecordCorruptError("authUsers", key, error);
  }
}

/** Decodes a role row. Throws {@link AuthRecordCorruptError}. */
export function decodeRole(key: Uint8Array, value: Uint8Array): Role {
  try {
    return Role.decode(value);
  } catch (error) {
    throw new AuthRecordCorruptError("authRoles", key, error);
  }
}

/**
 * A row of the auth tables is not a valid etcd or Quorate record. The database is corrupt, and the error is not
 * recoverable.
 *
 * This is the only error that the package throws. A rejected operation returns an API error kind instead, because
 * rejections are normal results of applying an entry.
 */
export class AuthRecordCorruptError extends Error {
  readonly kind = "AuthRecordCorrupt";
  constructor(table: string, key: Uint8Array, cause: unknown) {
    super(`read of table ${table}, row ${Buffer.from(key).toString("hex")}: not a record`, { cause });
    this.name = "AuthRecordCorruptError";
  }
}
