/**
 * Reads and writes the parts of DER (X.690) that certificates and revocation lists need.
 *
 *   tag │ length: one byte below 0x80, else 0x80 + n and n bytes │ contents
 */
export const Tag = {
  Boolean: 0x01,
  Integer: 0x02,
  BitString: 0x03,
  OctetString: 0x04,
  ObjectId: 0x06,
  Utf8String: 0x0c,
  PrintableString: 0x13,
  TeletexString: 0x14,
  Ia5String: 0x16,
  UtcTime: 0x17,
  GeneralizedTime: 0x18,
  BmpString: 0x1e,
  Sequence: 0x30,
  Set: 0x31,
  /** The tag of a structure's field [0], which wraps another DER element (explicit tagging). */
  Explicit0: 0xa0,
  Explicit3: 0xa3,
} as const;

/** The bytes are not DER, or not the structure that was expected. */
export class MalformedDer extends Error {
  readonly kind = "MalformedDer";
  constructor() {
    super("malformed DER");
    this.name = "MalformedDer";
  }
}

/** Thrown for a certificate that Go would fail to parse, with Go's error message. */
export class UnreadableCertificate extends Error {
  readonly kind = "UnreadableCertificate";
}

/** Throws {@link UnreadableCertificate} with Go's reason for rejecting a certificate. */
export function malformed(what: string): never {
  throw new UnreadableCertificate(`x509: ${what}`);
}

export interface Element {
  readonly tag: number;
  /** The element's contents are at [start, end) in the parsed bytes. */
  readonly start: number;
  readonly end: number;
}

/**
 * Parses the element that begins at `at` and must end by `limit`. Throws MalformedDer, also for non-minimal lengths,
 * which DER forbids but other parsers accept, and for multi-byte tags, which certificates do not use.
 */
export function elementAt(bytes: Buffer, at: number, limit: number = bytes.length): Element {
  if (at + 2 > limit || (bytes[at]! & 0x1f) === 0x1f) throw new MalformedDer();
  let length = bytes[at + 1]!;
  let start = at + 2;
  if (length >= 0x80) {
    const count = length - 0x80;
    if (count < 1 || count > 4 || start + count > limit) throw new MalformedDer();
    length = bytes.readUIntBE(start, count);
    if (length < 0x80 || bytes[start] === 0) throw new MalformedDer();
    start += count;
  }
  if (start + length > limit) throw new MalformedDer();
  return { tag: bytes[at]!, start, end: start + length };
}

/** Returns the child elements of the DER element `parent`. Throws MalformedDer. */
export function elementsOf(bytes: Buffer, parent: Element): Element[] {
  const elements: Element[] = [];
  for (let at = parent.start; at < parent.end;) {
    const next = elementAt(bytes, at, parent.end);
    elements.push(next);
    at = next.end;
  }
  return elements;
}

/**
 * Decodes an OBJECT IDENTIFIER to dotted form: "2.5.4.3". Throws MalformedDer if a number is not minimally encoded or
 * exceeds four bytes.
 */
export function objectIdIn(bytes: Buffer, { start, end }: Element): string {
  const numbers: number[] = [];
  let [number, length] = [0, 0];
  for (const byte of bytes.subarray(start, end)) {
    length++;
    if (length > 4 || (length === 1 && byte === 0x80)) throw new MalformedDer();
    number = number * 0x80 + (byte & 0x7f);
    if (byte >= 0x80) continue;
    if (numbers.length === 0) {
      // DER encodes the first two numbers of an object identifier as a single number: 40 × first + second.
      const first = Math.min(Math.trunc(number / 40), 2);
      numbers.push(first, number - first * 40);
    } else numbers.push(number);
    [number, length] = [0, 0];
  }
  if (start === end || length > 0) throw new MalformedDer();
  return numbers.join(".");
}

/** Encodes a DER element with this tag, whose contents are the concatenation of `contents`. */
export function element(tag: number, ...contents: readonly Uint8Array[]): Buffer {
  const body = Buffer.concat(contents);
  if (body.length < 0x80) return Buffer.concat([Buffer.from([tag, body.length]), body]);
  const hex = body.length.toString(16);
  const length = Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, "hex");
  return Buffer.concat([Buffer.from([tag, 0x80 + length.length]), length, body]);
}

/** The bytes of an OBJECT IDENTIFIER, such as "2.5.4.3". */
export function objectId(dotted: string): Buffer {
  const [first, second, ...rest] = dotted.split(".").map(Number);
  const bytes = [first! * 40 + second!];
  for (const arc of rest) {
    const septets = [arc & 0x7f];
    for (let left = arc >>> 7; left > 0; left >>>= 7) septets.unshift((left & 0x7f) | 0x80);
    bytes.push(...septets);
  }
  return element(Tag.ObjectId, Buffer.from(bytes));
}
