/**
 * Caches a client's encoded request headers and decoded response headers. Applications repeat the same few calls and
 * receive identical headers and trailers, so header blocks are reused.
 */
import { encodeValue, formatTimeout, type Metadata } from "../grpc/headers.ts";
import { decodeStatusMessage, StatusCode } from "../grpc/status.ts";
import { BlockCache, type FieldSink, type HpackDecoder, Scratch } from "../hpack/decoder.ts";
import type { EncodableField, HpackEncoder } from "../hpack/encoder.ts";
import { FieldKind, type HeaderField } from "../hpack/header-field.ts";
import type { RpcLimits } from "../limits.ts";

/**
 * The request headers for one combination of path and metadata. The encoded block is cached too, and is reused as long
 * as the connection's HPACK dynamic table and the timeout are unchanged.
 */
export class RequestHead {
  readonly #fields: readonly EncodableField[];
  #encoder: HpackEncoder | null = null;
  #tableVersion = 0;
  #timeoutMs = 0;
  #block: Buffer = NO_BLOCK;

  constructor(fields: readonly EncodableField[]) {
    this.#fields = fields;
  }

  /**
   * Returns the header block for the next request on the encoder's connection. The block is valid until `encode` is
   * called again. `leftMs` is the time left until the call's deadline, or Infinity if there is no deadline.
   */
  encode(encoder: HpackEncoder, leftMs: number): Buffer {
    // Round long timeouts up to whole milliseconds. The timeouts of similar calls differ by microseconds; rounding
    // makes their header blocks identical, so that both client and server can cache the block.
    const timeoutMs = leftMs > ROUNDED_MS ? Math.ceil(leftMs) : leftMs;
    const version = encoder.tableVersion;
    if (this.#encoder === encoder && this.#tableVersion === version && this.#timeoutMs === timeoutMs)
      return this.#block;
    const fields =
      timeoutMs === Number.POSITIVE_INFINITY
        ? this.#fields
        : [...this.#fields, { name: "grpc-timeout", value: formatTimeout(timeoutMs) }];
    let size = 12;
    for (const { name, value } of fields) size += name.length + value.length + 12;
    const into = scratch.take(size);
    const block = into.subarray(0, encoder.encode(fields, into, 0));
    // A block that modified the dynamic table cannot be cached, because it would decode differently the second time.
    if (encoder.tableVersion === version) {
      this.#encoder = encoder;
      this.#tableVersion = version;
      this.#timeoutMs = timeoutMs;
      this.#block = Buffer.from(block);
    }
    return block;
  }
}

/** A client's cache of request headers, by metadata and path. */
export class RequestHeads {
  readonly #pseudo: readonly EncodableField[];
  readonly #others: readonly EncodableField[];
  readonly #prepared: Map<Metadata, Map<string, RequestHead>> = new Map();

  constructor({ scheme, authority, userAgent }: { scheme: string; authority: string; userAgent: string }) {
    this.#pseudo = [
      { name: ":method", value: "POST" },
      { name: ":scheme", value: scheme },
      { name: ":authority", value: authority },
    ];
    this.#others = [
      { name: "content-type", value: "application/grpc" },
      { name: "te", value: "trailers" },
      { name: "user-agent", value: userAgent },
      { name: "grpc-accept-encoding", value: "identity,gzip" },
    ];
  }

  /** Returns the cached headers for a path and metadata, creating them if needed. Throws InvalidMetadata. */
  of(path: string, metadata: Metadata = NO_METADATA): RequestHead {
    let byPath = this.#prepared.get(metadata);
    const known = byPath?.get(path);
    if (known !== undefined) return known;
    const head = new RequestHead([
      ...this.#pseudo,
      { name: ":path", value: path },
      ...this.#others,
      ...metadata.map(([name, value]) => {
        return { name, value: encodeValue(name, value), sensitive: name === "token" || name === "authorization" };
      }),
    ]);
    if (byPath === undefined) {
      if (this.#prepared.size >= KEPT_METADATA) this.#prepared.clear();
      byPath = new Map();
      this.#prepared.set(metadata, byPath);
    }
    if (byPath.size >= KEPT_PATHS) byPath.clear();
    byPath.set(path, head);
    return head;
  }
}

const NO_METADATA: Metadata = [];
const NO_BLOCK: Buffer = Buffer.alloc(0);
/** Timeouts longer than this are sent in whole milliseconds, rounded up. */
const ROUNDED_MS = 1000;
/**
 * The number of gRPC metadata objects whose encoded headers are cached. A client uses only a few such objects: they
 * differ in etcd's require-leader header, and in the auth token (current or previous).
 */
const KEPT_METADATA = 8;
const KEPT_PATHS = 64;
/** Temporary buffer that holds an encoded header block until the block is copied into a frame. */
const scratch = new Scratch(4096);

/** The parsed headers of a response, its trailers, or both in one block. */
export class ResponseHead implements FieldSink {
  httpStatus = "";
  contentType = "";
  encoding = "";
  /** The grpc-status: -1 if absent, Unknown if it is not a number. */
  grpcStatus = -1;
  grpcMessage = "";
  isMalformed = false;
  isTooLarge = false;
  /**
   * The header fields that have no dedicated property in this class. If a name repeats, only the first value is kept.
   */
  metadata: ReadonlyMap<string, string> = NO_FIELDS;
  readonly #limits: RpcLimits;
  #isPastPseudo = false;

  constructor(limits: RpcLimits) {
    this.#limits = limits;
  }

  field(field: HeaderField, listBytes: number): void {
    if (listBytes > this.#limits.maxHeaderListBytes) {
      this.isTooLarge = true;
      return;
    }
    if (!field.isWellFormed) {
      this.isMalformed = true;
      return;
    }
    if (field.kind === FieldKind.Status) {
      if (this.#isPastPseudo || this.httpStatus !== "") this.isMalformed = true;
      this.httpStatus = field.value;
      return;
    }
    this.#isPastPseudo = true;
    switch (field.kind) {
      case FieldKind.Method:
      case FieldKind.Scheme:
      case FieldKind.Authority:
      case FieldKind.Path:
      case FieldKind.UnknownPseudo:
      case FieldKind.ConnectionSpecific:
        this.isMalformed = true;
        break;
      case FieldKind.ContentType:
        this.contentType = field.value;
        break;
      case FieldKind.GrpcEncoding:
        this.encoding = field.value;
        break;
      case FieldKind.GrpcStatus:
        this.grpcStatus = /^[0-9]{1,9}$/.test(field.value) ? Number(field.value) : StatusCode.Unknown;
        break;
      case FieldKind.GrpcMessage:
        this.grpcMessage = decodeStatusMessage(field.value);
        break;
      default:
        if (this.metadata === NO_FIELDS) this.metadata = new Map();
        if (!this.metadata.has(field.name)) (this.metadata as Map<string, string>).set(field.name, field.value);
    }
  }
}

/**
 * Decodes the response header blocks of one connection, with a cache, because most responses have identical headers and
 * trailers.
 *
 * A block is served from the cache if it was decoded before with the same HPACK dynamic table, and did not modify that
 * table. Cached {@link ResponseHead} objects are shared, so they are immutable.
 */
export class ResponseHeadReader {
  /** The ResponseHead that the last `begin` call created, for a header block that spans several frames. */
  begun: ResponseHead;
  readonly #decoder: HpackDecoder;
  readonly #limits: RpcLimits;
  readonly #seen: BlockCache<ResponseHead> = new BlockCache(SEEN_BLOCKS, SEEN_BLOCK_BYTES);

  constructor(decoder: HpackDecoder, limits: RpcLimits) {
    this.#decoder = decoder;
    this.#limits = limits;
    this.begun = new ResponseHead(limits);
  }

  /**
   * Creates an empty ResponseHead for a header block that spans several frames. The caller decodes the fields into it.
   */
  begin(): ResponseHead {
    this.begun = new ResponseHead(this.#limits);
    return this.begun;
  }

  /** Decodes a complete response header block. Throws HpackError if the block is malformed. */
  read(block: Buffer, start: number, end: number): ResponseHead {
    const version = this.#decoder.tableVersion;
    const seen = this.#seen.find(block, start, end, version);
    if (seen !== null) return seen;
    const head = this.begin();
    this.#decoder.decode(block, start, end, head);
    if (this.#decoder.tableVersion === version) this.#seen.keep(block, start, end, version, head);
    return head;
  }
}

const NO_FIELDS: ReadonlyMap<string, string> = new Map();
/**
 * The number of decoded header blocks to cache: enough for the headers and trailers of a successful response, and for a
 * few errors.
 */
const SEEN_BLOCKS = 8;
const SEEN_BLOCK_BYTES = 128;
