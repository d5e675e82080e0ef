/** The terms on which a user is served: whether at all, and within which limits. They follow from the user's roles. */
import { combineRoleSettings, type Limits, SUSPENDED_ROLE } from "@quorate/api";
import type { Role } from "./role.ts";

export interface UserTerms {
  /** An administrator is never limited or suspended. A barred user is suspended, or does not exist. */
  readonly standing: "administrator" | "ordinary" | "barred";
  /** The limits on its requests, watches and leases. Storage is limited by key, and not by user. */
  readonly limits: Omit<Limits, "storage">;
  /** True if it may write some key. */
  readonly mayWrite: boolean;
  /** True if one of its roles has a limit. */
  readonly hasOwnLimits: boolean;
}

/**
 * Limits come with roles, so these keep a user from gaining by the loss of one. A lease is of use only with keys, but
 * some libraries grant one for each session.
 */
const WITHOUT_WRITES: Limits = { leases: 100 };
const WITHOUT_ROLES: Limits = { ...WITHOUT_WRITES, requests: 100 };

export const ADMINISTRATOR_TERMS: UserTerms = {
  standing: "administrator",
  limits: {},
  mayWrite: true,
  hasOwnLimits: false,
};
export const BARRED_TERMS: UserTerms = {
  standing: "barred",
  limits: WITHOUT_ROLES,
  mayWrite: false,
  hasOwnLimits: false,
};

/** Returns the terms of a user with these roles, none of which is root. */
export function termsUnder(roles: readonly Role[]): UserTerms {
  if (roles.some(({ name }) => name === SUSPENDED_ROLE)) return BARRED_TERMS;
  if (roles.length === 0) return { ...BARRED_TERMS, standing: "ordinary" };

  const { limits } = combineRoleSettings(roles.map(({ settings }) => settings));
  const mayWrite = roles.some((role) => role.mayWrite);
  return {
    standing: "ordinary",
    limits: mayWrite ? limits : { ...WITHOUT_WRITES, ...limits },
    mayWrite,
    hasOwnLimits: Object.keys(limits).length > 0,
  };
}
