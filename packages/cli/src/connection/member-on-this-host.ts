/**
 * Finds the data directory of the member on this machine, and fetches that member's member list. Used by commands that
 * sign with the cluster's CA.
 */
import type { Member } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import { isLoopback } from "@quorate/host/config/listen-urls";
import { directoryWithCa, unreadableDirectory } from "@quorate/host/pki/local-ca";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { idText } from "@quorate/membership";
import { CommandError, UsageError } from "../command/errors.ts";
import type { Flag, FlagValues } from "../command/flags.ts";
import {
  addressOf,
  CLIENT_FILE_FLAG,
  clientFileCredentials,
  credentialsOf,
  givenDirectory,
  LOGIN_FLAGS,
  withSecureLoopback,
} from "./connection-options.ts";
import { type Address, addressText, type Credentials, Endpoint, parseAddress } from "./endpoint-client.ts";

export const DATA_DIR_FLAG: Flag = {
  name: "data-dir",
  type: "string",
  placeholder: "DIR",
  help: "The data directory of the member on this machine. Default: $ETCD_DATA_DIR, or the one that is found.",
};

export const HOST_MEMBER_FLAGS: readonly Flag[] = [DATA_DIR_FLAG, CLIENT_FILE_FLAG, ...LOGIN_FLAGS];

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

/** A way to reach the cluster. */
export interface Route {
  readonly address: Address;
  readonly credentials: Credentials;
}

/** Returns a client for a route, which the caller must close. */
export function endpointAt({ address, credentials }: Route): Endpoint {
  return new Endpoint(address, credentials, RPC_TIMEOUT_MS);
}

/**
 * Returns the routes to the endpoints of the user's client file. A file in $QUORATE_CLIENT_FILE that cannot be used gives
 * none, because the command may be about to replace it. Throws {@link UsageError}.
 */
export function clientFileRoutes(values: FlagValues): Route[] {
  try {
    const ofFile = clientFileCredentials(values);
    if (ofFile === null) return [];

    const credentials = { ...credentialsOf(values), ...ofFile };
    return ofFile.fileEndpoints!.map((url) => ({ address: parseAddress(url, true), credentials }));
  } catch (error) {
    if (error instanceof UsageError && !values.isSet("client-file")) return [];
    throw error;
  }
}

/**
 * Fetches the member list of the cluster that `directory` belongs to, and returns it with the route that responded.
 * That is the first of `preferred` that leads to this cluster. Next comes the first of $ETCDCTL_ENDPOINTS if it is set.
 * Otherwise it is the loopback port, or the member's advertised URL if that port is closed or belongs to another cluster.
 * Rejects with a user-facing Error, which is a UsageError for invalid flags or environment variables.
 */
export async function listMembersViaHostMember(
  directory: string,
  values: FlagValues,
  preferred: readonly Route[] = [],
): Promise<{ readonly route: Route; readonly members: readonly Member[] }> {
  const cached = await cachedMembersIn(directory);
  const [advertised] = cached?.members.find(({ id }) => id === cached.memberId)?.clientUrls ?? [];
  const isOwn = ({ address }: Route): boolean => advertised?.endsWith(`//${addressText(address)}`) === true;
  const listAtFirst = async (routes: readonly Route[]) => {
    let failure = new Error();
    for (const route of routes) {
      try {
        const members = await listMembersAt(route);
        if (cached === null || members.some(({ ID }) => ID === cached.memberId)) return { route, members };
        failure = new Error(`the cluster at ${addressText(route.address)} does not have the member in ${directory}`);
      } catch (error) {
        failure = error as Error;
        if (!failure.message.includes("ECONNREFUSED")) break;
      }
    }
    throw failure;
  };

  if (preferred.length > 0) {
    try {
      return await listAtFirst(preferred.toSorted((a, b) => Number(isOwn(b)) - Number(isOwn(a))));
    } catch (error) {
      // The file in a variable may be for another cluster.
      if (values.isSet("client-file")) throw error;
    }
  }

  const [given] = (process.env.ETCDCTL_ENDPOINTS ?? "").split(",");
  const first = await withSecureLoopback(given || "127.0.0.1", values);
  const addresses = given
    ? [addressOf(first, values)]
    : [first, ...(advertised === undefined ? [] : [advertised])].map((text) => parseAddress(text, false));
  const credentials = credentialsOf(values);
  return listAtFirst(addresses.map((address) => ({ address, credentials })));
}

async function listMembersAt(route: Route): Promise<readonly Member[]> {
  const endpoint = endpointAt(route);
  try {
    return (await endpoint.call(methods.memberList, { linearizable: true })).members;
  } catch (error) {
    const { message } = error as Error;
    const why = /user name is empty|permission denied/.test(message)
      ? "the cluster has users, so it requires --client-file or --user"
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
 * Returns the voters' sorted URLs for a client file, and the route by which they were listed. `directory` is the data
 * directory of this machine's member, which is asked for the member list. The cached member list is used instead if that
 * member is down, has no quorum or requires a login, or if a member of another cluster responds; the route is null then.
 * Rejects as {@link listMembersViaHostMember} does.
 */
export async function voterEndpoints(
  directory: string,
  values: FlagValues,
  preferred: readonly Route[] = [],
): Promise<{ readonly endpoints: string[]; readonly route: Route | null }> {
  const { members, route } = await listMembersViaHostMember(directory, values, preferred).then(
    ({ members, route }) => ({
      members: members.map(({ isLearner, clientURLs }) => ({ isLearner, clientUrls: clientURLs })),
      route,
    }),
    async (error: Error) => {
      const cached = await cachedMembersIn(directory);
      if (cached === null || error instanceof UsageError) throw error;
      return { members: cached.members, route: null };
    },
  );
  const urls = members.flatMap(({ isLearner, clientUrls }) => (isLearner ? [] : clientUrls));
  if (urls.length === 0)
    throw new Error("no member has published its client URL yet: try again when the member here is ready");
  return { endpoints: [...new Set(urls.map(withTlsAtLoopback))].sort(), route };
}

/** A member at a loopback address advertises plaintext, and takes client certificates on the same port. */
function withTlsAtLoopback(url: string): string {
  const isPlainLoopback = url.startsWith("http:") && isLoopback(parseAddress(url, false));
  return isPlainLoopback ? url.replace("http:", "https:") : url;
}
