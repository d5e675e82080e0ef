/** For the simulator: the parts of restore, rescue and invitations that use no file or socket of their own. It loads these at every start. */
export { encodeInvitation } from "../authority/invitation.ts";
export { hostOf, type JoinAnswer, Reception } from "../authority/reception.ts";
export { buildMember, type Contents } from "../offline/restored-member.ts";
export type { Supersession } from "../peers/peer-client.ts";
export { LineageInquiry, newsFor } from "../recovery/lineage.ts";
export { newCluster } from "../recovery/new-cluster.ts";
export { applyWholeLog, type CopyContents } from "../recovery/whole-log.ts";
