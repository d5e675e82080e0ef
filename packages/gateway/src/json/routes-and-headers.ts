/**
 * What the head of a request over HTTP says of the call that it makes: the method, which its path names, perhaps in another spelling,
 * and the metadata and the deadline, which are in its headers.
 */
import { MAX_AGE, METHODS_BY_PATH, type MethodKind, MIN_REVISION } from "@quorate/api";
import { MESSAGE_TYPES, type MessageType, OWN_MESSAGE_TYPES } from "@quorate/api/messages";
import { assert } from "@quorate/platform";
import type { HttpRequest } from "@quorate/rpc";

/** Finds the method for a path of the JSON API. */
export interface Route {
  /** The gRPC method's path. */
  readonly path: string;
  readonly kind: MethodKind;
  readonly request: MessageType<object>;
  readonly response: MessageType<object>;
  /**
   * The call ends when its client closes its side, because it would last as long as the client, or waits in a queue for something
   * that the client then holds.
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
      request: typeOf(request),
      response: typeOf(response),
      endsWithClient: END_WITH_CLIENT.has(path),
    };
    return http.map((each) => [each, route] as const);
  }),
);

/** `path`: without a query. etcd still serves the prefix of its release 3.3. */
export function routeOf(path: string): Route | undefined {
  return ROUTES.get(path.startsWith("/v3beta/") ? `/v3/${path.slice("/v3beta/".length)}` : path);
}

function typeOf(name: string): MessageType<object> {
  const type = MESSAGE_TYPES.get(name) ?? OWN_MESSAGE_TYPES.get(name);
  assert(type !== undefined, "every method's messages are known");
  return type;
}

/**
 * The path with its escapes decoded, and with /v3/ in place of the older prefix; null if an escape is malformed. Bytes that are
 * not UTF-8 become replacement characters.
 */
export function decodedPathOf(path: string): string | null {
  if (/%(?![0-9a-fA-F]{2})/.test(path)) return null;
  const bytes = path.replace(/%(..)/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16)));
  return Buffer.from(bytes, "latin1")
    .toString()
    .replace(/^\/v3beta\//, "/v3/");
}

/** The path without empty and dot segments. The root of the API ends with a slash. */
export function cleanPathOf(path: string): string {
  if (path === "/v3") return "/v3/";
  const segments: string[] = [];
  for (const segment of path.split("/")) {
    if (segment === "..") segments.pop();
    else if (segment !== "" && segment !== ".") segments.push(segment);
  }
  return `/${segments.join("/")}${segments.length > 0 && path.endsWith("/") ? "/" : ""}`;
}

/** Where to send a client that asked for `target`, with its query. */
export function locationOf(path: string, target: string): string {
  const question = target.indexOf("?");
  const query = question < 0 ? "" : target.slice(question);
  return encodeURI(path).replace(/[?#]/g, encodeURIComponent) + query;
}

const FROM_HTTP = "grpcgateway-";
/** gRPC's metadata is printable ASCII. etcd's gateway leaves out anything else. */
const printablePattern = /^[\x20-\x7e]*$/;
const timeoutPattern = /^([+-]?[0-9]+)([HMSmun])$/;
const INT64_MAX = 2n ** 63n - 1n;
const UNIT_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 0.001, n: 0.000_001 };

/**
 * The metadata `name`, in lower case, of the call that this request makes. As in etcd's gateway, the header `Authorization` carries a
 * token, `Grpc-Metadata-X` the metadata `x`, `Grpc-Timeout` a deadline, and the others reach no method, except that some are
 * known there as `grpcgateway-<name>`. The bounds on a read's age and revision may come without the prefix.
 */
export function metadataOf(request: HttpRequest, name: string): string | undefined {
  if (name === ":authority") return request.host;
  if (name.startsWith(FROM_HTTP)) return request.header(name.slice(FROM_HTTP.length));
  if (name === "authorization") {
    const token = request.header(name);
    if (token !== undefined) return token;
  }
  const value = request.header(`grpc-metadata-${name}`);
  // A bound that is not text has to be refused, not left out.
  if (name === MAX_AGE || name === MIN_REVISION) return value ?? request.header(name);
  return value === undefined || name.endsWith("-bin") || printablePattern.test(value) ? value : undefined;
}

/** The bytes of {@link metadataOf}; those of names ending in "-bin" are sent in base64. */
export function metadataBytesOf(request: HttpRequest, name: string): Uint8Array | undefined {
  const value = metadataOf(request, name);
  return value === undefined ? undefined : Buffer.from(value, name.endsWith("-bin") ? "base64" : "latin1");
}

/** How long the call may take, in milliseconds: Infinity without the header, NaN if its value is invalid. */
export function timeoutOf(request: HttpRequest): number {
  const value = request.header("grpc-timeout");
  if (value === undefined || value === "") return Number.POSITIVE_INFINITY;
  const [, amount = "", unit = ""] = timeoutPattern.exec(value) ?? [];
  if (amount === "" || amount.length > 30 || BigInt(amount.replace("+", "")) > INT64_MAX) return Number.NaN;
  // To etcd's gateway, too, zero means none.
  return Number(amount) * UNIT_MS[unit]! || Number.POSITIVE_INFINITY;
}

/** Headers whose rest is no name of gRPC's are left out of the metadata, whatever they say. */
const binaryNamePattern = /^grpc-metadata-(?:[\w.-]*-)?bin$/;

/**
 * Checks the headers `Grpc-Metadata-…-Bin`, whose values are base64. etcd refuses a request with one that is not. Returns why the
 * request is refused; null if it is not.
 */
export function binaryMetadataProblem(request: HttpRequest): string | null {
  for (const name of request.names()) {
    if (!binaryNamePattern.test(name)) continue;
    // The header may have come more than once.
    for (const value of request.header(name)!.split(", ")) {
      const at = invalidBase64Offset(value);
      if (at < 0) continue;
      const shown = name.replace(/(?:^|-)[a-z]/g, (first) => first.toUpperCase());
      return `invalid binary header ${shown}: illegal base64 data at input byte ${at}`;
    }
  }
  return null;
}

/** Where etcd would say that `value` stops being base64, with padding or without; -1 if all of it is. */
function invalidBase64Offset(value: string): number {
  const { length } = value;
  const at = value.search(/[^A-Za-z0-9+/]/);
  if (at < 0) return length % 4 === 1 ? length - 1 : -1;
  // Padding fills up the last group of four.
  const padding = length % 4 === 0 ? ["", "", "==", "="][at % 4]! : "";
  if (padding === "" || !value.startsWith(padding, at)) return at;
  const end = at + padding.length;
  return end === length ? -1 : end;
}
