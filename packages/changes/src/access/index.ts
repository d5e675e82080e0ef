/**
 * Plans changes to users and roles, for `quorate access`:
 *
 *     an access file ─▶ Access ───────┐
 *     the Auth service ─▶ StoredAccess ┴─▶ planAccess ─▶ differences to show, and steps to call in order
 */
export {
  type Access,
  combineGrants,
  decodeAccess,
  EMPTY_ROLE,
  type Grant,
  isBuiltInRole,
  isSingleKey,
  isTemporaryRole,
  type Permission,
  RESERVED_PREFIX,
  ROOT,
  type Role,
  type StoredAccess,
  suspendedUsers,
} from "./access.ts";
export {
  compareRanges,
  FIRST_KEY,
  intersectRanges,
  type KeyRange,
  keyFromBytes,
  keyToBytes,
  NO_END,
  prefixRange,
  singleKeyRange,
} from "./key-ranges.ts";
export { type AccessPlan, AccessRefusal, type Difference, planAccess } from "./plan.ts";
export { type Step, writableKeys } from "./steps.ts";
