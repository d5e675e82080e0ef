/**
 * Builds valid and invalid certificates byte by byte (RFC 5280, section 4.1), because openssl cannot create many of
 * them. For verification tests; certificates.ts creates the kinds that operators use.
 */
import { generateKeyPairSync, type KeyObject, sign } from "node:crypto";
import { element, objectId, Tag } from "../der.ts";

export interface BuiltCertificate {
  readonly name: string;
  readonly key: KeyObject;
  readonly pem: string;
  /** The private key as PKCS #8 PEM. */
  readonly keyPem: string;
}

export interface CertificateParts {
  /** The common name. */
  readonly name: string;
  /** The issuer. Default: self-signed. */
  readonly by?: BuiltCertificate;
  /** The private key. Default: a new P-256 key. */
  readonly key?: KeyObject;
  /** The signature algorithm. Default: the usual algorithm for the signing key, with SHA-256. */
  readonly signature?: "sha1" | "md5" | "pss";
  readonly notBefore?: Date;
  readonly notAfter?: Date;
  readonly serial?: Buffer;
  readonly extensions?: readonly Buffer[];
  /** The X.509 version. Default: 3. A certificate without extensions may be version 1. */
  readonly version?: 1 | 3;
}

let serials = 1;

export function buildCertificate(parts: CertificateParts): BuiltCertificate {
  const { name, by, signature, version = 3, extensions = [] } = parts;
  const key = parts.key ?? ecKey();
  const signer = by?.key ?? key;
  const serial = parts.serial ?? Buffer.from([0x01, ++serials >> 8, serials & 0xff]);
  const { algorithm, signed } = signing(signer, signature);
  const validity = [parts.notBefore ?? new Date("2020-01-01"), parts.notAfter ?? new Date("2049-01-01")];
  const body = element(
    Tag.Sequence,
    ...(version === 1 ? [] : [element(Tag.Explicit0, element(Tag.Integer, Buffer.from([version - 1])))]),
    element(Tag.Integer, serial),
    algorithm,
    subject(by?.name ?? name),
    element(Tag.Sequence, ...validity.map(time)),
    subject(name),
    publicKeyOf(key),
    ...(extensions.length === 0 ? [] : [element(Tag.Explicit3, element(Tag.Sequence, ...extensions))]),
  );
  const bytes = element(Tag.Sequence, body, algorithm, bits(signed(body)));
  const lines = bytes.toString("base64").replace(/.{64}(?=.)/g, "$&\n");
  const pem = `-----BEGIN CERTIFICATE-----\n${lines}\n-----END CERTIFICATE-----\n`;
  return { name, key, pem, keyPem: key.export({ type: "pkcs8", format: "pem" }) as string };
}

export function ecKey(namedCurve = "P-256"): KeyObject {
  return generateKeyPairSync("ec", { namedCurve }).privateKey;
}

export function rsaKey(modulusLength: number): KeyObject {
  return generateKeyPairSync("rsa", { modulusLength }).privateKey;
}

/** Encodes a certificate extension. `value` is the DER element that the extension holds. */
export function extension(id: string, value: Buffer, isCritical = false): Buffer {
  const critical = isCritical ? [element(Tag.Boolean, Buffer.from([0xff]))] : [];
  return element(Tag.Sequence, objectId(id), ...critical, element(Tag.OctetString, value));
}

export function basicConstraints(isCa: boolean, pathLength?: number): Buffer {
  const authority = isCa ? [element(Tag.Boolean, Buffer.from([0xff]))] : [];
  const length = pathLength === undefined ? [] : [element(Tag.Integer, Buffer.from([pathLength]))];
  return extension("2.5.29.19", element(Tag.Sequence, ...authority, ...length), true);
}

const KEY_USAGES = {
  digitalSignature: 0x80,
  keyEncipherment: 0x20,
  keyAgreement: 0x08,
  keyCertSign: 0x04,
  cRLSign: 0x02,
};

export function keyUsage(...usages: readonly (keyof typeof KEY_USAGES)[]): Buffer {
  const flags = usages.reduce((all, each) => all | KEY_USAGES[each], 0);
  return extension("2.5.29.15", element(Tag.BitString, Buffer.from([1, flags])), true);
}

const PURPOSES = {
  any: "2.5.29.37.0",
  serverAuth: "1.3.6.1.5.5.7.3.1",
  clientAuth: "1.3.6.1.5.5.7.3.2",
  codeSigning: "1.3.6.1.5.5.7.3.3",
};

export function extendedKeyUsage(...purposes: readonly (keyof typeof PURPOSES)[]): Buffer {
  return extension("2.5.29.37", element(Tag.Sequence, ...purposes.map((each) => objectId(PURPOSES[each]))));
}

/**
 * Encodes a subjectAltName extension from names such as "DNS:a.test", "IP:7f000001" (hexadecimal), "email:…" or
 * "URI:…".
 */
export function alternativeNames(...names: readonly string[]): Buffer {
  return extension("2.5.29.17", element(Tag.Sequence, ...names.map(generalName)));
}

/**
 * Encodes a name constraints extension. Names have the same format as for {@link alternativeNames}, except that each IP
 * address is followed by its mask.
 */
export function nameConstraints(
  { permitted = [], excluded = [] }: { permitted?: readonly string[]; excluded?: readonly string[] },
  isCritical = true,
): Buffer {
  const trees = (tag: number, names: readonly string[]): Buffer[] =>
    names.length === 0 ? [] : [element(tag, ...names.map((each) => element(Tag.Sequence, generalName(each))))];
  return extension("2.5.29.30", element(Tag.Sequence, ...trees(0xa0, permitted), ...trees(0xa1, excluded)), isCritical);
}

export function subjectKeyId(id: string): Buffer {
  return extension("2.5.29.14", element(Tag.OctetString, Buffer.from(id)));
}

export function authorityKeyId(id: string): Buffer {
  return extension("2.5.29.35", element(Tag.Sequence, element(0x80, Buffer.from(id))));
}

function generalName(text: string): Buffer {
  const [kind, value] = [text.slice(0, text.indexOf(":")), text.slice(text.indexOf(":") + 1)];
  switch (kind) {
    case "email":
      return element(0x81, Buffer.from(value));
    case "DNS":
      return element(0x82, Buffer.from(value));
    case "directory":
      return element(0xa4, subject(value));
    case "URI":
      return element(0x86, Buffer.from(value));
    case "IP":
      return element(0x87, Buffer.from(value, "hex"));
    default:
      throw new Error(`no such kind of name: ${text}`);
  }
}

function subject(name: string): Buffer {
  const part = element(Tag.Sequence, objectId("2.5.4.3"), element(Tag.Utf8String, Buffer.from(name)));
  return element(Tag.Sequence, element(Tag.Set, part));
}

function time(date: Date): Buffer {
  return element(
    Tag.UtcTime,
    Buffer.from(
      `${date
        .toISOString()
        .slice(2)
        .replace(/[-:T]|\.\d+Z$/g, "")}Z`,
    ),
  );
}

function bits(bytes: Buffer): Buffer {
  return element(Tag.BitString, Buffer.from([0]), bytes);
}

function publicKeyOf(key: KeyObject): Buffer {
  const { createPublicKey } = process.getBuiltinModule("node:crypto");
  return createPublicKey(key).export({ type: "spki", format: "der" });
}

interface Signing {
  readonly algorithm: Buffer;
  readonly signed: (bytes: Buffer) => Buffer;
}

function signing(key: KeyObject, wanted: CertificateParts["signature"]): Signing {
  const hash = wanted === "sha1" || wanted === "md5" ? wanted : "sha256";
  const withHash = (id: string, ...parameters: Buffer[]): Signing => ({
    algorithm: element(Tag.Sequence, objectId(id), ...parameters),
    signed: (bytes) => sign(hash, bytes, key),
  });
  const nothing = element(0x05);
  switch (key.asymmetricKeyType) {
    case "ec":
      return withHash(hash === "sha1" ? "1.2.840.10045.4.1" : "1.2.840.10045.4.3.2");
    case "rsa":
      if (wanted === "pss") return pss(key);
      return withHash(`1.2.840.113549.1.1.${{ md5: 4, sha1: 5, sha256: 11 }[hash]}`, nothing);
    case "rsa-pss":
      return pss(key);
    default: {
      const id = key.asymmetricKeyType === "ed25519" ? "1.3.101.112" : "1.3.101.113";
      return { algorithm: element(Tag.Sequence, objectId(id)), signed: (bytes) => sign(null, bytes, key) };
    }
  }
}

/** Signs with RSA-PSS, using SHA-256 for both the message and the mask, and a salt as long as the hash. */
function pss(key: KeyObject): Signing {
  const { constants } = process.getBuiltinModule("node:crypto");
  const sha256 = element(Tag.Sequence, objectId("2.16.840.1.101.3.4.2.1"), element(0x05));
  const mask = element(Tag.Sequence, objectId("1.2.840.113549.1.1.8"), sha256);
  const salt = element(Tag.Integer, Buffer.from([32]));
  const parameters = element(Tag.Sequence, element(0xa0, sha256), element(0xa1, mask), element(0xa2, salt));
  return {
    algorithm: element(Tag.Sequence, objectId("1.2.840.113549.1.1.10"), parameters),
    signed: (bytes) => sign("sha256", bytes, { key, padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 }),
  };
}
