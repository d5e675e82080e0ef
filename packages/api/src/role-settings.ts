/**
 * What a role says beyond etcd's permissions: its limits, and whether its users may observe the cluster (decision 0024).
 *
 * A setting is stored as the permission to read one reserved key, whose name says it all:
 *
 *     quorate:observe
 *     quorate:limit:storage=500000000
 *
 * So the entries, rows and snapshots of a role stay etcd's, every member applies them alike, and `etcdctl role get` shows
 * them. A permission on a range that includes such a key sets nothing.
 */
import { sizeText } from "@quorate/platform/formats";
import { PermissionType } from "./enums.ts";

/**
 * The limits that a role can have:
 * - storage: the bytes of the live keys that the role may write, whoever wrote them;
 * - requests: the requests per second of each of its users, at each member;
 * - watches: the watches of each of its users, at each member;
 * - leases: the leases of each of its users, in the cluster.
 */
export const LIMIT_NAMES = ["storage", "requests", "watches", "leases"] as const;
export type LimitName = (typeof LIMIT_NAMES)[number];

/** Each limit is a whole number from 0 to 2^53 - 1, and absent if there is none. */
export type Limits = { readonly [Name in LimitName]?: number };

export interface RoleSettings {
  readonly mayObserve: boolean;
  readonly limits: Limits;
}

/** One permission of a role, as etcd's API has it. */
interface Permission {
  readonly permType: number;
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
}

export type RoleSetting =
  { readonly kind: "observe" } | { readonly kind: "limit"; readonly name: LimitName; readonly max: number };

/** A user with this role is refused everything, unless it also has the role root. The role needs no permissions. */
export const SUSPENDED_ROLE = "quorate:suspended";

/** All reserved keys start with this. */
export const SETTING_KEY_PREFIX = "quorate:";

const OBSERVE_KEY = "quorate:observe";
const LIMIT_KEY = new RegExp(`^quorate:limit:(${LIMIT_NAMES.join("|")})=(0|[1-9][0-9]*)$`);
const KEY_BYTES_MAX = 64;

/** Returns the setting that a permission stands for, or null for a permission on keys. */
export function decodeRoleSetting({ permType, key, rangeEnd }: Permission): RoleSetting | null {
  if (permType !== PermissionType.READ || rangeEnd.length > 0 || key.length > KEY_BYTES_MAX) return null;

  const text = String.fromCharCode(...key);
  if (text === OBSERVE_KEY) return { kind: "observe" };

  const [, name, digits] = LIMIT_KEY.exec(text) ?? [];
  const max = Number(digits);
  return Number.isSafeInteger(max) ? { kind: "limit", name: name as LimitName, max } : null;
}

/** Returns the permission that stands for a setting. */
export function encodeRoleSetting(setting: RoleSetting): Permission {
  const text = setting.kind === "observe" ? OBSERVE_KEY : `quorate:limit:${setting.name}=${setting.max}`;
  return { permType: PermissionType.READ, key: new TextEncoder().encode(text), rangeEnd: new Uint8Array(0) };
}

/** Returns the settings among these permissions. Of several values for one limit, the lowest applies. */
export function readRoleSettings(permissions: Iterable<Permission>): RoleSettings {
  const settings: RoleSettings[] = [];
  for (const permission of permissions) {
    const setting = decodeRoleSetting(permission);
    if (setting?.kind === "observe") settings.push({ mayObserve: true, limits: {} });
    if (setting?.kind === "limit") settings.push({ mayObserve: false, limits: { [setting.name]: setting.max } });
  }
  return combineRoleSettings(settings);
}

/** Returns what several roles say together: one that may observe suffices, and the lowest of each limit applies. */
export function combineRoleSettings(settings: readonly RoleSettings[]): RoleSettings {
  const limits: { [Name in LimitName]?: number } = {};
  for (const each of settings) {
    for (const name of LIMIT_NAMES) {
      const max = each.limits[name];
      if (max !== undefined) limits[name] = Math.min(max, limits[name] ?? max);
    }
  }
  return { mayObserve: settings.some(({ mayObserve }) => mayObserve), limits };
}

/** A limit that a user or role has reached. */
export interface ReachedLimit {
  readonly limit: LimitName;
  readonly kind: "user" | "role";
  readonly name: string;
  readonly max: number;
}

/** Returns the message of the RESOURCE_EXHAUSTED error, like "etcdserver: over the leases limit of user ann (5000)". */
export function overLimitMessage({ limit, kind, name, max }: ReachedLimit): string {
  const amount = limit === "storage" ? sizeText(max) : limit === "requests" ? `${max}/s` : String(max);
  return `etcdserver: over the ${limit} limit of ${kind} ${name} (${amount})`;
}

/** Returns the limit that an error message of {@link overLimitMessage} names; undefined for any other message. */
export function limitNamedIn(message: string): LimitName | undefined {
  return LIMIT_NAMES.find((name) => message.startsWith(`etcdserver: over the ${name} limit of `));
}
