/**
 * Authentication and RBAC: the replicated users, roles and permissions, the authorization of key access, and auth
 * tokens.
 */
export { authBytes } from "./auth-memory.ts";
export { Access, AuthStore, ROOT, type StoredPassword } from "./auth-store.ts";
export { type AuthTable, NAME_BYTES_MAX } from "./auth-tables.ts";
export type { Permission, Role } from "./role.ts";
export { SimpleTokens, type SimpleTokensOptions } from "./simple-tokens.ts";
export type { Listing } from "./sorted-name-map.ts";
export type { Identity, Login, Resolved, Tokens } from "./tokens.ts";
export { NoTokens } from "./tokens.ts";
export { BARRED_TERMS, type UserTerms } from "./user-terms.ts";
