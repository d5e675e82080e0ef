/**
 * Parses the extensions of a certificate (RFC 5280, section 4.2) as strictly as Go does, so that no certificate is
 * accepted here that an etcd member rejects.
 *
 *   Extension  SEQUENCE { id OBJECT IDENTIFIER, critical BOOLEAN?, value OCTET STRING holding another element }
 */
import { type AlternativeNames, alternativeNamesOf } from "./alternative-names.ts";
import { type Element, elementAt, elementsOf, MalformedDer, malformed, objectIdIn, Tag } from "./der.ts";
import { type NameConstraints, nameConstraintsOf } from "./name-constraints.ts";

export interface Extensions {
  readonly basicConstraints: BasicConstraints | null;
  /** True if the keyUsage extension allows the key to sign certificates, or if the extension is absent. */
  readonly maySign: boolean;
  /**
   * The purposes that the certificate may be used for, as object identifiers ({@link Purpose}). An empty list allows
   * any purpose.
   */
  readonly purposes: readonly string[];
  readonly names: AlternativeNames | null;
  readonly constraints: NameConstraints | null;
  /** The certificate's policies, as object identifiers. */
  readonly policies: readonly string[];
  /**
   * The requireExplicitPolicy constraint, or null if the certificate has none. If a chain has at least this many
   * certificates below this one, the chain's certificates must have a policy in common.
   */
  readonly policyDemandedFrom: number | null;
  /** True if {@link ANY_POLICY} does not match other policies in a chain with this certificate. */
  readonly forbidsAnyPolicy: boolean;
  /** True if a critical extension is not understood, so the certificate must be rejected. */
  readonly hasUnhandledCritical: boolean;
}

export interface BasicConstraints {
  readonly isCa: boolean;
  /** The maximum number of intermediate CAs between this CA and a leaf; null if unlimited. */
  readonly pathLength: number | null;
}

export const Purpose = { Any: "2.5.29.37.0", Server: "1.3.6.1.5.5.7.3.1", Client: "1.3.6.1.5.5.7.3.2" } as const;
export const ANY_POLICY = "2.5.29.32.0";

/**
 * The keyCertSign bit of the keyUsage extension. It is bit 5, counting from the most significant bit of the first byte.
 */
const KEY_CERT_SIGN = 0x04;

interface Value {
  readonly bytes: Buffer;
  readonly element: Element;
  readonly isCritical: boolean;
}

/**
 * Parses one extension and returns the fields that it sets. Extensions that set no fields are parsed too, because Go
 * rejects malformed ones.
 */
type Reader = (value: Value) => Partial<Extensions>;

const READERS: ReadonlyMap<string, Reader> = new Map<string, Reader>([
  ["2.5.29.14", subjectKeyId],
  ["2.5.29.15", keyUsage],
  ["2.5.29.17", alternativeNames],
  ["2.5.29.19", basicConstraints],
  ["2.5.29.30", nameConstraints],
  ["2.5.29.31", revocationLists],
  ["2.5.29.32", certificatePolicies],
  ["2.5.29.33", policyMappings],
  ["2.5.29.35", authorityKeyId],
  ["2.5.29.36", policyConstraints],
  ["2.5.29.37", extendedKeyUsage],
  ["2.5.29.54", inhibitAnyPolicy],
  ["1.3.6.1.5.5.7.1.1", authorityAccess],
]);

const NONE: Extensions = {
  basicConstraints: null,
  maySign: true,
  purposes: [],
  names: null,
  constraints: null,
  policies: [],
  policyDemandedFrom: null,
  forbidsAnyPolicy: false,
  hasUnhandledCritical: false,
};

/** Parses all extensions. Throws UnreadableCertificate for input that Go rejects, and MalformedDer for bad DER. */
export function extensionsOf(bytes: Buffer, extensions: readonly Element[]): Extensions {
  const seen = new Set<string>();
  let all = NONE;
  for (const extension of extensions) {
    const [id, second, third] = partsOf(bytes, extension);
    const isMarked = second?.tag === Tag.Boolean;
    const isCritical = isMarked && isTrue(bytes, second);
    const outer = tagged(isMarked ? third : second, Tag.OctetString);
    const name = idOf(bytes, id);
    if (seen.has(name)) malformed("certificate contains duplicate extension");
    seen.add(name);
    const reader = READERS.get(name);
    if (reader === undefined) {
      // The value of an unknown extension need not be DER, so it is not parsed.
      all = { ...all, hasUnhandledCritical: all.hasUnhandledCritical || isCritical };
      continue;
    }
    const read = reader({ bytes, element: elementAt(bytes, outer.start, outer.end), isCritical });
    all = {
      ...all,
      ...read,
      hasUnhandledCritical: all.hasUnhandledCritical || (isCritical && read.hasUnhandledCritical === true),
    };
  }
  return all;
}

/** Returns the elements of a SEQUENCE. Throws MalformedDer if the value is not a SEQUENCE. */
export function partsOf(bytes: Buffer, value: Element | undefined): Element[] {
  return elementsOf(bytes, tagged(value, Tag.Sequence));
}

/** An INTEGER of up to six bytes. Throws MalformedDer if it is longer, negative, or not in its shortest form. */
export function integerOf(bytes: Buffer, value: Element | undefined, tag: number = Tag.Integer): number {
  const { start, end } = tagged(value, tag);
  const isLonger = end - start > 1 && bytes[start] === 0 && bytes[start + 1]! < 0x80;
  if (start === end || end - start > 6 || isLonger || bytes[start]! >= 0x80) throw new MalformedDer();
  return bytes.readUIntBE(start, end - start);
}

export function textOf(bytes: Buffer, { start, end }: Element): string {
  return bytes.toString("latin1", start, end);
}

function tagged(value: Element | undefined, tag: number): Element {
  if (value?.tag !== tag) throw new MalformedDer();
  return value;
}

function isTrue(bytes: Buffer, value: Element): boolean {
  const byte = bytes[value.start];
  if (value.end - value.start !== 1 || (byte !== 0 && byte !== 0xff)) throw new MalformedDer();
  return byte !== 0;
}

/** An OBJECT IDENTIFIER, such as "2.5.29.14". Throws MalformedDer. */
function idOf(bytes: Buffer, value: Element | undefined): string {
  return objectIdIn(bytes, tagged(value, Tag.ObjectId));
}

function subjectKeyId({ element, isCritical }: Value): Partial<Extensions> {
  if (isCritical) malformed("subject key identifier incorrectly marked critical");
  tagged(element, Tag.OctetString);
  return {};
}

/** Parses the keyUsage extension. A keyUsage with no bit set counts as absent. */
function keyUsage({ bytes, element }: Value): Partial<Extensions> {
  const [first = 0, second = 0] = bitsOf(bytes, element);
  return { maySign: (first === 0 && second < 0x80) || (first & KEY_CERT_SIGN) !== 0 };
}

function alternativeNames({ bytes, element }: Value): Partial<Extensions> {
  const names = alternativeNamesOf(bytes, tagged(element, Tag.Sequence));
  return { names, hasUnhandledCritical: !names.isUnderstood };
}

function basicConstraints({ bytes, element }: Value): Partial<Extensions> {
  const [first, second] = partsOf(bytes, element);
  const isMarked = first?.tag === Tag.Boolean;
  const length = isMarked ? second : first;
  return {
    basicConstraints: {
      isCa: isMarked && isTrue(bytes, first),
      pathLength: length?.tag === Tag.Integer ? integerOf(bytes, length) : null,
    },
  };
}

function nameConstraints({ bytes, element }: Value): Partial<Extensions> {
  const constraints = nameConstraintsOf(bytes, tagged(element, Tag.Sequence));
  return { constraints, hasUnhandledCritical: !constraints.isUnderstood };
}

/**
 * Parses the CRL distribution points extension, which is a SEQUENCE of distribution points. Each point may begin with a
 * field [0], which holds a nested field [0] with names.
 */
function revocationLists({ bytes, element }: Value): Partial<Extensions> {
  for (const each of partsOf(bytes, element)) {
    const [name] = partsOf(bytes, each);
    if (name?.tag === Tag.Explicit0) tagged(elementAt(bytes, name.start, name.end), Tag.Explicit0);
  }
  return {};
}

function certificatePolicies({ bytes, element }: Value): Partial<Extensions> {
  const policies = partsOf(bytes, element).map((each) => idOf(bytes, partsOf(bytes, each)[0]));
  return new Set(policies).size === policies.length ? { policies } : malformed("invalid certificate policies");
}

function policyMappings({ bytes, element }: Value): Partial<Extensions> {
  for (const each of partsOf(bytes, element)) {
    const [issuers, subjects] = partsOf(bytes, each);
    if (idOf(bytes, issuers) === ANY_POLICY || idOf(bytes, subjects) === ANY_POLICY)
      malformed("invalid policy mappings");
  }
  return {};
}

function authorityKeyId({ bytes, element, isCritical }: Value): Partial<Extensions> {
  if (isCritical) malformed("authority key identifier incorrectly marked critical");
  partsOf(bytes, element);
  return {};
}

/**
 * Parses the policyConstraints extension. Field [0] is requireExplicitPolicy. Field [1] concerns policy mappings, which
 * are ignored here.
 */
function policyConstraints({ bytes, element }: Value): Partial<Extensions> {
  const parts = partsOf(bytes, element).map((each) => ({ tag: each.tag, number: integerOf(bytes, each, each.tag) }));
  return { policyDemandedFrom: parts.find((each) => each.tag === 0x80)?.number ?? null };
}

function extendedKeyUsage({ bytes, element }: Value): Partial<Extensions> {
  return { purposes: partsOf(bytes, element).map((each) => idOf(bytes, each)) };
}

function inhibitAnyPolicy({ bytes, element }: Value): Partial<Extensions> {
  integerOf(bytes, element);
  return { forbidsAnyPolicy: true };
}

function authorityAccess({ bytes, element, isCritical }: Value): Partial<Extensions> {
  if (isCritical) malformed("authority info access incorrectly marked critical");
  for (const each of partsOf(bytes, element)) idOf(bytes, partsOf(bytes, each)[0]);
  return {};
}

/**
 * Returns the bytes of a BIT STRING, without the leading byte that holds the number of unused bits in the last byte.
 */
function bitsOf(bytes: Buffer, value: Element): Buffer {
  const { start, end } = tagged(value, Tag.BitString);
  const unused = bytes[start] ?? 8;
  const last = end - start > 1 ? bytes[end - 1]! : 0;
  if (start === end || unused > 7 || (end - start === 1 && unused > 0) || (last & ((1 << unused) - 1)) !== 0) {
    throw new MalformedDer();
  }
  return bytes.subarray(start + 1, end);
}
