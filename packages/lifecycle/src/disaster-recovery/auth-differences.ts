/** Compares the users and roles of a copy with its cluster's. `quorate cluster merge` applies none of them, so it names each difference. */
import type { AppliedState } from "@quorate/member";

export type AuthContents = Pick<
  AppliedState["auth"],
  "isEnabled" | "passwordHashOf" | "permissionsOfRole" | "revision" | "roles" | "rolesOf" | "users"
>;

/** Grows with every change of users and roles. The auth revision alone stays the same when authentication is enabled. */
export function authVersionOf({ revision, isEnabled }: Pick<AuthContents, "isEnabled" | "revision">): number {
  return 2 * Math.max(1, revision) + Number(isEnabled);
}

export const UNUSED_VERSION: number = authVersionOf({ revision: 1, isEnabled: false });

export type AuthDifference =
  | { readonly kind: "authentication"; readonly isEnabledInCopy: boolean }
  | {
      readonly kind: "user" | "role";
      readonly name: string;
      /** "copy" and "cluster": it exists only there. Otherwise what differs. */
      readonly what: "copy" | "cluster" | "password" | "roles" | "permissions";
    };

/**
 * Empty if the copy has changed nothing since `sharedVersion`, its {@link authVersionOf} at the fork. Default: that is unknown. The tables
 * have no history, so the differences include the cluster's own changes.
 */
export function authDifferences(
  copy: AuthContents,
  cluster: AuthContents,
  sharedVersion: number = UNUSED_VERSION,
): AuthDifference[] {
  if (authVersionOf(copy) <= sharedVersion) return [];
  const found: AuthDifference[] = [];
  if (copy.isEnabled !== cluster.isEnabled) found.push({ kind: "authentication", isEnabledInCopy: copy.isEnabled });
  const differs = (read: (auth: AuthContents) => unknown): boolean =>
    JSON.stringify(read(copy)) !== JSON.stringify(read(cluster));
  for (const name of new Set([...copy.users(), ...cluster.users()])) {
    if (copy.rolesOf(name) === null) found.push({ kind: "user", name, what: "cluster" });
    else if (cluster.rolesOf(name) === null) found.push({ kind: "user", name, what: "copy" });
    else {
      if (differs((auth) => [...auth.passwordHashOf(name)!])) found.push({ kind: "user", name, what: "password" });
      if (differs((auth) => auth.rolesOf(name))) found.push({ kind: "user", name, what: "roles" });
    }
  }
  for (const name of new Set([...copy.roles(), ...cluster.roles()])) {
    if (copy.permissionsOfRole(name) === null) found.push({ kind: "role", name, what: "cluster" });
    else if (cluster.permissionsOfRole(name) === null) found.push({ kind: "role", name, what: "copy" });
    else if (differs((auth) => permissionTexts(auth, name))) found.push({ kind: "role", name, what: "permissions" });
  }
  return found;
}

function permissionTexts(auth: AuthContents, role: string): string[] {
  return auth
    .permissionsOfRole(role)!
    .map(({ permType, key, rangeEnd }) => `${permType} ${key.join()} ${rangeEnd.join()}`)
    .sort();
}
