/**
 * Accepts only the certificate signature algorithms that Go accepts. OpenSSL accepts more, such as SHA-1 and Ed448.
 *
 *   AlgorithmIdentifier  SEQUENCE { algorithm OBJECT IDENTIFIER, parameters? }
 */
import { type Element, element, elementAt, objectId, objectIdIn, Tag } from "./der.ts";

const RSA = "1.2.840.113549.1.1";
const ECDSA = "1.2.840.10045.4";
const ED25519 = "1.3.101.112";
const PSS = `${RSA}.10`;

const SOUND: ReadonlySet<string> = new Set([
  ...[`${RSA}.11`, `${RSA}.12`, `${RSA}.13`],
  ...[`${ECDSA}.3.2`, `${ECDSA}.3.3`, `${ECDSA}.3.4`],
  ED25519,
]);
const INSECURE: ReadonlyMap<string, string> = new Map([
  [`${RSA}.2`, "MD2-RSA"],
  [`${RSA}.4`, "MD5-RSA"],
  [`${RSA}.5`, "SHA1-RSA"],
  [`${ECDSA}.1`, "ECDSA-SHA1"],
]);

/** Returns Go's error message if this AlgorithmIdentifier is unacceptable, otherwise null. Throws MalformedDer. */
export function weaknessOf(bytes: Buffer, algorithm: Element): string | null {
  const id = elementAt(bytes, algorithm.start, algorithm.end);
  const name = id.tag === Tag.ObjectId ? objectIdIn(bytes, id) : "";
  if (name === PSS ? isSoundPss(bytes.subarray(id.end, algorithm.end)) : SOUND.has(name)) return null;
  const insecure = INSECURE.get(name);
  return insecure === undefined
    ? "x509: cannot verify signature: algorithm unimplemented"
    : `x509: cannot verify signature: insecure algorithm ${insecure}`;
}

/**
 * True if the RSA-PSS parameters use the same hash (SHA-256, SHA-384 or SHA-512) for the message and the mask, and a
 * salt as long as that hash.
 */
function isSoundPss(parameters: Buffer): boolean {
  const hashes = [1, 2, 3];
  return hashes.some((hash) =>
    [[], [element(0x05)]].some((nothing) => pssParameters(hash, nothing).equals(parameters)),
  );
}

/**
 * Encodes RSA-PSS parameters. `hash` is 1, 2 or 3 for SHA-256, SHA-384 or SHA-512. `nothing` holds the hash algorithm's
 * own parameters: either one empty element or no element.
 */
function pssParameters(hash: number, nothing: readonly Buffer[]): Buffer {
  const algorithm = element(Tag.Sequence, objectId(`2.16.840.1.101.3.4.2.${hash}`), ...nothing);
  const mask = element(Tag.Sequence, objectId(`${RSA}.8`), algorithm);
  const salt = element(Tag.Integer, Buffer.from([16 * (hash + 1)]));
  return element(Tag.Sequence, element(0xa0, algorithm), element(0xa1, mask), element(0xa2, salt));
}
