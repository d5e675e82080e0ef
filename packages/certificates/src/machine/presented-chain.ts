/**
 * Reads the certificates that the other side of a TLS connection presented. Nothing else may call Node's methods for
 * that, because each of them has a defect:
 *
 * - `getPeerX509Certificate` returns all certificates. But Node before 26.15 may remove those after the leaf
 *   from the connection, and never free them (nodejs/node#65579).
 * - `getPeerCertificate(true)` frees them. But it follows one issuer from each certificate, so it can miss part of a
 *   chain that is out of order or cross-signed. It continues with the CAs of the TLS context, and hangs if those have
 *   signed each other.
 *
 * So the linked certificates are verified first, and the complete list is read only if they are refused.
 */
import type { X509Certificate } from "node:crypto";
import type { Duplex } from "node:stream";
import type { DetailedPeerCertificate, TLSSocket } from "node:tls";
import { nullOnError } from "../certificate.ts";
import { certificateBlocks, certificateOf } from "../pem.ts";

/** The number of complete lists that are remembered. Beyond it, the one that was read longest ago is forgotten. */
const LISTS_MAX = 1024;
/** A remembered list that is refused is read again after a backoff, which doubles within these bounds. */
const [REREAD_MS_MIN, REREAD_MS_MAX] = [1000, 600_000];
/** The memory of a typical parsed certificate. */
const CERTIFICATE_BYTES = 5000;

/** The complete lists that Node has leaked, as DER, by the fingerprints of their linked certificates. */
class LeakedLists extends Map<string, { certificates: readonly Buffer[]; readMs: number; rereadMs: number }> {
  leakedBytes = 0;

  add(key: string, all: readonly X509Certificate[]): void {
    this.leakedBytes += CERTIFICATE_BYTES * (all.length - 1);
    const rereadMs = Math.min(2 * (this.get(key)?.rereadMs ?? REREAD_MS_MIN / 2), REREAD_MS_MAX);
    this.delete(key);
    this.set(key, { certificates: all.map((each) => each.raw), readMs: performance.now(), rereadMs });
    if (this.size > LISTS_MAX) this.delete(this.keys().next().value!);
  }
}

/** All ports and clients share it, because the leak belongs to the process. */
const lists = new LeakedLists();

/** Returns an estimate of the memory that Node has leaked on this thread by reading certificates. */
export function leakedCertificateBytes(): number {
  return lists.leakedBytes;
}

/**
 * Calls `verify` with the presented certificates, leaf first, and returns its last result. If `isRefused` holds for a
 * result, `verify` may be called again with more certificates. The list is empty if none was presented, and it may end
 * with CAs of the TLS context. Call this once per connection, when the handshake has completed.
 */
export function verifyPresented<Result>(
  secure: TLSSocket,
  verify: (presented: readonly X509Certificate[]) => Result,
  isRefused: (result: Result) => boolean,
): Result {
  const linked = linkedCertificates(secure);
  const first = verify(linked);
  if (linked.length === 0 || !isRefused(first)) return first;
  const key = linked.map((each) => each.fingerprint256).join();
  const known = lists.get(key);
  if (known !== undefined) {
    const result = verify(known.certificates.map(certificateOf));
    if (!isRefused(result) || performance.now() - known.readMs < known.rereadMs) return result;
  }
  // Bun's method can mistake the leaf for a certificate that it quotes; see `certificateOf`.
  const all = linked.slice(0, 1);
  for (let each = secure.getPeerX509Certificate(); each !== undefined; each = each.issuerCertificate) {
    if (!all.some((before) => before.raw.equals(each!.raw))) all.push(each);
  }
  // A Node that leaks has removed them, so a second call shows it.
  if (all.length > 1 && secure.getPeerX509Certificate()?.issuerCertificate === undefined) lists.add(key, all);
  return verify(all);
}

/** Returns the other side's certificate, its issuer, and so on. They are not verified. */
export function linkedCertificates(secure: TLSSocket): X509Certificate[] {
  const linked: X509Certificate[] = [];
  let each: DetailedPeerCertificate | undefined = secure.getPeerCertificate(true);
  // A root is its own issuer.
  for (; each?.raw !== undefined && !linked.some(({ raw }) => raw.equals(each!.raw)); each = each.issuerCertificate) {
    linked.push(certificateOf(each.raw));
  }
  return linked;
}

/** Returns the other side's own certificate. Returns null if it presented none, or the socket is plaintext or closed. */
export function peerCertificateOf(socket: Duplex): X509Certificate | null {
  const own = (socket as Partial<TLSSocket>).getPeerCertificate?.();
  return own?.raw === undefined ? null : certificateOf(own.raw);
}

/**
 * Returns the option `ca` of a TLS context for these trusted CAs. It lacks the certificates by which CAs have signed
 * each other, which Node would follow forever. What is trusted does not depend on this option.
 */
export function contextCas(pem: string): string {
  const blocks = certificateBlocks(pem);
  if (blocks.length < 2) return pem;
  const parsed = blocks.map((each) => nullOnError(() => certificateOf(each)));
  const all = parsed.filter((each) => each !== null);
  const roots = all.filter((each) => each.checkIssued(each));
  const issued = all.filter((each) => !roots.includes(each));
  // A member may need the others to complete its own chain, so first drop those for which a root stands in.
  const spare = cyclicIn(issued).filter((each) => roots.some(({ publicKey }) => publicKey.equals(each.publicKey)));
  const dropped = [...spare, ...cyclicIn(issued.filter((each) => !spare.includes(each)))];
  return dropped.length === 0 ? pem : blocks.filter((_, i) => !dropped.includes(parsed[i]!)).join("\n");
}

function cyclicIn(cas: readonly X509Certificate[]): readonly X509Certificate[] {
  let cyclic = cas;
  const signs = (ca: X509Certificate, other: X509Certificate): boolean =>
    ca !== other && ca.subject?.toLowerCase() === other.issuer?.toLowerCase();
  // Each round drops the ends of the paths, so only cycles remain.
  for (let count = -1; count !== cyclic.length;) {
    count = cyclic.length;
    cyclic = cyclic.filter((each, _, all) => all.some((ca) => signs(ca, each)) && all.some((to) => signs(each, to)));
  }
  return cyclic;
}
