/**
 * Lets a command on a member's machine connect to the other members with the local member's certificates, as `quorate
 * cluster status` does.
 */

import { readCachedMemberList } from "@quorate/host/pki/certificate-inspection";
import { directoryWithCa, ownCertificates } from "@quorate/host/pki/local-ca";
import { announce, kubeadmMemberToReach, tlsFlagsOf } from "./kubeadm/kubeadm-member.ts";

/**
 * Returns the --cacert, --cert and --key flags for `endpoints`, which are https URLs. Returns no flags unless this
 * machine has a member of kubeadm or with a built-in CA, the user can read that member's key, and the endpoints belong
 * to its cluster. Other servers are verified against the system's CAs.
 */
export async function localMemberCertificateFlags(endpoints: readonly string[]): Promise<string[]> {
  const kubeadm = await kubeadmMemberToReach({ endpoints });
  if (kubeadm !== null) {
    announce(kubeadm, ["certificates"]);
    return tlsFlagsOf(kubeadm.clientTls);
  }

  const directory = directoryWithCa(process.env.ETCD_DATA_DIR || undefined, process.cwd());
  const files = directory === null ? null : ownCertificates(directory);
  if (directory === null || files === null) return [];
  const members = readCachedMemberList(directory)?.members ?? [];
  // Match the hosts of peer URLs too. A member that has just joined might have no client URL in the cached member list
  // yet, but it has a peer URL on the same host.
  const hosts = members.flatMap(({ clientUrls, peerUrls }) => [...clientUrls, ...peerUrls]).map(hostOf);
  if (!endpoints.map(hostOf).some((host) => host !== null && hosts.includes(host))) return [];
  return tlsFlagsOf(files);
}

function hostOf(url: string): string | null {
  return URL.canParse(url) ? new URL(url).hostname : null;
}
