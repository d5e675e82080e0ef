/**
 * --address stands for the URLs that a member needs, and for certificates by the cluster's own authority (pki/built-in-ca.ts):
 *
 *   members          https://ADDRESS:2380
 *   clients          https://ADDRESS:2379, with a certificate, and http://127.0.0.1:2379 on this machine
 *
 * The address may be a DNS name. What that resolves to may change, or not be known yet, so the member listens on all addresses then.
 *
 * It only fills in flags that were not given, so that everything else knows nothing of it. An address that only this machine can reach
 * has no certificates for clients.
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
  /** What else the certificate is good for. */
  readonly names: readonly string[];
  /** Those of `names` that --certificate-names gives. The others stand for the members, which an observer is none of. */
  readonly givenNames: readonly string[];
  /** The code of --join; null: not given. */
  readonly joinToken: string | null;
  /** The flags that were not given and follow from the address, and "address" itself if it was detected. Errors do not blame them. */
  readonly impliedFlags: readonly string[];
  /** From --new-addresses: where members that have moved may be found. */
  readonly newPeerUrls: readonly string[];
  /** Null without --join-secret. */
  readonly autoBootstrap: AutoBootstrapConfig | null;
}

/** The common name in members' certificates, which the peer port asks for. */
export const MEMBER_NAME = "quorate-member";
/** The common name in observers' certificates. `quorate cluster client` takes no name with a blank, so no client file has it. */
export const OBSERVER_NAME = "quorate observer";
/** The common name in the certificate of a machine that waits to become a member. */
export const WAITING_NAME = "no member yet";
const CLIENT_PORT = 2379;

/** `ownAddress` finds this machine's address on the way to another one. Throws {@link ConfigError}. */
export function withAddress(
  settings: Settings,
  ownAddress: (towards: string) => string | null,
): { readonly settings: Settings; readonly builtInCa: BuiltInCaConfig | null } {
  const values = new SettingValues(settings);
  const given = values.text("address");
  const more = certificateNamesOf(values);
  const newPeerUrls = newPeerUrlsOf(values);
  // Perhaps a shell variable that is not set. Without this the member would begin a cluster of its own.
  const empty = ["address", "join"].find((each) => settings.get(each) === "");
  if (empty !== undefined) throw new ConfigError(`--${empty} has no value`);
  if (given === "" && !values.isSet("join")) {
    if (more.length > 0) throw new ConfigError("--certificate-names is for the certificates that --address makes");
    if (newPeerUrls.length > 0) throw new ConfigError("--new-addresses is for members with --address or --join");
    // This refuses the flags that need --join.
    autoBootstrapOf(values, { name: "", host: "" });
    return { settings, builtInCa: null };
  }
  const joinToken = joinTokenOf(values);
  const host = given === "" ? ownHostFor(values, ownAddress) : hostIn(given);
  if (host === null) {
    throw new ConfigError(
      `--address=${given} is not an IP address or a DNS name: it takes that of this machine, without a port`,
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
  const filled = new Map([
    ["name", name],
    ["listen-peer-urls", listened(PEER_PORT)],
    ["initial-advertise-peer-urls", url("https", PEER_PORT)],
    ["listen-client-urls", isLocal ? clientUrl : `${listened(CLIENT_PORT)},http://127.0.0.1:${CLIENT_PORT}`],
    ["advertise-client-urls", clientUrl],
    ...(isLocal || settings.has("cert-file") || settings.has("auto-tls") ? [] : tls("")),
    ...tls("peer-"),
    ["peer-cert-allowed-cn", MEMBER_NAME],
    // The authority vouches for members alone, and their machines may reach each other through address translation.
    ["peer-skip-client-san-verification", "true"],
    ...settings,
  ] as [string, string][]);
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

function ownHostFor(values: SettingValues, ownAddress: (towards: string) => string | null): string {
  const { host } = seedsOf(values)[0]!;
  const own = ownAddress(isIP(host) === 0 ? "0.0.0.0" : host);
  if (own === null) throw new ConfigError("this machine's address is not known here: give it with --address");
  return own;
}
