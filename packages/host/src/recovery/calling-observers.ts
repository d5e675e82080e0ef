/**
 * Finds the observers of a cluster whose members are all stopped. No member list names them, but an observer without a
 * leader asks every member's peer URL once a second whether the cluster was replaced, and says where it serves.
 *
 * Guarantees, which calling-observers.test.ts checks: on a TLS port, a caller counts only with a certificate that the
 * member would have admitted.
 */
import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { createSecureContext, TLSSocket } from "node:tls";
import { CaPool, pemText, verifyPeer } from "@quorate/certificates";
import { contextCas, verifyPresented } from "@quorate/certificates/machine";
import type { CallingObserver } from "@quorate/health";
import { callingObserverIn } from "@quorate/lifecycle/observer/resync";
import { verdictOf } from "@quorate/lifecycle/pki/verdict";
import type { ServiceUrl } from "@quorate/membership";
import { plainAddress, type Timers } from "@quorate/platform";
import { callerAt } from "../peers/lost-disk-detection.ts";
import type { BuiltInCa } from "../pki/built-in-ca.ts";
import { keyFingerprintOf } from "../pki/ca-certificates.ts";
import { presentedOf } from "../pki/certificate-facts.ts";
import type { PeerTlsFiles } from "./peer-port-client.ts";

export interface Callers {
  /** The address of a member that dials this machine, or null. */
  readonly member: string | null;
  readonly observers: readonly CallingObserver[];
  /** The fingerprints of the CAs in each admitted caller's chain, its issuer first. Default: none. */
  readonly chains?: readonly (readonly string[])[];
}

/** Listens like {@link callerAt}. Without `tls`, no observer is found on a TLS port. */
export async function callersAt(
  url: ServiceUrl,
  { clusterId, tls, ca }: { clusterId: bigint | undefined; tls: PeerTlsFiles | null; ca: BuiltInCa },
  timers: Timers,
): Promise<Callers> {
  const observers: CallingObserver[] = [];
  const hear = (socket: Socket): void => {
    socket
      .on("error", () => {})
      .resume()
      .once("data", (head: Buffer) => {
        const observer = callingObserverIn(
          head.toString("latin1"),
          plainAddress(socket.remoteAddress ?? ""),
          clusterId,
        );
        if (observer !== null) observers.push(observer);
        socket.destroy();
      });
  };
  if (url.scheme !== "https") return { member: await callerAt(url, timers, hear), observers };
  if (tls === null) return { member: await callerAt(url, timers), observers };
  const [trusted, cert, key] = [tls.caFile, tls.certFile, tls.keyFile].map((each) => readFileSync(each));
  const secureContext = createSecureContext({ ca: contextCas(pemText(trusted!)), cert, key });
  const authorities = CaPool.readable(pemText(trusted!).split(/(?=-----BEGIN)/));
  const chains: string[][] = [];
  // A tls.Server would consume the caller's chain, whose issuer may be a CA that this machine has never heard of.
  const accept = (socket: Socket): void => {
    const secure = new TLSSocket(socket, { isServer: true, secureContext, requestCert: true });
    secure.on("error", () => {});
    secure.once("secure", () => {
      const options = { authorities, purpose: "client", wallMs: Date.now() } as const;
      const verdict = verifyPresented(
        secure,
        (presented) => verifyPeer(presented, options, null),
        (each) => "refusal" in each,
      );
      if ("refusal" in verdict) return void secure.destroy();
      const chain = verdict.chain.slice(1).map(({ x509 }) => keyFingerprintOf(x509));
      const presented = presentedOf(verdict.chain[0]!.x509, chain.at(-1) ?? "");
      if (ca.exists && verdictOf(ca.lineage().registry, presented) !== null) return void secure.destroy();
      chains.push(chain);
      hear(secure);
    });
  };
  return { member: await callerAt(url, timers, accept), observers, chains };
}
