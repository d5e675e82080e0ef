/**
 * Verifies the files of a stopped member, and salvages data from corrupt ones. A running member does not load this
 * module. Start reading at salvage.ts.
 */
export { effectsOf } from "./entry-effects.ts";
export { RECREATED_TTL_SECONDS } from "./lost-auth-and-leases.ts";
export { type MemberFiles, readDatabaseFiles, readMemberFiles } from "./member-files.ts";
export { type Loss, type Salvage, salvage } from "./salvage.ts";
