/**
 * The certificate of an observer with --address or --join. It has no key to sign one with, so it asks a voter (observer-admission.ts):
 * at first with an invitation, and when half of the time has passed with the certificate that it has.
 */
import { createPublicKey, X509Certificate } from "node:crypto";
import type { JoinClientWorld } from "@quorate/lifecycle/join/join-client";
import { codeIn, decodeJoinToken, peerOf } from "@quorate/lifecycle/join/join-token";
import { Backoff, throwIfBroken } from "@quorate/platform";
import type { BuiltInCaConfig } from "../config/address-flag.ts";
import { BuiltInCa, isObserverCertificate } from "../pki/built-in-ca.ts";
import { joinClientOf } from "./join-http-client.ts";
import { signatureOf } from "./observer-certificate-request.ts";

/**
 * The backoff after a renewal whose certificate is due at once: it is by a voter of an earlier release, or a clock is months off. It doubles
 * with each such renewal.
 */
const BACKOFF = new Backoff({ minMs: 1000, maxMs: 10 * 60_000 });

export class ObserverCertificate {
  readonly #files: BuiltInCa;
  readonly #hosts: readonly string[];
  readonly #deps: JoinClientWorld;
  #isRenewing = false;
  #backoffUntilMs = 0;
  #failureCount = 0;
  #problem = "";

  constructor({ directory, host, givenNames }: BuiltInCaConfig, deps: JoinClientWorld) {
    this.#files = new BuiltInCa(directory);
    this.#hosts = [host, ...givenNames];
    this.#deps = deps;
  }

  /** Whose certificate the directory has. One that cannot be read, or is not by the directory's authority, counts as none. */
  get holder(): "observer" | "member" | null {
    if (this.#files.hasKey) return "member";
    try {
      const own = this.#files.ownCertificate;
      if (own === null) return null;
      if (!isObserverCertificate(own)) return "member";
      // A crash may have come between writing a new authority and the certificate by that one.
      const isSigned = own.verify(new X509Certificate(this.#files.certificatePem).publicKey);
      return isSigned && own.checkPrivateKey(this.#files.memberKey()) ? "observer" : null;
    } catch (error) {
      throwIfBroken(error);
      return null;
    }
  }

  /** Whether the invitation is by the authority that this observer has its certificate from. */
  isBy(token: string): boolean {
    return this.holder === "observer" && decodeJoinToken(token).authority.equals(this.#files.fingerprint);
  }

  /** Resolves with the call that puts the new certificate into the directory, which must exist. Rejects with BootstrapError. */
  async obtain(token: string): Promise<() => void> {
    const publicKey = createPublicKey(this.#files.memberKey()).export({ type: "spki", format: "pem" }) as string;
    const caller = joinClientOf(decodeJoinToken(token), this.#deps);
    const proof = { code: codeIn(token), publicKey };
    const { certificate, authority: ca } = await caller.ask({ wants: "observer", hosts: this.#hosts, proof });
    return () => this.#files.accept(certificate, ca, null);
  }

  /** Asks the members at `peerUrls` once, if a new certificate is due. A failure is a warning. */
  async renewIfDue(peerUrls: readonly string[]): Promise<void> {
    const { clock, log } = this.#deps;
    if (this.#isRenewing || clock.monotonicMs() < this.#backoffUntilMs) return;
    this.#isRenewing = true;
    try {
      const reason = this.#files.renewalReason(this.#hosts, clock);
      if (reason === null) {
        this.#failureCount = 0;
        return;
      }
      await this.#renew(peerUrls);
      log.info("a voter has renewed this observer's certificate", { directory: this.#files.directory, reason });
      this.#backoffUntilMs = clock.monotonicMs() + BACKOFF.delayMs(++this.#failureCount);
      this.#problem = "";
    } catch (error) {
      throwIfBroken(error);
      const { message } = error as Error;
      if (message !== this.#problem) log.warn("cannot renew this observer's certificate; retrying", { error });
      this.#problem = message;
    } finally {
      this.#isRenewing = false;
    }
  }

  async #renew(peerUrls: readonly string[]): Promise<void> {
    const files = this.#files;
    const hosts = this.#hosts;
    const caller = joinClientOf({ authority: files.fingerprint, peers: peerUrls.map(peerOf) }, this.#deps);
    const proof = { certificate: files.ownCertificate!.toString(), signature: signatureOf(hosts, files.memberKey()) };
    const { certificate, authority: ca } = await caller.ask({ wants: "observer", hosts, proof }, 0);
    files.accept(certificate, ca, null);
  }
}
