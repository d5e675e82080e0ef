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
  encodeV2Store,
  MalformedMember,
  type Member,
  type MembershipView,
} from "./member-json.ts";
export { type ChangeRefusal, Membership, type MembershipTables } from "./membership.ts";
export {
  advertiseProblem,
  isTls,
  listenProblem,
  parseUrl,
  parseUrls,
  type ServiceUrl,
  urlListProblem,
} from "./urls.ts";
export { COMMIT, VERSIONS } from "./versions.ts";
export { decodeWitness, mentionsWitness, type Witness } from "./witness.ts";
