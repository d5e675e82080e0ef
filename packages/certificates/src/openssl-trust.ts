/**
 * Parses the trust settings that follow a certificate in OpenSSL's TRUSTED CERTIFICATE format, which Go does not read.
 * Systems use this format for CAs that are distrusted or trusted only for email. Such files can be in the system's CA
 * directory: Fedora keeps ca-bundle.trust.crt next to the TLS bundle.
 *
 *   certificate │ SEQUENCE { trusted for: SEQUENCE of OBJECT IDENTIFIER?, rejected for: [0] the same?, ... }
 */
import { elementAt, elementsOf, objectIdIn, Tag } from "./der.ts";
import { Purpose } from "./extensions.ts";
import { bytesIn } from "./pem.ts";

export function isOpensslTrustedCertificate(block: string): boolean {
  return block.startsWith("-----BEGIN TRUSTED ");
}

/**
 * True if the trust settings allow one of the purposes. Ordinary PEM certificates have no settings and always pass.
 * Throws MalformedDer.
 */
export function isTrustedFor(purposes: readonly string[], block: string): boolean {
  if (!isOpensslTrustedCertificate(block)) return true;
  const bytes = bytesIn(block);
  const { end } = elementAt(bytes, 0);
  const notes = end === bytes.length ? [] : elementsOf(bytes, elementAt(bytes, end));
  const [trusted, rejected] = [Tag.Sequence, Tag.Explicit0].map((tag) => {
    const list = notes.find((each) => each.tag === tag);
    return list === undefined ? null : elementsOf(bytes, list).map((each) => objectIdIn(bytes, each));
  });
  const isIn = (list: readonly string[], purpose: string): boolean =>
    list.includes(purpose) || list.includes(Purpose.Any);
  return purposes.some((each) => !isIn(rejected ?? [], each) && isIn(trusted ?? [each], each));
}
