/**
 * A client file lists the voters of the day on which it was issued. So its endpoints may all be down while the cluster
 * is well, and `cluster status` then looks further, or says that it cannot tell.
 */
import { type Finding, finding, nameOf } from "@quorate/health";
import type { FlagValues } from "../command/flags.ts";
import { type ConnectionOptions, clientFileOf, setting } from "../connection/connection-options.ts";
import { type Address, addressText, parseAddress } from "../connection/endpoint-client.ts";
import type { StatusReport } from "./status-report.ts";
import { cachedListOfLocalCluster } from "./status-via-peer-port.ts";

export function usesEndpointsOfClientFile(values: FlagValues): boolean {
  return clientFileOf(values) !== null && setting(values, "endpoints") === undefined;
}

/** Returns the voters that are not among the endpoints, or null if this machine has no member that knows them. */
export function unlistedVoters(values: FlagValues, connection: ConnectionOptions): Address[] | null {
  const list = cachedListOfLocalCluster(values, connection);
  if (list === null) return null;

  const urls = list.members.flatMap(({ isLearner, clientUrls }) => (isLearner ? [] : clientUrls));
  const unlisted = urls.filter((url) => url.startsWith("https://") && !isAmong(connection.addresses, url));
  return unlisted.map((url) => parseAddress(url, true));
}

/** Reports the voters that the file lacks. Endpoints that somebody has replaced, as by a load balancer's, were meant. */
export function outdatedFileFindings({ members }: StatusReport, listed: readonly Address[]): Finding[] {
  const urls = members.flatMap(({ clientUrls }) => clientUrls);
  const listsOnlyMembers = listed.every((address) => urls.some((url) => isAmong([address], url)));
  const voters = members.filter(({ isLearner, clientUrls }) => !isLearner && clientUrls.length > 0);
  const lacking = voters.filter(({ clientUrls }) => !clientUrls.some((url) => isAmong(listed, url)));
  if (!listsOnlyMembers || lacking.length === 0) return [];

  const title = `The client file lacks the ${lacking.length === 1 ? "address" : "addresses"} of ${lacking.map(nameOf).join(", ")}.`;
  const effect = "A program that starts with it finds no member while those that it lists are down.";
  return [finding("outdated-client-file", title, { effect })];
}

function isAmong(addresses: readonly Address[], url: string): boolean {
  return addresses.some((address) => url.endsWith(`//${addressText(address)}`));
}
