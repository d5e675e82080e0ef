/**
 * Manages the certificate of an observer that runs with --address or --join. An observer has no CA key, so it requests
 * certificates from a voter (observer-admission.ts). It authenticates with a join token the first time, and with its
 * current certificate for renewals, which are due after half of the lifetime.
 */
import { createPublicKey, X509Certificate } from "node:crypto";
import type { BuiltInCaConfig } from "@quorate/host/config/address-flag";
import { BuiltInCa, isObserverCertificate } from "@quorate/host/pki/built-in-ca";
import { couldNotLook } from "@quorate/host/system/file-lookup";
import type { JoinClientDeps } from "@quorate/lifecycle/join/join-client";
import { codeIn, decodeJoinToken, fingerprintOf, peerOf } from "@quorate/lifecycle/join/join-token";
import { Backoff, throwIfBroken, type Warning, warningOnce } from "@quorate/platform";
import { joinClientOf } from "./join-http-client.ts";
import { signatureOf } from "./observer-certificate-request.ts";

/**
 * The minimum delay before the next renewal, which prevents a tight renewal loop. A newly issued certificate can
 * already be due for renewal, if a clock is off by months.
 * The delay doubles with each such renewal.
 */
const BACKOFF = new Backoff({ minMs: 1000, maxMs: 10 * 60_000 });

export class ObserverCertificate {
  readonly #files: BuiltInCa;
  readonly #hosts: readonly string[];
  readonly #deps: JoinClientDeps;
  #isRenewing = false;
  #backoffUntilMs = 0;
  #failureCount = 0;
  readonly #warn: Warning;

  constructor({ directory, host, givenNames }: BuiltInCaConfig, deps: JoinClientDeps) {
    this.#files = new BuiltInCa(directory);
    this.#hosts = [host, ...givenNames];
    this.#deps = deps;
    this.#warn = warningOnce(deps.log, "cannot renew this observer's certificate; retrying");
  }

  /**
   * Whether the stored certificate was issued to a member or to an observer. Null if it is missing, corrupt, or not
   * signed by a stored CA. Throws if a file cannot be read, because null can make an observer give up its data.
   */
  get holder(): "observer" | "member" | null {
    if (this.#files.hasKey) return "member";
    try {
      const own = this.#files.ownCertificate;
      if (own === null) return null;
      if (!isObserverCertificate(own)) return "member";
      // A renewal or a join writes the CA certificate first, and then the observer's own certificate. After a crash in
      // between, the two may not match, so verify the signature.
      const isSigned = this.#files.ownSigner() !== null;
      return isSigned && this.#files.certifiesOwnKey(own) ? "observer" : null;
    } catch (error) {
      throwIfBroken(error);
      if (couldNotLook(error)) throw error;
      return null;
    }
  }

  /** True if the join token is from a current or former CA of this observer's cluster. */
  isBy(token: string): boolean {
    return this.holder === "observer" && this.#files.knows(decodeJoinToken(token).authority);
  }

  /**
   * Requests a certificate, and resolves with a function that stores it in the directory, which must exist. Rejects
   * with BootstrapError.
   */
  async obtain(token: string): Promise<() => void> {
    const publicKey = createPublicKey(this.#files.memberKey()).export({ type: "spki", format: "pem" }) as string;
    const caller = joinClientOf(decodeJoinToken(token), this.#deps);
    const proof = { code: codeIn(token), publicKey };
    const { certificate, authority: ca } = await caller.ask({ wants: "observer", hosts: this.#hosts, proof });
    return () => this.#files.accept(certificate, ca, null);
  }

  /**
   * If the certificate is due for renewal, makes one attempt to get a new one from the members at `peerUrls`. A failure
   * is only logged as a warning.
   */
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
      this.#warn(null);
    } catch (error) {
      this.#warn(error);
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
    const issuer = fingerprintOf(new X509Certificate(ca).publicKey);
    if (files.knows(issuer) && !issuer.equals(files.fingerprint))
      throw new Error("the voter is at another step of the CA's rotation");
    files.acceptRenewal(certificate, ca);
  }
}
