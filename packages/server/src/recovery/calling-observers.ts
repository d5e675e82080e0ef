/**
 * Finds the observers of a cluster whose members are all stopped. No member list names them, but an observer without a
 * leader asks every member's peer URL once a second whether the cluster was replaced, and says where it serves.
 *
 * Invariant: on a TLS port, a caller counts only with a certificate that the member would have admitted.
 */
import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { createServer, type TLSSocket } from "node:tls";
import type { CallingObserver } from "@quorate/health";
import { callingObserverIn } from "@quorate/lifecycle/observer/resync";
import { verdictOf } from "@quorate/lifecycle/pki/verdict";
import type { ServiceUrl } from "@quorate/membership";
import { plainAddress, type Timers } from "@quorate/platform";
import { callerAt } from "../bootstrap/lost-disk-detection.ts";
import type { BuiltInCa } from "../pki/built-in-ca.ts";
import { keyFingerprintOf } from "../pki/ca-certificates.ts";
import { presentedOf } from "../pki/certificate-facts.ts";
import type { PeerTlsFiles } from "./peer-port-client.ts";

export interface Callers {
  /** The address of a member that dials this machine, or null. */
  readonly member: string | null;
  readonly observers: readonly CallingObserver[];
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
  const server = createServer({ ca: trusted, cert, key, requestCert: true }, (secure) =>
    isRevoked(secure, ca) ? secure.destroy() : hear(secure),
  );
  return { member: await callerAt(url, timers, (socket) => server.emit("connection", socket)), observers };
}

function isRevoked(socket: TLSSocket, ca: BuiltInCa): boolean {
  if (!ca.exists) return false;
  const leaf = socket.getPeerX509Certificate()!;
  const issuer = ca.certificates.find(({ publicKey }) => leaf.verify(publicKey));
  return issuer === undefined || verdictOf(ca.lineage().registry, presentedOf(leaf, keyFingerprintOf(issuer))) !== null;
}
