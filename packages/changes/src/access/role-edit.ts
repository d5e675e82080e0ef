/** The permissions to revoke and grant, so that a stored role means what a wanted one does. */
import { decodeRoleSetting, encodeRoleSetting, LIMIT_NAMES } from "@quorate/api";
import { decodeGrant, decodeRole, encodeGrant, type Grant, type Permission, type Role } from "./access.ts";
import { type KeyRange, keyFromBytes } from "./key-ranges.ts";

export interface RoleEdit {
  /** The role when `revoked` are gone. It allows nothing beyond the old or the new role. */
  readonly kept: Role;
  readonly revoked: readonly Permission[];
  readonly newLimits: readonly Permission[];
  readonly oldLimits: readonly Permission[];
  readonly granted: readonly Permission[];
}

export function editRole(stored: readonly Permission[], wanted: Role): RoleEdit {
  const current = decodeRole(stored);
  const wantedGrants = byRange(wanted.grants);

  // A grant may add a duplicate instead of replacing a permission, so only revoking takes a right away for certain.
  const keptGrants = byRange(current.grants.filter((grant) => includesGrant(wantedGrants, grant)));
  const isRevoked = (permission: Permission): boolean => {
    if (decodeRoleSetting(permission)?.kind === "observe") return !wanted.mayObserve;

    const grant = decodeGrant(permission);
    return grant !== null && !includesGrant(keptGrants, grant);
  };

  const granted = wanted.grants.filter((grant) => !includesGrant(keptGrants, grant)).map(encodeGrant);
  if (wanted.mayObserve && !current.mayObserve) granted.push(encodeRoleSetting({ kind: "observe" }));

  const changedLimits = LIMIT_NAMES.filter((name) => wanted.limits[name] !== current.limits[name]);
  const newLimits = changedLimits.flatMap((name) => {
    const max = wanted.limits[name];
    return max === undefined ? [] : encodeRoleSetting({ kind: "limit", name, max });
  });
  const isOldLimit = (permission: Permission): boolean => {
    const setting = decodeRoleSetting(permission);
    if (setting?.kind !== "limit") return false;
    return changedLimits.includes(setting.name) && setting.max !== wanted.limits[setting.name];
  };

  return {
    kept: { ...current, grants: [...keptGrants.values()], mayObserve: current.mayObserve && wanted.mayObserve },
    revoked: withoutDuplicates(stored.filter(isRevoked)),
    newLimits,
    oldLimits: withoutDuplicates(stored.filter(isOldLimit)),
    granted,
  };
}

function byRange(grants: readonly Grant[]): Map<string, Grant> {
  return new Map(grants.map((grant) => [identifyRange(grant), grant]));
}

/** True if the grant for the same range allows at least as much. */
function includesGrant(grants: ReadonlyMap<string, Grant>, grant: Grant): boolean {
  const found = grants.get(identifyRange(grant));
  return found !== undefined && (found.mayRead || !grant.mayRead) && (found.mayWrite || !grant.mayWrite);
}

/** One revocation removes all permissions with its key and range end, and a second one would fail. */
function withoutDuplicates(permissions: readonly Permission[]): Permission[] {
  const identify = ({ key, rangeEnd }: Permission): string =>
    identifyRange({ from: keyFromBytes(key), to: keyFromBytes(rangeEnd) });
  return [...new Map(permissions.map((permission) => [identify(permission), permission])).values()];
}

function identifyRange({ from, to }: KeyRange): string {
  return `${from.length}:${from}${to}`;
}
