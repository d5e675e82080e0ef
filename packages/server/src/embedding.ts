/** What a program needs that runs members in its own process: their threads, and their flags as fields of an object. */
export { FLAG_BY_FIELD, settingsOfFields, withFieldNames } from "./config/embedded-options.ts";
export type { Flag } from "./config/flags.ts";
export { helpOf } from "./config/help.ts";
export type { Failure } from "./process/member-thread.ts";
export { MemberThread } from "./process/member-thread.ts";
