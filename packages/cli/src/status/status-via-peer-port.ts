/**
 * Explains why a cluster without a leader serves no status. A member that restarts then does not open its client port,
 * and no member can log a user in. On a member's machine, the data directory leads to the peer ports, which still
 * respond. That shows nothing new to the caller, who can read that directory.
 */
import { diagnose, type Finding, type FindingKind, witnessFindings } from "@quorate/health";
import { readCachedMemberList } from "@quorate/host/data-directory/member-list-cache";
import { directoryWithData } from "@quorate/host/pki/local-ca";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { nullOnError, throwIfBroken } from "@quorate/platform";
import type { FlagValues } from "../command/flags.ts";
import { localMemberList } from "../connection/cached-members.ts";
import { readClusterConfig } from "../connection/cluster-config.ts";
import {
  type ConnectionOptions,
  givenDirectory,
  meansLocalCluster,
  tlsFilesOf,
} from "../connection/connection-options.ts";
import { DIRECTORY_DEFAULT } from "../connection/suggested-commands.ts";

const ABOUT_QUORUM: readonly FindingKind[] = ["no-quorum", "no-leader", "unreachable"];

/** Resolves with no findings unless the endpoints are those of a cluster that has a member here. */
export async function findingsAtPeerPorts(values: FlagValues, connection: ConnectionOptions): Promise<Finding[]> {
  try {
    const { kubeadm } = connection;
    const list = cachedListOfLocalCluster(values, connection);
    if (list === null) return [];
    const { caFile, certFile, keyFile } = kubeadm?.peerTls ?? tlsFilesOf(values, undefined);
    const tls = caFile === null || certFile === null || keyFile === null ? null : { caFile, certFile, keyFile };
    const { reportsAtPeerPorts } = await import("@quorate/host/recovery/recovery-target");
    const members = await reportsAtPeerPorts(list, tls);
    const reports = members.flatMap(({ report }) => report ?? []);
    // The cached list may be out of date, so a missing quorum needs the word of running members that they have no leader.
    const isLeaderless = reports.length > 0 && reports.every(({ leader }) => leader === null);
    const all = isLeaderless ? diagnose({ askedId: "", revision: 0, members, alarms: [] }, Date.now()).findings : [];
    return [...witnessFindings(members), ...all.filter(({ kind }) => ABOUT_QUORUM.includes(kind))];
  } catch (error) {
    // Unreadable or ambiguous local files must not hide that the endpoints do not respond.
    throwIfBroken(error);
    return [];
  }
}

/** Returns the member list that a member on this machine has cached, if the endpoints are its cluster's and it is readable. */
export function cachedListOfLocalCluster(values: FlagValues, connection: ConnectionOptions): CachedMemberList | null {
  const given = givenDirectory(values) ?? connection.kubeadm?.dataDirectory;
  const list = nullOnError(() => cachedListIn(given ?? directoryWithData(process.cwd()) ?? DIRECTORY_DEFAULT)) ?? null;
  const urls = list?.members.flatMap(({ clientUrls }) => clientUrls) ?? [];

  // A cluster in which no member has published a client URL is still forming, and has lost nothing.
  return urls.length > 0 && meansLocalCluster(values, connection, urls) ? list : null;
}

/** `directory` is a member's, or that of `cluster up`. */
function cachedListIn(directory: string): CachedMemberList | undefined {
  return readCachedMemberList(directory) ?? localMemberList(directory, readClusterConfig(directory)?.members ?? []);
}
