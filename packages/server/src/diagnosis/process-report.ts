/** The part of a member's report that only its process knows: certificates, probes of the others, descriptors and memory. */
import type { Link } from "@quorate/health";
import type { ProcessReport } from "@quorate/member";
import type { Config } from "../config/config.ts";
import type { ConnectionLimiter } from "../http/connection-limiter.ts";
import { descriptorLimit, descriptorsUsed, memoryLimit } from "../system/process-stats.ts";
import { expiriesOf } from "../tls/certificate-expiry.ts";
import type { PortCredentials } from "../tls/credentials.ts";

export interface ProcessSources {
  readonly config: Pick<Config, "advertisePeerUrls" | "builtInCa" | "isPeerUrlGiven" | "isSynced">;
  readonly tls: PortCredentials;
  readonly clientLimiter: Pick<ConnectionLimiter, "count" | "slots">;
  readonly links: readonly Link[];
}

export function processReportOf({ config, tls, clientLimiter, links }: ProcessSources): ProcessReport {
  const descriptors = { used: descriptorsUsed(), limit: descriptorLimit() };
  // Short visits are let in beyond the places.
  const connections = { used: Math.min(clientLimiter.count, clientLimiter.slots), limit: clientLimiter.slots };
  return {
    certificates: expiriesOf(tls, config.builtInCa?.directory ?? null),
    links,
    ...(config.builtInCa?.autoBootstrap ? { hasJoinSecret: true } : {}),
    ...(config.isPeerUrlGiven ? { peerUrls: config.advertisePeerUrls } : {}),
    // JSON has no room for NaN and infinity.
    ...(Number.isFinite(descriptors.used + descriptors.limit) ? { descriptors } : {}),
    ...(Number.isFinite(clientLimiter.slots) ? { connections } : {}),
    memory: { used: process.memoryUsage.rss(), ...memoryLimit() },
    isUnsynced: !config.isSynced,
  };
}
