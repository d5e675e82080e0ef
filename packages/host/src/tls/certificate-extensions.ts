/**
 * Reads and writes the certificate extensions that revocation by name or address depends on.
 *
 * A certificate lists the revocations that it was issued after as dnQualifier values (RFC 5280, section 4.1.2.4) in the
 * extension "subject directory attributes" (section 4.2.1.8). That attribute exists to tell apart subjects with the same
 * name. The extension is not critical, so other verifiers ignore it.
 *
 *   SEQUENCE { SEQUENCE { dnQualifier OBJECT IDENTIFIER, SET OF PrintableString } }
 */
import { addressText } from "@quorate/certificates";
import { type Element, element, elementAt, elementsOf, MalformedDer, objectId, Tag } from "@quorate/certificates/der";

export const DIRECTORY_ATTRIBUTES = "2.5.29.9";
const DN_QUALIFIER = "2.5.4.46";
const ALTERNATIVE_NAMES = "2.5.29.17";
const DNS_NAME = 0x82;
const IP_ADDRESS = 0x87;

/** Encodes the value of the extension {@link DIRECTORY_ATTRIBUTES} for at least one revocation ID. */
export function issuedAfterAttribute(ids: readonly string[]): Buffer {
  // DER sorts the elements of a SET OF by their encoding.
  const values = ids.map((id) => element(Tag.PrintableString, Buffer.from(id, "latin1"))).sort(Buffer.compare);
  return element(Tag.Sequence, element(Tag.Sequence, objectId(DN_QUALIFIER), element(Tag.Set, ...values)));
}

/** Returns the revocation IDs in a DER certificate. Returns none if it is malformed. */
export function issuedAfterOf(certificate: Buffer): string[] {
  return readExtension(certificate, DIRECTORY_ATTRIBUTES, (attribute) => {
    const values = partsAfter(certificate, attribute, DN_QUALIFIER)?.[0];
    if (values === undefined) return [];
    return elementsOf(certificate, values).map(({ start, end }) => certificate.toString("latin1", start, end));
  });
}

/** Returns the IP addresses and DNS names of a DER certificate, in its order. Returns none if it is malformed. */
export function hostsOf(certificate: Buffer): string[] {
  return readExtension(certificate, ALTERNATIVE_NAMES, ({ tag, start, end }) => {
    if (tag === DNS_NAME) return [certificate.toString("latin1", start, end).toLowerCase()];
    const isAddress = tag === IP_ADDRESS && (end - start === 4 || end - start === 16);
    return isAddress ? [addressText(certificate.subarray(start, end))] : [];
  });
}

/** Applies `read` to each item of an extension whose value is a SEQUENCE. */
function readExtension(certificate: Buffer, id: string, read: (item: Element) => string[]): string[] {
  try {
    const outer = elementAt(certificate, 0);
    const body = elementsOf(certificate, elementAt(certificate, outer.start, outer.end));
    const field = body.find(({ tag }) => tag === Tag.Explicit3);
    if (field === undefined) return [];
    return elementsOf(certificate, elementAt(certificate, field.start, field.end)).flatMap((extension) => {
      const value = partsAfter(certificate, extension, id)?.at(-1);
      if (value === undefined) return [];
      return elementsOf(certificate, elementAt(certificate, value.start, value.end)).flatMap(read);
    });
  } catch (error) {
    if (error instanceof MalformedDer) return [];
    throw error;
  }
}

/** Returns the remaining elements of a SEQUENCE that begins with the object identifier `id`, or else null. */
function partsAfter(bytes: Buffer, sequence: Element, id: string): Element[] | null {
  const [first, ...rest] = elementsOf(bytes, sequence);
  return first !== undefined && bytes.subarray(sequence.start, first.end).equals(objectId(id)) ? rest : null;
}
