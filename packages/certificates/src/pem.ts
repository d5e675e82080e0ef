/** Extracts certificates from PEM text, tolerating the encodings that common tools produce. */

import type { X509Certificate } from "node:crypto";
import { decodeText } from "@quorate/platform/text-decoding";

/**
 * Decodes a PEM file to text, and removes byte order marks (U+FEFF) and whitespace from the start of each line.
 * Otherwise a BEGIN line could be missed, and its certificate silently dropped. Windows tools save UTF-16 with a byte
 * order mark, and concatenated files have marks in the middle too. A carriage return alone becomes a line feed.
 */
export function pemText(file: Uint8Array | string): string {
  const text = typeof file === "string" ? file : decodeText(file);
  return text.replace(/\r(?!\n)/g, "\n").replace(/^[\ufeff \t]+/gm, "");
}

/**
 * Splits PEM text (see {@link pemText}) into one block per certificate, from its BEGIN line up to the next
 * certificate's BEGIN line.
 */
export function certificateBlocks(pem: string): string[] {
  const begun = pem.split(/^(?=-----BEGIN (?:X509 |TRUSTED )?CERTIFICATE-----)/m);
  return begun.filter((each) => /^-----BEGIN [A-Z0-9 ]*CERTIFICATE/.test(each));
}

/**
 * Parses the certificates in a {@link pemText}. Throws an Error if there is none, or if one is corrupt. Each is parsed
 * here because OpenSSL fails silently: it ignores a truncated last certificate, and trusts nothing if the text has no
 * certificate.
 */
export function certificatesIn(pem: string): X509Certificate[] {
  const blocks = certificateBlocks(pem);
  if (blocks.length === 0) {
    throw new Error(
      pem.includes("PRIVATE KEY-----")
        ? "it has a key, and no certificate"
        : "it has no -----BEGIN CERTIFICATE-----, so it is not PEM",
    );
  }
  return blocks.map(certificateOf);
}

/** Returns the decoded bytes of one of the {@link certificateBlocks}, without validating them. */
export function bytesIn(block: string): Buffer {
  return Buffer.from(block.replace(/-----.*-----/g, ""), "base64");
}

/** Parses one certificate, as PEM text or DER bytes. Throws OpenSSL's error if it is not a certificate. */
export function certificateOf(encoded: string | Buffer): X509Certificate {
  // biome-ignore lint/style/noRestrictedGlobals: Reading is a computation; only the loading of Node's part is put off.
  const { X509Certificate } = process.getBuiltinModule("node:crypto");
  if (typeof encoded === "string") return new X509Certificate(encoded);
  // Node searches bytes for PEM text first, so it would return another certificate that this one quotes in a field.
  const lines = encoded.toString("base64").replace(/.{1,64}/g, "$&\n");
  return new X509Certificate(`-----BEGIN CERTIFICATE-----\n${lines}-----END CERTIFICATE-----\n`);
}
