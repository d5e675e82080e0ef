/** Parses and validates the URLs that a member listens on and advertises, with etcd's rules and error messages. */

import { BlockList, isIP } from "node:net";
import { type NetworkInterfaceInfo, networkInterfaces } from "node:os";
import { advertiseProblem, isTls, listenProblem, parseUrls, type ServiceUrl } from "@quorate/membership";
import { textOrEmpty } from "../system/best-effort.ts";
import { FLAG_BY_NAME } from "./flags.ts";
import { ConfigError, type SettingValues } from "./settings.ts";

export interface Addresses {
  readonly listenPeerUrls: readonly ServiceUrl[];
  readonly listenClientUrls: readonly ServiceUrl[];
  readonly listenClientHttpUrls: readonly ServiceUrl[];
  readonly listenMetricsUrls: readonly ServiceUrl[];
  readonly advertisePeerUrls: readonly string[];
  /**
   * False if --initial-advertise-peer-urls was not given, so `advertisePeerUrls` is the default. This is common when an
   * etcd member is restarted without the flags of its first start.
   */
  readonly isPeerUrlGiven: boolean;
  readonly advertiseClientUrls: readonly string[];
}

/**
 * Returns the validated listen and advertise URLs. `fromFile` is true for settings from a configuration file, which may
 * omit the advertise URLs. `defaultHost` returns the host to advertise if the member listens on all addresses.
 *
 * @throws ConfigError if a URL is invalid.
 */
export function addressesOf(values: SettingValues, fromFile: boolean, defaultHost: () => string | null): Addresses {
  const listenPeerUrls = values.urls("listen-peer-urls");
  const listenClientUrls = values.urls("listen-client-urls");
  const listenClientHttpUrls = values.urls("listen-client-http-urls");
  const listenMetricsUrls = values.urls("listen-metrics-urls");
  for (const url of [...listenPeerUrls, ...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls]) {
    const problem = listenProblem(url);
    if (problem !== null) throw new ConfigError(problem);
  }
  for (const url of listenClientHttpUrls) {
    // Port 0 selects a different free port each time, so it never conflicts.
    if (url.port !== 0 && listenClientUrls.some((each) => each.text === url.text)) {
      throw new ConfigError(`same address ${url.text} is used in both listen-client-urls and listen-client-http-urls`);
    }
  }
  if (!fromFile && values.isSet("listen-client-urls") && !values.isSet("advertise-client-urls")) {
    throw new ConfigError("--advertise-client-urls is required when --listen-client-urls is set explicitly");
  }
  const peer = values.urls("initial-advertise-peer-urls");
  const client = values.urls("advertise-client-urls");
  checkAdvertised(peer, client);
  return {
    listenPeerUrls,
    listenClientUrls,
    listenClientHttpUrls,
    listenMetricsUrls,
    advertisePeerUrls: advertisedBy(listenPeerUrls, peer, "initial-advertise-peer-urls", defaultHost),
    isPeerUrlGiven: values.isSet("initial-advertise-peer-urls"),
    advertiseClientUrls: advertisedBy(listenClientUrls, client, "advertise-client-urls", defaultHost),
  };
}

function checkAdvertised(peer: readonly ServiceUrl[], client: readonly ServiceUrl[]): void {
  const texts = (all: readonly ServiceUrl[]): string => JSON.stringify(all.map((url) => url.text).join(","));
  for (const url of peer) {
    const problem = advertiseProblem(url);
    if (problem === null) continue;
    throw new ConfigError(`--initial-advertise-peer-urls ${texts(peer)} must be "host:port" (${problem})`);
  }
  for (const url of client) {
    const problem = advertiseProblem(url);
    if (problem === null) continue;
    throw new ConfigError(
      `--advertise-client-urls ${texts(client)} must be in the format "host:port", ` +
        `"unix:/path/to/socket" or "unixs:/path/to/socket" (${problem})`,
    );
  }
}

/**
 * Returns the URLs to advertise. Other hosts cannot reach the flags' default, "localhost". If the member listens on all
 * addresses, the default is therefore replaced by this host's address.
 */
function advertisedBy(
  listen: readonly ServiceUrl[],
  advertised: readonly ServiceUrl[],
  flagName: string,
  defaultHost: () => string | null,
): string[] {
  const [first] = listen;
  const isDefault = advertised.length === 1 && advertised[0]!.text === FLAG_BY_NAME.get(flagName)!.default;
  if (isDefault && first?.host === "0.0.0.0") {
    const host = defaultHost();
    if (host !== null) return [`http://${host}:${first.port}`];
  }
  return advertised.map((url) => url.text);
}

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8, "ipv4");
LOOPBACK.addAddress("::1", "ipv6");

/**
 * Returns the host names that browsers may use on plaintext ports. Without this restriction, any web page could point its
 * own DNS name at the member's address (DNS rebinding) and count as same-origin. That holds for every address: a
 * container's 0.0.0.0 is often its host's 127.0.0.1, and browsers also sit inside private networks.
 *
 * The returned names are lowercase. Names that always refer to this host are allowed without being listed. Returns null
 * if every name is allowed.
 */
export function pageHostsOf(
  values: SettingValues,
  { listenClientUrls, listenClientHttpUrls, advertiseClientUrls }: Addresses,
): readonly string[] | null {
  const ports = [...listenClientUrls, ...listenClientHttpUrls].filter((url) => url.path === "" && !isTls(url));
  // Unix sockets are left out of `ports`, because a browser can reach a Unix socket only through a proxy. TLS ports are
  // left out because their certificate is not valid for a rebound name.
  if (ports.length === 0) return null;
  // --host-whitelist already applies to every request, from browsers or not.
  if (values.isSet("host-whitelist")) return null;
  const origins = values.isSet("cors") ? values.list("cors") : [];
  if (origins.includes("*")) return null;
  const advertised = advertiseClientUrls.flatMap((url) => parseUrls(url)).map(({ host }) => host);
  const named = origins.flatMap((origin) => /^[a-z]+:\/\/([^/:]+)/i.exec(origin)?.[1] ?? []);
  return [...advertised, ...named].map((name) => name.toLowerCase());
}

/** True if the host stands for all addresses of this machine. */
export function isWildcard({ host }: Pick<ServiceUrl, "host">): boolean {
  return host === "" || host === "0.0.0.0" || host === "::";
}

/** True if the host is "localhost" or a loopback address. */
export function isLoopback({ host }: Pick<ServiceUrl, "host">): boolean {
  const family = isIP(host);
  return host === "localhost" || (family !== 0 && LOOPBACK.check(host, family === 4 ? "ipv4" : "ipv6"));
}

/**
 * Returns the source address for peer connections under the feature gate SetMemberLocalAddr: the first IP address in
 * the advertised peer URLs that is neither loopback nor unspecified. Returns null if there is none.
 */
export function localAddressIn(advertisePeerUrls: readonly string[]): string | null {
  const hosts = advertisePeerUrls.flatMap((url) => parseUrls(url)).map((url) => url.host);
  const own = new BlockList();
  own.addSubnet("127.0.0.0", 8, "ipv4");
  own.addAddress("0.0.0.0", "ipv4");
  own.addSubnet("::", 127, "ipv6");
  return hosts.find((host) => isIP(host) !== 0 && !own.check(host, isIP(host) === 4 ? "ipv4" : "ipv6")) ?? null;
}

/**
 * Returns the address at which other hosts can probably reach this one: the local address in the same subnet as
 * `towards`, or else the address of the interface that routes to `towards` (by default, the interface of the default
 * route). A member advertises this address if it listens on all addresses and has no advertise flag. The routing table
 * is read only on Linux, as in etcd.
 *
 * Returns null if there is no such route, or if the interface has no IPv4 address. An IPv6 address is found only in the
 * same subnet.
 */
export function defaultHost(towards = "0.0.0.0"): string | null {
  const beside = addressInSameSubnet(towards, Object.values(networkInterfaces()).flat());
  if (beside !== null || isIP(towards) === 6) return beside;
  const name = interfaceTowards(textOrEmpty("/proc/net/route"), towards);
  if (name === null) return null;
  return networkInterfaces()[name]?.find((each) => each.family === "IPv4")?.address ?? null;
}

/** Returns the address in `own` whose subnet contains `address`, or null if there is none. */
export function addressInSameSubnet(
  address: string,
  own: readonly (Pick<NetworkInterfaceInfo, "address" | "cidr" | "internal"> | undefined)[],
): string | null {
  for (const each of own) {
    const [network, width] = each?.cidr?.split("/") ?? [];
    if (network === undefined || each!.internal || isIP(network) !== isIP(address)) continue;
    const family = isIP(address) === 6 ? "ipv6" : "ipv4";
    const subnet = new BlockList();
    subnet.addSubnet(network, Number(width), family);
    if (subnet.check(address, family)) return each!.address;
  }
  return null;
}

/**
 * Returns the interface of the most specific route to an IPv4 address; 0.0.0.0 matches only the default route. `table`
 * is the text of /proc/net/route: a header, then rows of "interface destination gateway flags … mask …", with addresses
 * in little-endian hex.
 */
export function interfaceTowards(table: string, address: string): string | null {
  const wanted = Buffer.from(address.split(".").map(Number)).readUInt32LE();
  let found: { readonly name: string; readonly mask: number } | null = null;
  for (const row of table.split("\n").slice(1)) {
    const [name, destination = "", , , , , , maskText = ""] = row.trim().split(/\s+/);
    if (name === undefined || maskText === "") continue;
    const mask = Number.parseInt(maskText, 16);
    const isOnTheWay = (wanted & mask) >>> 0 === Number.parseInt(destination, 16);
    // A more specific route has a numerically larger mask.
    if (isOnTheWay && (found === null || mask > found.mask)) found = { name, mask };
  }
  return found?.name ?? null;
}

/** The platforms that support SO_REUSEPORT. On other platforms Node rejects the option. */
const PLATFORMS: ReadonlySet<string> = new Set(["linux", "freebsd", "dragonfly", "sunos", "aix"]);

/** Returns the reason why SO_REUSEPORT is unavailable on `platform`, or null if it is available. */
export function reusePortProblem(platform: string): string | null {
  return PLATFORMS.has(platform) ? null : `${platform} does not share ports among processes`;
}
