/**
 * Compares the users and roles in a copy of the data with those of the running cluster. `quorate cluster merge` does
 * not merge auth changes, so it lists each difference.
 */
import type { AppliedState } from "@quorate/member";

export type AuthContents = Pick<
  AppliedState["auth"],
  "isEnabled" | "passwordHashOf" | "permissionsOfRole" | "revision" | "roles" | "rolesOf" | "users"
>;

/**
 * Returns a number that grows with every auth change. The auth revision is not enough: enabling authentication does not
 * increment it.
 */
export function authVersionOf({ revision, isEnabled }: Pick<AuthContents, "isEnabled" | "revision">): number {
  return 2 * Math.max(1, revision) + Number(isEnabled);
}

export const UNUSED_VERSION: number = authVersionOf({ revision: 1, isEnabled: false });

export type AuthDifference =
  | { readonly kind: "authentication"; readonly isEnabledInCopy: boolean }
  | {
      readonly kind: "user" | "role";
      readonly name: string;
      /**
       * "copy" if the user or role exists only in the data being merged, and "cluster" if it exists only in the running
       * cluster. Otherwise the attribute that differs.
       */
      readonly what: "copy" | "cluster" | "password" | "roles" | "permissions";
    };

/**
 * Returns the differences in users and roles between a copy of the data and the running cluster. `sharedVersion` is the
 * {@link authVersionOf} at the point where the two forked (default: unknown); the result is empty if the copy has no
 * auth change since then. The auth tables have no history, so the differences include the cluster's own changes.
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
