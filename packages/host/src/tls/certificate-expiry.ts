/**
 * Reports the validity periods of the certificates that a member depends on, and who is responsible for renewing each.
 */
import type { X509Certificate } from "node:crypto";
import { dirname } from "node:path";
import { certificatesIn } from "@quorate/certificates";
import type { Certificate } from "@quorate/health";
import type { Credentials, LoadedFiles } from "./credentials.ts";

/** A process-wide cache, so that the certificates are not parsed again for each status report. */
const CACHE: WeakMap<LoadedFiles, { readonly certificates: readonly Certificate[]; readonly atMs: number }> =
  new WeakMap();
/**
 * How long the parsed certificates stay cached. The result depends on the current time, because a renewed CA has an old
 * and a new certificate, and the new one applies only once it is valid.
 */
const CACHE_MS = 60_000;

/**
 * Returns the validity of the certificates in the current TLS files, or an empty list without TLS. `caDirectory` is the
 * directory of the built-in CA, or null if the cluster does not use it.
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
  const cas = chains.flatMap((chain) => issuingCasOf([{ chain }], trusted, nowMs));
  // Report a single validity period for the member's and the built-in CA's certificates, because the member renews both
  // together.
  if (renewer !== "operator") return [{ shownTo, ...validityOf([...leaves, ...cas]), renewer }];
  const own = { shownTo, ...validityOf(leaves), renewer };
  return cas.length === 0 ? [own] : [own, { shownTo, ...validityOf(cas), renewer: "authority" }];
}

/** Returns the period in which all the certificates are valid. */
function validityOf(all: readonly X509Certificate[]): Pick<Required<Certificate>, "fromMs" | "untilMs"> {
  return { fromMs: Math.max(...all.map(fromMsOf)), untilMs: Math.min(...all.map(untilMsOf)) };
}

/**
 * Returns the CAs that have issued the presented certificates, directly or through intermediates. If a CA was renewed
 * and has several certificates, chooses the one that expires last, preferring those whose validity has begun by
 * `nowMs`.
 */
export function issuingCasOf(
  all: readonly { readonly chain: readonly X509Certificate[] }[],
  trusted: readonly X509Certificate[],
  nowMs: number = Number.POSITIVE_INFINITY,
): X509Certificate[] {
  const waits = (each: X509Certificate): number => Number(fromMsOf(each) > nowMs);
  const found = new Map<string, X509Certificate>();
  for (const { chain } of all) {
    const candidates = [...chain.slice(1), ...trusted].sort(
      (a, b) => waits(a) - waits(b) || untilMsOf(b) - untilMsOf(a),
    );
    for (let each = chain[0]; each !== undefined && !isSignedBy(each, each);) {
      const signed: X509Certificate = each;
      each = candidates.find((ca) => isSignedBy(signed, ca));
      if (each === undefined || found.has(each.fingerprint256)) break;
      found.set(each.fingerprint256, each);
    }
  }
  return [...found.values()];
}

export function fromMsOf({ validFrom }: X509Certificate): number {
  return Date.parse(validFrom);
}

export function untilMsOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

export function isSignedBy(certificate: X509Certificate, ca: X509Certificate): boolean {
  return certificate.issuer === ca.subject && certificate.verify(ca.publicKey);
}
