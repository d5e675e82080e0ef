/** Findings about what a member's process runs out of: memory, descriptors, and places for clients' connections. */
import type { ReportedMember, ResourceUse } from "../report.ts";
import { type Finding, finding, type NamedReport, namedReportsOf, RECENT_LOAD } from "./finding.ts";

/** From this share on etcd warns of descriptors, too. */
const NEARLY_ALL = 0.8;

export function resourceFindings(members: readonly ReportedMember[]): Finding[] {
  return namedReportsOf(members).flatMap((member) => [...memoryFindings(member), ...socketFindings(member)]);
}

function isNearlyUsedUp<Of extends ResourceUse>(use: Of | undefined): use is Of {
  return use !== undefined && use.used >= NEARLY_ALL * use.limit;
}

function memoryFindings({ id: memberId, name, memory }: NamedReport): Finding[] {
  if (!isNearlyUsedUp(memory)) return [];
  const [used, limit] = [memory.used, memory.limit].map((bytes) => Math.round(bytes / 1e6).toLocaleString("en-US"));
  const title = `${name} uses ${used} MB of the ${limit} MB of memory that its ${memory.limitedBy} has.`;
  const advice =
    "At the limit the system ends it. Memory grows with keys, their history, watchers and large reads: see which it is, or give it more.";
  return [finding("degraded", "memory", title, { advice, memberId, ownCommands: [RECENT_LOAD, "space"] })];
}

/** Most descriptors are connections, so one finding is enough. */
function socketFindings({ id: memberId, name, descriptors, connections }: NamedReport): Finding[] {
  const of = ({ used, limit }: ResourceUse): string =>
    `${used.toLocaleString("en-US")} of ${limit.toLocaleString("en-US")}`;
  const remedy = (limits: string): Pick<Finding, "advice" | "memberId" | "ownCommands"> => ({
    advice: `At the limit it turns new clients away. Look for who opens connections and keeps them, or raise ${limits}.`,
    memberId,
    ownCommands: [RECENT_LOAD],
  });
  const files = "the limit of open files (ulimit -n, LimitNOFILE)";
  if (isNearlyUsedUp(descriptors)) {
    return [finding("degraded", "descriptors", `${name} uses ${of(descriptors)} file descriptors.`, remedy(files))];
  }
  if (!isNearlyUsedUp(connections)) return [];
  const title = `${name} has ${of(connections)} possible connections of clients.`;
  return [finding("degraded", "connections", title, remedy(`--max-client-connections and ${files}`))];
}
