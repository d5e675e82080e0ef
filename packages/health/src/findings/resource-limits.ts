/** Findings about resource limits of a member's process: memory, file descriptors and client connections. */
import type { ReportedMember, ResourceUse } from "../report.ts";
import { type Finding, finding, type NamedReport, namedReportsOf, RECENT_LOAD } from "./finding.ts";

/**
 * The fraction of a resource limit at which the health diagnosis warns. etcd warns about file descriptors at the same
 * threshold.
 */
const NEARLY_ALL = 0.8;
const LEAKED_BYTES_MAX = 50e6;

export function resourceFindings(members: readonly ReportedMember[]): Finding[] {
  const checks = [memoryFindings, leakFindings, socketFindings];
  return namedReportsOf(members).flatMap((member) => checks.flatMap((check) => check(member)));
}

function isNearlyUsedUp<Of extends ResourceUse>(use: Of | undefined): use is Of {
  return use !== undefined && use.used >= NEARLY_ALL * use.limit;
}

function memoryFindings({ id: memberId, name, memory }: NamedReport): Finding[] {
  if (!isNearlyUsedUp(memory)) return [];
  const [used, limit] = [memory.used, memory.limit].map((bytes) => Math.round(bytes / 1e6).toLocaleString("en-US"));
  const title = `${name} uses ${used} MB of the ${limit} MB of memory that its ${memory.limitedBy} has.`;
  const effect = "At the limit the system kills it (OOM).";
  return [finding("memory", title, { effect, memberId, ownCommands: [RECENT_LOAD, "space"] })];
}

function leakFindings({ id: memberId, name, leakedCertificateBytes = 0 }: NamedReport): Finding[] {
  if (leakedCertificateBytes < LEAKED_BYTES_MAX) return [];
  const title = `${name} has leaked about ${Math.round(leakedCertificateBytes / 1e6)} MB, through a bug in how Node reads certificates.`;
  const effect = "Its memory keeps growing with its TLS connections.";
  const advice =
    'Upgrade Node to 26.15 or newer, fix the clients that its log reports as "rejected connection", and put each chain in order. A restart frees the memory.';
  return [finding("leaked-certificates", title, { effect, brief: { advice }, memberId })];
}

/**
 * Warns if a member is near its limit of file descriptors or of client connections. Returns at most one warning,
 * because most file descriptors are connections.
 */
function socketFindings({ id: memberId, name, descriptors, connections }: NamedReport): Finding[] {
  const of = ({ used, limit }: ResourceUse): string =>
    `${used.toLocaleString("en-US")} of ${limit.toLocaleString("en-US")}`;
  const remedy = { effect: "At the limit it rejects new connections.", memberId, ownCommands: [RECENT_LOAD] };
  if (isNearlyUsedUp(descriptors)) {
    return [finding("descriptors", `${name} uses ${of(descriptors)} file descriptors.`, remedy)];
  }
  if (!isNearlyUsedUp(connections)) return [];
  const title = `${name} has ${of(connections)} possible client connections.`;
  return [finding("connections", title, remedy)];
}
