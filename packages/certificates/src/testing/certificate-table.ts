/**
 * A table of certificates of every kind, and whether etcd 3.7 accepts each. packages/server/src/tls/go-compatibility.test.ts checks
 * our own rules against it, and tests/certificates-vs-etcd.test.ts checks the table against a real etcd.
 */
import { generateKeyPairSync } from "node:crypto";
import { element, objectId, Tag } from "../der.ts";
import {
  alternativeNames,
  authorityKeyId,
  type BuiltCertificate,
  basicConstraints,
  buildCertificate,
  type CertificateParts,
  ecKey,
  extendedKeyUsage,
  extension,
  keyUsage,
  nameConstraints,
  rsaKey,
  subjectKeyId,
} from "./certificate-builder.ts";

const HERE = alternativeNames("IP:7f000001", "DNS:localhost");
const AUTHORITY = [basicConstraints(true), keyUsage("keyCertSign", "cRLSign")];
const rsa2048 = rsaKey(2048);

const authority = (name: string, parts: Partial<CertificateParts> = {}): BuiltCertificate =>
  buildCertificate({ name, extensions: AUTHORITY, ...parts });
const leaf = (by: BuiltCertificate | undefined, parts: Partial<CertificateParts> = {}): BuiltCertificate =>
  buildCertificate({ name: "leaf", ...(by === undefined ? {} : { by }), extensions: [HERE], ...parts });
const past = new Date("2021-01-01");
const future = new Date("2048-01-01");

const root = authority("root");
const unknown = authority("unknown");
const trustedMiddle = authority("trusted middle", { by: unknown });
const trustedLeaf = leaf(unknown, { name: "trusted leaf" });
const trustedSelf = leaf(undefined, { name: "trusted self" });
const selfClient = leaf(undefined, { name: "trusted self client", extensions: [HERE, extendedKeyUsage("clientAuth")] });
const untrustedSelf = leaf(undefined, { name: "untrusted self" });
const notAuthority = leaf(undefined, { name: "trusted but no authority", extensions: [HERE, basicConstraints(false)] });
const noBasic = buildCertificate({ name: "trusted without constraints", extensions: [keyUsage("keyCertSign")] });
const version1 = buildCertificate({ name: "version 1 root", version: 1 });
const noCertSign = authority("root without keyCertSign", {
  extensions: [basicConstraints(true), keyUsage("digitalSignature")],
});
const expiredRoot = authority("expired root", { notAfter: past });
const expiredLeafTrusted = leaf(unknown, { name: "expired trusted leaf", notAfter: past });
const expiredMiddleTrusted = authority("expired trusted middle", { by: unknown, notAfter: past });
const shortRoot = authority("root of length 0", { extensions: [basicConstraints(true, 0), keyUsage("keyCertSign")] });
const serverRoot = authority("root for servers", { extensions: [...AUTHORITY, extendedKeyUsage("serverAuth")] });
const sha1Root = authority("sha1 root", { signature: "sha1" });
const rsaRoot = authority("rsa root", { key: rsa2048 });
const rsa1024Root = authority("rsa 1024 root", { key: rsaKey(1024) });
const rsa1000Root = authority("rsa 1000 root", { key: rsaKey(1000) });
const edRoot = authority("ed25519 root", { key: generateKeyPairSync("ed25519").privateKey });
const ed448Root = authority("ed448 root", { key: generateKeyPairSync("ed448").privateKey });
const p521Root = authority("p521 root", { key: ecKey("P-521") });
const p224Root = authority("p224 root", { key: ecKey("P-224") });
const twinOne = authority("twin");
const twinTwo = authority("twin");
const keyedOne = authority("keyed twin", { extensions: [...AUTHORITY, subjectKeyId("one")] });
const keyedTwo = authority("keyed twin", { extensions: [...AUTHORITY, subjectKeyId("two")] });
const expiredTwin = authority("renewed", { notAfter: past });
const renewedTwin = authority("renewed", { key: expiredTwin.key });
const constrained = (name: string, ...constraints: Buffer[]): BuiltCertificate =>
  authority(name, { extensions: [...AUTHORITY, ...constraints] });
const onlyLocal = constrained(
  "only localhost",
  nameConstraints({ permitted: ["DNS:localhost", "IP:7f000000ff000000"] }),
);
const onlyExample = constrained("only example", nameConstraints({ permitted: ["DNS:example.com"] }));
const onlyExampleLax = constrained(
  "only example, not critical",
  nameConstraints({ permitted: ["DNS:example.com"] }, false),
);
const notThisAddress = constrained("not 127", nameConstraints({ excluded: ["IP:7f000000ff000000"] }));
const onlyDirectory = constrained("only a directory", nameConstraints({ permitted: ["directory:leaf"] }));
const onlyDirectoryLax = constrained(
  "only a directory, lax",
  nameConstraints({ permitted: ["directory:other"] }, false),
);
const strangeRoot = constrained("root with an unknown extension", extension("1.2.3.4", Buffer.from([5, 0]), true));

const onlySpiffe = constrained("only cluster.test", nameConstraints({ permitted: ["URI:cluster.test"] }));
const onlyMail = constrained("only mail.test", nameConstraints({ permitted: ["email:mail.test"] }));
const notSecret = constrained("not secret", nameConstraints({ excluded: ["DNS:secret.example.com"] }));

/** The contents of --trusted-ca-file. */
export const trusted: readonly BuiltCertificate[] = [
  root,
  trustedMiddle,
  trustedLeaf,
  trustedSelf,
  selfClient,
  notAuthority,
  noBasic,
  version1,
  noCertSign,
  expiredRoot,
  expiredLeafTrusted,
  expiredMiddleTrusted,
  shortRoot,
  serverRoot,
  sha1Root,
  rsaRoot,
  rsa1024Root,
  rsa1000Root,
  edRoot,
  p521Root,
  p224Root,
  twinOne,
  twinTwo,
  keyedOne,
  keyedTwo,
  expiredTwin,
  renewedTwin,
  onlyLocal,
  onlyExample,
  onlyExampleLax,
  notThisAddress,
  onlyDirectory,
  onlyDirectoryLax,
  strangeRoot,
  ed448Root,
  onlySpiffe,
  onlyMail,
  notSecret,
];

const middle = (parts: Partial<CertificateParts> = {}, by = root): BuiltCertificate =>
  authority("middle", { by, ...parts });
const saying = (...extensions: Buffer[]): Partial<CertificateParts> => ({ extensions: [HERE, ...extensions] });
const names = (...all: string[]): Partial<CertificateParts> => ({
  extensions: [alternativeNames("IP:7f000001", ...all)],
});
const policies = (id: string): Buffer =>
  extension("2.5.29.32", element(Tag.Sequence, element(Tag.Sequence, objectId(id))));
/** Intermediate CAs with a policy constraint: requireExplicitPolicy is 2 for `lenient`, and 0 for `strict`. */
const lenient = middle({
  extensions: [...AUTHORITY, extension("2.5.29.36", Buffer.from("3003800102", "hex"), true)],
});
const strict = middle({
  extensions: [...AUTHORITY, policies("1.2.3.4"), extension("2.5.29.36", Buffer.from("3003800100", "hex"), true)],
});
/** A certificate chain, leaf first. */
type Chain = readonly BuiltCertificate[];
const twiceFirst = (chain: Chain): Chain => [chain[0]!, ...chain];
const below = (intermediates: BuiltCertificate, parts: Partial<CertificateParts> = {}): Chain => [
  leaf(intermediates, parts),
  intermediates,
];
const deep = (top: BuiltCertificate): Chain => {
  const lower = authority("lower", { by: top });
  return [leaf(lower), lower, top];
};

/**
 * Each test chain, and whether etcd accepts it as a client (incoming connections), as a server (outgoing connections),
 * as both or as neither.
 */
export const rows: readonly (readonly [
  what: string,
  acceptedAs: "both" | "client" | "server" | "neither",
  shown: Chain,
])[] = [
  ["plain", "both", [leaf(root)]],
  ["for servers", "server", [leaf(root, saying(extendedKeyUsage("serverAuth")))]],
  ["for clients", "client", [leaf(root, saying(extendedKeyUsage("clientAuth")))]],
  ["for both", "both", [leaf(root, saying(extendedKeyUsage("serverAuth", "clientAuth")))]],
  ["for any purpose", "both", [leaf(root, saying(extendedKeyUsage("any")))]],
  ["for code signing", "neither", [leaf(root, saying(extendedKeyUsage("codeSigning")))]],
  ["for any purpose and code signing", "both", [leaf(root, saying(extendedKeyUsage("codeSigning", "any")))]],
  ["keyUsage keyEncipherment", "both", [leaf(root, saying(keyUsage("keyEncipherment")))]],
  ["keyUsage keyAgreement", "both", [leaf(root, saying(keyUsage("keyAgreement")))]],
  ["keyUsage digitalSignature", "both", [leaf(root, saying(keyUsage("digitalSignature")))]],
  ["keyUsage cRLSign", "both", [leaf(root, saying(keyUsage("cRLSign")))]],
  [
    "keyUsage keyEncipherment, for clients",
    "client",
    [leaf(root, saying(keyUsage("keyEncipherment"), extendedKeyUsage("clientAuth")))],
  ],
  [
    "keyUsage keyEncipherment, for servers",
    "server",
    [leaf(root, saying(keyUsage("keyEncipherment"), extendedKeyUsage("serverAuth")))],
  ],
  ["rsa keyUsage keyEncipherment", "both", [leaf(root, { key: rsa2048, ...saying(keyUsage("keyEncipherment")) })]],
  ["below a trusted intermediate", "both", [leaf(trustedMiddle)]],
  ["below a trusted intermediate, shown", "both", [leaf(trustedMiddle), trustedMiddle]],
  ["below a trusted intermediate, whole", "both", [leaf(trustedMiddle), trustedMiddle, unknown]],
  ["two below a trusted intermediate", "both", below(middle({}, trustedMiddle))],
  ["a trusted leaf", "both", [trustedLeaf]],
  ["a trusted self-signed", "both", [trustedSelf]],
  ["a trusted self-signed for clients", "client", [selfClient]],
  ["an untrusted self-signed", "neither", [untrustedSelf]],
  ["an unknown authority", "neither", [leaf(unknown)]],
  ["an unknown authority, shown", "neither", [leaf(unknown), unknown]],
  ["an unknown authority, any purpose", "neither", [leaf(unknown, saying(extendedKeyUsage("any"))), unknown]],
  ["an impostor's", "neither", [leaf(authority("root"))]],
  ["an impostor's, shown", "neither", below(authority("root"))],
  ["an impostor's for any purpose", "neither", [leaf(authority("root"), saying(extendedKeyUsage("any")))]],
  ["signed by a trusted leaf", "neither", [leaf(trustedLeaf)]],
  ["signed by a trusted self-signed leaf", "neither", [leaf(trustedSelf)]],
  ["signed by a trusted one that is no authority", "neither", [leaf(notAuthority)]],
  ["trusted that is no authority", "both", [notAuthority]],
  ["signed by a trusted one without basicConstraints", "neither", [leaf(noBasic)]],
  ["signed by a version 1 root", "both", [leaf(version1)]],
  ["signed by a root without keyCertSign", "neither", [leaf(noCertSign)]],
  ["below an intermediate", "both", below(middle())],
  ["below an intermediate, its own twice", "both", twiceFirst(below(middle()))],
  ["intermediate missing", "neither", [leaf(middle())]],
  ["intermediate without basicConstraints", "neither", below(middle({ extensions: [keyUsage("keyCertSign")] }))],
  ["intermediate CA:FALSE", "neither", below(middle({ extensions: [basicConstraints(false)] }))],
  [
    "intermediate without keyCertSign",
    "neither",
    below(middle({ extensions: [basicConstraints(true), keyUsage("digitalSignature")] })),
  ],
  ["intermediate without keyUsage", "both", below(middle({ extensions: [basicConstraints(true)] }))],
  ["intermediate version 1", "neither", below(middle({ extensions: [], version: 1 }))],
  ["intermediate for servers", "server", below(middle({ extensions: [...AUTHORITY, extendedKeyUsage("serverAuth")] }))],
  ["intermediate for clients", "client", below(middle({ extensions: [...AUTHORITY, extendedKeyUsage("clientAuth")] }))],
  [
    "intermediate for code signing",
    "neither",
    below(middle({ extensions: [...AUTHORITY, extendedKeyUsage("codeSigning")] })),
  ],
  ["intermediate for any purpose", "both", below(middle({ extensions: [...AUTHORITY, extendedKeyUsage("any")] }))],
  [
    "intermediate for any purpose, leaf too",
    "both",
    below(middle({ extensions: [...AUTHORITY, extendedKeyUsage("any")] }), saying(extendedKeyUsage("any"))),
  ],
  [
    "intermediate for servers, leaf for any",
    "server",
    below(middle({ extensions: [...AUTHORITY, extendedKeyUsage("serverAuth")] }), saying(extendedKeyUsage("any"))),
  ],
  ["root for servers", "server", [leaf(serverRoot)]],
  [
    "intermediate for length 0",
    "both",
    below(middle({ extensions: [basicConstraints(true, 0), keyUsage("keyCertSign")] })),
  ],
  [
    "beyond the length of an intermediate",
    "neither",
    deep(middle({ extensions: [basicConstraints(true, 0), keyUsage("keyCertSign")] })),
  ],
  [
    "within the length of an intermediate",
    "both",
    deep(middle({ extensions: [basicConstraints(true, 1), keyUsage("keyCertSign")] })),
  ],
  ["within the length of a root", "both", [leaf(shortRoot)]],
  ["beyond the length of a root", "neither", below(middle({}, shortRoot))],
  ["expired", "neither", [leaf(root, { notAfter: past })]],
  ["not yet valid", "neither", [leaf(root, { notBefore: future })]],
  ["expired, for any purpose", "neither", [leaf(root, { notAfter: past, ...saying(extendedKeyUsage("any")) })]],
  ["expired intermediate", "neither", below(middle({ notAfter: past }))],
  ["expired root", "neither", [leaf(expiredRoot)]],
  ["expired trusted leaf", "neither", [expiredLeafTrusted]],
  ["expired trusted intermediate", "neither", [leaf(expiredMiddleTrusted)]],
  ["SHA-1", "neither", [leaf(root, { signature: "sha1" })]],
  ["SHA-1 by RSA", "neither", [leaf(rsaRoot, { signature: "sha1" })]],
  ["SHA-1 intermediate", "neither", below(middle({ signature: "sha1" }))],
  ["SHA-1 root", "both", [leaf(sha1Root)]],
  ["MD5 by RSA", "neither", [leaf(rsaRoot, { signature: "md5" })]],
  ["RSA 2048", "both", [leaf(rsaRoot, { key: rsa2048 })]],
  ["RSA 1024", "both", [leaf(root, { key: rsaKey(1024) })]],
  ["RSA 1000", "neither", [leaf(root, { key: rsaKey(1000) })]],
  ["RSA 1024 root", "both", [leaf(rsa1024Root)]],
  ["RSA 1000 root", "neither", [leaf(rsa1000Root)]],
  ["RSA 1024 intermediate", "both", below(middle({ key: rsaKey(1024) }))],
  ["RSA-PSS signature", "both", [leaf(rsaRoot, { signature: "pss" })]],
  ["RSA-PSS key", "neither", [leaf(root, { key: generateKeyPairSync("rsa-pss", { modulusLength: 2048 }).privateKey })]],
  ["Ed25519", "both", [leaf(root, { key: generateKeyPairSync("ed25519").privateKey })]],
  ["Ed25519 root", "both", [leaf(edRoot)]],
  ["Ed448", "neither", [leaf(root, { key: generateKeyPairSync("ed448").privateKey })]],
  ["Ed448 root", "neither", [leaf(ed448Root)]],
  // etcd accepts such a client over TLS 1.2. To do so, OpenSSL would have to offer the curve for key exchange too.
  ["P-224", "neither", [leaf(root, { key: ecKey("P-224") })]],
  ["P-224 root", "both", [leaf(p224Root)]],
  ["P-384", "both", [leaf(root, { key: ecKey("P-384") })]],
  ["P-521", "both", [leaf(root, { key: ecKey("P-521") })]],
  ["P-521 root", "both", [leaf(p521Root)]],
  ["secp256k1", "neither", [leaf(root, { key: ecKey("secp256k1") })]],
  ["older of two authorities of one name", "both", [leaf(twinOne)]],
  ["newer of two authorities of one name", "both", [leaf(twinTwo)]],
  ["one of two authorities of one name, with key ids", "both", [leaf(keyedOne, saying(authorityKeyId("one")))]],
  ["other of two authorities of one name, with key ids", "both", [leaf(keyedTwo, saying(authorityKeyId("two")))]],
  ["key id of another", "both", [leaf(keyedOne, saying(authorityKeyId("two")))]],
  ["key id of nobody", "both", [leaf(keyedOne, saying(authorityKeyId("three")))]],
  ["renewed authority with the same key", "both", [leaf(renewedTwin)]],
  ["without alternative names", "client", [leaf(root, { name: "127.0.0.1", extensions: [] })]],
  ["another address", "client", [leaf(root, { extensions: [alternativeNames("IP:0a000001")] })]],
  ["localhost by name alone", "client", [leaf(root, { extensions: [alternativeNames("DNS:localhost")] })]],
  ["address as a name", "client", [leaf(root, { extensions: [alternativeNames("DNS:127.0.0.1")] })]],
  [
    "address in IPv6 form",
    "both",
    [leaf(root, { extensions: [alternativeNames("IP:00000000000000000000ffff7f000001")] })],
  ],
  ["constrained to what it has", "both", [leaf(onlyLocal)]],
  ["constrained to other names", "neither", [leaf(onlyExample)]],
  ["constrained to other names, not critical", "neither", [leaf(onlyExampleLax)]],
  ["constrained to other names, for any purpose", "neither", [leaf(onlyExample, saying(extendedKeyUsage("any")))]],
  ["constrained to what it has, for any purpose", "both", [leaf(onlyLocal, saying(extendedKeyUsage("any")))]],
  ["constrained, without names", "client", [leaf(onlyExample, { extensions: [] })]],
  [
    "constrained, without names, common name a host",
    "client",
    [leaf(onlyExample, { name: "host.test", extensions: [] })],
  ],
  ["excluded address", "neither", [leaf(notThisAddress)]],
  ["constrained to a directory", "neither", [leaf(onlyDirectory)]],
  ["constrained to a directory, not critical", "both", [leaf(onlyDirectoryLax)]],
  [
    "constrained intermediate",
    "neither",
    below(middle({ extensions: [...AUTHORITY, nameConstraints({ permitted: ["DNS:example.com"] })] })),
  ],
  ["unknown critical extension", "neither", [leaf(root, saying(extension("1.2.3.4", Buffer.from([5, 0]), true)))]],
  ["unknown extension", "both", [leaf(root, saying(extension("1.2.3.4", Buffer.from([5, 0]))))]],
  [
    "unknown critical extension in the intermediate",
    "neither",
    below(middle({ extensions: [...AUTHORITY, extension("1.2.3.4", Buffer.from([5, 0]), true)] })),
  ],
  ["unknown critical extension in the root", "neither", [leaf(strangeRoot)]],
  ["version 1", "client", [leaf(root, { extensions: [], version: 1 })]],
  ["itself an authority", "both", [leaf(root, saying(basicConstraints(true)))]],
  ["a trusted authority itself", "client", [root]],
  ["negative serial", "neither", [leaf(root, { serial: Buffer.from([0x80, 1]) })]],
  ["serial 0", "both", [leaf(root, { serial: Buffer.from([0]) })]],
  ["serial of 30 bytes", "both", [leaf(root, { serial: Buffer.alloc(30, 7) })]],
  ["same extension twice", "neither", [leaf(root, saying(HERE))]],
  [
    "address of five bytes",
    "neither",
    [leaf(root, { extensions: [alternativeNames("IP:7f000001", "IP:7f00000101")] })],
  ],
  [
    "name that is not ASCII",
    "neither",
    [leaf(root, { extensions: [alternativeNames("IP:7f000001", "DNS:lök.test")] })],
  ],
  ["name with spaces", "both", [leaf(root, { extensions: [alternativeNames("IP:7f000001", "DNS:a b")] })]],
  ["name with a trailing dot", "both", [leaf(root, { extensions: [alternativeNames("IP:7f000001", "DNS:a.test.")] })]],
  ["malformed URI", "neither", [leaf(root, { extensions: [alternativeNames("IP:7f000001", "URI:http://[x")] })]],
  ["empty alternative names", "client", [leaf(root, { extensions: [extension("2.5.29.17", Buffer.from([0x30, 0]))] })]],
  ["a stranger's in front of a good one", "neither", [leaf(unknown), leaf(root)]],
  ["a policy demanded, none there", "neither", below(strict)],
  ["a policy demanded, another there", "neither", below(strict, saying(policies("1.2.3.5")))],
  ["a policy demanded and there", "both", below(strict, saying(policies("1.2.3.4")))],
  ["a policy demanded, any there", "both", below(strict, saying(policies("2.5.29.32.0")))],
  ["a policy demanded further down", "both", below(lenient)],
  [
    "a policy twice",
    "neither",
    [leaf(root, saying(extension("2.5.29.32", Buffer.from("300a300306012a300306012a", "hex"))))],
  ],
  [
    "critical by another byte than Go knows",
    "neither",
    [leaf(root, saying(Buffer.from("300c0603551d0e010101040204 00".replace(" ", ""), "hex")))],
  ],
  [
    "an IPv4 address in IPv6 form below a network",
    "neither",
    [leaf(onlyLocal, { extensions: [alternativeNames("IP:00000000000000000000ffff7f000001")] })],
  ],
  ["a SPIFFE id", "both", [leaf(root, names("URI:spiffe://cluster.test/one"))]],
  ["a SPIFFE id within its domain", "both", [leaf(onlySpiffe, names("URI:spiffe://cluster.test/one"))]],
  ["a SPIFFE id of another domain", "neither", [leaf(onlySpiffe, names("URI:spiffe://other.test/one"))]],
  ["a URI without a host, below a domain", "neither", [leaf(onlySpiffe, names("URI:http:cluster.test"))]],
  ["a URI whose host is escaped", "neither", [leaf(root, names("URI:http://a%2etest/"))]],
  ["a URI whose host ends with a dot", "neither", [leaf(root, names("URI:http://a.test./"))]],
  ["a mailbox within its domain", "both", [leaf(onlyMail, names("email:a@mail.test"))]],
  ["a mailbox of another domain", "neither", [leaf(onlyMail, names("email:a@other.test"))]],
  ["a wildcard above an excluded name", "neither", [leaf(notSecret, names("DNS:*.example.com"))]],
  ["a name beside an excluded one", "both", [leaf(notSecret, names("DNS:open.example.com"))]],
  ["an excluded name in capitals", "neither", [leaf(notSecret, names("DNS:SECRET.example.com"))]],
  ["critical key id", "neither", [leaf(root, saying(extension("2.5.29.14", Buffer.from([4, 1, 1]), true)))]],
  [
    "a length in more bytes than it needs",
    "neither",
    [leaf(root, saying(extension("2.5.29.37", Buffer.from("30810a06082b06010505070302", "hex"))))],
  ],
  ["RSA 2048 by ECDSA root", "both", [leaf(root, { key: rsa2048 })]],
];

export function acceptedAs(role: "client" | "server"): string[] {
  return rows.filter(([, good]) => good === "both" || good === role).map(([what]) => what);
}

export function chainPem(chain: Chain): string {
  return chain.map((each) => each.pem).join("");
}

export const trustedPem: string = chainPem(trusted);
