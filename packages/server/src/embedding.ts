/** The exports for programs that embed a member: its worker thread, and its flags as fields of an options object. */
export { FLAG_BY_FIELD, settingsOfFields, withFieldNames } from "./config/embedded-options.ts";
export type { Flag } from "./config/flags.ts";
export { helpOf } from "./config/help.ts";
export type { Failure } from "./process/member-thread.ts";
export { MemberThread } from "./process/member-thread.ts";
