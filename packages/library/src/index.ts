/**
 * The exports of the package "quorate". Their types must not refer to `@quorate/*`, because the declarations are
 * published without the rest of the repository.
 */
import { VERSIONS } from "@quorate/membership/versions";

export type { Duration, MemberFlags } from "./member-flags.ts";
export { type LogEntry, type Member, type MemberOptions, startMember } from "./start-member.ts";

/** The version of this package, such as `"1.0.0"`. */
export const version: string = VERSIONS.own;
