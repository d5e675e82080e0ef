/** What a judgement needs of this machine: the authorities that it trusts, and the certificates that the other end of a connection shows. */
export {
  type ClientTrust,
  clientContext,
  connectAsClient,
  connectVerified,
  type DialTarget,
  peerCertificates,
  RefusedCertificate,
  SECURITY_LEVEL,
} from "./dial.ts";
export { inspectCertificates } from "./inspect-certificates.ts";
export { SystemTrust } from "./system-trust.ts";
