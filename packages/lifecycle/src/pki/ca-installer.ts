/**
 * Keeps a member's or observer's CA files in step with the state of CA rotation. It is the part of a rotation that
 * needs no other machine; rotation-controller.ts does the rest.
 */

import { type Log, type Warning, warningOnce } from "@quorate/platform";
import { type CaTrust, trustOf } from "./ca-trust.ts";
import { canonicalJson } from "./canonical-json.ts";
import { type Ca, type Rotation, successionOf } from "./rotation.ts";

/** A machine's CA files. Each write is atomic and durable. Any member may throw a system error. */
export interface CaStore {
  /** The CA that issues certificates here. */
  readonly issuingCa: Ca;
  /** Returns its fingerprint. */
  issuer(): string;
  /** Returns the fingerprint of the CA that signed this machine's certificate; null if none that it knows has. */
  ownSigner(): string | null;
  /** Returns the private key of the CA `ca`; null if this machine lacks it. */
  keyOf(ca: string): string | null;
  /** Stores the key of a new CA. Throws if `key` is not the key of the CA `ca`. */
  saveKey(ca: string, key: string): void;
  /** Makes the files match `trust`, and deletes every CA key but the issuer's and the next CA's. */
  install(trust: CaTrust): void;
}

export class CaInstaller {
  readonly #store: CaStore;
  readonly #onInstalled: () => void;
  readonly #warn: Warning;
  /** The CA that issued here when the process started, by which this cluster's rotations are found. */
  readonly ownCa: string;
  /** The JSON of the trust that the files are known to match. */
  #installed = "";

  /**
   * `installed` is called after the files were written, to reissue or request this machine's certificate if an earlier
   * CA signed it, and to make the ports use the new files. Throws if the store cannot be read.
   */
  constructor(store: CaStore, installed: () => void, log: Log) {
    this.#onInstalled = installed;
    this.#store = store;
    this.#warn = warningOnce(log, "cannot update the CA files for a rotation; retrying");
    this.ownCa = store.issuer();
  }

  /**
   * Makes the files match `state`, unless they did at the last call and `isForced` is false. Returns false if that has
   * failed, which is logged once.
   */
  install(state: Rotation | null, isForced = false): boolean {
    const succession = successionOf(state, this.ownCa);
    if (succession === null) return true;
    // The files may be ahead of the state after a crash, or while a lost registry is fetched again. Going back would
    // delete the new key.
    const { latest } = succession;
    const trust = trustOf(state, latest.fingerprint === this.ownCa ? { ...succession, issuer: latest } : succession);
    const { issuer, trusted, former, chain } = trust;
    const json = canonicalJson([chain, [[issuer], trusted, former].map((cas) => cas.map((ca) => ca.fingerprint))]);
    if (json === this.#installed && !isForced) return true;
    this.#installed = "";
    try {
      this.#store.install(trust);
      this.#onInstalled();
      this.#installed = json;
      this.#warn(null);
      return true;
    } catch (error) {
      this.#warn(error);
      return false;
    }
  }
}
