/**
 * Maps an HTTP request to a gRPC call: the path, which may be non-canonical, selects the method, and the headers supply
 * the metadata and the deadline.
 */
import { MAX_AGE, METHODS_BY_PATH, type MethodKind, MIN_REVISION } from "@quorate/api";
import { type MessageType, messageTypeNamed } from "@quorate/api/messages";
import type { HttpRequest } from "@quorate/rpc";

/** The gRPC method that a path of the JSON API maps to. */
export interface Route {
  /** The gRPC method's path. */
  readonly path: string;
  readonly kind: MethodKind;
  readonly request: MessageType<object>;
  readonly response: MessageType<object>;
  /**
   * True if the call is canceled when its client half-closes the connection. That applies to calls that would otherwise
   * run forever, and to calls that queue for a lock or leadership.
   */
  readonly endsWithClient: boolean;
}

const END_WITH_CLIENT: ReadonlySet<string> = new Set([
  "/etcdserverpb.Watch/Watch",
  "/v3electionpb.Election/Observe",
  "/v3electionpb.Election/Campaign",
  "/v3lockpb.Lock/Lock",
]);

const ROUTES: ReadonlyMap<string, Route> = new Map(
  [...METHODS_BY_PATH.values()].flatMap(({ path, kind, request, response, http }) => {
    const route = {
      path,
      kind,
      request: messageTypeNamed(request),
      response: messageTypeNamed(response),
      endsWithClient: END_WITH_CLIENT.has(path),
    };
    return http.map((each) => [each, route] as const);
  }),
);

/**
 * Returns the route for `path`, which must not include a query string. Like etcd, it also accepts the /v3beta/ prefix
 * of etcd 3.3.
 */
export function routeOf(path: string): Route | undefined {
  return ROUTES.get(path.startsWith("/v3beta/") ? `/v3/${path.slice("/v3beta/".length)}` : path);
}

/**
 * Returns the percent-decoded path, with /v3beta/ replaced by /v3/, or null if an escape is malformed. Invalid UTF-8
 * becomes U+FFFD.
 */
export function decodedPathOf(path: string): string | null {
  if (/%(?![0-9a-fA-F]{2})/.test(path)) return null;
  const bytes = path.replace(/%(..)/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16)));
  return Buffer.from(bytes, "latin1")
    .toString()
    .replace(/^\/v3beta\//, "/v3/");
}

/** Returns the path without empty and dot segments. The API root "/v3" gets a trailing slash. */
export function cleanPathOf(path: string): string {
  if (path === "/v3") return "/v3/";
  const segments: string[] = [];
  for (const segment of path.split("/")) {
    if (segment === "..") segments.pop();
    else if (segment !== "" && segment !== ".") segments.push(segment);
  }
  return `/${segments.join("/")}${segments.length > 0 && path.endsWith("/") ? "/" : ""}`;
}

/** Returns the redirect location for the canonical `path`, keeping the query string of the original `target`. */
export function locationOf(path: string, target: string): string {
  const question = target.indexOf("?");
  const query = question < 0 ? "" : target.slice(question);
  return encodeURI(path).replace(/[?#]/g, encodeURIComponent) + query;
}

const FROM_HTTP = "grpcgateway-";
/** gRPC metadata must be printable ASCII. etcd's gateway drops any other value. */
const printablePattern = /^[\x20-\x7e]*$/;
const timeoutPattern = /^([+-]?[0-9]+)([HMSmun])$/;
const INT64_MAX = 2n ** 63n - 1n;
const UNIT_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 0.001, n: 0.000_001 };

/**
 * Returns the call's gRPC metadata value for the lower-case `name`. As in etcd's gateway, the `Authorization` header
 * carries a token, `Grpc-Metadata-X` becomes the metadata `x`, and `Grpc-Timeout` sets a deadline. Other headers are
 * not visible to methods, except as `grpcgateway-<name>`. The bounded-staleness headers are also accepted without the
 * prefix.
 */
export function metadataOf(request: HttpRequest, name: string): string | undefined {
  if (name === ":authority") return request.host;
  if (name.startsWith(FROM_HTTP)) return request.header(name.slice(FROM_HTTP.length));
  if (name === "authorization") {
    const token = request.header(name);
    if (token !== undefined) return token;
  }
  const value = request.header(`grpc-metadata-${name}`);
  // A staleness bound that is not printable ASCII must be rejected, not silently dropped.
  if (name === MAX_AGE || name === MIN_REVISION) return value ?? request.header(name);
  return value === undefined || name.endsWith("-bin") || printablePattern.test(value) ? value : undefined;
}

/** Returns {@link metadataOf} as bytes. Values of names that end in "-bin" are decoded from base64. */
export function metadataBytesOf(request: HttpRequest, name: string): Uint8Array | undefined {
  const value = metadataOf(request, name);
  return value === undefined ? undefined : Buffer.from(value, name.endsWith("-bin") ? "base64" : "latin1");
}

/**
 * Parses the Grpc-Timeout header into milliseconds. Returns Infinity if the header is missing, and NaN if it is
 * invalid.
 */
export function timeoutOf(request: HttpRequest): number {
  const value = request.header("grpc-timeout");
  if (value === undefined || value === "") return Number.POSITIVE_INFINITY;
  const [, amount = "", unit = ""] = timeoutPattern.exec(value) ?? [];
  if (amount === "" || amount.length > 30 || BigInt(amount.replace("+", "")) > INT64_MAX) return Number.NaN;
  // As in etcd's gateway, zero means no timeout.
  return Number(amount) * UNIT_MS[unit]! || Number.POSITIVE_INFINITY;
}

/**
 * Matches binary metadata headers. Headers whose suffix is not a valid gRPC metadata name are ignored, whatever their
 * value.
 */
const binaryNamePattern = /^grpc-metadata-(?:[\w.-]*-)?bin$/;

/**
 * Validates that all `Grpc-Metadata-…-Bin` headers are base64, because etcd rejects the request otherwise. Returns the
 * error message, or null if all are valid.
 */
export function binaryMetadataProblem(request: HttpRequest): string | null {
  for (const name of request.names()) {
    if (!binaryNamePattern.test(name)) continue;
    // The values of a repeated header are joined by commas.
    for (const value of request.header(name)!.split(", ")) {
      const at = invalidBase64Offset(value);
      if (at < 0) continue;
      const shown = name.replace(/(?:^|-)[a-z]/g, (first) => first.toUpperCase());
      return `invalid binary header ${shown}: illegal base64 data at input byte ${at}`;
    }
  }
  return null;
}

/**
 * Returns the offset at which etcd would report invalid base64 in `value`, or -1 if it is valid. Padding is optional.
 */
function invalidBase64Offset(value: string): number {
  const { length } = value;
  const at = value.search(/[^A-Za-z0-9+/]/);
  if (at < 0) return length % 4 === 1 ? length - 1 : -1;
  // Padding must complete the last group of four characters.
  const padding = length % 4 === 0 ? ["", "", "==", "="][at % 4]! : "";
  if (padding === "" || !value.startsWith(padding, at)) return at;
  const end = at + padding.length;
  return end === length ? -1 : end;
}
