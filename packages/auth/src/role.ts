/**
 * A role with its permissions in etcd's order (permission-order.ts), and its encoded table row. Roles are immutable: a
 * grant or revoke creates a new Role. A role may have many thousands of permissions, so a change is spliced into the
 * encoded row instead of re-encoding the row:
 *
 *     row   name │ permission │ permission │ ▲ │ permission │ …
 *
 * A new permission (▲) is inserted after all permissions with a smaller or equal key.
 */

import { PermissionType, prefixEnd, type RoleSettings, readRoleSettings, SETTING_KEY_PREFIX } from "@quorate/api";
import { Role as RoleMessage } from "@quorate/api/messages";
import { compareBytes } from "@quorate/platform";
import { firstNotBefore } from "@quorate/platform/binary-search";
import { Reader } from "@quorate/protobuf";
import { authBytes, unpooled } from "./auth-memory.ts";
import { Intervals } from "./key-intervals.ts";
import { isStableSort, sortAfterGrant } from "./permission-order.ts";
import { isSameBytes } from "./sorted-name-map.ts";

/** One permission of a role, on a range of keys. */
export interface Permission {
  /** A value of PermissionType. Unknown values allow nothing. */
  readonly permType: number;
  readonly key: Uint8Array;
  /** The end of the key range: empty for the single key; one zero byte for every key from `key` on. */
  readonly rangeEnd: Uint8Array;
}

/** The keys that may be read, and those that may be written. */
export interface Allowed {
  readonly read: Intervals;
  readonly write: Intervals;
}

const SETTINGS_START = Buffer.from(SETTING_KEY_PREFIX);
const SETTINGS_END = prefixEnd(SETTINGS_START);

export class Role {
  readonly name: string;
  readonly permissions: readonly Permission[];
  #row: Uint8Array | null;
  #allowed: Allowed | null = null;
  #settings: RoleSettings | null = null;

  /** Creates a role. `row` is the role's canonical encoding, if the caller already has that encoding. */
  constructor(name: string, permissions: readonly Permission[], row: Uint8Array | null = null) {
    this.name = name;
    this.permissions = permissions;
    this.#row = row && unpooled(row);
  }

  /** The encoded role, as stored in the table. Must not be modified. */
  get row(): Uint8Array {
    this.#row ??= unpooled(rowOf(this.name, this.permissions));
    return this.#row;
  }

  /** Estimates the role's memory. */
  get usedBytes(): number {
    return authBytes(1 + this.permissions.length, this.row.length);
  }

  /** The key intervals that the role allows. Built on first use. */
  get allowed(): Allowed {
    this.#allowed ??= allowedBy(this.permissions);
    return this.#allowed;
  }

  /** True if the role allows a write to some key. */
  get mayWrite(): boolean {
    return this.allowed.write.merged.length > 0;
  }

  /** The role's limits, and whether it may observe. Read on first use. */
  get settings(): RoleSettings {
    this.#settings ??= readRoleSettings(
      this.permissions.slice(this.#firstNotBefore(SETTINGS_START), this.#firstNotBefore(SETTINGS_END)),
    );
    return this.#settings;
  }

  /**
   * Returns the role with a permission added. If the role's first permission with this key also has the same range end,
   * only that permission's type changes. Other permissions with the key are not examined, so duplicates can arise. etcd
   * does the same, and etcd and Quorate members of one cluster must agree.
   */
  granting({ permType, key, rangeEnd }: Permission): Role {
    const permission = { permType, key: unpooled(key), rangeEnd: unpooled(rangeEnd) };
    const at = this.#firstNotBefore(permission.key);
    const found = this.permissions[at];
    if (
      found !== undefined &&
      isSameBytes(found.key, permission.key) &&
      isSameBytes(found.rangeEnd, permission.rangeEnd)
    ) {
      return this.#with(at, at + 1, [permission]);
    }
    if (isStableSort(this.permissions.length + 1)) {
      const after = this.#endOf(at, permission.key);
      return this.#with(after, after, [permission]);
    }
    const permissions = [...this.permissions, permission];
    sortAfterGrant(permissions);
    return new Role(this.name, permissions);
  }

  /**
   * Returns a copy of the role without the permissions that have exactly this key and range end. Returns null if the
   * role has no such permission.
   */
  revoking(key: Uint8Array, rangeEnd: Uint8Array): Role | null {
    const first = this.#firstNotBefore(key);
    const end = this.#endOf(first, key);
    const left = this.permissions.slice(first, end).filter((each) => !isSameBytes(each.rangeEnd, rangeEnd));
    return left.length === end - first ? null : this.#with(first, end, left);
  }

  /** Returns the role with the permissions [start, end) replaced by `others`. */
  #with(start: number, end: number, others: readonly Permission[]): Role {
    const { name, permissions, row } = this;
    const rowStart = skipFields(row, 0, (name === "" ? 0 : 1) + start);
    const rowEnd = skipFields(row, rowStart, end - start);
    return new Role(
      name,
      permissions.toSpliced(start, end - start, ...others),
      Buffer.concat([row.subarray(0, rowStart), rowOf("", others), row.subarray(rowEnd)]),
    );
  }

  /** Returns the index of the first permission whose key is not smaller than `key`. */
  #firstNotBefore(key: Uint8Array): number {
    return firstNotBefore(
      this.permissions,
      (each) => compareBytes(each.key, 0, each.key.length, key, 0, key.length) < 0,
    );
  }

  /** Returns the index after the last permission with this key. The first such permission is at `start`. */
  #endOf(start: number, key: Uint8Array): number {
    const { permissions } = this;
    let end = start;
    while (end < permissions.length && isSameBytes(permissions[end]!.key, key)) end++;
    return end;
  }
}

/** Returns the key intervals that these permissions allow. The result keeps references to the permission objects. */
export function allowedBy(permissions: readonly Permission[]): Allowed {
  const allowing = (type: number): Intervals =>
    new Intervals(permissions.filter(({ permType }) => permType === type || permType === PermissionType.READWRITE));
  return { read: allowing(PermissionType.READ), write: allowing(PermissionType.WRITE) };
}

function rowOf(name: string, keyPermission: readonly Permission[]): Uint8Array {
  return RoleMessage.encode({ name: Buffer.from(name), keyPermission });
}

/** Returns the offset after the `count` protobuf fields that start at `at`. */
function skipFields(row: Uint8Array, at: number, count: number): number {
  const reader = new Reader();
  reader.reset(row, at, row.length);
  for (let i = 0; i < count; i++) reader.skip(reader.tag());
  return reader.position;
}
