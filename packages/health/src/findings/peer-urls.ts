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
    // A cluster's only member has no peer that could test its listed URL, so assume that the URL works. Do not assume
    // that for a loopback URL, which a future second member could not use.
    const isAlone = members.length === 1 && !listed.some((url) => LOOPBACK.test(url));
    // Report no mismatch between a DNS name and an IP address if the listed URL seems to work, because both may refer
    // to the same machine.
    if (
      (isProbed || isAlone) &&
      listed.some((url) => IP_ADDRESS.test(url)) !== advertised.some((url) => IP_ADDRESS.test(url))
    )
      return [];
    const title = `${nameOf(member)} advertises the peer URL ${advertised.join()}, but the member list has ${listed.join()}.`;
    const advice =
      "Other members dial the listed URL, and can send no snapshot unless it leads to this member. If the member has moved, update the " +
      "list; otherwise restart the member with the listed address.";
    const commands = [`member update ${id} --peer-urls=${asWord(advertised.join(), "URLS")}`];
    return finding("degraded", "peer-url-differs", title, { advice, memberId: id, commands });
  });
}

const LOOPBACK = /^unixs?:|\/\/(localhost|127\.[\d.]+|\[::1\]):/;
const IP_ADDRESS = /\/\/([\d.]+|\[.*\]):/;
