/** HPACK (RFC 7541) header fields: fields decoded from a peer, and the 61 fields of the static table. */

/**
 * A decoded header field. It is created once, when it arrives as a literal, and later requests reuse it from the
 * dynamic table. Everything that depends only on the field is therefore computed once: which header it is (`kind`),
 * whether its bytes are legal, and a value cached by the receiver, such as the method that a `:path` names.
 *
 * Names and values have one character per wire byte (latin1). Callers that need UTF-8 text must decode them.
 */
export class HeaderField {
  readonly name: string;
  readonly value: string;
  /** Which header this is, so that receivers switch on a small integer instead of comparing names. */
  readonly kind: FieldKind;
  readonly isNameWellFormed: boolean;
  /** Whether HTTP/2 allows the name and the value (RFC 9113, section 8.2.1). */
  readonly isWellFormed: boolean;
  /** The field's size in tables and header lists (RFC 7541, section 4.1). */
  readonly sizeBytes: number;
  /**
   * A cache slot for a value that is computed from this field, such as the gRPC method that a `:path` names. Must not
   * be set on fields of the HPACK static table, which all connections share.
   */
  memo: object | null = null;

  /** `named` is an existing field with the same name, if any, so that the name need not be validated again. */
  constructor(name: string, value: string, named: HeaderField | null) {
    this.name = name;
    this.value = value;
    this.sizeBytes = name.length + value.length + 32;
    this.kind = named === null ? kindOf(name) : named.kind;
    this.isNameWellFormed = named === null ? isName(name) : named.isNameWellFormed;
    this.isWellFormed = this.isNameWellFormed && isValue(value);
  }
}

export const FieldKind = {
  Other: 0,
  Method: 1,
  Scheme: 2,
  Authority: 3,
  Path: 4,
  Status: 5,
  /** A pseudo-header (a name that begins with ":") that is not known. */
  UnknownPseudo: 6,
  ContentType: 7,
  ContentLength: 8,
  Te: 9,
  /** connection, keep-alive, proxy-connection, transfer-encoding, upgrade: forbidden in HTTP/2. */
  ConnectionSpecific: 10,
  GrpcTimeout: 11,
  GrpcEncoding: 12,
  GrpcAcceptEncoding: 13,
  GrpcStatus: 14,
  GrpcMessage: 15,
  Host: 16,
} as const;
export type FieldKind = (typeof FieldKind)[keyof typeof FieldKind];

const KINDS: ReadonlyMap<string, FieldKind> = new Map<string, FieldKind>([
  [":method", FieldKind.Method],
  [":scheme", FieldKind.Scheme],
  [":authority", FieldKind.Authority],
  [":path", FieldKind.Path],
  [":status", FieldKind.Status],
  ["content-type", FieldKind.ContentType],
  ["content-length", FieldKind.ContentLength],
  ["te", FieldKind.Te],
  ["connection", FieldKind.ConnectionSpecific],
  ["keep-alive", FieldKind.ConnectionSpecific],
  ["proxy-connection", FieldKind.ConnectionSpecific],
  ["transfer-encoding", FieldKind.ConnectionSpecific],
  ["upgrade", FieldKind.ConnectionSpecific],
  ["grpc-timeout", FieldKind.GrpcTimeout],
  ["grpc-encoding", FieldKind.GrpcEncoding],
  ["grpc-accept-encoding", FieldKind.GrpcAcceptEncoding],
  ["grpc-status", FieldKind.GrpcStatus],
  ["grpc-message", FieldKind.GrpcMessage],
  ["host", FieldKind.Host],
]);

function kindOf(name: string): FieldKind {
  return KINDS.get(name) ?? (name.startsWith(":") ? FieldKind.UnknownPseudo : FieldKind.Other);
}

/**
 * True if the header name is valid: no control characters, no upper case, nothing above 0x7e, and a colon only as the
 * first character (RFC 9113, section 8.2.1).
 */
function isName(name: string): boolean {
  if (name.length === 0) return false;
  for (let i = 0; i < name.length; i++) {
    const c = name.charCodeAt(i);
    if (c <= 0x20 || c >= 0x7f || (c >= 0x41 && c <= 0x5a) || (c === 0x3a && i > 0)) return false;
  }
  return true;
}

/**
 * True if the header value is valid: no NUL, CR or LF anywhere, and no space or tab at either end (RFC 9113, section
 * 8.2.1).
 */
function isValue(value: string): boolean {
  const length = value.length;
  if (length === 0) return true;
  const first = value.charCodeAt(0);
  const last = value.charCodeAt(length - 1);
  if (first === 0x20 || first === 0x09 || last === 0x20 || last === 0x09) return false;
  for (let i = 0; i < length; i++) {
    const c = value.charCodeAt(i);
    if (c === 0 || c === 0x0a || c === 0x0d) return false;
  }
  return true;
}

const PAIRS: readonly (readonly [string, string])[] = [
  [":authority", ""],
  [":method", "GET"],
  [":method", "POST"],
  [":path", "/"],
  [":path", "/index.html"],
  [":scheme", "http"],
  [":scheme", "https"],
  [":status", "200"],
  [":status", "204"],
  [":status", "206"],
  [":status", "304"],
  [":status", "400"],
  [":status", "404"],
  [":status", "500"],
  ["accept-charset", ""],
  ["accept-encoding", "gzip, deflate"],
  ["accept-language", ""],
  ["accept-ranges", ""],
  ["accept", ""],
  ["access-control-allow-origin", ""],
  ["age", ""],
  ["allow", ""],
  ["authorization", ""],
  ["cache-control", ""],
  ["content-disposition", ""],
  ["content-encoding", ""],
  ["content-language", ""],
  ["content-length", ""],
  ["content-location", ""],
  ["content-range", ""],
  ["content-type", ""],
  ["cookie", ""],
  ["date", ""],
  ["etag", ""],
  ["expect", ""],
  ["expires", ""],
  ["from", ""],
  ["host", ""],
  ["if-match", ""],
  ["if-modified-since", ""],
  ["if-none-match", ""],
  ["if-range", ""],
  ["if-unmodified-since", ""],
  ["last-modified", ""],
  ["link", ""],
  ["location", ""],
  ["max-forwards", ""],
  ["proxy-authenticate", ""],
  ["proxy-authorization", ""],
  ["range", ""],
  ["referer", ""],
  ["refresh", ""],
  ["retry-after", ""],
  ["server", ""],
  ["set-cookie", ""],
  ["strict-transport-security", ""],
  ["transfer-encoding", ""],
  ["user-agent", ""],
  ["vary", ""],
  ["via", ""],
  ["www-authenticate", ""],
];

/**
 * The static table of HPACK: 61 header fields that both sides of a connection know from the start (RFC 7541, appendix A).
 * Index 0 is not used, so that positions in the array are those on the wire.
 */
export const STATIC_TABLE_SIZE = 61;

/** The fields of the HPACK static table. All decoders share these objects, so their `memo` must never be set. */
export const STATIC_FIELDS: readonly HeaderField[] = [
  new HeaderField("", "", null),
  ...PAIRS.map(([name, value]) => new HeaderField(name, value, null)),
];

/** Maps a name to its first index in the static table. Literals use this index to refer to the name. */
export const STATIC_NAME_INDEX: ReadonlyMap<string, number> = new Map(
  PAIRS.map(([name], position) => [name, position + 1] as const).reverse(),
);

/** Maps `name\0value` to the field's index in the static table. */
export const STATIC_FIELD_INDEX: ReadonlyMap<string, number> = new Map(
  PAIRS.map(([name, value], position) => [`${name}\0${value}`, position + 1] as const),
);
