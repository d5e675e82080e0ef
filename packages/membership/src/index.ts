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
  subjectOf,
} from "./change.ts";
export {
  clusterVersionText,
  compareVersions,
  decideClusterVersion,
  isBefore,
  isDowngradeDone,
  isDowngradeOf,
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
  MalformedMember,
  type Member,
  type MemberList,
} from "./member-json.ts";
export { Membership } from "./membership.ts";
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
export { advertiseProblem, isTls, listenProblem, parseUrl, parseUrls, type ServiceUrl } from "./urls.ts";
export { decodeV2Store, encodeV2Store } from "./v2-store.ts";
export { COMMIT, VERSIONS } from "./versions.ts";
export { decodeWitness, mentionsWitness, type Witness } from "./witness.ts";
