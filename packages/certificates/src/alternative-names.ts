/**
 * Reads the names a certificate is valid for (subjectAltName, RFC 5280, section 4.2.1.6), and decides whether a host is
 * among them. The rules are Go's: the common name never counts, and a wildcard stands for exactly the first label.
 *
 *   GeneralName  [1] email, [2] DNS name, [6] URI, [7] address
 */
import { isIP } from "node:net";
import { type Element, elementsOf, malformed } from "./der.ts";

export interface AlternativeNames {
  readonly hosts: readonly string[];
  /** IP addresses of 4 or 16 bytes. */
  readonly addresses: readonly Buffer[];
  readonly mailboxes: readonly string[];
  readonly uris: readonly string[];
  /** True if at least one name has a known type. */
  readonly isUnderstood: boolean;
}

/** Parses a SEQUENCE of names. Throws UnreadableCertificate for input that Go rejects. */
export function alternativeNamesOf(bytes: Buffer, value: Element): AlternativeNames {
  const hosts: string[] = [];
  const addresses: Buffer[] = [];
  const mailboxes: string[] = [];
  const uris: string[] = [];
  for (const { tag, start, end } of elementsOf(bytes, value)) {
    const text = (what: string): string =>
      isAscii(bytes.subarray(start, end))
        ? bytes.toString("latin1", start, end)
        : malformed(`SAN ${what} is malformed`);
    if (tag === 0x81) mailboxes.push(text("rfc822Name"));
    else if (tag === 0x82) hosts.push(text("dNSName"));
    else if (tag === 0x86) {
      const uri = text("uniformResourceIdentifier");
      if (!isUri(uri)) malformed(`cannot parse URI ${JSON.stringify(uri)}`);
      uris.push(uri);
    } else if (tag === 0x87) {
      if (end - start !== 4 && end - start !== 16) malformed(`cannot parse IP address of length ${end - start}`);
      addresses.push(bytes.subarray(start, end));
    }
  }
  const isUnderstood = hosts.length + addresses.length + mailboxes.length + uris.length > 0;
  return { hosts, addresses, mailboxes, uris, isUnderstood };
}

/** Whether a certificate with these names is valid for a host, given by name or address. */
export function isNamed(names: AlternativeNames | null, host: string): boolean {
  if (names === null) return false;
  // An IPv6 address with a zone (%eth0) is meaningful only on one machine, so no certificate can be valid for it.
  const address = host.includes("%") ? null : addressBytes(host.replace(/^\[(.*)\]$/, "$1"));
  if (address !== null) return names.addresses.some((each) => plain(each).equals(plain(address)));
  const wanted = host.toLowerCase();
  return names.hosts.some((each) => isHostFor(each.toLowerCase(), wanted));
}

/** Returns Go's error message for a host that {@link isNamed} rejects. */
export function mismatchText(names: AlternativeNames | null, host: string): string {
  if (addressBytes(host) !== null) {
    if (names === null || names.addresses.length === 0) {
      return `x509: cannot validate certificate for ${host} because it doesn't contain any IP SANs`;
    }
    return `x509: certificate is valid for ${names.addresses.map(addressText).join(", ")}, not ${host}`;
  }
  if (names === null || names.hosts.length === 0) {
    return `x509: certificate is not valid for any names, but wanted to match ${host}`;
  }
  return `x509: certificate is valid for ${names.hosts.join(", ")}, not ${host}`;
}

/** Parses an IP address in any notation into 4 or 16 bytes. Returns null if the text is not an IP address. */
export function addressBytes(text: string): Buffer | null {
  const kind = isIP(text);
  if (kind === 0) return null;
  if (kind === 4) return Buffer.from(text.split(".").map(Number));
  // Remove the zone and let URL normalize the IPv6 address to hexadecimal groups with at most one "::".
  const canonical = new URL(`http://[${text.split("%")[0]}]`).hostname.slice(1, -1);
  const groups = (part: string | undefined): string[] => (part === undefined || part === "" ? [] : part.split(":"));
  const [before, after] = canonical.split("::");
  const [head, tail] = [groups(before), groups(after)];
  const all = [...head, ...Array<string>(8 - head.length - tail.length).fill("0"), ...tail];
  return Buffer.from(all.map((each) => each.padStart(4, "0")).join(""), "hex");
}

export function addressText(address: Buffer): string {
  const bytes = plain(address);
  if (bytes.length === 4) return bytes.join(".");
  const groups = bytes.toString("hex").match(/.{4}/g)!.join(":");
  return new URL(`http://[${groups}]`).hostname.slice(1, -1);
}

const MAPPED = Buffer.from("00000000000000000000ffff", "hex");

/** The 4 bytes of an IPv4 address that is written as an IPv6 one (::ffff:1.2.3.4); any other address unchanged. */
export function plain(address: Buffer): Buffer {
  return address.length === 16 && address.subarray(0, 12).equals(MAPPED) ? address.subarray(12) : address;
}

function isHostFor(pattern: string, host: string): boolean {
  const name = host.replace(/\.$/, "");
  if (!isHostName(pattern, true) || !isHostName(name, false)) return pattern === host && host !== "" && host !== ".";
  if (!pattern.startsWith("*.")) return pattern === name;
  const dot = name.indexOf(".");
  return dot !== -1 && name.slice(dot) === pattern.slice(1);
}

/** Whether each label consists of letters, digits, "_" and "-", and does not begin with "-". */
function isHostName(text: string, mayBeWild: boolean): boolean {
  const labels = (mayBeWild && text.startsWith("*.") ? text.slice(2) : text).split(".");
  return labels.every((each) => /^[a-z0-9_][a-z0-9_-]*$/.test(each));
}

function isAscii(bytes: Buffer): boolean {
  return bytes.every((each) => each < 0x80);
}

function isUri(text: string): boolean {
  // biome-ignore lint/suspicious/noControlCharactersInRegex: the expression finds the characters that are forbidden.
  if (/[\x00-\x20\x7f]|%(?![0-9a-f]{2})/i.test(text)) return false;
  // A URI without a scheme must have no colon before its first slash, or that part would look like a scheme.
  if (!/^(?:[a-z][a-z0-9+.-]*:|[^:]*(?:$|\/))/i.test(text)) return false;
  const host = authorityIn(text);
  if (host !== "" && !/^[^.%]{1,63}(?:\.[^.%]{1,63})*$/.test(host)) return false;
  return URL.canParse(text, "none://none");
}

/** The host of a URI with its port, as it is written; "" if there is none, as in "http:a.test". */
export function authorityIn(uri: string): string {
  return /^(?:[a-z][a-z0-9+.-]*:)?\/\/(?:[^/?#]*@)?([^/?#]*)/i.exec(uri)?.[1] ?? "";
}
