/**
 * Finds members that advertise a different peer URL than the member list has for them. The mistake is easy to miss,
 * because Raft keeps working over the connections that such a member opens itself.
 */
import { nameOf, type ReportedMember } from "../report.ts";
import { asWord, type Finding, finding } from "./finding.ts";

export function peerUrlFindings(members: readonly ReportedMember[]): Finding[] {
  return members.flatMap((member) => {
    const { id, peerUrls: listed, report } = member;
    const advertised = report?.peerUrls ?? [];
    if (advertised.length === 0 || advertised.some((url) => listed.includes(url))) return [];
    // Ignore a single-member development cluster: it often has a new port at each start, and no peer dials it.
    if (members.length === 1 && [...listed, ...advertised].every((url) => LOOPBACK.test(url))) return [];
    const isProbed = members.some((each) =>
      each.report?.links?.some((link) => link.id === id && link.clockAheadMs !== undefined),
    );
    // If the listed peer URL belongs to the cluster's only member, no peer can test that URL, so assume that it works.
    // A loopback URL is the exception: a second member that joins later could not use it.
    const isAlone = members.length === 1 && !listed.some((url) => LOOPBACK.test(url));
    // If one of the two URLs (listed and advertised) has a DNS name and the other has an IP address, both may refer to
    // the same machine. So do not warn, provided that the listed URL seems to work.
    if (
      (isProbed || isAlone) &&
      listed.some((url) => IP_ADDRESS.test(url)) !== advertised.some((url) => IP_ADDRESS.test(url))
    )
      return [];
    const title = `${nameOf(member)} advertises the peer URL ${advertised.join()}, but the member list has ${listed.join()}.`;
    const effect = "Other members dial the listed URL, and can send no snapshot unless it leads to this member.";
    const commands = [`member update ${id} --peer-urls=${asWord(advertised.join(), "URLS")}`];
    return finding("peer-url-differs", title, { effect, memberId: id, commands });
  });
}

const LOOPBACK = /^unixs?:|\/\/(localhost|127\.[\d.]+|\[::1\]):/;
const IP_ADDRESS = /\/\/([\d.]+|\[.*\]):/;
