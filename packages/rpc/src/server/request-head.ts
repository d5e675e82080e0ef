/**
 * Decodes request header blocks, validates them against HTTP/2 (RFC 9113, section 8) and gRPC, and extracts what a call
 * needs.
 *
 * Clients repeat the same headers, so results are cached, and a cache hit compares only about ten bytes. A block is a
 * hit if it has the same bytes as an earlier block, the HPACK dynamic table is unchanged, and the block does not modify
 * that table. The cached {@link RequestHead} objects are shared between calls, so they are immutable.
 */

import { assert } from "@quorate/platform";
import { decodeBinaryValue, isGrpcContentType, parseTimeout, quoted } from "../grpc/headers.ts";
import { StatusCode } from "../grpc/status.ts";
import { BlockCache, type FieldSink, type HpackDecoder } from "../hpack/decoder.ts";
import { FieldKind, type HeaderField } from "../hpack/header-field.ts";
import type { HttpRequest } from "../http/exchange.ts";
import type { RpcLimits } from "../limits.ts";
import type { Method } from "./method.ts";
import { failureOnly, headersTooLarge } from "./response-headers.ts";

export interface RequestHead {
  readonly route: Route;
  /** The grpc-timeout in milliseconds; Infinity if the client set none. */
  readonly timeoutMs: number;
  /** The grpc-encoding of the request's messages; "" if there is none. */
  readonly encoding: string;
  /** The content-length; -1 if the client declared none. */
  readonly contentLength: number;
  /** The header fields that have no dedicated property in this interface. Empty if the header list is too large. */
  readonly metadata: readonly HeaderField[];
  /** True if the request violates HTTP/2 and must be reset with PROTOCOL_ERROR. */
  readonly isMalformed: boolean;
  /** The decoded size of the header list, as SETTINGS_MAX_HEADER_LIST_SIZE counts it. */
  readonly listBytes: number;
  /** True if the header list exceeds the announced limit, so the request must be rejected. */
  readonly isTooLarge: boolean;
  /** The encoded error response if the request violates gRPC's rules or is too large; otherwise null. */
  readonly refusal: Buffer | null;
  /**
   * The request as an ordinary HTTP request, or null if it is a gRPC request. If the server has no handler for non-gRPC
   * requests, it responds with `refusal`.
   */
  readonly plain: PlainRequest | null;

  /**
   * The memory that an open call needs for its metadata, in bytes. A small header list counts as 0: most of its fields
   * are shared with the connection's HPACK dynamic table, and the limit on concurrent streams bounds the memory of the
   * remaining fields.
   */
  readonly keptBytes: number;
}

/** Reads the header blocks of one connection's requests. */
export class HeadReader implements FieldSink {
  readonly #router: Router;
  readonly #limits: RpcLimits;
  readonly #decoder: HpackDecoder;
  readonly #isTls: boolean;
  readonly #servesGrpc: boolean;
  readonly #seen: BlockCache<RequestHead> = new BlockCache(SEEN_BLOCKS, SEEN_BLOCK_BYTES);

  // The state of the block being decoded.
  #method = "";
  #scheme = "";
  #authority: HeaderField | null = null;
  #path: HeaderField | null = null;
  #contentType: HeaderField | null = null;
  #isGrpc = false;
  #timeoutMs = 0;
  #encoding = "";
  #contentLength = -1;
  #timeout: HeaderField | null = null;
  #length: HeaderField | null = null;
  #metadata: HeaderField[] = [];
  #isMalformed = false;
  #isPastPseudo = false;
  #problem = "";

  /** If `servesGrpc` is false, every request is treated as a non-gRPC request. */
  constructor(router: Router, decoder: HpackDecoder, limits: RpcLimits, isTls = false, servesGrpc = true) {
    this.#router = router;
    this.#decoder = decoder;
    this.#limits = limits;
    this.#isTls = isTls;
    this.#servesGrpc = servesGrpc;
  }

  /**
   * Decodes a complete request header block. If the block exceeds `maxHeaderBlockBytes`, only its beginning is decoded.
   * Throws HpackError if the block is malformed.
   */
  read(block: Buffer, start: number, end: number): RequestHead {
    const version = this.#decoder.tableVersion;
    const seen = this.#seen.find(block, start, end, version);
    if (seen !== null) return seen;
    this.begin();
    const listBytes = this.#decoder.decode(block, start, end, this, this.#limits.maxHeaderBlockBytes);
    const head = this.finish(listBytes);
    if (this.#decoder.tableVersion === version && !head.isTooLarge) this.#seen.keep(block, start, end, version, head);
    return head;
  }

  field(field: HeaderField, listBytes: number): void {
    if (!field.isWellFormed) {
      this.#isMalformed = true;
      return;
    }
    const kind = field.kind;
    if (kind >= FieldKind.Method && kind <= FieldKind.UnknownPseudo) {
      this.#pseudo(field, listBytes);
      return;
    }
    this.#isPastPseudo = true;
    switch (kind) {
      case FieldKind.ContentType:
        if (this.#servesGrpc && isGrpcContentType(field.value)) this.#isGrpc = true;
        else this.#contentType = field;
        break;
      case FieldKind.ContentLength:
        this.#length = field;
        this.#declareLength(field.value);
        break;
      case FieldKind.Te:
        if (field.value !== "trailers") this.#isMalformed = true;
        break;
      case FieldKind.ConnectionSpecific:
        this.#isMalformed = true;
        break;
      case FieldKind.GrpcTimeout: {
        this.#timeout = field;
        const timeout = parseTimeout(field.value);
        if (typeof timeout === "number") this.#timeoutMs = timeout;
        else this.#problem = `malformed grpc-timeout: ${timeout}`;
        break;
      }
      case FieldKind.GrpcEncoding:
        this.#encoding = field.value;
        break;
      default:
        this.#keep(field, listBytes);
    }
  }

  /**
   * Adds a header field to the call's metadata. Drops the field if `listBytes`, the size of the header list so far,
   * exceeds the announced limit.
   */
  #keep(field: HeaderField, listBytes: number): void {
    if (listBytes > this.#limits.maxHeaderListBytes) return;
    if (field.name.endsWith("-bin") && decodeBinaryValue(field.value) === undefined) {
      this.#problem = `malformed binary metadata ${quoted(field.value)} in header ${quoted(field.name)}: illegal base64 data`;
    }
    this.#metadata.push(field);
  }

  /**
   * Starts a header block that spans several frames. The caller then passes in the fields one by one, and calls
   * {@link finish}.
   */
  begin(): void {
    this.#method = "";
    this.#scheme = "";
    this.#authority = null;
    this.#path = null;
    this.#contentType = null;
    this.#isGrpc = false;
    this.#timeoutMs = Number.POSITIVE_INFINITY;
    this.#encoding = "";
    this.#contentLength = -1;
    this.#timeout = null;
    this.#length = null;
    this.#metadata = [];
    this.#isMalformed = false;
    this.#isPastPseudo = false;
    this.#problem = "";
  }

  /**
   * Handles a pseudo-header. Pseudo-headers must precede all other headers, must not repeat, and must be those defined
   * for requests (RFC 9113, section 8.3).
   */
  #pseudo(field: HeaderField, listBytes: number): void {
    if (this.#isPastPseudo) this.#isMalformed = true;
    switch (field.kind) {
      case FieldKind.Method:
        if (this.#method !== "") this.#isMalformed = true;
        this.#method = field.value;
        break;
      case FieldKind.Scheme:
        if (this.#scheme !== "") this.#isMalformed = true;
        this.#scheme = field.value;
        break;
      case FieldKind.Authority:
        if (this.#authority !== null) this.#isMalformed = true;
        this.#authority = field;
        this.#keep(field, listBytes);
        break;
      case FieldKind.Path:
        if (this.#path !== null) this.#isMalformed = true;
        this.#path = field;
        break;
      default:
        this.#isMalformed = true;
    }
  }

  #declareLength(value: string): void {
    const length = /^[0-9]{1,15}$/.test(value) ? Number(value) : -1;
    if (length < 0 || (this.#contentLength >= 0 && this.#contentLength !== length)) this.#isMalformed = true;
    this.#contentLength = length;
  }

  /** Builds the result from the fields received since {@link begin}. `listBytes` is the size of the header list. */
  finish(listBytes: number): RequestHead {
    const isTooLarge = listBytes > this.#limits.maxHeaderListBytes;
    const path = this.#path;
    // :method, :scheme and :path are required. This check also rejects CONNECT, which has neither path nor scheme and
    // which gRPC does not use.
    if (this.#method === "" || this.#scheme === "" || path === null || path.value === "") this.#isMalformed = true;
    const isMalformed = this.#isMalformed;
    return {
      route: path === null || isTooLarge || isMalformed ? noRoute : this.#routeOf(path),
      timeoutMs: this.#timeoutMs,
      encoding: this.#encoding,
      contentLength: this.#contentLength,
      metadata: isTooLarge ? [] : this.#metadata,
      isMalformed,
      listBytes,
      isTooLarge,
      refusal: isMalformed ? null : this.#refusal(isTooLarge, listBytes),
      plain: isMalformed ? null : this.#plain(isTooLarge),
      keptBytes: listBytes > SMALL_LIST_BYTES && !isTooLarge ? listBytes : 0,
    };
  }

  #plain(isTooLarge: boolean): PlainRequest | null {
    if (this.#isGrpc) return null;
    const fields = isTooLarge ? [] : [...this.#metadata];
    for (const field of [this.#contentType, this.#length, this.#timeout]) if (field !== null) fields.push(field);
    return new PlainRequest(this.#method, this.#path!.value, this.#isTls, fields);
  }

  #routeOf(path: HeaderField): Route {
    const known = path.memo;
    if (known instanceof Route) return known;
    const route = this.#router.resolve(path.value);
    // Cache the route on the `:path` field only if it names a known method. That way `memo` is never set on the fields
    // of the HPACK static table, which all connections share.
    if (route.method !== null) path.memo = route;
    return route;
  }

  /** Returns the error response for an invalid request. Uses grpc-go's order of checks and its messages. */
  #refusal(isTooLarge: boolean, listBytes: number): Buffer | null {
    if (isTooLarge) return headersTooLarge(listBytes, this.#limits.maxHeaderListBytes);
    if (!this.#isGrpc) {
      const problem = `invalid gRPC request content-type ${quoted(this.#contentType?.value ?? "")}`;
      return failureOnly(StatusCode.InvalidArgument, problem, "415");
    }
    if (this.#problem !== "") return failureOnly(StatusCode.Internal, this.#problem, "400");
    if (this.#method !== "POST") {
      const problem = `Received a HEADERS frame with :method ${quoted(this.#method)} which should be POST`;
      return failureOnly(StatusCode.Internal, problem, "405");
    }
    if (this.#timeoutMs <= 0) return failureOnly(StatusCode.DeadlineExceeded, "context deadline exceeded");
    return null;
  }
}

/** Checks the trailers of a request. The server does not use them, but they must not be malformed. */
export class TrailerCheck implements FieldSink {
  isMalformed = false;
  field(field: HeaderField): void {
    if (!field.isWellFormed || (field.kind >= FieldKind.Method && field.kind <= FieldKind.UnknownPseudo)) {
      this.isMalformed = true;
    }
    if (field.kind === FieldKind.ConnectionSpecific) this.isMalformed = true;
  }
}

const SMALL_LIST_BYTES = 4096;
const SEEN_BLOCKS = 4;
const SEEN_BLOCK_BYTES = 256;

/** The headers of a non-gRPC request over HTTP/2. Requests with the same header block share one instance. */
export class PlainRequest implements HttpRequest {
  readonly method: string;
  readonly target: string;
  readonly host: string;
  readonly isTls: boolean;
  readonly version = "2";
  readonly #fields: readonly HeaderField[];

  /** `fields` holds all of the request's headers, and may include :authority. */
  constructor(method: string, target: string, isTls: boolean, fields: readonly HeaderField[]) {
    this.method = method;
    this.target = target;
    this.isTls = isTls;
    this.#fields = fields;
    // A client that translates from HTTP/1.1 may send Host instead (RFC 9113, section 8.3.1).
    this.host = this.header(":authority") ?? this.header("host") ?? "";
  }

  header(name: string): string | undefined {
    let value: string | undefined;
    for (const field of this.#fields) {
      if (field.name === name) value = value === undefined ? field.value : `${value}, ${field.value}`;
    }
    return value;
  }

  names(): readonly string[] {
    return this.#fields.map(({ name }) => name);
  }
}

/** The result of resolving a path: a method, or the message of an UNIMPLEMENTED error. */
export class Route {
  readonly path: string;
  readonly method: Method | null;
  readonly problem: string;
  constructor(path: string, method: Method | null, problem: string) {
    this.path = path;
    this.method = method;
    this.problem = problem;
  }
}

/**
 * Resolves a request's `:path` to a method. The path must match exactly, so that no alternative spelling can bypass a
 * check that compares paths. Errors for unknown paths use grpc-go's messages.
 */
export class Router {
  readonly #routes: Map<string, Route> = new Map();
  readonly #services: Set<string> = new Set();

  constructor(methods: ReadonlyMap<string, Method>) {
    for (const [path, method] of methods) {
      assert(/^\/[^/]+\/[^/]+$/.test(path), "a method's path is /package.Service/Method");
      this.#routes.set(path, new Route(path, method, ""));
      this.#services.add(path.slice(1, path.lastIndexOf("/")));
    }
  }

  resolve(path: string): Route {
    return this.#routes.get(path) ?? new Route(path, null, this.#problem(path));
  }

  #problem(path: string): string {
    const slash = path.lastIndexOf("/");
    if (!path.startsWith("/") || slash === 0) return `malformed method name: ${quoted(path)}`;
    const service = path.slice(1, slash);
    if (!this.#services.has(service)) return `unknown service ${service}`;
    return `unknown method ${path.slice(slash + 1)} for service ${service}`;
  }
}

const noRoute = new Route("", null, "");
