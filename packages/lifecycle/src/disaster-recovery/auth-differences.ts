/**
 * Compares the users and roles in an old member's data with those of the running cluster. `quorate cluster merge`
 * copies writes that the cluster lacks from such data. It does not copy auth changes, so it lists each difference
 * instead.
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
       * How a user or role differs between an old member's data and the running cluster. "copy": it exists only in the
       * old member's data. "cluster": it exists only in the running cluster. Any other value names the attribute that
       * differs.
       */
      readonly what: "copy" | "cluster" | "password" | "roles" | "permissions";
    };

/**
 * Returns the differences in users and roles between an old member's data (the copy) and the running cluster.
 *
 * `sharedVersion` is the auth change counter ({@link authVersionOf}) at the point where the two diverged (default:
 * unknown). The result is empty if the copy has no auth change since then. The auth tables have no history, so the
 * differences also include changes that the cluster has made.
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
