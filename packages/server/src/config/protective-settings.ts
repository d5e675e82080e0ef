/**
 * A setting that asks for protection is honored, or stops the start. etcd ignores such a setting, at most with a warning,
 * if its name is wrong, if a configuration file replaces it, or if no port uses it. Each function here throws
 * {@link ConfigError} for one of these cases. No message quotes a value, which may be a secret.
 */
import { isTls, type ServiceUrl } from "@quorate/membership";
import { environmentName, SETTING_BY_NAME } from "./flags.ts";
import { type Addresses, isLoopback } from "./listen-urls.ts";
import { likelyMeaning } from "./misspellings.ts";
import { ConfigError, isTrue, type Settings } from "./settings.ts";
import type { TlsConfig } from "./tls.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/** The settings that restrict which certificates a port accepts. They do not make it ask for one. */
const CLIENT_FILTERS = ["client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"];
const PEER_FILTERS = ["peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"];
const CLIENT_FILES = ["cert-file", "key-file", "trusted-ca-file"];
const CLIENT_TLS = [...CLIENT_FILES, "auto-tls", "client-cert-auth", ...CLIENT_FILTERS];
const PROTECTIVE: readonly string[] = [
  ...CLIENT_TLS,
  ...["peer-cert-file", "peer-key-file", "peer-auto-tls", "peer-client-cert-auth", "peer-trusted-ca-file"],
  ...PEER_FILTERS,
  ...["tls-min-version", "cipher-suites", "discovery-cacert", "host-whitelist", "recheck-watch-permissions"],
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

/** Rejects a variable that resembles a protective setting. If that setting is given too, the variable is a script's own. */
export function rejectUnknownVariables(names: readonly string[], environment: Environment, settings: Settings): void {
  const hasPassword = Boolean(environment.ETCD_ROOT_PASSWORD || environment.ETCD_ROOT_PASSWORD_FILE);
  // With the built-in CA and its URLs, the client port is protected without certificate files.
  const usesBuiltInCa = (settings.get("address") || settings.get("join")) && !settings.get("listen-client-urls");
  for (const variable of names) {
    // Clients share the environment. Their ETCD_CLIENT_CA_FILE is two typos from ETCD_CLIENT_CRL_FILE, and CRT is one.
    const name = likelyMeaning(variable.replace("_CRT_", "_CERT_"), SPELLINGS, 1);
    if (name === null || /^(|0|false|no|off)$/i.test(environment[variable] ?? "")) continue;
    if (name === ROOT_PASSWORD ? hasPassword : asksFor(name, settings.get(name))) continue;
    if (usesBuiltInCa && CLIENT_FILES.includes(name)) continue;
    const meant = environmentName(name);
    const remedy =
      meant === variable
        ? `set ${SETTING_BY_NAME.get(name)!.fileKey} in a configuration file`
        : `rename it to ${meant}`;
    throw new ConfigError(`${variable} is not a setting, and would protect nothing: ${remedy}, or unset it`);
  }
}

/** Rejects the unknown key at the dotted `path` of a file if it resembles a protective setting that the file lacks. */
export function rejectUnknownKey(path: string, line: number, settings: Settings): void {
  const name = likelyMeaning(path, SPELLINGS) ?? likelyMeaning(path.slice(path.lastIndexOf(".") + 1), SPELLINGS);
  if (name === null || asksFor(name, settings.get(name))) return;
  const key = SETTING_BY_NAME.get(name)?.fileKey;
  const remedy = key ? `${key} may be meant` : name === ROOT_PASSWORD ? "set ETCD_ROOT_PASSWORD" : withoutFile(name);
  throw new ConfigError(`line ${line}: unknown key ${path} would protect nothing; ${remedy}`);
}

/** Rejects a protective flag or variable unless the configuration file at `path`, which replaces it, says the same. */
export function rejectShadowed(flags: Settings, environment: Environment, inFile: Settings, path: string): void {
  for (const name of PROTECTIVE) {
    const { kind, fileKey } = SETTING_BY_NAME.get(name)!;
    const variable = environmentName(name);
    const source = flags.has(name) ? `--${name}` : variable;
    const text = flags.get(name) ?? environment[variable]?.trim().replace(/^(["'])(.*)\1$/s, "$2");
    if (!asksFor(name, text) || inFile.get(name) === (kind === "boolean" ? "true" : text)) continue;
    const remedy = fileKey === null ? withoutFile(name) : `set ${fileKey} there, and remove ${source}`;
    throw new ConfigError(`${source} would be ignored, because ${path} replaces all flags and variables; ${remedy}`);
  }
}

function withoutFile(name: string): string {
  return `--${name} works only without a configuration file`;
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
