/**
 * Expands --address into the listen and advertise URLs, and into the TLS flags for certificates from the built-in CA
 * (pki/built-in-ca.ts):
 *
 *   peers            https://ADDRESS:2380
 *   clients          https://ADDRESS:2379 and https://127.0.0.1:2379, with a client certificate
 *
 * The loopback port serves probes in plaintext too (http/loopback-probes.ts). It is a plaintext port for everything with
 * --open-loopback-port, or if the user's own TLS settings ask no client for a certificate.
 *
 * If the address is a DNS name, the member listens on all addresses, because the name may not resolve yet or may
 * resolve differently later.
 *
 * Only unset flags are filled in, so the rest of the configuration code is unaware of --address. With a loopback
 * address, the member advertises a plaintext client URL. Each plaintext port then speaks TLS too, for client files.
 */
import { isIP } from "node:net";
import {
  type AutoBootstrapConfig,
  autoBootstrapOf,
  certificateNamesOf,
  hostIn,
  joinTokenOf,
  newPeerUrlsOf,
  PEER_PORT,
  seedsOf,
} from "./join-flags.ts";
import { isLoopback } from "./listen-urls.ts";
import { ConfigError, type Settings, SettingValues } from "./settings.ts";

export interface BuiltInCaConfig {
  readonly directory: string;
  /** This member's address, for its certificate. */
  readonly host: string;
  /** Additional names for which the certificate is valid. */
  readonly names: readonly string[];
  /**
   * The subset of `names` that comes from --certificate-names. The certificate of an observer gets only this subset,
   * because the other names resolve to members.
   */
  readonly givenNames: readonly string[];
  /** The join token from --join, or null if there is none. */
  readonly joinToken: string | null;
  /**
   * The flags that were derived from --address instead of being set by the user, plus "address" itself if the address
   * was auto-detected. Error messages do not blame these flags.
   */
  readonly impliedFlags: readonly string[];
  /** The peer URLs from --new-addresses, at which members may be found after they have moved. */
  readonly newPeerUrls: readonly string[];
  /** The automatic bootstrap settings, or null without --join-secret. */
  readonly autoBootstrap: AutoBootstrapConfig | null;
}

/** The common name in members' certificates, which the peer port requires. */
export const MEMBER_NAME = "quorate-member";
/**
 * The common name in the certificates of observers. No client certificate can have it, because `quorate cluster client`
 * rejects names with a space.
 */
export const OBSERVER_NAME = "quorate observer";
/** The common name in the certificate of a host that is waiting to join a cluster. */
export const WAITING_NAME = "no member yet";
const CLIENT_PORT = 2379;
const OPEN_LOOPBACK_URL = `http://127.0.0.1:${CLIENT_PORT}`;

/**
 * Returns the settings with the flags that --address or --join imply, and the built-in CA's configuration. `ownAddress`
 * returns the local address that routes to a given host. Throws {@link ConfigError} for invalid flags.
 */
export function withAddress(
  settings: Settings,
  ownAddress: (towards: string) => string | null,
): { readonly settings: Settings; readonly builtInCa: BuiltInCaConfig | null } {
  const values = new SettingValues(settings);
  const given = values.text("address");
  const more = certificateNamesOf(values);
  const newPeerUrls = newPeerUrlsOf(values);
  // An empty --address or --join probably comes from an unset shell variable. Without this check the member would
  // bootstrap its own cluster.
  const empty = ["address", "join"].find((each) => settings.get(each) === "");
  if (empty !== undefined) throw new ConfigError(`--${empty} has no value`);
  if (given === "" && !values.isSet("join")) {
    if (more.length > 0) throw new ConfigError("--certificate-names is for the certificates that --address makes");
    if (newPeerUrls.length > 0) throw new ConfigError("--new-addresses is for members with --address or --join");
    // The result is unused. This call is made only for its validation: it throws if the user has set a flag that
    // requires --join.
    autoBootstrapOf(values, { name: "", host: "" });
    return { settings, builtInCa: null };
  }
  const joinToken = joinTokenOf(values);
  const host = given === "" ? ownHostFor(values, ownAddress) : hostIn(given);
  if (host === null) {
    throw new ConfigError(
      `--address=${given} is not an IP address or a DNS name: it takes that of this machine, without a port or a prefix length`,
    );
  }
  if (/^[0:.]+$/.test(host)) {
    throw new ConfigError(
      `--address=${given} stands for all addresses: it takes the one at which others reach this machine`,
    );
  }
  const others = ["peer-cert-file", "peer-auto-tls", "initial-cluster", "discovery-srv", "discovery-endpoints"];
  const other = others.find((name) => settings.has(name));
  if (other !== undefined) {
    throw new ConfigError(
      `--${other} does not go with --${given === "" ? "join" : "address"}, which makes its own certificates and finds the members itself`,
    );
  }
  const isLocal = isLoopback({ host });
  const isName = isIP(host) === 0;
  const name = settings.get("name") ?? (isName ? host.split(".")[0]! : host);
  const autoBootstrap = autoBootstrapOf(values, { name, host });
  const directory = `${settings.get("data-dir") || `${name}.etcd`}/authority`;
  const shownHost = isIP(host) === 6 ? `[${host}]` : host;
  const url = (scheme: string, port: number): string => `${scheme}://${shownHost}:${port}`;
  const advertised = settings.get("initial-advertise-peer-urls")?.split(",") ?? [];
  if (!advertised.every((each) => each.trim().startsWith(`https://${shownHost}:`))) {
    throw new ConfigError(
      `--initial-advertise-peer-urls has to begin with https://${shownHost}: because the certificate of this member is for that address`,
    );
  }
  const tls = (prefix: string): [string, string][] => [
    [`${prefix}cert-file`, `${directory}/member.pem`],
    [`${prefix}key-file`, `${directory}/member.key`],
    [`${prefix}trusted-ca-file`, `${directory}/authority.pem`],
    [`${prefix}client-cert-auth`, "true"],
  ];
  const clientUrl = url(isLocal ? "http" : "https", CLIENT_PORT);
  const listened = (port: number): string => (isName && !isLocal ? `https://0.0.0.0:${port}` : url("https", port));
  const hasOwnCertificate = settings.has("cert-file") || settings.has("auto-tls");
  const hasClientMtls =
    !hasOwnCertificate || values.boolean("client-cert-auth") || values.text("trusted-ca-file") !== "";
  const opensLoopback = values.boolean("open-loopback-port");
  const clientUrls = [listened(CLIENT_PORT)];
  if (opensLoopback || !hasClientMtls) clientUrls.push(OPEN_LOOPBACK_URL);
  else if (!isName) clientUrls.push(`https://127.0.0.1:${CLIENT_PORT}`);

  const filled = new Map([
    ["name", name],
    ["listen-peer-urls", listened(PEER_PORT)],
    ["initial-advertise-peer-urls", url("https", PEER_PORT)],
    ["listen-client-urls", isLocal ? clientUrl : clientUrls.join()],
    ["advertise-client-urls", clientUrl],
    ...(hasOwnCertificate ? [] : tls("")),
    ...tls("peer-"),
    ["peer-cert-allowed-cn", MEMBER_NAME],
    // Do not check a peer's source address against its certificate: NAT may change the address, and the CA issues the
    // required common name only to members.
    ["peer-skip-client-san-verification", "true"],
    ...settings,
  ] as [string, string][]);
  const listenedUrls = filled.get("listen-client-urls")!;
  if (opensLoopback && !/http:\/\//i.test(listenedUrls))
    filled.set("listen-client-urls", `${listenedUrls},${OPEN_LOOPBACK_URL}`);
  if (isLocal && !hasOwnCertificate) filled.set("listen-client-urls", withTlsToo(filled.get("listen-client-urls")!));

  const found = joinToken === null ? (autoBootstrap?.seeds ?? []).map((seed) => hostIn(seed.host)!) : [];
  const names = [...found.filter((each) => isIP(each) === 0), ...more];
  const impliedFlags = ["address", ...filled.keys()].filter((flag) => !settings.has(flag));
  return {
    settings: filled,
    builtInCa: {
      directory,
      host,
      names,
      givenNames: more,
      joinToken,
      impliedFlags,
      newPeerUrls,
      autoBootstrap,
    },
  };
}

/** Adds the https URL of each http URL in a comma-separated list. */
function withTlsToo(urls: string): string {
  const given = urls.split(",").map((url) => url.trim());
  const added = given.map((url) => url.replace(/^http:/i, "https:")).filter((url) => !given.includes(url));
  return [...given, ...added].join();
}

function ownHostFor(values: SettingValues, ownAddress: (towards: string) => string | null): string {
  const { host } = seedsOf(values)[0]!;
  const own = ownAddress(isIP(host) === 0 ? "0.0.0.0" : host);
  if (own === null) throw new ConfigError("this machine's address is not known here: give it with --address");
  return own;
}
