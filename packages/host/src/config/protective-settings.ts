/**
 * A setting that asks for protection is honored, and stops the start only where that is impossible. etcd ignores such a
 * setting, at most with a warning, if its name is wrong, if a configuration file replaces it, or if no port uses it. No
 * message quotes a value, which may be a secret.
 */
import { isTls, type ServiceUrl } from "@quorate/membership";
import { cleanValue } from "../system/clean-value.ts";
import { environmentName, SETTING_BY_NAME } from "./flags.ts";
import { type Addresses, isLoopback } from "./listen-urls.ts";
import { likelyMeaning } from "./misspellings.ts";
import { ConfigError, isTrue, type Settings } from "./settings.ts";
import type { TlsConfig } from "./tls.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

/** The settings that restrict which certificates a port accepts. They do not make it ask for one. */
const CLIENT_FILTERS = ["client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"];
const PEER_FILTERS = ["peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"];
const CLIENT_MTLS = ["cert-file", "key-file", "trusted-ca-file", "client-cert-auth"];
const PEER_MTLS = CLIENT_MTLS.map((name) => `peer-${name}`);
const CLIENT_TLS = [...CLIENT_MTLS, "auto-tls", ...CLIENT_FILTERS];
const PEER_TLS = [...PEER_MTLS, "peer-auto-tls", ...PEER_FILTERS];
const PROTECTIVE: readonly string[] = [
  ...CLIENT_TLS,
  ...PEER_TLS,
  ...["tls-min-version", "cipher-suites", "discovery-cacert", "host-whitelist"],
  ...["audit-log", "audit-log-reads", "audit-log-read-prefixes", "audit-log-required"],
  ...["backup-encrypt-to", "backup-s3-sse", "backup-s3-sse-kms-key-id"],
];

/** Only a variable sets the root password. */
const ROOT_PASSWORD = "root-password";
const SPELLINGS: readonly (readonly [spelling: string, name: string])[] = [
  ...[...PROTECTIVE, ROOT_PASSWORD].map((name) => [name, name] as const),
  ...PROTECTIVE.map((name) => [SETTING_BY_NAME.get(name)!.fileKey ?? name, name] as const),
  ["root-password-file", ROOT_PASSWORD],
  ["root-passwd", ROOT_PASSWORD],
  // The names of old versions of etcd.
  ["ca-file", "trusted-ca-file"],
  ["peer-ca-file", "peer-trusted-ca-file"],
  ["client-transport-security.ca-file", "trusted-ca-file"],
  ["peer-transport-security.ca-file", "peer-trusted-ca-file"],
  // The keys that one would expect. A file has none for these flags.
  ["client-transport-security.crl-file", "client-crl-file"],
  ["peer-transport-security.crl-file", "peer-crl-file"],
];

/** True if `text` is a value other than the setting's default. */
function asksFor(name: string, text = ""): boolean {
  const flag = SETTING_BY_NAME.get(name);
  return flag?.kind === "boolean" ? isTrue(text) : text !== "" && text !== flag?.default;
}

/** A protective setting under a name, or in a place, where etcd would not read it. */
export interface StraySetting {
  readonly name: string;
  /** The flag, variable or key that the user wrote. */
  readonly source: string;
  /** The value, in command-line syntax. */
  readonly text: string;
}

/** Adds the strays to `settings` and `origins`, except those whose protection is in force. Returns one warning for each. */
export function honor(strays: readonly StraySetting[], settings: Settings, origins: Map<string, string>): string[] {
  const own = new Map(settings);
  return strays.map(({ name, source, text }) => {
    if (isInForce(name, own)) return `${source} is ignored, because other settings give that protection`;
    settings.set(name, text);
    origins.set(name, source);
    return `${source} asks for protection, so it applies as --${name}, although etcd would ignore it`;
  });
}

/** True if `settings` already give the protection that the setting `name` asks for. */
export function isInForce(name: string, settings: Settings): boolean {
  if (asksFor(name, settings.get(name))) return true;
  // A self-signed certificate would be weaker than the one that the port has.
  if (name.endsWith("auto-tls")) return isInForce(name.replace("auto-tls", "cert-file"), settings);
  // The CA file makes certificates mandatory. The flag would also turn their common names into users.
  if (name === "client-cert-auth" && settings.get("trusted-ca-file")) return true;
  if (!settings.get("address") && !settings.get("join")) return false;
  // The built-in CA leaves alone a client port that has another certificate.
  const hasClientTls = settings.get("listen-client-urls")?.includes("https:") ?? true;
  const coversClients = hasClientTls && !settings.has("cert-file") && !settings.has("auto-tls");
  return PEER_MTLS.includes(name) || (coversClients && CLIENT_MTLS.includes(name));
}

/** Returns the protective settings among `flags`, which a configuration file replaces. */
export function strayFlags(flags: Settings): StraySetting[] {
  const names = PROTECTIVE.filter((name) => asksFor(name, flags.get(name)));
  return names.map((name) => ({ name, source: `--${name}`, text: flags.get(name)! }));
}

/**
 * Returns the protective settings that the unread variables `names` stand for. Throws {@link ConfigError} if one resembles
 * the root password, which a guess must not store in the cluster.
 */
export function strayVariables(names: readonly string[], environment: Environment, settings: Settings): StraySetting[] {
  const usesBuiltInCa = (settings.get("address") || settings.get("join")) && !settings.get("listen-client-urls");
  return names.flatMap((source) => {
    // Clients share the environment. Their ETCD_CLIENT_CA_FILE is two typos from ETCD_CLIENT_CRL_FILE, and CRT is one.
    const name = likelyMeaning(source.replace("_CRT_", "_CERT_"), SPELLINGS, 1);
    const given = cleanValue(environment[source]!);
    if (name === null || /^(|0|false|no|off)$/i.test(given)) return [];
    const isGuess = source !== environmentName(name);
    // A member with the built-in CA and its URLs needs no such file, so the variable is a client's.
    if (isGuess && usesBuiltInCa && /^(cert|key|trusted-ca)-file$/.test(name)) return [];
    const isOn = isGuess && SETTING_BY_NAME.get(name)?.kind === "boolean" && /^(1|t|true|yes|on)\b/i.test(given);
    if (isOn) return { name, source, text: "true" };
    if (name !== ROOT_PASSWORD) return asksFor(name, given) ? { name, source, text: given } : [];
    if (environment.ETCD_ROOT_PASSWORD || environment.ETCD_ROOT_PASSWORD_FILE) return [];
    throw new ConfigError(`${source} would protect nothing: rename it to ETCD_ROOT_PASSWORD, or unset it`);
  });
}

/**
 * Returns the protective setting that the unknown key at the dotted `path` of a file stands for, or null. Throws
 * {@link ConfigError} for the root password, and if the setting or its port is a guess and `settings` lack it.
 */
export function meaningOfKey(path: string, line: number, settings: Settings): string | null {
  const within = (typos: number, text: string): string | null =>
    likelyMeaning(text, SPELLINGS, typos) ?? likelyMeaning(text.slice(text.lastIndexOf(".") + 1), SPELLINGS, typos);
  const name = within(2, path);
  if (name === null) return null;
  const near = within(1, path.replace("crt-", "cert-"));
  const port = /^(client|peer)-t.*\./.exec(path)?.[1];
  const meantPort = PEER_TLS.includes(name) ? "peer" : CLIENT_TLS.includes(name) ? "client" : port;
  const isCertain = name === near && name !== ROOT_PASSWORD && (meantPort === port || !path.includes("."));
  if (isCertain || isInForce(name, settings)) return name;
  const meant = name === ROOT_PASSWORD ? "ETCD_ROOT_PASSWORD" : (SETTING_BY_NAME.get(name)!.fileKey ?? `--${name}`);
  throw new ConfigError(`line ${line}: unknown key ${path} would protect nothing; ${meant} may be meant`);
}

/**
 * Rejects TLS settings that leave a port open to everyone. `given` holds the user's own settings. A plaintext URL beside a
 * TLS one, or on loopback, is a choice, and gets only a warning.
 */
export function rejectIneffectiveTls(given: Settings, config: Addresses & Record<"tls" | "peerTls", TlsConfig>): void {
  const firstOf = (names: readonly string[]): string | undefined =>
    names.find((name) => asksFor(name, given.get(name)));
  const rejectPlain = (name: string | undefined, urls: readonly ServiceUrl[], flag: string): void => {
    const open = urls.find((url) => url.path === "" && !isLoopback(url));
    if (name === undefined || open === undefined || urls.some(isTls)) return;
    throw new ConfigError(
      `--${name} would protect nothing, because ${open.text} has no TLS: use https:// in --${flag}, or remove --${name}`,
    );
  };
  const rejectFilter = (name: string | undefined, tls: TlsConfig, flag: string): void => {
    if (name === undefined || tls.requireClientCertificate) return;
    throw new ConfigError(
      `--${name} would keep nobody out, because the port asks for no certificate: set --${flag}, or remove --${name}`,
    );
  };
  // The metrics port shares the client port's certificate, and may be its only user.
  const forClients = config.listenMetricsUrls.some(isTls) ? ["client-cert-auth"] : CLIENT_TLS;
  rejectPlain(firstOf(forClients), [...config.listenClientUrls, ...config.listenClientHttpUrls], "listen-client-urls");
  // A cluster moves to TLS one member at a time, so a member needs its other peer settings to dial before it listens so.
  rejectPlain(firstOf(["peer-client-cert-auth"]), config.listenPeerUrls, "listen-peer-urls");
  rejectFilter(firstOf(CLIENT_FILTERS), config.tls, "trusted-ca-file");
  rejectFilter(firstOf(PEER_FILTERS), config.peerTls, "peer-trusted-ca-file");
}
