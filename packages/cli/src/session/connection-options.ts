/**
 * Creates cluster connections from the endpoint and TLS flags. Invalid addresses and certificate files are reported
 * with etcdctl's messages, before any member is contacted.
 */
import { readFileSync } from "node:fs";
import { ClientFileSource, UnusableClientFile } from "@quorate/client/client-file";
import {
  type ClientPlatform,
  Cluster,
  type Endpoint,
  InvalidEndpoint,
  type IssuedToken,
  readEndpoints,
  type User,
} from "@quorate/client/cluster";
import { nodePlatform, type TlsOptions } from "@quorate/client/machine";
import { nullOnError } from "@quorate/platform";
import { CommandError, EXIT, UsageError } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import { reasonOf } from "../command/go-formatting.ts";
import { withoutTlsVariables } from "./client-file-precedence.ts";

export interface ClusterAccess {
  readonly flagPrefix: FlagPrefix;
  readonly user: User | IssuedToken | null;
  readonly timeoutMs: number;
  /** How long a call waits while no endpoint accepts connections. Default: until its timeout. */
  readonly refusedMs?: number | undefined;
  /** The name by which this client appears in `quorate top`. */
  readonly program: string;
  /** The kubeconfig-like credentials file that supplies the certificates which no flag sets. Default: none. */
  readonly clientFile?: ClientFileSource | null;
  /** If true, little is received ahead, which is slower over a long distance. Default: false. */
  readonly savesMemory?: boolean;
}

const SMALL_WINDOW_BYTES = 256 * 1024;

/** Loads a client file (a kubeconfig-like credentials file). Throws CommandError if it is unusable. */
export function clientFileAt(given: string): ClientFileSource {
  try {
    return new ClientFileSource(given);
  } catch (error) {
    throw new UsageError((error as Error).message, { cause: error });
  }
}

/**
 * Creates a cluster client, which connects on its first call. Throws CommandError for invalid addresses or
 * certificates.
 */
export function clusterAt(endpoints: string, values: FlagValues, access: ClusterAccess): Cluster {
  const { flagPrefix, user, timeoutMs, clientFile = null } = access;
  const scheme = tlsOf(values, flagPrefix) === undefined && clientFile === null ? "http" : "https";
  const [requestBytesMax, answerBytesMax] = [limitOf(values, "max-request-bytes"), limitOf(values, "max-recv-bytes")];
  if (requestBytesMax !== undefined && answerBytesMax !== undefined && requestBytesMax > answerBytesMax) {
    const text = `gRPC message recv limit (${answerBytesMax} bytes) must be greater than send limit (${requestBytesMax} bytes)`;
    throw new CommandError(text, { code: EXIT.badConnection });
  }

  const usual = platformOf(values, flagPrefix, clientFile, access.program);
  const platform = access.savesMemory ? { ...usual, streamWindowBytes: SMALL_WINDOW_BYTES } : usual;
  return new Cluster(platform, {
    endpoints: endpointsIn(endpoints, scheme),
    user,
    discovers: false,
    timeoutMs,
    refusedMs: access.refusedMs,
    takesAny: true,
    requestBytesMax,
    answerBytesMax,
  });
}

/**
 * Returns a size limit flag's value. Returns undefined for 0, which leaves the limit to the members, and for negative
 * values, which etcdctl treats as unlimited.
 */
function limitOf(values: FlagValues, name: string): number | undefined {
  const limit = Number(values.integer(name));
  return limit > 0 ? limit : undefined;
}

function endpointsIn(text: string, scheme: "http" | "https"): Endpoint[] {
  const addresses = text.split(",").map((each) => addressIn(each.trim()));
  // An invalid address is treated like a member that is down: the other addresses are used.
  const usable = addresses.filter((each) => isUsable(each, scheme));
  try {
    return readEndpoints(usable.length > 0 ? usable : addresses, scheme);
  } catch (error) {
    if (!(error instanceof InvalidEndpoint)) throw error;
    throw text === ""
      ? new CommandError("etcdclient: no available endpoints", { code: EXIT.badConnection, cause: error })
      : new CommandError("context deadline exceeded", { cause: error });
  }
}

/** Normalizes an address as etcd's Go client does: a path is ignored, and a bare port means localhost. */
function addressIn(text: string): string {
  return text.replace(/^(https?:\/\/[^/]+)\/.*/, "$1").replace(/^(https?:\/\/)?(?=:\d+$)/, "$1localhost");
}

function isUsable(address: string, scheme: "http" | "https"): boolean {
  return nullOnError(() => readEndpoints(address, scheme).length > 0) ?? false;
}

/**
 * Returns the TLS options, or undefined if no flag enables TLS. With TLS enabled, endpoints without a scheme default to
 * https.
 */
export function tlsOf(values: FlagValues, prefix: FlagPrefix): TlsOptions | undefined {
  const [cert, key, ca] = ["cert", "key", "cacert"].map((name) => values.text(prefix + name) || undefined);
  const insecureSkipVerify = prefix === "" && values.isTrue("insecure-skip-tls-verify");
  const isPlain = values.isTrue(`${prefix}insecure-transport`);
  if (cert === undefined && key === undefined && ca === undefined && !insecureSkipVerify && isPlain) return undefined;
  return { cert, key, ca, insecureSkipVerify };
}

/**
 * Creates the `Platform` (clock, timers and network access) for the client library, with the TLS settings from the
 * flags. Throws CommandError for invalid flags or unusable files.
 */
function platformOf(
  values: FlagValues,
  prefix: FlagPrefix,
  clientFile: ClientFileSource | null,
  program: string,
): ClientPlatform {
  for (const name of ["cert", "key", "cacert"]) {
    if (prefix === "" && values.isSet(name) && values.text(name) === "") {
      throw new UsageError(`empty string is passed to --${name} option`);
    }
  }
  const given = tlsOf(values, prefix);
  if (given === undefined && clientFile === null) return nodePlatform(undefined, program);
  const tls = given ?? {};
  const [cert = "", key = "", ca = ""] = [tls.cert, tls.key, tls.ca] as (string | undefined)[];
  if ((cert === "") !== (key === "")) {
    const cause = new Error(withFlagNames("--cert and --key belong together: the certificate, and its key", prefix));
    const text = withoutTlsVariables(`KeyFile and CertFile must both be present[key: ${key}, cert: ${cert}]`);
    throw new UsageError(text, { cause });
  }
  checkPair(textIn(cert, `${prefix}cert`), textIn(key, `${prefix}key`), prefix);
  textIn(ca, `${prefix}cacert`);
  try {
    return nodePlatform(clientFile === null ? tls : () => clientFile.tls(tls), program);
  } catch (error) {
    if (error instanceof UnusableClientFile) throw new UsageError(error.message, { cause: error });
    if (!(error instanceof TypeError)) throw error;
    throw tlsOptionError(error.message, prefix);
  }
}

function textIn(path: string, flag: string): string {
  if (path === "") return "";
  try {
    return readFileSync(path, "latin1");
  } catch (error) {
    const fileError = error as NodeJS.ErrnoException;
    const text = `${fileError.syscall} ${withoutTlsVariables(path)}: ${reasonOf(fileError)}`;
    throw new UsageError(text, { cause: new Error(`--${flag} has to name a PEM file that this user may read`) });
  }
}

const [CERTIFICATE, KEY] = ["CERTIFICATE-----", "PRIVATE KEY-----"] as const;

function checkPair(cert: string, key: string, prefix: FlagPrefix): void {
  const cause = new Error(withFlagNames("--cert takes the certificate, and --key its key", prefix));
  if (!cert.includes(CERTIFICATE) && cert.includes(KEY)) {
    const text =
      "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched";
    throw new UsageError(text, { cause });
  }
  if (cert.includes(CERTIFICATE) && !key.includes(KEY) && key.includes(CERTIFICATE)) {
    const text = "tls: found a certificate rather than a key in the PEM for the private key";
    throw new UsageError(text, { cause });
  }
}

/** Translates `message`, the client library's error about its TLS options, into etcdctl's error. */
function tlsOptionError(message: string, prefix: FlagPrefix): CommandError {
  const cause = new Error(withFlagNames(message, prefix));
  // Report an invalid CA file as a timeout, to match etcdctl. With such a file etcdctl continues, trusts no member, and
  // times out.
  if (message.startsWith("tls.ca")) return new CommandError("context deadline exceeded", { cause });
  const text = message.includes("must be PEM")
    ? `failed to find any PEM data in ${message.startsWith("tls.key") ? "key" : "certificate"} input`
    : "private key does not match public key";
  return new UsageError(`tls: ${text}`, { cause });
}

/** The prefix of the connection flags: "dest-" for the destination cluster of `make-mirror`. */
export type FlagPrefix = "" | "dest-";

/** Maps the client library's option names in error messages to the equivalent flags. */
const OPTION_TO_FLAG: readonly (readonly [RegExp, string])[] = [
  [/; tls\.serverName can say which to expect/g, "; connect to a name that is in it"],
  [/pass it as tls\.ca\b/g, "name the CA certificate with --cacert"],
  [/tls\.cert, tls\.key and tls\.passphrase/g, "--cert and --key"],
  [/pass one as tls\.cert and tls\.key/g, "name it with --cert and --key"],
  [/\btls\.ca\b/g, "--cacert"],
  [/\btls\.(cert|key)\b/g, "--$1"],
];

/** Replaces the client library's option names in `text` with flag names. `prefix` is the prefix of those flags. */
export function withFlagNames(text: string, prefix: FlagPrefix = ""): string {
  const said = OPTION_TO_FLAG.reduce((before, [option, words]) => before.replace(option, words), text);
  return said.replace(/--(?=(?:cacert|cert|key)\b)/g, `--${prefix}`);
}
