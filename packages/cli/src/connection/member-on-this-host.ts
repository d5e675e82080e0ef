/**
 * Finds the data directory of the member on this machine, and fetches that member's member list. Used by commands that
 * sign with the cluster's CA.
 */
import type { Member } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import { directoryWithCa, unreadableDirectory } from "@quorate/host/pki/local-ca";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { idText } from "@quorate/membership";
import { CommandError, UsageError } from "../command/errors.ts";
import type { Flag, FlagValues } from "../command/flags.ts";
import { addressOf, credentialsOf, givenDirectory, LOGIN_FLAGS, withSecureLoopback } from "./connection-options.ts";
import { type Address, addressText, Endpoint, parseAddress } from "./endpoint-client.ts";

export const DATA_DIR_FLAG: Flag = {
  name: "data-dir",
  type: "string",
  placeholder: "DIR",
  help: "The data directory of the member on this machine. Default: $ETCD_DATA_DIR, or the one that is found.",
};

export const HOST_MEMBER_FLAGS: readonly Flag[] = [DATA_DIR_FLAG, ...LOGIN_FLAGS];

const RPC_TIMEOUT_MS = 5_000;

/** Runs `use` on the {@link signingDirectory}. Throws {@link CommandError}, whose message begins with `action`. */
export function onVoter<Result>(action: string, values: FlagValues, use: (directory: string) => Result): Result {
  try {
    return use(signingDirectory(values));
  } catch (cause) {
    throw new CommandError(`${action} on the machine of a voter: ${(cause as Error).message}`, { cause });
  }
}

/**
 * Returns the data directory that holds the built-in CA. Throws a user-facing Error if this machine has no such member.
 */
export function signingDirectory(values: FlagValues): string {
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

/** Returns a client for the member at `address`, which the caller must close. Throws {@link UsageError}. */
export function hostMemberEndpoint(address: Address, values: FlagValues): Endpoint {
  return new Endpoint(address, credentialsOf(values), RPC_TIMEOUT_MS);
}

/**
 * Fetches the member list of the cluster that `directory` belongs to, and returns it with the address that responded.
 * That is the first of $ETCDCTL_ENDPOINTS if it is set. Otherwise it is the loopback port, or the member's advertised URL
 * if that port is closed or belongs to another cluster. Rejects with a user-facing Error, which is a UsageError for
 * invalid flags or environment variables.
 */
export async function listMembersViaHostMember(
  directory: string,
  values: FlagValues,
): Promise<{ readonly address: Address; readonly members: readonly Member[] }> {
  const cached = await cachedMembersIn(directory);
  const [given] = (process.env.ETCDCTL_ENDPOINTS ?? "").split(",");
  const [advertised] = cached?.members.find(({ id }) => id === cached.memberId)?.clientUrls ?? [];
  const first = await withSecureLoopback(given || "127.0.0.1", values);
  const addresses = given
    ? [addressOf(first, values)]
    : [first, ...(advertised === undefined ? [] : [advertised])].map((text) => parseAddress(text, false));
  let failure = new Error();
  for (const address of addresses) {
    try {
      const members = await listMembersAt(address, values);
      if (cached === null || members.some(({ ID }) => ID === cached.memberId)) return { address, members };
      failure = new Error(`the cluster at ${addressText(address)} does not have the member in ${directory}`);
    } catch (error) {
      failure = error as Error;
      if (!failure.message.includes("ECONNREFUSED")) break;
    }
  }
  throw failure;
}

async function listMembersAt(address: Address, values: FlagValues): Promise<readonly Member[]> {
  const endpoint = hostMemberEndpoint(address, values);
  try {
    return (await endpoint.call(methods.memberList, { linearizable: true })).members;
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

/** The remedy for a {@link clusterMismatch}. */
export const NAME_ENDPOINTS = "Name the endpoints of that member's cluster with --endpoints";

/**
 * Says that the member in `directory` belongs to another cluster than the one that has responded, whose ID is given in
 * hexadecimal. Resolves with null if it does not, or if that is unknown. A data directory does not select the endpoints,
 * and another cluster may have members of the same names.
 */
export async function clusterMismatch(directory: string | undefined, clusterId: string): Promise<string | null> {
  const cached = directory === undefined ? null : await cachedMembersIn(directory);
  if (cached === null || idText(cached.clusterId) === clusterId) return null;
  return `the member in ${directory} belongs to cluster ${idText(cached.clusterId)}, but cluster ${clusterId} responded`;
}

async function cachedMembersIn(directory: string): Promise<CachedMemberList | null> {
  // Imported lazily: this module loads much of the server, and shell completion imports this file.
  return (await import("@quorate/host/pki/certificate-inspection")).readCachedMemberList(directory);
}

/**
 * Returns the sorted client URLs of the voters. `directory` is the data directory of this machine's member, which is
 * asked for the member list. The cached member list is used instead if that member is down, has no quorum or requires a
 * login, or if a member of another cluster responds. Rejects as {@link listMembersViaHostMember} does.
 */
export async function voterEndpoints(directory: string, values: FlagValues): Promise<string[]> {
  const members = await listMembersViaHostMember(directory, values).then(
    ({ members }) => members.map(({ isLearner, clientURLs }) => ({ isLearner, clientUrls: clientURLs })),
    async (error: Error) => {
      const cached = await cachedMembersIn(directory);
      if (cached === null || error instanceof UsageError) throw error;
      return cached.members;
    },
  );
  const endpoints = members.flatMap(({ isLearner, clientUrls }) => (isLearner ? [] : clientUrls));
  if (endpoints.length === 0)
    throw new Error("no member has published its client URL yet: try again when the member here is ready");
  return endpoints.sort();
}
