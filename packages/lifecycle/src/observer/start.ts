/**
 * Decides at startup how an observer obtains its certificate, and whether it may use its data directory.
 *
 * Invariant: a voter's data directory never becomes an observer's directory, because an observer's files are disposable
 * and a voter's files are not.
 */
import { assert } from "@quorate/platform";

export interface ObserverCertificateFacts {
  /** The role named by the valid certificate in the data directory; null if the directory has no valid certificate. */
  readonly holder: "observer" | "member" | null;
  readonly hasWal: boolean;
  /** True if the data directory has the file that marks it as belonging to an observer. */
  readonly isMarked: boolean;
  /**
   * Whether --join has a join token, and from which CA: "own" is the CA that issued the observer's certificate, and
   * "other" is any other CA.
   */
  readonly token: "none" | "own" | "other";
  /** --join-secret is given. */
  readonly hasSecret: boolean;
}

export type ObserverCertificateStep =
  /** Reject the start: the directory belongs to a voter, or the observer has no credentials. */
  | "rejectVoterData"
  | "rejectWithoutToken"
  /**
   * Obtain a certificate with the join token of --join. "resyncByToken" also moves the observer's old data aside before
   * the new certificate is stored, so that the observer starts empty.
   */
  | "redeemToken"
  | "resyncByToken"
  /** Use the join secret to request a join token from the voters, and retry until a voter issues a token. */
  | "askBySecret"
  | "renewIfDue";

export function planObserverCertificate(facts: ObserverCertificateFacts): ObserverCertificateStep {
  const { holder, hasWal, isMarked, token, hasSecret } = facts;
  if (holder === "member" || (holder === null && hasWal && !isMarked)) return "rejectVoterData";
  if (token === "other") {
    assert(!hasWal || holder === "observer" || isMarked, "only an observer's data is given up for a join token");
    return hasWal ? "resyncByToken" : "redeemToken";
  }
  // An observer without data always requests a new certificate, because the cluster may have a new CA.
  if (token === "none" && hasSecret && (holder === null || !hasWal)) return "askBySecret";
  return holder === null ? "rejectWithoutToken" : "renewIfDue";
}

export interface OpenedObserverFacts {
  /** The WAL was created for an observer. */
  readonly isObserver: boolean;
  /**
   * True if the member list has this member as a learner, false if it has this member as a voter, and undefined if this
   * member is not listed.
   */
  readonly isLearner: boolean | undefined;
  /**
   * True if the data directory has the file that marks it as belonging to an observer, or this process has just joined
   * as an observer.
   */
  readonly isMarked: boolean;
}

/**
 * Returns true if an opened data directory belongs to an observer.
 *
 * A WAL that was created for an observer outside the member list settles the question. But an observer may also run in
 * the member list, as a learner, and may have been promoted to voter since its directory was marked as an observer's.
 * So if the member list has this server, it is an observer only if it is listed as a learner. The marker file decides
 * only if the server is not listed.
 */
export function isObserverDirectory({ isObserver, isLearner, isMarked }: OpenedObserverFacts): boolean {
  return isObserver || (isLearner ?? isMarked);
}
