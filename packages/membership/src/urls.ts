/**
 * Parses and validates listen and advertise URLs, with etcd's rules and error messages: http and https need `host:port`
 * and no path; unix and unixs name a socket path; a listen URL needs an IP address or "localhost".
 */
export interface ServiceUrl {
  /** The URL as it was given. Member IDs are hashed from this text, and it is sent to other members. */
  readonly text: string;
  readonly scheme: "http" | "https" | "unix" | "unixs";
  /** For http and https: the host without brackets. Empty means all addresses. */
  readonly host: string;
  readonly port: number;
  /** For unix and unixs: the path of the socket file. */
  readonly path: string;
}

/**
 * Parses a comma-separated list of URLs, deduplicated and sorted by text as in etcd. Throws an Error with etcd's
 * message.
 */
export function parseUrls(text: string): ServiceUrl[] {
  if (text.trim() === "") return [];
  const urls = new Map(
    text
      .split(",")
      .map((each) => parseUrl(each.trim()))
      .map((url) => [url.text, url]),
  );
  return [...urls.values()].sort((a, b) => (a.text < b.text ? -1 : a.text > b.text ? 1 : 0));
}

/** Returns etcd's error message if the URL is invalid as a listen URL, or null. */
export function listenProblem(url: ServiceUrl): string | null {
  if (url.scheme === "unix" || url.scheme === "unixs") return null;
  if (url.host === "localhost" || url.host === "") return null;
  return /^\d+\.\d+\.\d+\.\d+$/.test(url.host) || url.host.includes(":")
    ? null
    : `expected IP in URL for binding (${url.text})`;
}

/** Returns etcd's error message if the URL is invalid as an advertise URL, or null. */
export function advertiseProblem(url: ServiceUrl): string | null {
  if (url.scheme === "unix" || url.scheme === "unixs") return null;
  return url.host === "" ? `unexpected empty host (${url.text})` : null;
}

export function isTls(url: ServiceUrl): boolean {
  return url.scheme === "https" || url.scheme === "unixs";
}

/** Parses one URL, which must already be trimmed. Throws an Error with etcd's message. */
export function parseUrl(given: string): ServiceUrl {
  // Lower-case the scheme before the URL is compared or hashed, as Go does.
  const text = given.replace(/^[a-zA-Z][a-zA-Z0-9+.-]*:/, (scheme) => scheme.toLowerCase());
  const match = /^([a-z][a-z0-9+.-]*):\/\/([^/?#]*)([^?#]*)/.exec(text);
  const scheme = match?.[1];
  if (scheme !== "http" && scheme !== "https" && scheme !== "unix" && scheme !== "unixs") {
    throw new Error(`URL scheme must be http, https, unix, or unixs: ${text}`);
  }
  const authority = match![2]!;
  const path = match![3]!;
  if (scheme === "unix" || scheme === "unixs") {
    return { text, scheme, host: "", port: 0, path: authority + path };
  }
  const hostPort = /^(?:\[([0-9a-fA-F:.%]+)\]|([^:[\]]*)):(\d{1,5})$/.exec(authority);
  const port = Number(hostPort?.[3]);
  if (hostPort === null || port > 65535) throw new Error(`URL address does not have the form "host:port": ${text}`);
  if (path !== "") throw new Error(`URL must not contain a path: ${text}`);
  return { text, scheme, host: hostPort[1] ?? hostPort[2] ?? "", port, path: "" };
}
