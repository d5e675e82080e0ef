/**
 * Explains why a cluster with a witness serves no status. A member that restarts and does not get the witness's vote
 * never opens its client port, and no member can log a user in without a leader. On a member's machine, the data
 * directory leads to the peer ports, which still respond.
 */
import { type Finding, witnessFindings } from "@quorate/health";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { throwIfBroken } from "@quorate/platform";
import { directoryWithData } from "@quorate/server/local-ca";
import { readCachedMemberList } from "@quorate/server/member-list-cache";
import { type ConnectionOptions, givenDirectory, tlsFilesOf } from "../connection/connection-options.ts";
import { addressText } from "../connection/endpoint-client.ts";
import { listWithWitness } from "../local/cached-witness.ts";
import { readClusterConfig } from "../local/cluster-config.ts";
import type { OptionValues } from "../option-parser.ts";
import { DIRECTORY_DEFAULT } from "../suggested-commands.ts";

/** Resolves with no findings unless the endpoints are those of a cluster that has a witness, and a member here. */
export async function witnessFindingsAtPeerPorts(
  values: OptionValues,
  { addresses, areGiven }: Pick<ConnectionOptions, "addresses" | "areGiven">,
): Promise<Finding[]> {
  try {
    const given = givenDirectory(values);
    const list = cachedListIn(given ?? directoryWithData(process.cwd()) ?? DIRECTORY_DEFAULT);
    if (list?.witness === undefined) return [];
    const urls = list.members.flatMap(({ clientUrls }) => clientUrls);
    const isListed = addresses.some((each) => urls.some((url) => url.endsWith(`//${addressText(each)}`)));
    if (areGiven && !isListed && values["data-dir"] === undefined) return [];
    const { caFile, certFile, keyFile } = tlsFilesOf(values);
    const tls = caFile === null || certFile === null || keyFile === null ? null : { caFile, certFile, keyFile };
    const { reportsAtPeerPorts } = await import("@quorate/server/recovery");
    return witnessFindings(await reportsAtPeerPorts(list, tls));
  } catch (error) {
    // Unreadable or ambiguous local files must not hide that the endpoints do not respond.
    throwIfBroken(error);
    return [];
  }
}

/** `directory` is a member's, or that of `cluster up`. */
function cachedListIn(directory: string): CachedMemberList | undefined {
  return readCachedMemberList(directory) ?? listWithWitness(directory, readClusterConfig(directory)?.members ?? []);
}
