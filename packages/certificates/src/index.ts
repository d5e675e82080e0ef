/**
 * Decides whether a certificate is good, by the rules of Go, which etcd and its clients follow. Members and clients judge by this alone,
 * so that what one of them takes is taken by all. Who it is that shows a certificate, and what they may do, is not known here.
 *
 *   pem ─▶ certificate ─▶ verify ── signed by one of the authorities? valid now, for this purpose? ─▶ judge ── and for this host?
 *
 * `@quorate/certificates/machine` finds the authorities that this machine trusts, and judges the other end of a connection.
 */
export { type AlternativeNames, addressBytes, addressText, isNamed } from "./alternative-names.ts";
export { CaPool, caPoolFromPem, trustedByMember } from "./ca-pool.ts";
export { type Certificate, readCertificate } from "./certificate.ts";
export { certificatesIn, pemText } from "./pem.ts";
export type { Refusal, Verdict, VerifyOptions } from "./verify.ts";
export { verifyPeer } from "./verify-peer.ts";
