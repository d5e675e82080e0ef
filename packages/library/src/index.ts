/**
 * The exports of the npm package "quorate". The exported types must not refer to the internal `@quorate/*` packages,
 * because the type declarations are published without those packages.
 */
import { VERSIONS } from "@quorate/membership/versions";

export type { Duration, MemberFlags } from "./member-flags.ts";
export { type LogEntry, type Member, type MemberOptions, startMember } from "./start-member.ts";

/** The version of this package, such as `"2.0.0"`. */
export const version: string = VERSIONS.own;
