/** Builds the process-level part of a member's report: certificates, peer probes, file descriptors and memory. */
import { leakedCertificateBytes } from "@quorate/certificates/machine";
import type { Link } from "@quorate/health";
import type { Config } from "@quorate/host/config/config";
import { readMemorySync } from "@quorate/host/system/memory-gauge";
import { anonymousBytes, descriptorLimit, descriptorsUsed } from "@quorate/host/system/process-stats";
import { expiriesOf } from "@quorate/host/tls/certificate-expiry";
import type { PortCredentials } from "@quorate/host/tls/credentials";
import type { ProcessReport } from "@quorate/member";
import type { ConnectionLimiter } from "../http/connection-limiter.ts";

export interface ProcessSources {
  readonly config: Pick<Config, "advertisePeerUrls" | "builtInCa" | "isPeerUrlGiven" | "isSynced">;
  readonly tls: PortCredentials;
  readonly clientLimiter: Pick<ConnectionLimiter, "count" | "slots">;
  readonly links: readonly Link[];
}

export function processReportOf({ config, tls, clientLimiter, links }: ProcessSources): ProcessReport {
  const descriptors = { used: descriptorsUsed(), limit: descriptorLimit() };
  // Cap the reported connection count at the limit, because a few short-lived connections are admitted beyond the
  // limit.
  const connections = { used: Math.min(clientLimiter.count, clientLimiter.slots), limit: clientLimiter.slots };
  const { limitBytes, limitedBy } = readMemorySync();

  return {
    certificates: expiriesOf(tls, config.builtInCa?.directory ?? null),
    links,
    ...(config.builtInCa?.autoBootstrap ? { hasJoinSecret: true } : {}),
    ...(config.isPeerUrlGiven ? { peerUrls: config.advertisePeerUrls } : {}),
    // JSON cannot represent NaN or Infinity.
    ...(Number.isFinite(descriptors.used + descriptors.limit) ? { descriptors } : {}),
    ...(Number.isFinite(clientLimiter.slots) ? { connections } : {}),
    memory: { used: anonymousBytes() || process.memoryUsage.rss(), limit: limitBytes, limitedBy },
    ...(leakedCertificateBytes() > 0 ? { leakedCertificateBytes: leakedCertificateBytes() } : {}),
    isUnsynced: !config.isSynced,
  };
}
