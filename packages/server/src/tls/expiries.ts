/** Tells when the certificates on which a member depends stop being valid, and who renews each. */
import type { X509Certificate } from "node:crypto";
import { dirname } from "node:path";
import { certificatesIn } from "@quorate/certificates";
import type { Certificate } from "@quorate/health";
import type { Credentials, LoadedFiles } from "./credentials.ts";

/** It belongs to the process: it only remembers what files have said, so that they are parsed once after each change. */
const KNOWN: WeakMap<LoadedFiles, readonly Certificate[]> = new WeakMap();

/**
 * Those of the files as they are now; empty without TLS. `authorityDirectory`: where a cluster with an authority of its own keeps this
 * member's certificate, else null.
 */
export function expiriesOf(
  { client, peer }: Readonly<Record<"client" | "peer", Credentials>>,
  authorityDirectory: string | null,
): Certificate[] {
  const ofPort = (shownTo: Certificate["shownTo"], credentials: Credentials): readonly Certificate[] => {
    const { keyPair, selfSigned } = credentials.config;
    if (keyPair === null) return [];
    const files = credentials.current();
    const isOwn = dirname(keyPair.certFile) === authorityDirectory;
    const renewer = isOwn ? "member" : selfSigned === null ? "operator" : "auto-tls";
    if (!KNOWN.has(files)) KNOWN.set(files, expiriesIn(files, shownTo, renewer));
    return KNOWN.get(files)!;
  };
  return [...ofPort("clients", client), ...ofPort("members", peer)];
}

function expiriesIn(
  { pems }: LoadedFiles,
  shownTo: Certificate["shownTo"],
  renewer: NonNullable<Certificate["renewer"]>,
): Certificate[] {
  const chains = pems.own.map((pem) => certificatesIn(pem));
  const own = { shownTo, untilMs: Math.min(...chains.map(([first]) => untilMsOf(first!))), renewer };
  // The cluster's own authority does not end.
  if (renewer !== "operator") return [own];
  const trusted = pems.trusted === null ? [] : certificatesIn(pems.trusted);
  const untilMs = Math.min(...chains.flatMap((chain) => authoritiesOf(chain, trusted)).map(untilMsOf));
  return Number.isFinite(untilMs) ? [own, { shownTo, untilMs, renewer: "authority" }] : [own];
}

/** Those that vouch for the first of `chain`, at any remove. Of an authority that was renewed, the later certificate counts. */
function authoritiesOf(chain: readonly X509Certificate[], trusted: readonly X509Certificate[]): X509Certificate[] {
  const candidates = [...chain.slice(1), ...trusted].sort((a, b) => untilMsOf(b) - untilMsOf(a));
  const found: X509Certificate[] = [];
  for (let signed = chain[0]!; !isSignedBy(signed, signed); ) {
    const authority = candidates.find((each) => isSignedBy(signed, each));
    if (authority === undefined || found.includes(authority)) break;
    found.push(authority);
    signed = authority;
  }
  return found;
}

function untilMsOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

function isSignedBy(certificate: X509Certificate, authority: X509Certificate): boolean {
  return certificate.issuer === authority.subject && certificate.verify(authority.publicKey);
}
