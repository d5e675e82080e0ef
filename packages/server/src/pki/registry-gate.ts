/**
 * Enforces the certificate registry on TLS connections. certificate-verification.ts asks it about every verified
 * certificate of the built-in CA, on every port and in both directions. It keeps the admitted connections, and closes
 * those that a later registry rejects.
 *
 * Guarantees, which registry-gate.test.ts checks: a connection is checked and tracked in one step, so no change of the
 * registry can fall in between.
 */

import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { Certificate } from "@quorate/certificates";
import { keyFingerprintOf, OWN_CA_NAME } from "@quorate/host/pki/ca-certificates";
import { presentedOf } from "@quorate/host/pki/certificate-facts";
import { type CertificateGate, REJECTED_LATER } from "@quorate/host/tls/certificate-gate";
import {
  type Admission,
  type GateRejection,
  type GateWait,
  mustWait,
  rejectionOf,
} from "@quorate/lifecycle/pki/admission";
import type { Presented } from "@quorate/lifecycle/pki/verdict";
import type { Log, Timer, Timers } from "@quorate/platform";

export interface RegistryGateDeps extends Pick<Admission, "verdict" | "unsynced"> {
  readonly formerCas: CertificateGate["formerCas"];
  /** True if the certificate is for this member's own key. Default: none is. */
  isOwn?(leaf: X509Certificate): boolean;
  /** Called for each admitted incoming connection. */
  admitted(presented: Presented, remoteAddress: string): void;
  /** Called with the fingerprints of a verified chain's CAs if it has a cross-certificate, the leaf's issuer first. */
  crossSigned?(chain: readonly string[]): void;
  readonly timers: Timers;
  readonly log: Log;
}

/** How long a connection waits for the registry to be synced. */
export const WAIT_MS = 10_000;

export class RegistryGate implements CertificateGate {
  /** The number of connections that were rejected or closed because of their certificate's verdict. */
  rejectedCount = 0;
  /** The first bytes that each waiting observer has sent. They stay unread in its socket. */
  readonly waitingHeads: Map<Socket, string> = new Map();
  readonly #deps: RegistryGateDeps;
  readonly #open = new Map<Socket, Presented>();
  /** The decisions that wait for the registry to be synced, with their timeouts. */
  readonly #waiting = new Map<() => void, Timer>();
  /** The fingerprints of the trusted CAs, each of which is parsed once for many connections. */
  readonly #fingerprints = new WeakMap<Certificate, string>();

  constructor(deps: RegistryGateDeps) {
    this.#deps = deps;
  }

  formerCas(trustedCaFile: string): readonly string[] {
    return this.#deps.formerCas(trustedCaFile);
  }

  issuerIn(chain: readonly Certificate[]): string | null {
    // With --cert-file or --trusted-ca-file, the client port trusts CAs that the registry knows nothing about.
    const issuer = chain.at(-1)!;
    if (!OWN_CA_NAME.test(issuer.x509.subject)) return null;
    if (chain.length > 2) this.#deps.crossSigned?.(chain.slice(1).map(({ x509 }) => keyFingerprintOf(x509)));
    if (!this.#fingerprints.has(issuer)) this.#fingerprints.set(issuer, keyFingerprintOf(issuer.x509));
    return this.#fingerprints.get(issuer)!;
  }

  checkDialed(secure: TLSSocket, leaf: X509Certificate, issuer: string): string | null {
    return this.#admit(secure, presentedOf(leaf, issuer), "none")?.error ?? null;
  }

  checkAccepted(
    secure: TLSSocket,
    leaf: X509Certificate,
    issuer: string,
    portsWait: GateWait,
    done: (rejection: GateRejection | null) => void,
  ): void {
    // A caller with this member's key can read its data directory. That user's commands must work without a quorum.
    const isExempt = this.#deps.unsynced() !== null && this.#deps.isOwn?.(leaf) === true;
    const wait = isExempt ? "none" : portsWait;
    const presented = presentedOf(leaf, issuer);
    const peek = (): void => {
      const head: Buffer | null = secure.read(secure.readableLength);
      if (head === null) return;
      secure.unshift(head);
      this.waitingHeads.set(secure, head.toString("latin1"));
    };
    const forget = (): void => {
      this.#waiting.get(decide)?.cancel();
      this.#waiting.delete(decide);
      this.waitingHeads.delete(secure.off("readable", peek));
    };
    const decide = (): void => {
      forget();
      const rejection = this.#admit(secure, presented, wait);
      if (rejection === null) this.#deps.admitted(presented, secure.remoteAddress ?? "");
      done(rejection);
    };
    if (!mustWait(wait, presented) || this.#deps.unsynced()?.isLasting !== false) return decide();
    this.#waiting.set(decide, this.#deps.timers.after(WAIT_MS, decide));
    if (presented.kind === "observer" && this.#deps.verdict(presented) === null) secure.once("readable", peek);
    secure.once("close", forget);
  }

  /** The certificates of all open connections. */
  get connections(): ReadonlyMap<Socket, Presented> {
    return this.#open;
  }

  /** Closes the open connections that the registry rejects, and decides on the waiting ones if it is synced. */
  recheck(): void {
    const closed = new Map<string, number>();
    for (const [socket, presented] of this.#open) {
      const reason = this.#deps.verdict(presented);
      if (reason === null) continue;
      closed.set(reason, (closed.get(reason) ?? 0) + 1);
      this.rejectedCount++;
      this.#open.delete(socket);
      socket.emit(REJECTED_LATER, reason);
      socket.destroy();
    }
    for (const [reason, count] of closed) this.#deps.log.info("closed connections", { reason, count });
    if (this.#deps.unsynced() === null) for (const decide of this.#waiting.keys()) decide();
  }

  #admit(secure: TLSSocket, presented: Presented, wait: GateWait): GateRejection | null {
    const rejection = rejectionOf(this.#deps, presented, wait);
    if (rejection !== null && rejection.isTransient !== true) this.rejectedCount++;
    if (rejection === null && !secure.destroyed) {
      this.#open.set(secure, presented);
      secure.once("close", () => this.#open.delete(secure));
    }
    return rejection;
  }
}
