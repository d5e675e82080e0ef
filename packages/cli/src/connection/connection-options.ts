/**
 * Resolves the endpoints and credentials for a command that talks to a running cluster. They come from flags,
 * environment variables and the client file (a kubeconfig-like credentials file), with the same precedence as in
 * `quorate ctl`.
 *
 * Without any of these, the command uses what exists on this machine: the development cluster of `quorate cluster up`,
 * the certificates of a member that was started with --address or --join, or the manifest of kubeadm's member.
 */
import { resolve } from "node:path";
import { ClientFileSource, pemsOf } from "@quorate/client/client-file";
import { TlsDialer, type TlsOptions } from "@quorate/client/machine";
import { directoryWithCa, divergedDirectory, hasRunningMember, ownCertificates } from "@quorate/host/pki/local-ca";
import { existsForThisUser } from "@quorate/host/system/file-lookup";
import { ClientTls } from "@quorate/host/tls/client-tls";
import { UsageError } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { FlagValues } from "../command/flags.ts";
import { writeErr } from "../command/output.ts";
import {
  type ClientFileChoice,
  chooseClientFile,
  endpointConflictWarning,
  withoutTlsVariables,
} from "../session/client-file-precedence.ts";
import { type LoopbackMember, memberAtLoopback, SECURE_LOOPBACK } from "../session/loopback-port.ts";
import { endpointsOf, readClusterConfig } from "./cluster-config.ts";
import { connectToSupervisor } from "./control-api.ts";
import { type Address, addressText, BadAddress, type Credentials, parseAddress } from "./endpoint-client.ts";
import {
  adoptBackupSettings,
  announce,
  connectionFlagsFor,
  type KubeadmMember,
  kubeadmMemberToReach,
  otherEndpointsOf,
} from "./kubeadm/kubeadm-member.ts";
import { DIRECTORY_DEFAULT } from "./suggested-commands.ts";

export const LOGIN_FLAGS: readonly Flag[] = [
  {
    name: "user",
    type: "string",
    placeholder: "NAME[:PASSWORD]",
    help: "The user to log in as, if authentication is enabled. Default: $ETCDCTL_USER.",
  },
  {
    name: "password",
    type: "string",
    placeholder: "PASSWORD",
    help: "The user's password. Default: $ETCDCTL_PASSWORD.",
  },
];

const ENDPOINTS_FLAG: Flag = {
  name: "endpoints",
  type: "string",
  placeholder: "127.0.0.1:2379",
  help:
    "Members to connect to, separated by commas; the other members are discovered through them. Default: $ETCDCTL_ENDPOINTS, or the " +
    "cluster that quorate cluster up runs from this directory, or the member that kubeadm runs here.",
};

export const CLIENT_FILE_FLAG: Flag = {
  name: "client-file",
  type: "string",
  placeholder: "FILE",
  help: "Endpoints and client credentials in one file (like a kubeconfig), from quorate cluster client. Default: $QUORATE_CLIENT_FILE.",
};

export const CONNECTION_FLAGS: readonly Flag[] = [
  CLIENT_FILE_FLAG,
  ENDPOINTS_FLAG,
  {
    name: "cacert",
    type: "string",
    placeholder: "FILE",
    help: "The CA certificates that verify the members' certificates. Default: $ETCDCTL_CACERT.",
  },
  {
    name: "cert",
    type: "string",
    placeholder: "FILE",
    help: "The client certificate, if the members require one (mTLS). Default: $ETCDCTL_CERT.",
  },
  { name: "key", type: "string", placeholder: "FILE", help: "The key of that certificate. Default: $ETCDCTL_KEY." },
  { name: "insecure-skip-tls-verify", type: "bool", help: "Do not verify the members' certificates." },
  ...LOGIN_FLAGS,
];

/** Returns {@link CONNECTION_FLAGS} with another description of --endpoints. */
export function connectionFlagsWith(endpoints: Pick<Flag, "placeholder" | "help">): Flag[] {
  return CONNECTION_FLAGS.map((flag) => (flag === ENDPOINTS_FLAG ? { ...flag, ...endpoints } : flag));
}

export interface ConnectionOptions {
  /** The endpoints to connect to. Never empty. */
  readonly addresses: readonly Address[];
  /** True if the user has named the endpoints; false if they are this machine's defaults. */
  readonly areGiven: boolean;
  readonly credentials: Credentials;
  /**
   * The endpoints of the development cluster that `quorate cluster up` runs in the working directory. Null unless they
   * were used as the default endpoints.
   */
  readonly local: string | null;
  /** The member that kubeadm runs on this machine, if the endpoints are those of its cluster. Default: none. */
  readonly kubeadm?: KubeadmMember | undefined;
}

const DEFAULT_ENDPOINT = "127.0.0.1:2379";

/** The RPC timeout for collecting status, and the delay before a lagging member is checked again. */
export const STATUS_TIMEOUTS = { timeoutMs: 2000, recheckDelayMs: 1000 } as const;

/**
 * Resolves the endpoints and credentials with which a command connects. Rejects with {@link UsageError} for invalid
 * options. Unless `allowExpired` is set, also rejects if the user's credentials file has expired. `ignoresUser` is for
 * a command that does not log in, and so needs no password for $ETCDCTL_USER.
 */
export async function resolveConnection(
  values: FlagValues,
  {
    allowExpired = false,
    ignoresUser = false,
  }: { readonly allowExpired?: boolean; readonly ignoresUser?: boolean } = {},
): Promise<ConnectionOptions> {
  const source = clientFileOf(values);
  const given = setting(values, "endpoints") ?? source?.file.endpoints.join();
  const local = given === undefined ? await endpointsOfLocalCluster() : null;
  const known = given ?? local ?? (await peerEndpointsIfDiverged(givenDirectory(values)));
  const kubeadm = source === null ? await kubeadmMemberFor(values, known) : undefined;

  const isSettled = source !== null || kubeadm !== undefined || local !== null;
  const endpoints = known ?? (kubeadm ? await endpointsOfKubeadm(kubeadm) : DEFAULT_ENDPOINT);
  const addresses = addressesOf(isSettled ? endpoints : await withSecureLoopback(endpoints, values), values);

  const credentials = {
    user: ignoresUser ? undefined : userOf(values),
    tls: tlsOf(values, kubeadm),
    ...clientFileCredentials(values, allowExpired),
  };

  if (addresses.length === 0) throw new UsageError("--endpoints names no endpoint");

  if (kubeadm !== undefined) {
    const taken = [...(known === null ? ["endpoint"] : []), ...(hasTlsFiles(values) ? [] : ["certificates"])];
    announce(kubeadm, taken);
  }
  return { addresses, areGiven: given !== undefined, credentials, local, kubeadm };
}

/**
 * The member whose certificate a command uses, if {@link withSecureLoopback} has found one for it. It is kept for the
 * lifetime of the process, which runs one command, because that command asks for its credentials in many places.
 */
const LOOPBACK_MEMBERS: WeakMap<FlagValues, LoopbackMember> = new WeakMap();

/**
 * Returns `endpoints` with TLS, if they are the loopback port and that needs a certificate which this user can read. The
 * credentials for `values` then have that certificate.
 */
export async function withSecureLoopback(endpoints: string, values: FlagValues): Promise<string> {
  const member = hasTlsFiles(values) ? null : await memberAtLoopback(endpoints, givenDirectory(values));
  if (member === null) return endpoints;

  LOOPBACK_MEMBERS.set(values, member);
  return SECURE_LOOPBACK;
}

/**
 * Returns the `quorate ctl` flags that connect to the cluster on this machine. They are the defaults of
 * {@link resolveConnection}. Under kubeadm, the process's environment also gets the manifest's backup settings.
 */
export async function defaultConnectionFlags(dataDirectory?: string): Promise<string[]> {
  const values = FlagValues.of({ "data-dir": dataDirectory });
  const known = (await endpointsOfLocalCluster()) ?? (await peerEndpointsIfDiverged(givenDirectory(values)));

  const kubeadm = known === null ? await kubeadmMemberFor(values, null) : undefined;
  if (kubeadm !== undefined) return connectionFlagsFor(kubeadm, adoptBackupSettings(kubeadm));

  const endpoints = known ?? (await withSecureLoopback(`http://${DEFAULT_ENDPOINT}`, values));
  const { caFile, certFile, keyFile } = tlsFilesOf(values, undefined);
  const files = Object.entries({ cacert: caFile, cert: certFile, key: keyFile }).filter(([, path]) => path !== null);
  return [`--endpoints=${endpoints}`, ...files.map(([name, path]) => `--${name}=${path}`)];
}

/** Like {@link defaultConnectionFlags} for `quorate ctl`, which has no default but kubeadm's member and etcdctl's. */
export async function kubeadmConnectionFlags(): Promise<string[]> {
  // A user in the directory of a development cluster does not mean Kubernetes' store.
  if (existsForThisUser(resolve(DIRECTORY_DEFAULT, "cluster.json"))) return [];

  const kubeadm = await kubeadmMemberFor(FlagValues.of({}), null);
  return kubeadm === undefined ? [] : connectionFlagsFor(kubeadm);
}

/** Returns kubeadm's member if the command means its cluster. `known` are the endpoints from any other source. */
async function kubeadmMemberFor(values: FlagValues, known: string | null): Promise<KubeadmMember | undefined> {
  // With certificates of the user's, the default endpoint is reached with TLS, and needs no other setting.
  const chosen = known ?? (hasTlsFiles(values) ? DEFAULT_ENDPOINT : null);
  const urlOf = (address: Address): string => `${address.isTls ? "https" : "http"}://${addressText(address)}`;
  const endpoints = chosen === null ? undefined : addressesOf(chosen, values).map(urlOf);

  return (await kubeadmMemberToReach({ endpoints, dataDirectory: givenDirectory(values) })) ?? undefined;
}

/** Adds the other members if this one serves no clients, because the cluster would otherwise appear down. */
async function endpointsOfKubeadm(member: KubeadmMember): Promise<string> {
  const { clientUrls, dataDirectory } = member;
  const others = hasRunningMember(dataDirectory) ? [] : otherEndpointsOf(member);
  return (await peerEndpointsIfDiverged(dataDirectory)) ?? [clientUrls[0], ...others].join();
}

function addressesOf(endpoints: string, values: FlagValues): Address[] {
  const texts = endpoints.split(",").filter((text) => text !== "");
  return texts.map((text) => addressOf(text, values));
}

/**
 * Returns the other members' endpoints if the data of this machine's member has diverged from the cluster's. Such a
 * member serves no clients. Otherwise returns null.
 */
async function peerEndpointsIfDiverged(given: string | undefined): Promise<string | null> {
  const directory = divergedDirectory(given, process.cwd());
  if (directory === null) return null;
  const cachedMembers = (await import("@quorate/host/recovery/recovery-target")).readCachedMemberList(directory);
  return (
    cachedMembers?.members.flatMap(({ id, clientUrls }) => (id === cachedMembers.memberId ? [] : clientUrls)).join() ||
    null
  );
}

/**
 * Returns all endpoints of the cluster that `quorate cluster up` runs in the working directory, or null if no cluster
 * runs there. One endpoint would not be enough, because killing that one member would make the cluster appear down.
 */
async function endpointsOfLocalCluster(): Promise<string | null> {
  const directory = resolve(DIRECTORY_DEFAULT);
  if ((await connectToSupervisor(directory)) === null) return null;
  return endpointsOf(readClusterConfig(directory)!);
}

/**
 * Returns the credentials from flags, environment variables and this machine's member. Any client file (a
 * kubeconfig-like credentials file) is ignored. Throws {@link UsageError}.
 */
export function credentialsOf(values: FlagValues): Credentials {
  return { user: userOf(values), tls: tlsOf(values, undefined) };
}

function userOf(values: FlagValues): Credentials["user"] {
  const user = setting(values, "user");
  const colon = user?.indexOf(":") ?? -1;
  const password = setting(values, "password") ?? (colon < 0 ? undefined : user!.slice(colon + 1));
  if (user !== undefined && password === undefined)
    throw new UsageError("--user needs a password: NAME:PASSWORD or --password");
  return user === undefined ? undefined : { name: colon < 0 ? user : user.slice(0, colon), password: password! };
}

/**
 * Returns credentials for connecting to members whose certificates have expired. The members' certificates are verified
 * as if the time were `wallMs`, and no password is sent. Throws {@link UsageError}.
 */
export function credentialsAsOf(values: FlagValues, { kubeadm }: ConnectionOptions, wallMs: number): Credentials {
  return { tls: tlsOf(values, kubeadm, () => wallMs), user: undefined };
}

/** Returns what the client file adds to the credentials, or null if there is none. Throws {@link UsageError}. */
export function clientFileCredentials(values: FlagValues, allowExpired = false): Omit<Credentials, "user"> | null {
  const source = clientFileOf(values);
  if (source === null) return null;

  const tls = tlsFromOptions(asUsage(() => source.tls(givenTlsOptions(values), allowExpired)));
  return { tls, fileEndpoints: source.file.endpoints };
}

/** Connects as the client library does with these options. */
export function tlsFromOptions(options: TlsOptions): Credentials["tls"] {
  const dialler = new TlsDialer(options);
  return { connect: (to) => dialler.connect({ ...to, noDelay: true }, "host" in to ? to.host : "localhost", ["h2"]) };
}

function givenTlsOptions(values: FlagValues): TlsOptions {
  const [ca, cert, key] = ["cacert", "cert", "key"].map((name) => setting(values, name));
  return { ca, cert, key, insecureSkipVerify: values.isTrue("insecure-skip-tls-verify") };
}

/**
 * Returns the TLS options for a new connection of a long-running command. Each call rereads the client file, and throws
 * `UnusableClientFile` if it has expired.
 */
export function tlsOptionsOf(values: FlagValues, { kubeadm }: ConnectionOptions): TlsOptions {
  const given = givenTlsOptions(values);
  const source = clientFileOf(values);
  if (source !== null) return source.tls(given);
  const { caFile, certFile, keyFile } = tlsFilesOf(values, kubeadm);
  return { ...given, ca: caFile ?? undefined, cert: certFile ?? undefined, key: keyFile ?? undefined };
}

/**
 * The cache of parsed client files (kubeconfig-like credentials files). Each is kept for the lifetime of the process,
 * because its path may be a pipe, which can be read only once.
 */
const CLIENT_FILES: WeakMap<FlagValues, ClientFileSource> = new WeakMap();

/**
 * Returns the client file (a kubeconfig-like credentials file) that a flag or environment variable names, or null.
 * The first call warns if $ETCDCTL_ENDPOINTS conflicts with the file. Throws {@link UsageError}.
 */
export function clientFileOf(values: FlagValues): ClientFileSource | null {
  const choice = choiceOf(values);
  const { given } = choice;
  if (given === undefined) return null;
  if (CLIENT_FILES.has(values)) return CLIENT_FILES.get(values)!;

  const source = asUsage(() => new ClientFileSource(given));
  CLIENT_FILES.set(values, source);

  const hasEndpointsFlag = values.optional("endpoints") !== undefined;
  const warning = hasEndpointsFlag ? null : endpointConflictWarning(choice, source.file.endpoints);
  if (warning !== null) writeErr(warning);
  return source;
}

function choiceOf(values: FlagValues): ClientFileChoice {
  return chooseClientFile(values.given("client-file"), process.env);
}

function asUsage<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw new UsageError(withoutTlsVariables((error as Error).message), { cause: error });
  }
}

function tlsOf(values: FlagValues, kubeadm: KubeadmMember | undefined, wallMs: () => number = Date.now): ClientTls {
  const file = (name: string): string | null => setting(values, name) ?? null;
  if ((file("cert") === null) !== (file("key") === null)) {
    throw new UsageError("--cert and --key belong together: give both, or none");
  }
  try {
    return new ClientTls({
      ...tlsFilesOf(values, kubeadm),
      checksServer: !values.isTrue("insecure-skip-tls-verify"),
      wallMs,
    });
  } catch (error) {
    const { message } = error as Error;
    const flag = ["cacert", "cert", "key"].find((name) => file(name) !== null && message.includes(file(name)!));
    throw new UsageError(withoutTlsVariables(flag === undefined ? message : `--${flag}: ${message}`), { cause: error });
  }
}

/**
 * Returns the trusted CA certificates: a file path, or the PEM text from a client file. Null means the system's trust
 * store.
 */
export function trustedCaOf(values: FlagValues, { kubeadm }: ConnectionOptions): string | null {
  const source = setting(values, "cacert") === undefined ? clientFileOf(values) : null;
  return source === null ? tlsFilesOf(values, kubeadm).caFile : pemsOf(source.file).ca;
}

/**
 * Returns the TLS files that the user has named. If there are none, falls back to those of the `kubeadm` member, or of a
 * member on this machine that was started with --address or --join.
 */
export function tlsFilesOf(
  values: FlagValues,
  kubeadm: KubeadmMember | undefined,
): Record<"caFile" | "certFile" | "keyFile", string | null> {
  const file = (name: string): string | null => setting(values, name) ?? null;
  const given = { caFile: file("cacert"), certFile: file("cert"), keyFile: file("key") };
  if (hasTlsFiles(values)) return given;
  if (kubeadm !== undefined) return kubeadm.clientTls;
  if (LOOPBACK_MEMBERS.has(values)) return LOOPBACK_MEMBERS.get(values)!.files;

  const directory = directoryWithCa(givenDirectory(values), process.cwd());
  return (directory === null ? null : ownCertificates(directory)) ?? given;
}

function hasTlsFiles(values: FlagValues): boolean {
  return (setting(values, "cacert") ?? setting(values, "cert")) !== undefined;
}

/** False if the user has named endpoints and no --data-dir, and none of them is among these URLs of the local cluster. */
export function meansLocalCluster(values: FlagValues, given: ConnectionOptions, urls: readonly string[]): boolean {
  const isListed = given.addresses.some((each) => urls.some((url) => url.endsWith(`//${addressText(each)}`)));
  return !given.areGiven || isListed || values.isSet("data-dir") || given.kubeadm !== undefined;
}

/** Returns the data directory from --data-dir or $ETCD_DATA_DIR. */
export function givenDirectory(values: FlagValues): string | undefined {
  return values.optional("data-dir") ?? (process.env.ETCD_DATA_DIR || undefined);
}

/** Returns the value of a flag, or of etcdctl's environment variable for that flag. */
export function setting(values: FlagValues, name: string): string | undefined {
  return values.optional(name) ?? (choiceOf(values).environment[`ETCDCTL_${name.toUpperCase()}`] || undefined);
}

/** Parses one endpoint. Throws {@link UsageError}. */
export function addressOf(text: string, values: FlagValues): Address {
  const isTls = hasTlsFiles(values) || choiceOf(values).given !== undefined;
  try {
    return parseAddress(text.trim(), isTls);
  } catch (error) {
    if (!(error instanceof BadAddress)) throw error;
    throw new UsageError(error.message, { cause: error });
  }
}
