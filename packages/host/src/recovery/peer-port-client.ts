/**
 * Calls the members' peer ports from a command, or from a member that is closed. Those ports respond without a
 * quorum, whereas a restarted member opens its client port only once there is a leader.
 */
import type { ReportedMember } from "@quorate/health";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import type { Platform } from "@quorate/member";
import { silentLog } from "@quorate/platform";
import { type Config, configOf, electionMsOf } from "../config/config.ts";
import { machinePlatform } from "../offline-tools/staging-directory.ts";
import { reportedMemberOf } from "../peers/cluster-report.ts";
import { PeerClient } from "../peers/peer-client.ts";
import { Credentials } from "../tls/credentials.ts";

const RESPONSE_TIMEOUT_MS = 2000;

export type PeerTlsFiles = Readonly<Record<"caFile" | "certFile" | "keyFile", string>>;

/**
 * Creates a peer client that authenticates as the member which `config` describes. Throws if a TLS file is unusable.
 */
export function clientOf(config: Config, { clock, timers, log }: Platform): PeerClient {
  const tls = new Credentials(config.peerTls, clock, log);
  return new PeerClient({
    tls,
    electionTimeoutMs: electionMsOf(config),
    timers,
    localAddress: config.peerLocalAddress,
    rootPassword: config.rootPassword,
  });
}

/** Returns a client that presents these files at https peer URLs. Throws if they are unusable. */
export function commandClientOf(files: PeerTlsFiles | null, platform: Platform): PeerClient {
  const settings = files && {
    "peer-trusted-ca-file": files.caFile,
    "peer-cert-file": files.certFile,
    "peer-key-file": files.keyFile,
    "listen-peer-urls": "https://localhost:2380",
  };
  return clientOf(configOf(new Map(Object.entries(settings ?? {})), true), platform);
}

/** Fetches each member's health report. `tls` is for https peer URLs. Rejects only if those files are unusable. */
export async function reportsAtPeerPorts(
  { members, clusterId }: CachedMemberList,
  tls: PeerTlsFiles | null,
): Promise<ReportedMember[]> {
  const client = commandClientOf(tls, machinePlatform(silentLog));
  return Promise.all(
    members.map(async (each) =>
      reportedMemberOf(each, await client.report(each, clusterId, RESPONSE_TIMEOUT_MS), null),
    ),
  );
}
