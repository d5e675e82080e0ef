/**
 * Name constraints: the names that a CA may sign certificates for (RFC 5280, section 4.2.1.10). As in Go, the
 * alternative names of each certificate in a chain must satisfy the constraints of every CA above it. Quoted mailboxes,
 * which Go can parse, are rejected here.
 *
 *   NameConstraints  SEQUENCE { [0] permitted?, [1] excluded? }, each of SEQUENCE { name, ... }
 */
import { isIP } from "node:net";
import { type AlternativeNames, addressText, authorityIn, plain } from "./alternative-names.ts";
import { type Element, elementAt, elementsOf, MalformedDer, malformed, Tag } from "./der.ts";

export interface NameConstraints {
  readonly permitted: Subtrees;
  readonly excluded: Subtrees;
  /** True if every constraint is for a known type of name. */
  readonly isUnderstood: boolean;
}

interface Subtrees {
  readonly hosts: readonly string[];
  /** The IP networks, each as an address followed by its mask. */
  readonly networks: readonly Buffer[];
  readonly mailboxes: readonly string[];
  readonly uriHosts: readonly string[];
}

/** Parses the extension's SEQUENCE. Throws UnreadableCertificate for input that Go rejects. */
export function nameConstraintsOf(bytes: Buffer, value: Element): NameConstraints {
  const parts = elementsOf(bytes, value);
  const tags = parts.map((each) => each.tag).join();
  if (!["160", "161", "160,161"].includes(tags)) malformed("invalid NameConstraints extension");
  const [permitted, excluded] = [0xa0, 0xa1].map((tag) => {
    const part = parts.find((each) => each.tag === tag);
    return part === undefined ? [] : elementsOf(bytes, part).map((each) => nameIn(bytes, each));
  });
  if (permitted!.length + excluded!.length === 0) malformed("empty name constraints extension");
  return {
    permitted: subtreesOf(bytes, permitted!),
    excluded: subtreesOf(bytes, excluded!),
    isUnderstood: [...permitted!, ...excluded!].every((each) => KINDS.has(each.tag)),
  };
}

const KINDS: ReadonlySet<number> = new Set([0x81, 0x82, 0x86, 0x87]);

/** Returns the name in a GeneralSubtree, which is a SEQUENCE { name, ... }. */
function nameIn(bytes: Buffer, tree: Element): Element {
  if (tree.tag !== Tag.Sequence) throw new MalformedDer();
  return elementAt(bytes, tree.start, tree.end);
}

function subtreesOf(bytes: Buffer, trees: readonly Element[]): Subtrees {
  const textsOf = (tag: number): string[] =>
    trees.filter((each) => each.tag === tag).map(({ start, end }) => bytes.toString("latin1", start, end));
  const domain = (text: string): string =>
    text === "" || isDomain(text.replace(/^\./, "")) ? text.toLowerCase() : malformed("failed to parse constraint");
  const mailbox = (text: string): string =>
    text.includes("@") ? (mailboxOf(text) ?? malformed("failed to parse rfc822Name constraint")) : domain(text);
  const uriHost = (text: string): string =>
    isIP(text) === 0 ? domain(text) : malformed("failed to parse URI constraint: cannot be IP address");
  const networks = trees.filter((each) => each.tag === 0x87).map(({ start, end }) => bytes.subarray(start, end));
  if (!networks.every(isNetwork)) malformed("IP constraint contained invalid mask or length");
  return {
    hosts: textsOf(0x82).map(domain),
    networks,
    mailboxes: textsOf(0x81).map(mailbox),
    uriHosts: textsOf(0x86).map(uriHost),
  };
}

/** Returns Go's error message for the first name that the constraints forbid, or null if all names are allowed. */
export function forbiddenName(constraints: NameConstraints, names: AlternativeNames): string | null {
  for (const address of names.addresses) {
    const problem = problemOfAddress(address, constraints);
    if (problem !== null) return `IP address ${JSON.stringify(addressText(address))} ${problem}`;
  }
  for (const [what, kind, all, read] of [
    ["DNS name", "hosts", names.hosts, (text: string) => text.toLowerCase()],
    ["URI", "uriHosts", names.uris, hostOfUri],
    ["email address", "mailboxes", names.mailboxes, mailboxOf],
  ] as const) {
    for (const each of all) {
      const problem = problemOfName(read(each), constraints.permitted[kind], constraints.excluded[kind]);
      if (problem !== null) return `${what} ${JSON.stringify(each)} ${problem}`;
    }
  }
  return null;
}

/**
 * Checks an IP address against name constraints. As in Go, an IPv4-mapped IPv6 address (::ffff:1.2.3.4) never matches a
 * permitted network. An excluded network matches the address in either form.
 */
function problemOfAddress(address: Buffer, { permitted, excluded }: NameConstraints): string | null {
  const bare = plain(address);
  const isPermitted = bare === address && permitted.networks.some((each) => isInNetwork(address, each));
  if (permitted.networks.length > 0 && !isPermitted) return NOT_PERMITTED;
  return excluded.networks.some((each) => isInNetwork(address, each) || isInNetwork(bare, each)) ? EXCLUDED : null;
}

function problemOfName(name: string | null, permitted: readonly string[], excluded: readonly string[]): string | null {
  if (name === null || !isDomain(name.slice(name.lastIndexOf("@") + 1))) return "cannot be parsed";
  if (permitted.length > 0 && !permitted.some((each) => isInTree(name, each, false))) return NOT_PERMITTED;
  return excluded.some((each) => isInTree(name, each, true)) ? EXCLUDED : null;
}

const NOT_PERMITTED = "is not permitted by any constraint";
const EXCLUDED = "is excluded by a constraint";

/**
 * True if the DNS name matches the constraint `tree`. "example.com" covers itself and all its subdomains,
 * ".example.com" covers only the subdomains, and "" covers every name.
 */
function isInTree(name: string, tree: string, isExcluded: boolean): boolean {
  if (tree.includes("@")) return name === tree;
  const domain = name.slice(name.lastIndexOf("@") + 1);
  if (tree === "" || domain === tree || domain.endsWith(tree.startsWith(".") ? tree : `.${tree}`)) return true;
  // A wildcard name such as "*.example.com" counts as excluded if it could match an excluded name such as
  // "www.example.com".
  return (
    isExcluded && domain.startsWith("*.") && tree.includes(".") && tree.slice(tree.indexOf(".")) === domain.slice(1)
  );
}

function isInNetwork(address: Buffer, network: Buffer): boolean {
  const { length } = address;
  if (network.length !== 2 * length) return false;
  return address.every((byte, i) => (byte & network[length + i]!) === (network[i]! & network[length + i]!));
}

/**
 * True if the bytes are a valid IP address and mask: the length is correct, and the mask consists of 1-bits followed by
 * 0-bits.
 */
function isNetwork(network: Buffer): boolean {
  if (network.length !== 8 && network.length !== 32) return false;
  const mask = [...network.subarray(network.length / 2)].map((each) => each.toString(2).padStart(8, "0")).join("");
  return /^1*0*$/.test(mask);
}

/**
 * Returns the email address with its domain in lower case. Returns null if the text is not an email address, or if it
 * would need quoting.
 */
function mailboxOf(text: string): string | null {
  const match = /^([\w!#$%&'*+/=?^`{|}~-]+(?:\.[\w!#$%&'*+/=?^`{|}~-]+)*)@([^@]+)$/.exec(text);
  return match === null || !isDomain(match[2]!) ? null : `${match[1]}@${match[2]!.toLowerCase()}`;
}

function hostOfUri(uri: string): string | null {
  const host = authorityIn(uri) !== "" && URL.canParse(uri) ? new URL(uri).hostname.toLowerCase() : "";
  return host === "" || host.startsWith("[") || isIP(host) !== 0 ? null : host;
}

function isDomain(text: string): boolean {
  return /^[\x21-\x2d\x2f-\x7e]+(?:\.[\x21-\x2d\x2f-\x7e]+)*$/.test(text);
}
