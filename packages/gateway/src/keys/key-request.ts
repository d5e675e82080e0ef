/**
 * A parsed request under /kv/: the key from its path, its query parameters, and the client's identity.
 *
 * The key is everything between "/kv/" and "?", percent-decoded to bytes. The path is not normalized, because "a/../b"
 * is a valid key in its own right.
 */

import { MAX_AGE, MIN_REVISION, prefixEnd } from "@quorate/api";
import type { HttpExchange, ServerPeer } from "@quorate/rpc";
import type { CallOrigin } from "../context.ts";

const PREFIX = "/kv/";
/** The maximum length of a key's path in an error message. */
const SHOWN_MAX = 200;
/**
 * Maps each bounded-staleness header of the JSON API to the query parameter for which it is an alias under /kv/. If
 * these headers were ignored, a read could return staler data than the client requested.
 */
const BOUND_HEADERS = [
  [MAX_AGE, "max-age"],
  [MIN_REVISION, "min-revision"],
] as const;

export class KeyRequest implements CallOrigin {
  readonly exchange: HttpExchange;
  readonly key: Buffer;
  readonly parameters: URLSearchParams;
  readonly connection: ServerPeer;
  readonly audit: unknown;
  readonly deadlineMs: number = Number.POSITIVE_INFINITY;
  /**
   * The user as whom this request runs if it is a read without credentials (--anonymous-reader). Undefined for other
   * requests, or if that flag is not set.
   */
  readonly assumedUser: string | undefined;

  /** Parses a request under /kv/. Throws URIError if a "%" in the path is not followed by two hexadecimal digits. */
  constructor(exchange: HttpExchange, anonymousReader?: string) {
    const { method, target } = exchange.request;
    const question = target.indexOf("?");
    this.exchange = exchange;
    this.key = bytesOf(question < 0 ? target.slice(PREFIX.length) : target.slice(PREFIX.length, question));
    this.parameters = new URLSearchParams(question < 0 ? "" : target.slice(question + 1));
    this.connection = exchange.connection;
    this.audit = exchange.audit;
    const isRead = method === "GET" || method === "HEAD";
    for (const [header, parameter] of BOUND_HEADERS) {
      const value = isRead ? exchange.request.header(header) : undefined;
      if (value !== undefined && !this.parameters.has(parameter)) this.parameters.set(parameter, value);
    }
    const mayAssume = anonymousReader !== undefined && isRead;
    const isAssumed = mayAssume && this.metadata("authorization") === undefined && this.peerCommonName === null;
    this.assumedUser = isAssumed ? anonymousReader : undefined;
  }

  /**
   * The common name of the client certificate; null if there is no certificate. An empty name also yields null, so that
   * the client can still log in with a password.
   */
  get peerCommonName(): string | null {
    return this.connection.peerCommonName || null;
  }

  /**
   * The user name that the client claims through basic auth or its certificate. Null for a token, from which no name
   * can be read.
   */
  get user(): string | null {
    const authorization = this.exchange.request.header("authorization");
    if (authorization === undefined) return this.peerCommonName;
    return credentialsOf(authorization)?.name ?? null;
  }

  /** The key's URL path for error messages, truncated if it is long. */
  get shownKey(): string {
    const path = PREFIX + pathOf(this.key);
    return path.length <= SHOWN_MAX ? path : `${path.slice(0, SHOWN_MAX)}...`;
  }

  /**
   * Exposes only the Authorization and User-Agent headers to services. Other headers are hidden, even if their names
   * match gRPC metadata.
   */
  metadata(name: string): string | undefined {
    if (name === "user-agent") return this.exchange.request.header(name);
    return name === "authorization" ? this.exchange.request.header(name)?.replace(/^bearer +/i, "Bearer ") : undefined;
  }

  metadataBytes(name: string): Uint8Array | undefined {
    const value = this.metadata(name);
    return value === undefined ? undefined : Buffer.from(value, "latin1");
  }
}

/** Decodes a percent-encoded path to bytes. `path` is Latin-1, one character per byte. */
export function bytesOf(path: string): Buffer {
  if (/%(?![0-9a-fA-F]{2})/.test(path)) throw new URIError(`a "%" in a path is followed by two hexadecimal digits`);
  const decoded = path.replace(/%(..)/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16)));
  return Buffer.from(decoded, "latin1");
}

/**
 * Percent-encodes a key as the path after "/kv/". URL parsers leave the result unchanged, unless the whole key is "."
 * or "..". Only a client that sends paths verbatim can reach those two keys (curl --path-as-is).
 */
export function pathOf(key: Uint8Array): string {
  const text = Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");
  const encoded = text.replace(/[^A-Za-z0-9/_.~:@!$&'()*+,;=-]/g, (character) => {
    return `%${character.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`;
  });
  // URL parsers remove "." and ".." segments even if they are percent-encoded, so encode the slashes instead.
  return encoded.split("/").some((segment) => segment === "." || segment === "..")
    ? encoded.replaceAll("/", "%2F")
    : encoded;
}

/** The user name and password from an `Authorization: Basic …` header, as sent by `curl -u name:password`. */
export interface Credentials {
  readonly name: string;
  readonly password: string;
}

/**
 * Parses basic auth credentials. Returns null for other schemes. Invalid base64 or a missing colon yields credentials
 * whose login fails.
 */
export function credentialsOf(authorization: string): Credentials | null {
  const encoded = /^basic +(\S*)/i.exec(authorization)?.[1];
  if (encoded === undefined) return null;
  const text = Buffer.from(encoded, "base64").toString();
  const colon = text.indexOf(":");
  return colon < 0 ? { name: text, password: "" } : { name: text.slice(0, colon), password: text.slice(colon + 1) };
}

/**
 * As a range end, a zero byte means all keys from the start key on. As a start key, it is the smallest possible key.
 */
const ZERO: Buffer = Buffer.from([0]);
/** An empty range end selects only the start key. */
const NOTHING: Buffer = Buffer.alloc(0);
const SLASH: number = "/".charCodeAt(0);

/** The key range that a path denotes, in the form of etcd's requests. */
export interface KeySpan {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}

/** Returns the range of all keys that start with `prefix`. */
export function spanBelow(prefix: Buffer): KeySpan {
  return { key: prefix.length === 0 ? ZERO : prefix, rangeEnd: prefixEnd(prefix) };
}

/**
 * Returns the range that a watch on `path` covers: a prefix if the path is empty or ends with "/", otherwise the single
 * key.
 */
export function watchedSpan(path: Buffer): KeySpan {
  return path.length === 0 || path.at(-1) === SLASH ? spanBelow(path) : { key: path, rangeEnd: NOTHING };
}
