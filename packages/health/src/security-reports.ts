/** The part of a member's health report that lists its insecure settings. */

/** A setting that exposes a member or its data. */
export interface InsecureSetting {
  /** A stable name such as "peer-plaintext", for scripts. Later releases may add names. */
  readonly id: string;
  /** Full sentences that say what is set and what is at risk. */
  readonly risk: string;
  /** Full sentences that say what to change. */
  readonly remedy: string;
}

export interface SecurityReport {
  /** Only the root user receives the list, because it tells an attacker where to begin. */
  readonly forRoot?: { readonly insecureSettings: readonly InsecureSetting[] };
}
