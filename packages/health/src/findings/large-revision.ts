/** The finding about a revision that is too large for some clients. */
import type { ClusterReport } from "../report.ts";
import { type Finding, finding } from "./finding.ts";

/** The smallest revision that lua-cjson rounds: it writes numbers with 14 significant digits. */
export const ROUNDED_FROM_REVISION = 100_000_000_000_000;

/**
 * Warns if the store revision has so many digits that Lua clients would round it. The severity is "note", the lowest,
 * because other clients are not affected and a revision cannot be lowered.
 */
export function largeRevisionFindings({ revision }: ClusterReport): Finding[] {
  if (revision < ROUNDED_FROM_REVISION) return [];
  const title = `The revision ${revision} has more than 14 digits: Lua clients such as APISIX round it, and their watches miss changes without an error.`;
  const advice =
    "Clients in other languages are not affected. A revision cannot be lowered, not even by a restore. For Lua clients, start a new " +
    "cluster, copy the keys to it, and move the clients there. Users, roles and leases are not copied.";
  return [finding("note", "large-revision", title, { advice, commands: ["make-mirror NEW_ENDPOINT"] })];
}
