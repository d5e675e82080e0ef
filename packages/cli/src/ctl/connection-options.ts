/**
 * Connections to clusters as the flags want them. What is wrong with addresses and files is told in the words of etcdctl, before a
 * member is asked.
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
import { machineWorld, type TlsOptions } from "@quorate/client/machine";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import type { FlagValues } from "../command-line/flags.ts";
import { reasonOf } from "../command-line/go-formatting.ts";

export interface ClusterAccess {
  readonly flagPrefix: FlagPrefix;
  readonly user: User | IssuedToken | null;
  readonly timeoutMs: number;
  /** The name that `quorate top` shows. */
  readonly program: string;
  /** Has the certificates that no flag names. Default: none. */
  readonly clientFile?: ClientFileSource | null;
}

/** Throws CommandError if it cannot be used. */
export function clientFileAt(given: string): ClientFileSource {
  try {
    return new ClientFileSource(given);
  } catch (error) {
    throw new CommandError(EXIT.badArguments, (error as Error).message, { cause: error });
  }
}

/** A connection that is made with the first call. Throws CommandError for addresses and certificates that cannot be used. */
export function clusterAt(endpoints: string, values: FlagValues, access: ClusterAccess): Cluster {
  const { flagPrefix, user, timeoutMs, clientFile = null } = access;
  const scheme = tlsOf(values, flagPrefix) === undefined && clientFile === null ? "http" : "https";
  const [requestBytesMax, answerBytesMax] = [limitOf(values, "max-request-bytes"), limitOf(values, "max-recv-bytes")];
  if (requestBytesMax !== undefined && answerBytesMax !== undefined && requestBytesMax > answerBytesMax) {
    const text = `gRPC message recv limit (${answerBytesMax} bytes) must be greater than send limit (${requestBytesMax} bytes)`;
    throw new CommandError(EXIT.badConnection, text);
  }
  return new Cluster(platformOf(values, flagPrefix, clientFile, access.program), {
    endpoints: endpointsIn(endpoints, scheme),
    user,
    discovers: false,
    timeoutMs,
    takesAny: true,
    requestBytesMax,
    answerBytesMax,
  });
}

/** Undefined for 0, which leaves the limit to the members, and for less, which etcdctl takes for none. */
function limitOf(values: FlagValues, name: string): number | undefined {
  const limit = Number(values.integer(name));
  return limit > 0 ? limit : undefined;
}

function endpointsIn(text: string, scheme: "http" | "https"): Endpoint[] {
  const addresses = text.split(",").map((each) => addressIn(each.trim()));
  try {
    return readEndpoints(addresses, scheme);
  } catch (error) {
    if (!(error instanceof InvalidEndpoint)) throw error;
    // An address that cannot be used is like that of a member that is down: the others are asked.
    const usable = addresses.filter((each) => isUsable(each, scheme));
    if (usable.length > 0 && usable.length < addresses.length) return readEndpoints(usable, scheme);
    const isNone = text === "";
    throw isNone
      ? new CommandError(EXIT.badConnection, "etcdclient: no available endpoints", { cause: error })
      : new CommandError(EXIT.error, "context deadline exceeded", { cause: error });
  }
}

/** As Go takes it: paths have no effect, and a port alone is one of this machine. */
function addressIn(text: string): string {
  return text.replace(/^(https?:\/\/[^/]+)\/.*/, "$1").replace(/^(https?:\/\/)?(?=:\d+$)/, "$1localhost");
}

function isUsable(address: string, scheme: "http" | "https"): boolean {
  try {
    return readEndpoints(address, scheme).length > 0;
  } catch {
    return false;
  }
}

/** Undefined if no flag asks for TLS. What asks for it also means endpoints that are written without a scheme. */
export function tlsOf(values: FlagValues, prefix: FlagPrefix): TlsOptions | undefined {
  const [cert, key, ca] = ["cert", "key", "cacert"].map((name) => values.text(prefix + name) || undefined);
  const insecureSkipVerify = prefix === "" && values.isTrue("insecure-skip-tls-verify");
  const isPlain = values.isTrue(`${prefix}insecure-transport`);
  if (cert === undefined && key === undefined && ca === undefined && !insecureSkipVerify && isPlain) return undefined;
  return { cert, key, ca, insecureSkipVerify };
}

/** The machine, with connections as the flags want them. Throws CommandError for flags and files that cannot be used. */
function platformOf(
  values: FlagValues,
  prefix: FlagPrefix,
  clientFile: ClientFileSource | null,
  program: string,
): ClientPlatform {
  for (const name of ["cert", "key", "cacert"]) {
    if (prefix === "" && values.isSet(name) && values.text(name) === "") {
      throw new CommandError(EXIT.badArguments, `empty string is passed to --${name} option`);
    }
  }
  const given = tlsOf(values, prefix);
  if (given === undefined && clientFile === null) return machineWorld(undefined, program);
  const tls = given ?? {};
  const [cert = "", key = "", ca = ""] = [tls.cert, tls.key, tls.ca] as (string | undefined)[];
  if ((cert === "") !== (key === "")) {
    const cause = new Error(withFlagNames("--cert and --key belong together: the certificate, and its key", prefix));
    const text = `KeyFile and CertFile must both be present[key: ${key}, cert: ${cert}]`;
    throw new CommandError(EXIT.badArguments, text, { cause });
  }
  checkPair(textIn(cert, `${prefix}cert`), textIn(key, `${prefix}key`), prefix);
  textIn(ca, `${prefix}cacert`);
  try {
    return machineWorld(clientFile === null ? tls : () => clientFile.tls(tls), program);
  } catch (error) {
    if (error instanceof UnusableClientFile) throw new CommandError(EXIT.badArguments, error.message, { cause: error });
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
    const text = `${fileError.syscall} ${path}: ${reasonOf(fileError)}`;
    throw new CommandError(EXIT.badArguments, text, {
      cause: new Error(`--${flag} has to name a PEM file that this user may read`),
    });
  }
}

const [CERTIFICATE, KEY] = ["CERTIFICATE-----", "PRIVATE KEY-----"] as const;

function checkPair(cert: string, key: string, prefix: FlagPrefix): void {
  const cause = new Error(withFlagNames("--cert takes the certificate, and --key its key", prefix));
  if (!cert.includes(CERTIFICATE) && cert.includes(KEY)) {
    const text =
      "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched";
    throw new CommandError(EXIT.badArguments, text, { cause });
  }
  if (cert.includes(CERTIFICATE) && !key.includes(KEY) && key.includes(CERTIFICATE)) {
    const text = "tls: found a certificate rather than a key in the PEM for the private key";
    throw new CommandError(EXIT.badArguments, text, { cause });
  }
}

/** `message`: the client's refusal of its options. */
function tlsOptionError(message: string, prefix: FlagPrefix): CommandError {
  const cause = new Error(withFlagNames(message, prefix));
  // etcdctl goes on, and then trusts no member.
  if (message.startsWith("tls.ca")) return new CommandError(EXIT.error, "context deadline exceeded", { cause });
  const text = message.includes("must be PEM")
    ? `failed to find any PEM data in ${message.startsWith("tls.key") ? "key" : "certificate"} input`
    : "private key does not match public key";
  return new CommandError(EXIT.badArguments, `tls: ${text}`, { cause });
}

/** What the names of the flags begin with: "dest-" for a second cluster. */
export type FlagPrefix = "" | "dest-";

/** The client's words for its options, and those of the flags. */
const OPTION_TO_FLAG: readonly (readonly [RegExp, string])[] = [
  [/; tls\.serverName can say which to expect/g, "; connect to a name that is in it"],
  [/pass it as tls\.ca\b/g, "name the CA certificate with --cacert"],
  [/tls\.cert, tls\.key and tls\.passphrase/g, "--cert and --key"],
  [/pass one as tls\.cert and tls\.key/g, "name it with --cert and --key"],
  [/\btls\.ca\b/g, "--cacert"],
  [/\btls\.(cert|key)\b/g, "--$1"],
];

/** What the client says of its options, in the words of the flags. `prefix`: what their names begin with. */
export function withFlagNames(text: string, prefix: FlagPrefix = ""): string {
  const said = OPTION_TO_FLAG.reduce((before, [option, words]) => before.replace(option, words), text);
  return said.replace(/--(?=(?:cacert|cert|key)\b)/g, `--${prefix}`);
}
