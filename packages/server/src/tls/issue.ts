/**
 * Writes X.509 certificates (RFC 5280, section 4.1). Node can sign but not write them, and the few kinds that members make take less
 * code than a library.
 *
 *   Certificate  SEQUENCE { tbsCertificate, algorithm, signature BIT STRING }
 *   tbs          SEQUENCE { [0] 2, serial, algorithm, issuer, validity, subject, public key, [3] extensions }
 *
 * All keys are on the curve P-256, which every client and browser takes.
 */
import type { KeyObject } from "node:crypto";
import { addressBytes } from "@quorate/certificates";
import { element, objectId, Tag } from "@quorate/certificates/der";

/** Bits of the extension "key usage". */
export const KeyUsage = { DigitalSignature: 0x80, KeyEncipherment: 0x20, CertSign: 0x04, CrlSign: 0x02 } as const;

export const Purpose = { Server: "1.3.6.1.5.5.7.3.1", Client: "1.3.6.1.5.5.7.3.2" } as const;

/** The last moment a certificate can name, which means that it does not expire (RFC 5280, section 4.1.2.5). */
export const NEVER_MS: number = Date.UTC(9999, 11, 31, 23, 59, 59);

export interface Name {
  readonly organization: string;
  readonly commonName?: string;
}

export interface CertificateContents {
  readonly subject: Name;
  readonly publicKey: KeyObject;
  readonly notBeforeMs: number;
  /** At most {@link NEVER_MS}. */
  readonly notAfterMs: number;
  /** May sign other certificates. */
  readonly isAuthority: boolean;
  /** Bits of {@link KeyUsage}. */
  readonly keyUsage: number;
  /** Values of {@link Purpose}; none: any. */
  readonly purposes: readonly string[];
  /** Names and IP addresses that it is valid for. */
  readonly hosts: readonly string[];
}

/** The name and the key that sign a certificate. One that signs itself has its own here. */
export interface Issuer {
  readonly name: Name;
  readonly key: KeyObject;
}

const ECDSA_WITH_SHA256 = element(Tag.Sequence, objectId("1.2.840.10045.4.3.2"));

/** The certificate as PEM. */
export function issue(contents: CertificateContents, issuer: Issuer): string {
  const { randomBytes, sign } = process.getBuiltinModule("node:crypto");
  const serial = randomBytes(16);
  // The first byte makes the number positive, and keeps it in its shortest form.
  serial[0] = (serial[0]! & 0x7f) | 0x40;
  const tbs = element(
    Tag.Sequence,
    element(Tag.Explicit0, element(Tag.Integer, Buffer.from([2]))),
    element(Tag.Integer, serial),
    ECDSA_WITH_SHA256,
    nameOf(issuer.name),
    element(Tag.Sequence, time(contents.notBeforeMs), time(contents.notAfterMs)),
    nameOf(contents.subject),
    contents.publicKey.export({ type: "spki", format: "der" }),
    element(Tag.Explicit3, element(Tag.Sequence, ...extensionsOf(contents))),
  );
  const certificate = element(Tag.Sequence, tbs, ECDSA_WITH_SHA256, bitString(sign("sha256", tbs, issuer.key)));
  const lines = certificate.toString("base64").replace(/.{64}/g, "$&\n").trimEnd();
  return `-----BEGIN CERTIFICATE-----\n${lines}\n-----END CERTIFICATE-----\n`;
}

function nameOf({ organization, commonName }: Name): Buffer {
  const part = (id: string, value: Buffer): Buffer => element(Tag.Set, element(Tag.Sequence, objectId(id), value));
  return element(
    Tag.Sequence,
    part("2.5.4.10", element(Tag.PrintableString, latin(organization))),
    ...(commonName === undefined ? [] : [part("2.5.4.3", element(Tag.Utf8String, Buffer.from(commonName)))]),
  );
}

function extensionsOf({ publicKey, isAuthority, keyUsage, purposes, hosts }: CertificateContents): Buffer[] {
  const { hash } = process.getBuiltinModule("node:crypto");
  const isTrue = element(Tag.Boolean, Buffer.from([0xff]));
  const keyId = hash("sha1", publicKey.export({ type: "spki", format: "der" }), "buffer");
  const extension = (id: string, critical: boolean, value: Buffer): Buffer =>
    element(Tag.Sequence, objectId(id), ...(critical ? [isTrue] : []), element(Tag.OctetString, value));
  // The number of unused bits stands before them.
  const unused = Math.clz32(keyUsage & -keyUsage) ^ 31;
  return [
    extension("2.5.29.15", true, element(Tag.BitString, Buffer.from([unused, keyUsage]))),
    ...(purposes.length === 0 ? [] : [extension("2.5.29.37", false, element(Tag.Sequence, ...purposes.map(objectId)))]),
    extension("2.5.29.19", true, element(Tag.Sequence, ...(isAuthority ? [isTrue] : []))),
    extension("2.5.29.14", false, element(Tag.OctetString, keyId)),
    ...(hosts.length === 0
      ? []
      : [extension("2.5.29.17", false, element(Tag.Sequence, ...hosts.map(alternativeName)))]),
  ];
}

/** GeneralName: [2] a name, [7] the bytes of an address. */
function alternativeName(host: string): Buffer {
  const address = addressBytes(host);
  return address === null ? element(0x82, latin(host)) : element(0x87, address);
}

/** UTCTime has two digits for the year, and ends in 2049. */
function time(ms: number): Buffer {
  const digits = `${new Date(ms).toISOString().replace(/[-:T]|\.\d+Z$/g, "")}Z`;
  return Number(digits.slice(0, 4)) < 2050
    ? element(Tag.UtcTime, latin(digits.slice(2)))
    : element(Tag.GeneralizedTime, latin(digits));
}

/** A BIT STRING without unused bits. */
function bitString(bytes: Buffer): Buffer {
  return element(Tag.BitString, Buffer.from([0]), bytes);
}

function latin(text: string): Buffer {
  return Buffer.from(text, "latin1");
}
