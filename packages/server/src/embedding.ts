/** The exports for programs that embed a member: its worker thread, and its flags as fields of an options object. */
export { FLAG_BY_FIELD, settingsOfFields, withFieldNames } from "@quorate/host/config/embedded-options";
export type { Flag } from "@quorate/host/config/flags";
export { helpOf } from "@quorate/host/config/help";
export type { Failure } from "./process/member-thread.ts";
export { MemberThread } from "./process/member-thread.ts";
