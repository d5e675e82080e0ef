/**
 * Finds the data directory of the member on this machine, and fetches that member's member list. Used by commands that
 * sign with the cluster's CA.
 */
import { type Member, MemberListRequest, MemberListResponse } from "@quorate/api/messages";
import { directoryWithCa, unreadableDirectory } from "@quorate/server/local-ca";
import { type OptionTable, type OptionValues, UsageError } from "../option-parser.ts";
import { addressOf, CONNECTION_OPTIONS, credentialsOf, givenDirectory } from "./connection-options.ts";
import { Endpoint, parseAddress } from "./endpoint-client.ts";

export const HOST_MEMBER_OPTIONS: OptionTable = {
  "data-dir": {
    type: "string",
    value: "DIR",
    help: "The data directory of the member on this machine. Default: $ETCD_DATA_DIR, or the one that is found.",
  },
  user: CONNECTION_OPTIONS.user!,
  password: CONNECTION_OPTIONS.password!,
};

const RPC_TIMEOUT_MS = 5_000;

/**
 * Returns the data directory that holds the built-in CA. Throws a user-facing Error if this machine has no such member.
 */
export function signingDirectory(values: OptionValues): string {
  const given = givenDirectory(values);
  const directory = directoryWithCa(given, process.cwd());
  if (directory !== null) return directory;
  const closed = unreadableDirectory(given, process.cwd());
  if (closed !== null)
    throw new Error(`only the member's own user can do that, and you have no permission to read its data: ${closed}`);
  throw new Error(
    given === undefined
      ? "no member that was started with --address or --join was found here: --data-dir says where its data is"
      : `the member of ${given} was not started with --address or --join, so its certificates and new members are yours to make`,
  );
}

/** Returns a client for the member on this machine, which the caller must close. Throws {@link UsageError}. */
export function hostMemberEndpoint(values: OptionValues): Endpoint {
  const [given] = (process.env.ETCDCTL_ENDPOINTS ?? "").split(",");
  // Default to localhost without TLS, because a member accepts plaintext connections from its own machine.
  const address = given ? addressOf(given, values) : parseAddress("127.0.0.1", false);
  return new Endpoint(address, credentialsOf(values), RPC_TIMEOUT_MS);
}

/**
 * Fetches the member list. Rejects with a user-facing Error, which is a UsageError for invalid flags or environment
 * variables.
 */
export async function listMembersViaHostMember(values: OptionValues): Promise<readonly Member[]> {
  const endpoint = hostMemberEndpoint(values);
  try {
    const path = "/etcdserverpb.Cluster/MemberList";
    const { members } = await endpoint.call(path, MemberListRequest, MemberListResponse, { linearizable: true });
    return members;
  } catch (error) {
    const { message } = error as Error;
    const why = message.includes("user name is empty")
      ? "the cluster has users, so it requires --user"
      : `${message}; "cluster status" tells more`;
    throw new Error(`the member on this machine did not return the member list, at ${endpoint.text}: ${why}`, {
      cause: error,
    });
  } finally {
    endpoint.close();
  }
}

/**
 * Returns the sorted client URLs of the voters. `directory` is the data directory of this machine's member, which is
 * asked for the member list. The cached member list is used instead if that member is down, has no quorum or requires a
 * login, or if a member of another cluster responds. Rejects as {@link listMembersViaHostMember} does.
 */
export async function voterEndpoints(directory: string, values: OptionValues): Promise<string[]> {
  // Imported lazily: this module loads much of the server, and shell completion imports this file.
  const cachedMembers = (await import("@quorate/server/certificate-inspection")).readCachedMemberList(directory);
  const listed = await listMembersViaHostMember(values).catch((error: Error) => {
    if (cachedMembers === null || error instanceof UsageError) throw error;
    return [];
  });
  const isOwn = cachedMembers === null || listed.some(({ ID }) => ID === cachedMembers.memberId);
  const members = isOwn
    ? listed.map(({ isLearner, clientURLs }) => ({ isLearner, clientUrls: clientURLs }))
    : cachedMembers.members;
  const endpoints = members.flatMap(({ isLearner, clientUrls }) => (isLearner ? [] : clientUrls));
  if (endpoints.length === 0)
    throw new Error("no member has published its client URL yet: try again when the member here is ready");
  return endpoints.sort();
}
