/** The part of a member's report that only its process knows: certificates, probes of the others, descriptors and memory. */
import type { Link } from "@quorate/health";
import type { ProcessReport } from "@quorate/member";
import type { Config } from "../config/config.ts";
import type { Door } from "../http/connection-limiter.ts";
import { descriptorLimit, descriptorsUsed, memoryLimit } from "../system/process-stats.ts";
import { expiriesOf } from "../tls/certificate-expiry.ts";
import type { PortCredentials } from "../tls/credentials.ts";

export interface ProcessSources {
  readonly config: Pick<Config, "advertisePeerUrls" | "authority" | "isPeerUrlGiven" | "isSynced">;
  readonly tls: PortCredentials;
  readonly clientDoor: Pick<Door, "count" | "places">;
  readonly links: readonly Link[];
}

export function processReportOf({ config, tls, clientDoor, links }: ProcessSources): ProcessReport {
  const descriptors = { used: descriptorsUsed(), limit: descriptorLimit() };
  // Short visits are let in beyond the places.
  const connections = { used: Math.min(clientDoor.count, clientDoor.places), limit: clientDoor.places };
  return {
    certificates: expiriesOf(tls, config.authority?.directory ?? null),
    links,
    ...(config.authority?.gathering ? { hasJoinSecret: true } : {}),
    ...(config.isPeerUrlGiven ? { peerUrls: config.advertisePeerUrls } : {}),
    // JSON has no room for NaN and infinity.
    ...(Number.isFinite(descriptors.used + descriptors.limit) ? { descriptors } : {}),
    ...(Number.isFinite(clientDoor.places) ? { connections } : {}),
    memory: { used: process.memoryUsage.rss(), ...memoryLimit() },
    isUnsynced: !config.isSynced,
  };
}
