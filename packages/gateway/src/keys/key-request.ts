/**
 * A request below /kv/, taken apart: the key that its path names, the parameters of its query, and who asks.
 *
 * The key is everything between "/kv/" and "?", percent-decoded to bytes. The path counts exactly as it was sent: nothing is
 * normalised, for "a/../b" is a key of its own.
 */

import { MAX_AGE, MIN_REVISION, prefixEnd } from "@quorate/api";
import type { HttpExchange, ServerPeer } from "@quorate/rpc";
import type { CallOrigin } from "../context.ts";

const PREFIX = "/kv/";
/** The most characters of a key's path in an error. */
const SHOWN_MAX = 200;
/** The JSON API's headers for bounds stand for these parameters. A read that ignored them would be older than it was asked to be. */
const BOUND_HEADERS = [
  [MAX_AGE, "max-age"],
  [MIN_REVISION, "min-revision"],
] as const;

export class KeyRequest implements CallOrigin {
  readonly exchange: HttpExchange;
  readonly key: Buffer;
  readonly parameters: URLSearchParams;
  readonly connection: ServerPeer;
  readonly deadlineMs: number = Number.POSITIVE_INFINITY;
  /** Undefined unless the request only reads and shows no credentials, and the member has a user for such requests. */
  readonly assumedUser: string | undefined;

  /** Throws URIError for a "%" without two hexadecimal digits. */
  constructor(exchange: HttpExchange, anonymousReader?: string) {
    const { method, target } = exchange.request;
    const question = target.indexOf("?");
    this.exchange = exchange;
    this.key = bytesOf(question < 0 ? target.slice(PREFIX.length) : target.slice(PREFIX.length, question));
    this.parameters = new URLSearchParams(question < 0 ? "" : target.slice(question + 1));
    this.connection = exchange.connection;
    const isRead = method === "GET" || method === "HEAD";
    for (const [header, parameter] of BOUND_HEADERS) {
      const value = isRead ? exchange.request.header(header) : undefined;
      if (value !== undefined && !this.parameters.has(parameter)) this.parameters.set(parameter, value);
    }
    const mayAssume = anonymousReader !== undefined && isRead;
    const isAssumed = mayAssume && this.metadata("authorization") === undefined && this.peerCommonName === null;
    this.assumedUser = isAssumed ? anonymousReader : undefined;
  }

  /** Null also for a certificate without a name: who shows one can still log in. */
  get peerCommonName(): string | null {
    return this.connection.peerCommonName || null;
  }

  /** The name that the client gives itself, by a password or a certificate; null for a token, which has none that is readable. */
  get user(): string | null {
    const authorization = this.exchange.request.header("authorization");
    if (authorization === undefined) return this.peerCommonName;
    return credentialsOf(authorization)?.name ?? null;
  }

  /** The key as its URL has it, for errors. A long one is cut. */
  get shownKey(): string {
    const path = PREFIX + pathOf(this.key);
    return path.length <= SHOWN_MAX ? path : `${path.slice(0, SHOWN_MAX)}...`;
  }

  /** Services see the token and the program's name alone. Other headers have no meaning for them, though they may be called like gRPC's metadata. */
  metadata(name: string): string | undefined {
    if (name === "user-agent") return this.exchange.request.header(name);
    return name === "authorization" ? this.exchange.request.header(name)?.replace(/^bearer +/i, "Bearer ") : undefined;
  }

  metadataBytes(name: string): Uint8Array | undefined {
    const value = this.metadata(name);
    return value === undefined ? undefined : Buffer.from(value, "latin1");
  }
}

/** The bytes that a percent-encoded path stands for. `path` has one character per byte. */
export function bytesOf(path: string): Buffer {
  if (/%(?![0-9a-fA-F]{2})/.test(path)) throw new URIError(`a "%" in a path is followed by two hexadecimal digits`);
  const decoded = path.replace(/%(..)/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 16)));
  return Buffer.from(decoded, "latin1");
}

/**
 * The path of a key, to be put behind "/kv/". No URL parser changes it, unless the whole key is "." or "..": then only a client
 * that sends paths as they are reaches it (curl --path-as-is).
 */
export function pathOf(key: Uint8Array): string {
  const text = Buffer.from(key.buffer, key.byteOffset, key.length).toString("latin1");
  const encoded = text.replace(/[^A-Za-z0-9/_.~:@!$&'()*+,;=-]/g, (character) => {
    return `%${character.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`;
  });
  // Parsers take "." and ".." between slashes away, however these are written.
  return encoded.split("/").some((segment) => segment === "." || segment === "..")
    ? encoded.replaceAll("/", "%2F")
    : encoded;
}

/** The name and password in a header `Authorization: Basic …`, as `curl -u name:password` sends it. */
export interface Credentials {
  readonly name: string;
  readonly password: string;
}

/** Null if the header is of another kind. What is no base64, or has no colon, gives a log-in that fails. */
export function credentialsOf(authorization: string): Credentials | null {
  const encoded = /^basic +(\S*)/i.exec(authorization)?.[1];
  if (encoded === undefined) return null;
  const text = Buffer.from(encoded, "base64").toString();
  const colon = text.indexOf(":");
  return colon < 0 ? { name: text, password: "" } : { name: text.slice(0, colon), password: text.slice(colon + 1) };
}

/** As the end of a range: all keys from its first on. As its first key: the smallest there is. */
const ZERO: Buffer = Buffer.from([0]);
/** As the end of a range: the first key alone. */
const NOTHING: Buffer = Buffer.alloc(0);
const SLASH: number = "/".charCodeAt(0);

/** The keys that a path stands for, as a range of a request. */
export interface KeySpan {
  readonly key: Buffer;
  readonly rangeEnd: Buffer;
}

/** All keys that begin with `prefix`. */
export function spanBelow(prefix: Buffer): KeySpan {
  return { key: prefix.length === 0 ? ZERO : prefix, rangeEnd: prefixEnd(prefix) };
}

/** What a watch of this path covers: all keys below it if it is empty or ends with "/", else the one key. */
export function watchedSpan(path: Buffer): KeySpan {
  return path.length === 0 || path.at(-1) === SLASH ? spanBelow(path) : { key: path, rangeEnd: NOTHING };
}
