/** The parts of a member's health report that list its insecure settings, and describe the built-in CA. */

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

/** The state of the built-in CA's key, as one member knows it. */
export interface CaReport {
  /** The number of the latest rotation of the CA; 0 if there has been none. */
  readonly rotationCount: number;
  /** How far that rotation has come. From "retired" on it is complete, and from "dropped" on old clients are rejected. */
  readonly phase: "none" | "trust" | "reissue" | "retired" | "dropped";
  /** The names of the members that do not have a certificate of the new CA yet. */
  readonly waitingMembers: readonly string[];
  /** The names of the removed voters that have not confirmed the deletion of the current CA key. */
  readonly removedKeyHolders: readonly string[];
  /** Present if the cluster accepts the clients of a CA that was replaced by a rotation which it has missed. */
  readonly missesRotation?: true;
  /**
   * Whether this member holds each CA key that a voter needs, by the CA's fingerprint: the issuing CA's, and during a
   * rotation also the next CA's. A member that knows of its removal reports that it holds none.
   */
  readonly heldKeys?: Readonly<Record<string, boolean>>;
}

/** Why a member or observer refuses every client certificate of the built-in CA. */
export type RegistryProblem =
  /** Its stored certificate registry is corrupt or missing. `path` names that file. */
  | { readonly state: "lost"; readonly path: string }
  /** It has not fetched the revocations from most voters, for longer than a connection waits for that. */
  | { readonly state: "unsynced" };
