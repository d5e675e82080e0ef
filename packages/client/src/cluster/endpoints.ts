/**
 * Parses endpoint lists in the forms that people write: "https://a,b,c:2379", an array, one endpoint per line, or as in
 * ETCDCTL_ENDPOINTS. An endpoint without a scheme uses the scheme of the previous endpoint. An endpoint without a port
 * uses the next port that appears in the list.
 */

/** Where a member listens for clients. */
export interface Endpoint {
  /** Scheme, host and port, such as "https://a:2379". Identifies the member in errors and logs. */
  readonly url: string;
  readonly isSecure: boolean;
  /** The host, without the brackets of an IPv6 address; "" for a Unix socket. */
  readonly host: string;
  readonly port: number;
  /** The socket file of "unix:///run/etcd.sock"; null for TCP. */
  readonly path: string | null;
  /**
   * The IP address to dial, once `host` is resolved. A name may have an address for each member, as a headless Service
   * of Kubernetes does. TLS verifies `host` all the same.
   */
  readonly ip?: string | undefined;
  /** True if `ip` is from an earlier lookup, because DNS has not answered. Default: false. */
  readonly isRemembered?: boolean;
}

/** Returns a text that tells endpoints apart, including the addresses of one name. */
export function idOf({ url, ip = "" }: Endpoint): string {
  return `${url} ${ip}`;
}

export class InvalidEndpoint extends TypeError {
  readonly kind = "InvalidEndpoint";
  constructor(address: string, problem: string) {
    super(`${JSON.stringify(address)} is not a valid endpoint: ${problem}`);
    this.name = "InvalidEndpoint";
  }
}

/** Quotes count as separators, since they get pasted along from shell scripts and .env files. */
const SEPARATORS = /[\s,;"']+/;
const VARIABLE = /^(?:export )?ETCDCTL_ENDPOINTS=/;
const PORT_DEFAULT = 2379;
export const ENDPOINTS_MAX = 100;

interface Written {
  readonly text: string;
  readonly scheme: string;
  readonly host: string;
  readonly port: number | null;
}

/**
 * Parses addresses into endpoints: at least one, deduplicated and in order. `schemeDefault` is used for the addresses
 * before the first one that has a scheme. Throws {@link InvalidEndpoint}.
 */
export function readEndpoints(
  addresses: string | readonly string[],
  schemeDefault: "http" | "https" = "http",
): Endpoint[] {
  // JavaScript callers may pass anything, such as an unset environment variable.
  const given: readonly unknown[] = Array.isArray(addresses) ? addresses : [addresses ?? ""];
  const texts = given.flatMap((address) =>
    addressText(address)
      .trim()
      .replace(VARIABLE, "")
      .split(SEPARATORS)
      .filter((part) => part !== ""),
  );
  if (texts.length === 0) throw new InvalidEndpoint(String(addresses), 'none was given; write "http://localhost:2379"');
  if (texts.length > ENDPOINTS_MAX) throw new InvalidEndpoint(texts[0]!, `more than ${ENDPOINTS_MAX} were given`);
  const written: Written[] = [];
  for (const text of texts) written.push(readAddress(text, written.at(-1)?.scheme ?? schemeDefault));
  const endpoints = new Map<string, Endpoint>();
  for (const [i, each] of written.entries()) {
    const port = each.port ?? written.slice(i).find((next) => next.port !== null)?.port ?? PORT_DEFAULT;
    const endpoint = endpointOf(each, port);
    endpoints.set(endpoint.url, endpoint);
  }
  return [...endpoints.values()];
}

/**
 * True if the address always refers to the local host: a loopback address, a Unix socket, or 0.0.0.0. (Members
 * sometimes advertise 0.0.0.0 by mistake.)
 */
export function isOfThisMachine({ host, path }: Endpoint): boolean {
  if (path !== null) return true;
  // URL normalizes the many spellings of an address, such as 127.1 and 0:0:0:0:0:0:0:1.
  const url = `http://${host.includes(":") ? `[${host}]` : host}`;
  return URL.canParse(url) && OF_THIS_MACHINE.test(new URL(url).hostname);
}

/**
 * Matches local addresses in the normalized form of the URL class. The last two alternatives are IPv4-mapped IPv6
 * addresses.
 */
const OF_THIS_MACHINE =
  /^(127\.[\d.]+|0\.0\.0\.0|(.+\.)?localhost\.?|\[::1?\]|\[::ffff:7f..:[0-9a-f]+\]|\[::ffff:0:0\])$/;

function addressText(address: unknown): string {
  if (typeof address === "string" || Object.prototype.toString.call(address) === "[object URL]") return String(address);
  const example = typeof address === "number" ? `http://localhost:${address}` : "http://localhost:2379";
  const shown = typeof address === "object" ? "an object" : String(address);
  throw new InvalidEndpoint(shown, `it has to be a string, such as "${example}"`);
}

function readAddress(text: string, schemeBefore: string): Written {
  const [, givenScheme, rest = ""] = /^(?:([a-z][a-z0-9+.-]*):\/\/|unix:)?(.*)$/i.exec(text) ?? [];
  const scheme = text.toLowerCase().startsWith("unix:") ? "unix" : (givenScheme?.toLowerCase() ?? schemeBefore);
  if (scheme === "unix" || scheme === "unixs") {
    if (rest === "") throw new InvalidEndpoint(text, "the path of the socket is missing");
    return { text, scheme, host: rest, port: null };
  }
  if (scheme !== "http" && scheme !== "https")
    throw new InvalidEndpoint(text, "it has to begin with http:// or https://");
  const authority = rest.replace(/\/+$/, "");
  if (authority.includes("@")) {
    // Redact the password, since errors get logged.
    throw new InvalidEndpoint(text.replace(/[^/]*@/, "…@"), "user and password belong into the options");
  }
  if (authority.includes("/")) throw new InvalidEndpoint(text, "it has a path");
  const [, inBrackets, bare, port] =
    /^(?:\[([^\]]+)\]|([^:[\]]+|[0-9a-f:.]*:[0-9a-f:.]*:[0-9a-f:.]*?))(?::(\d+))?$/i.exec(authority) ?? [];
  const host = inBrackets ?? bare;
  if (host === undefined) throw new InvalidEndpoint(text, "it is not HOST or HOST:PORT");
  // Reject a host that is only a number, because the system's resolver would treat it as an IPv4 address.
  if (port === undefined && /^\d+$/.test(host))
    throw new InvalidEndpoint(text, `a host is missing; write "${scheme}://localhost:${host}"`);
  if (port !== undefined && (Number(port) < 1 || Number(port) > 65_535)) {
    throw new InvalidEndpoint(text, `there is no port ${port}`);
  }
  return { text, scheme, host: host.toLowerCase(), port: port === undefined ? null : Number(port) };
}

function endpointOf({ scheme, host }: Written, port: number): Endpoint {
  if (scheme.startsWith("unix")) {
    return { url: `${scheme}://${host}`, isSecure: scheme === "unixs", host: "", port: 0, path: host };
  }
  const shownHost = host.includes(":") ? `[${host}]` : host;
  return { url: `${scheme}://${shownHost}:${port}`, isSecure: scheme === "https", host, port, path: null };
}
