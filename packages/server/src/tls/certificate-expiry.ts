/** Tells when the certificates on which a member depends start and stop being valid, and who renews each. */
import type { X509Certificate } from "node:crypto";
import { dirname } from "node:path";
import { certificatesIn } from "@quorate/certificates";
import type { Certificate } from "@quorate/health";
import type { Credentials, LoadedFiles } from "./credentials.ts";

/** It belongs to the process: it only remembers what files have said, so that they are not parsed for each report. */
const CACHE: WeakMap<LoadedFiles, { readonly certificates: readonly Certificate[]; readonly atMs: number }> =
  new WeakMap();
/** Which certificate of a renewed CA counts depends on the time. */
const CACHE_MS = 60_000;

/**
 * Those of the files as they are now; empty without TLS. `caDirectory`: where a cluster with an authority of its own keeps this
 * member's certificate, else null.
 */
export function expiriesOf(
  { client, peer }: Readonly<Record<"client" | "peer", Credentials>>,
  caDirectory: string | null,
): Certificate[] {
  const ofPort = (shownTo: Certificate["shownTo"], credentials: Credentials): readonly Certificate[] => {
    const { keyPair, selfSigned } = credentials.config;
    if (keyPair === null) return [];
    const files = credentials.current();
    const isOwn = dirname(keyPair.certFile) === caDirectory;
    const renewer = isOwn ? "member" : selfSigned === null ? "operator" : "auto-tls";
    const nowMs = credentials.clock.wallMs();
    const known = CACHE.get(files);
    if (known !== undefined && Math.abs(nowMs - known.atMs) < CACHE_MS) return known.certificates;
    const certificates = expiriesIn(files, shownTo, renewer, nowMs);
    CACHE.set(files, { certificates, atMs: nowMs });
    return certificates;
  };
  return [...ofPort("clients", client), ...ofPort("members", peer)];
}

function expiriesIn(
  { pems }: LoadedFiles,
  shownTo: Certificate["shownTo"],
  renewer: NonNullable<Certificate["renewer"]>,
  nowMs: number,
): Certificate[] {
  const chains = pems.own.map((pem) => certificatesIn(pem));
  const leaves = chains.map(([first]) => first!);
  const trusted = pems.trusted === null ? [] : certificatesIn(pems.trusted);
  const cas = chains.flatMap((chain) => issuersOf(chain, trusted, nowMs));
  // The member renews the built-in CA's certificate together with its own.
  if (renewer !== "operator") return [{ shownTo, ...validityOf([...leaves, ...cas]), renewer }];
  const own = { shownTo, ...validityOf(leaves), renewer };
  return cas.length === 0 ? [own] : [own, { shownTo, ...validityOf(cas), renewer: "authority" }];
}

/** The time in which all of these are valid. */
function validityOf(all: readonly X509Certificate[]): Pick<Required<Certificate>, "fromMs" | "untilMs"> {
  return { fromMs: Math.max(...all.map(fromMsOf)), untilMs: Math.min(...all.map(untilMsOf)) };
}

/** Those that vouch for the first of `chain`, at any remove. Of an authority that was renewed, the later certificate counts once it is valid. */
function issuersOf(
  chain: readonly X509Certificate[],
  trusted: readonly X509Certificate[],
  nowMs: number,
): X509Certificate[] {
  const waits = (each: X509Certificate): number => Number(fromMsOf(each) > nowMs);
  const candidates = [...chain.slice(1), ...trusted].sort((a, b) => waits(a) - waits(b) || untilMsOf(b) - untilMsOf(a));
  const found: X509Certificate[] = [];
  for (let signed = chain[0]!; !isSignedBy(signed, signed); ) {
    const ca = candidates.find((each) => isSignedBy(signed, each));
    if (ca === undefined || found.includes(ca)) break;
    found.push(ca);
    signed = ca;
  }
  return found;
}

function fromMsOf({ validFrom }: X509Certificate): number {
  return Date.parse(validFrom);
}

function untilMsOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

function isSignedBy(certificate: X509Certificate, ca: X509Certificate): boolean {
  return certificate.issuer === ca.subject && certificate.verify(ca.publicKey);
}
