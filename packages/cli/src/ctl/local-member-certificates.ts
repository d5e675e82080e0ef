/** Lets commands on a member's machine reach the other members with that member's certificates, as `quorate cluster status` does. */

import { readCachedMemberList } from "@quorate/server/certificate-inspection";
import { directoryWithCa, ownCertificates } from "@quorate/server/local-ca";

/**
 * The flags --cacert, --cert and --key for `endpoints`, which are https URLs. Empty unless a member with a built-in CA is on this machine,
 * this user may read its key, and one of the endpoints is in its cluster: other servers are verified by the machine's CAs.
 */
export function localMemberCertificateFlags(endpoints: readonly string[]): string[] {
  const directory = directoryWithCa(process.env.ETCD_DATA_DIR || undefined, process.cwd());
  const files = directory === null ? null : ownCertificates(directory);
  if (directory === null || files === null) return [];
  const members = readCachedMemberList(directory)?.members ?? [];
  // A member that has just joined may have no client URL in the roster yet, but it has a peer URL on the same host.
  const hosts = members.flatMap(({ clientUrls, peerUrls }) => [...clientUrls, ...peerUrls]).map(hostOf);
  if (!endpoints.map(hostOf).some((host) => host !== null && hosts.includes(host))) return [];
  return [`--cacert=${files.caFile}`, `--cert=${files.certFile}`, `--key=${files.keyFile}`];
}

function hostOf(url: string): string | null {
  return URL.canParse(url) ? new URL(url).hostname : null;
}
