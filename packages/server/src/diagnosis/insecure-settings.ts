/**
 * Decides which of a member's settings are insecure, as a pure function of its configuration and state. A start logs
 * the result, and `quorate cluster status --security` shows it. docs/reference/insecure-settings.md lists the IDs, which
 * never change.
 *
 * TLS before 1.2 and weak cipher suites have no check, because config/tls.ts never enables them. A missing audit log has
 * none, because it gives nobody access.
 */
import { resolve } from "node:path";
import { type InsecureSetting, shellQuote } from "@quorate/health";
import type { Config } from "@quorate/host/config/config";
import { kindOf } from "@quorate/host/config/destination-kinds";
import { environmentName } from "@quorate/host/config/flags";
import { isLoopback } from "@quorate/host/config/listen-urls";
import type { TlsConfig } from "@quorate/host/config/tls";
import { isTls, type ServiceUrl } from "@quorate/membership";

/** What the checks need to know beyond the configuration. */
export interface SecurityState {
  readonly isAuthEnabled: boolean;
  /** True for an observer. */
  readonly isObserver: boolean;
  /** False for an observer outside the member list, which ignores --listen-peer-urls. */
  readonly hasPeerPort: boolean;
  readonly isDebuggerOpen: boolean;
  /** The names of the flags that have a secret value on the process's command line. */
  readonly secretArguments: readonly string[];
  /** The process's environment variables. */
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Returns the permission bits of a file or directory, or null if they are unknown. */
  readonly modeOf: (path: string) => number | null;
}

/** Possible insecure settings by ID, each with whether it applies. */
type Checks = Record<string, Omit<InsecureSetting, "id"> & { readonly applies: boolean }>;

/** Returns the insecure settings, each ID at most once, in a fixed order. No text contains a secret. */
export function insecureSettingsOf(config: Config, state: SecurityState): InsecureSetting[] {
  const groups = [authentication, clientPort, peerPort, otherPorts, browsers, discovery, backups, host];
  const all = groups.flatMap((checksOf) => Object.entries(checksOf(config, state)));
  return all.flatMap(([id, { applies, risk, remedy }]) => (applies ? { id, risk, remedy } : []));
}

/** True if no other machine can connect to any port of this member. */
export function listensOnlyLocally(config: Config, state: Pick<SecurityState, "hasPeerPort">): boolean {
  return ![...clientUrlsOf(config), ...peerUrlsOf(config, state), ...config.listenMetricsUrls].some(isExposed);
}

const ENABLE_AUTHENTICATION =
  'Give each client a user, and run "quorate ctl user add root", "quorate ctl user grant-role root root" and "quorate ctl auth enable".';
const BCRYPT_COST_MIN = 4;
const BCRYPT_COST_DEFAULT = 10;

function authentication(config: Config, { isAuthEnabled }: SecurityState): Checks {
  const urls = clientUrlsOf(config);
  const local = urls.filter((url) => url.path === "" && isLoopback(url) && !asksForCertificate(url, config.tls));
  // A port that also speaks TLS admits no further client that way.
  const isLocal = (url: ServiceUrl): boolean => local.some(({ host, port }) => host === url.host && port === url.port);
  const cost = config.bcryptCostConfigured;
  return {
    "authentication-off": {
      applies: !isAuthEnabled && !urls.every(isLocal),
      risk: "Authentication is off, so every client that can connect may read and change all keys, users and members.",
      remedy: ENABLE_AUTHENTICATION,
    },
    "loopback-without-authentication": {
      applies: !isAuthEnabled && local.length > 0,
      risk: `Every user and process on this machine has full access through ${listOf(local)}, without a certificate or password.`,
      remedy: ENABLE_AUTHENTICATION,
    },
    "anonymous-reader": {
      applies: config.anonymousReader !== undefined && config.servesGateway,
      risk: "Requests without credentials read everything under /kv/ that the user in --anonymous-reader may read, including history.",
      remedy: "Remove --anonymous-reader, unless all those keys are public.",
    },
    "watches-outlive-permissions": {
      applies: !config.reviewsWatches,
      risk: "A watch over gRPC or the JSON API goes on showing changes after its user has lost access.",
      remedy: "Remove --recheck-watch-permissions=false.",
    },
    "low-bcrypt-cost": {
      applies: cost >= BCRYPT_COST_MIN && cost < BCRYPT_COST_DEFAULT,
      risk: `With --bcrypt-cost=${cost}, passwords are guessed from a stolen database ${2 ** (BCRYPT_COST_DEFAULT - cost)} times as fast as by default.`,
      remedy: 'Remove --bcrypt-cost, and set each password again with "quorate ctl user passwd NAME".',
    },
  };
}

function clientPort(config: Config): Checks {
  const { tls } = config;
  const exposed = clientUrlsOf(config).filter(isExposed);
  const [plain, encrypted] = [exposed.filter((url) => !isTls(url)), exposed.filter(isTls)];
  const hasTls = [...clientUrlsOf(config), ...config.listenMetricsUrls].some(isTls);
  return {
    "client-plaintext": {
      applies: plain.length > 0,
      risk: `Anyone on the network path can read and change the keys, passwords and tokens that clients send to ${listOf(plain)}.`,
      remedy: "Use https:// in the client URLs, and set --cert-file and --key-file.",
    },
    "client-without-mtls": {
      applies: encrypted.length > 0 && !tls.requireClientCertificate,
      risk: `Anyone who can reach ${listOf(encrypted)} can connect without a certificate.`,
      remedy: "Set --client-cert-auth and --trusted-ca-file.",
    },
    "client-auto-tls": {
      applies: hasTls && tls.selfSigned !== null,
      risk: "No CA vouches for the certificate of --auto-tls, so clients that skip its verification cannot detect an impostor.",
      remedy: "Remove --auto-tls, and set --cert-file and --key-file.",
    },
    "client-system-cas": {
      applies: hasTls && trustsSystemCas(tls),
      risk: "Every CA that this machine trusts can issue a client certificate for any user.",
      remedy: "Set --trusted-ca-file.",
    },
  };
}

function peerPort(config: Config, state: SecurityState): Checks {
  const { peerTls, tls } = config;
  const urls = peerUrlsOf(config, state);
  // Raft messages need no password, so with authentication on, even a loopback port is a way around them.
  const guarded = urls.filter((url) => isExposed(url) || (state.isAuthEnabled && url.path === ""));
  const [plain, encrypted] = [guarded.filter((url) => !isTls(url)), guarded.filter(isTls)];
  const access = "can act as a member, which is full access, without a password";
  const acceptsAnyName = urls.some(isTls) && peerTls.requireClientCertificate && !restrictsNames(peerTls);
  return {
    "peer-plaintext": {
      applies: plain.length > 0,
      risk: `Anyone who can reach ${listOf(plain)} ${access}. Replication is not encrypted.`,
      remedy:
        "Use https:// in the peer URLs, and set --peer-cert-file, --peer-key-file, --peer-client-cert-auth and --peer-trusted-ca-file. " +
        'In an existing cluster, also run "quorate ctl member update ID --peer-urls=URL".',
    },
    "peer-without-mtls": {
      applies: encrypted.length > 0 && !peerTls.requireClientCertificate,
      risk: `Anyone who can reach ${listOf(encrypted)} ${access} or certificate.`,
      remedy: "Set --peer-client-cert-auth and --peer-trusted-ca-file.",
    },
    "peer-auto-tls": {
      applies: peerTls.selfSigned !== null,
      risk: "With --peer-auto-tls no peer is verified, so anyone on the network path can pose as a member.",
      remedy: "Remove --peer-auto-tls, and set --peer-cert-file and --peer-key-file.",
    },
    "peer-system-cas": {
      applies: acceptsAnyName && trustsSystemCas(peerTls),
      risk: "Every CA that this machine trusts can issue a certificate that passes for a member's.",
      remedy: "Set --peer-trusted-ca-file.",
    },
    "peer-accepts-clients": {
      applies: acceptsAnyName && !trustsSystemCas(peerTls) && peerTls.trustedCaFile === tls.trustedCaFile,
      risk: `Clients and peers have the same CA, so the holder of a client certificate ${access}.`,
      remedy: "Set --peer-cert-allowed-cn to the members' common name, or give the peers a CA of their own.",
    },
    "peer-skips-san-verification": {
      applies: acceptsAnyName && !peerTls.checksRemoteAddress,
      risk: "Neither the address nor the name in a peer's certificate is checked, so any certificate of the peer CA works from anywhere.",
      remedy: "Remove --peer-skip-client-san-verification, or set --peer-cert-allowed-cn.",
    },
  };
}

function otherPorts(config: Config, { isDebuggerOpen }: SecurityState): Checks {
  const open = config.listenMetricsUrls.filter((url) => isExposed(url) && !asksForCertificate(url, config.tls));
  return {
    "metrics-without-mtls": {
      applies: open.length > 0,
      risk: `Anyone who can reach ${listOf(open)} can read this member's metrics and health.`,
      remedy: "Give --listen-metrics-urls a loopback address, or use https:// there and set --trusted-ca-file.",
    },
    pprof: {
      applies: config.servesProfiles,
      risk: "Every client can fetch profiles under /debug/pprof/ without a password, which slows the member.",
      remedy: "Remove --enable-pprof.",
    },
    debugger: {
      applies: isDebuggerOpen,
      risk: "Every user on this machine can read this process's memory and run code in it, through Node's debugger.",
      remedy: "Remove --inspect from NODE_OPTIONS and from Node's arguments.",
    },
  };
}

function browsers(config: Config, { isAuthEnabled }: SecurityState): Checks {
  if (!config.servesGateway) return {};
  const { hostWhitelist, pageHosts } = config;
  const allowsAnyHost = pageHosts === null && (hostWhitelist.length === 0 || hostWhitelist.includes("*"));
  const plain = clientUrlsOf(config).filter((url) => url.path === "" && !isTls(url));
  return {
    "cors-wildcard": {
      applies: config.keyOrigins.includes("*"),
      risk: "With --cors=*, every web page can call this member from the browser of anyone who can reach it.",
      remedy: "List only your own origins in --cors, or remove it.",
    },
    // A page that uses DNS rebinding has no password, so it gains nothing while authentication is on.
    "host-wildcard": {
      applies: allowsAnyHost && plain.length > 0 && !isAuthEnabled,
      risk: `Any host name is accepted at ${listOf(plain)}, so a web page can read and write keys through a browser that can reach it (DNS rebinding).`,
      remedy: "List the names and addresses that clients use in --host-whitelist, or enable authentication.",
    },
  };
}

function discovery({ discovery }: Config): Checks {
  if (discovery === null) return {};
  const risk = "so anyone on the network path can read the discovery token and choose the members of a new cluster.";
  const hasTls = !discovery.insecureTransport || discovery.certFile !== null || discovery.caFile !== null;
  const urls = discovery.endpoints.map((each) => (each.includes("://") ? each : `http${hasTls ? "s" : ""}://${each}`));
  return {
    "discovery-plaintext": {
      applies: urls.some(isRemotePlaintext),
      risk: `A discovery endpoint has no TLS, ${risk}`,
      remedy: "Use https:// in --discovery-endpoints.",
    },
    "discovery-skips-verification": {
      applies: discovery.insecureSkipTlsVerify,
      risk: `The discovery endpoints' certificates are not verified, ${risk}`,
      remedy: "Remove --discovery-insecure-skip-tls-verify, and set --discovery-cacert.",
    },
  };
}

function backups({ backups }: Config, { environment, isObserver }: SecurityState): Checks {
  // An observer takes no backups.
  if (backups === null || isObserver) return {};
  const { usesS3Settings } = kindOf(backups.destination);
  const variable = environment.AWS_ENDPOINT_URL_S3?.trim() ? "AWS_ENDPOINT_URL_S3" : "AWS_ENDPOINT_URL";
  return {
    "backups-unencrypted": {
      applies: backups.encryption === null,
      risk: "Anyone who can read a backup gets all keys and password hashes.",
      remedy: "Set --backup-encrypt-to to an age public key, and keep its private key away from the members.",
    },
    "backups-plaintext": {
      applies: usesS3Settings && isRemotePlaintext(environment[variable]?.replace(/["']/g, "").trim() ?? ""),
      risk: "Backups travel to S3 without TLS, so anyone on the network path can copy or withhold them.",
      remedy: `Use https:// in ${variable}.`,
    },
    "backups-skip-verification": {
      applies: usesS3Settings && environment.NODE_TLS_REJECT_UNAUTHORIZED === "0",
      risk: "The S3 server's certificate is not verified, so anyone on the network path can copy or withhold the backups.",
      remedy: "Remove NODE_TLS_REJECT_UNAUTHORIZED, and name the server's CA in AWS_CA_BUNDLE.",
    },
  };
}

function host(config: Config, state: SecurityState): Checks {
  // A member that runs has used up its join token. An observer's token stays valid until it expires.
  const secrets = state.secretArguments.filter((name) => name !== "join" || state.isObserver);
  const variables = secrets.map(environmentName).join(" and ");
  // Access through the group is not reported, because that is how a volume or key is shared on purpose.
  const openToOthers = (paths: readonly (string | null | undefined)[]): string[] =>
    [...new Set(paths)].flatMap((path) => (path && ((state.modeOf(path) ?? 0) & 0o007) !== 0 ? path : []));
  const { dataDirectory, walDirectory, tls, peerTls, authToken } = config;
  const directories = openToOthers([dataDirectory, walDirectory.startsWith(`${dataDirectory}/`) ? null : walDirectory]);
  const keys = openToOthers([
    ...[tls.keyPair, peerTls.keyPair, peerTls.dialKeyPair].map((pair) => pair?.keyFile),
    config.builtInCa && `${config.builtInCa.directory}/authority.key`,
    authToken.kind === "jwt" ? authToken.privateKeyFile : null,
    config.discovery?.keyFile,
  ]);
  return {
    "secret-in-arguments": {
      applies: secrets.length > 0,
      risk: `Every user on this machine can read ${secrets.map((name) => `--${name}`).join(" and ")} in the process list.`,
      remedy: `Set ${variables} in the environment instead.`,
    },
    "data-directory-permissions": {
      applies: directories.length > 0,
      risk: `The permissions of ${directories.join(" and ")} do not keep other users of this machine away from the data.`,
      remedy: `Run "chmod 700 ${directories.map(quotedAbsolutePath).join(" ")}".`,
    },
    "key-file-permissions": {
      applies: keys.length > 0,
      risk: `The permissions of ${keys.join(" and ")} do not keep other users of this machine away from a private key.`,
      remedy: `Run "chmod o-rwx ${keys.map(quotedAbsolutePath).join(" ")}".`,
    },
    "no-fsync": {
      applies: !config.isSynced,
      risk:
        "With --unsafe-no-fsync, a crash or power loss of this machine loses acknowledged writes, and this member may " +
        "have to be replaced. If only this process exits, nothing is lost.",
      remedy: "Remove --unsafe-no-fsync.",
    },
  };
}

function clientUrlsOf({ listenClientUrls, listenClientHttpUrls }: Config): readonly ServiceUrl[] {
  return [...listenClientUrls, ...listenClientHttpUrls];
}

function peerUrlsOf(config: Config, { hasPeerPort }: Pick<SecurityState, "hasPeerPort">): readonly ServiceUrl[] {
  return hasPeerPort ? config.listenPeerUrls : [];
}

/** True if other machines may reach the URL: it is neither a Unix socket nor a loopback address. */
function isExposed(url: ServiceUrl): boolean {
  return url.path === "" && !isLoopback(url);
}

function asksForCertificate(url: ServiceUrl, tls: TlsConfig): boolean {
  return isTls(url) && tls.requireClientCertificate;
}

function trustsSystemCas(tls: TlsConfig): boolean {
  return tls.requireClientCertificate && tls.trustedCaFile === null;
}

function restrictsNames({ allowedCommonNames, allowedHostnames }: TlsConfig): boolean {
  return allowedCommonNames.length + allowedHostnames.length > 0;
}

/** True for an http:// URL of another machine. */
function isRemotePlaintext(text: string): boolean {
  if (!URL.canParse(text)) return false;
  const { protocol, hostname } = new URL(text);
  return protocol === "http:" && !isLoopback({ host: hostname.replace(/^\[|\]$/g, "") });
}

/** The most URLs that a text names, so that a health report stays far below its size limit. */
const LISTED_URLS_MAX = 4;

function listOf(urls: readonly ServiceUrl[]): string {
  const texts = urls.slice(0, LISTED_URLS_MAX).map(({ text }) => text);
  return [...texts, ...(urls.length > LISTED_URLS_MAX ? ["others"] : [])].join(" and ");
}

/** Returns the path as one word for a POSIX shell, absolute so that the command works in any directory. */
function quotedAbsolutePath(path: string): string {
  return shellQuote(resolve(path));
}
