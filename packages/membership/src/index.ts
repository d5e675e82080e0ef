/** The cluster's member list, member IDs and cluster version. This package has no dependency on networking or Raft. */
export {
  checkAdd,
  checkPromote,
  checkReady,
  checkRemove,
  decodeChange,
  encodeChange,
  type MemberConnectivity,
  type MembershipChange,
  type PromotionCandidate,
  type ReconfigRefusal,
  subjectOf,
  type WireChange,
} from "./change.ts";
export {
  clusterVersionText,
  compareVersions,
  decideClusterVersion,
  isBefore,
  isDowngradeDone,
  isDowngradeOf,
  MalformedDowngrade,
  mayJoin,
  parseDowngradeTarget,
  parseVersion,
  tooOldMessage,
  type Version,
} from "./cluster-version.ts";
export { addedMemberIdOf, ascending, clusterIdOf, idText, memberIdOf } from "./member-id.ts";
export {
  decodeMember,
  decodeMembers,
  encodeMember,
  encodePromotion,
  MalformedMember,
  type Member,
  type MemberList,
} from "./member-json.ts";
export { type ChangeRefusal, Membership, type MembershipTables } from "./membership.ts";
export {
  correctingRows,
  MembershipConflict,
  type MembershipEvent,
  membersOfDirectory,
  membersOfSnapshot,
  type Roles,
  rolesOf,
  rolesText,
  usesV2Store,
} from "./reconciliation.ts";
export {
  advertiseProblem,
  isTls,
  listenProblem,
  parseUrl,
  parseUrls,
  type ServiceUrl,
  urlListProblem,
} from "./urls.ts";
export { decodeV2Store, encodeV2Store, type MembershipView } from "./v2-store.ts";
export { COMMIT, VERSIONS } from "./versions.ts";
export { decodeWitness, mentionsWitness, type Witness } from "./witness.ts";
