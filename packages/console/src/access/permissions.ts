/** Role permissions: key ranges with read access, write access or both. */
import { PermissionType } from "@quorate/api/enums";
import { decodeRoleSetting, type RoleSetting } from "@quorate/api/role-settings";
import { compareBytes, type KeyRange, keyAfter, keyOfText, prefixEnd, textOfKey } from "../member/bytes.ts";

export interface Permission extends KeyRange {
  readonly canRead: boolean;
  readonly canWrite: boolean;
}

/** A key range classified for display. */
type Described =
  | { readonly kind: "all" }
  | { readonly kind: "key" | "prefix" | "from"; readonly text: string }
  | { readonly kind: "range"; readonly text: string; readonly end: string };

export type RangeKind = Described["kind"];

const EMPTY: Uint8Array = new Uint8Array();
const ZERO: Uint8Array = new Uint8Array(1);

/** It begins at the smallest possible key, because the API rejects an empty one. */
export const ALL_KEYS: Permission = { key: ZERO, end: ZERO, canRead: true, canWrite: true };

export function describe({ key, end }: KeyRange): Described {
  const text = textOfKey(key);
  if (end.length === 0) return { kind: "key", text };
  // A single zero byte is the smallest possible key.
  if (isEndless(end)) return key.length === 0 || isEndless(key) ? { kind: "all" } : { kind: "from", text };
  if (compareBytes(end, prefixEnd(key)) === 0) return { kind: "prefix", text };
  return { kind: "range", text, end: textOfKey(end) };
}

/** Returns the limit, or the permission to observe, that a permission stands for; null for a permission on keys. */
export function settingOf({ key, end, canRead, canWrite }: Permission): RoleSetting | null {
  return canRead && !canWrite ? decodeRoleSetting({ permType: PermissionType.READ, key, rangeEnd: end }) : null;
}

/**
 * Parses a key range from user input. The prefix /app/ may be written "/app/", "/app/*" or "/app/…"; a literal asterisk
 * is \x2a. Returns null if input is missing, or the end is not after the start.
 */
export function rangeOf(kind: RangeKind, text: string, endText = ""): KeyRange | null {
  if (kind === "all") return ALL_KEYS;
  const key = keyOfText(kind === "prefix" ? text.replace(/(\*|…|\.\.\.)$/, "") : text);
  if (key.length === 0) return kind === "prefix" && text !== "" ? ALL_KEYS : null;
  if (kind === "key") return { key, end: EMPTY };
  if (kind === "prefix") return { key, end: prefixEnd(key) };
  if (kind === "from") return { key, end: ZERO };
  const end = keyOfText(endText);
  return compareBytes(key, end) < 0 ? { key, end } : null;
}

/** Returns `permission` with the access that `others` give to exactly the same range. */
export function widened(permission: Permission, others: readonly Permission[]): Permission {
  const { key, end } = permission;
  const same = [permission, ...others].filter(
    (each) => compareBytes(each.key, key) === 0 && compareBytes(each.end, end) === 0,
  );
  return { key, end, canRead: same.some((each) => each.canRead), canWrite: same.some((each) => each.canWrite) };
}

/**
 * Merges the permissions of several roles. The result has one entry per key range, with the union of the roles' access.
 * A range is omitted if a larger range covers it with at least the same access. The settings come last, and of each
 * limit only the lowest, which is the one that applies.
 */
export function combined(permissions: readonly Permission[]): readonly Permission[] {
  const byRange = new Map<string, Permission>();
  for (const each of permissions.filter((each) => settingOf(each) === null)) {
    const range = `${each.key.join()};${each.end.join()}`;
    byRange.set(range, widened(each, [byRange.get(range) ?? each]));
  }
  const distinct = [...byRange.values()];
  const onKeys = distinct
    .filter((each) => !distinct.some((other) => other !== each && isWithin(each, other)))
    .sort((a, b) => compareBytes(a.key, b.key));
  return [...onKeys, ...applyingSettings(permissions)];
}

function applyingSettings(permissions: readonly Permission[]): Permission[] {
  const lowest = new Map<string, { permission: Permission; max: number }>();
  for (const permission of permissions) {
    const setting = settingOf(permission);
    if (setting === null) continue;

    const [name, max] = setting.kind === "limit" ? [setting.name, setting.max] : ["observe", 0];
    // Each role's storage is limited on its own.
    const id = name === "storage" ? `${name} ${max}` : name;
    if (max < (lowest.get(id)?.max ?? Number.POSITIVE_INFINITY)) lowest.set(id, { permission, max });
  }
  return Array.from(lowest.values(), ({ permission }) => permission);
}

/** True if `outer` covers all keys of `inner` with at least the same access. */
function isWithin(inner: Permission, outer: Permission): boolean {
  if ((inner.canRead && !outer.canRead) || (inner.canWrite && !outer.canWrite)) return false;
  if (compareBytes(outer.key, inner.key) > 0) return false;
  const [innerEnd, outerEnd] = [endOf(inner), endOf(outer)];
  if (isEndless(outerEnd)) return true;
  return !isEndless(innerEnd) && compareBytes(innerEnd, outerEnd) <= 0;
}

function endOf({ key, end }: KeyRange): Uint8Array {
  return end.length === 0 ? keyAfter(key) : end;
}

function isEndless(end: Uint8Array): boolean {
  return end.length === 1 && end[0] === 0;
}
