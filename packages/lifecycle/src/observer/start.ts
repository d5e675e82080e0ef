/**
 * Decides what an observer does about its certificate and its data directory at a start.
 *
 * Invariant: a voter's directory never becomes an observer's. An observer's files are disposable, and a voter's are not.
 */
import { assert } from "@quorate/platform";

export interface ObserverCertificateFacts {
  /** The role in the directory's valid certificate; null if it has none. */
  readonly holder: "observer" | "member" | null;
  readonly hasWal: boolean;
  /** The directory is marked as an observer's. */
  readonly isMarked: boolean;
  /** The join token of --join. "own": it is from the CA that has issued the observer's certificate. */
  readonly token: "none" | "own" | "other";
  /** --join-secret is given. */
  readonly hasSecret: boolean;
}

export type ObserverCertificateStep =
  /** Reject the start: the directory belongs to a voter, or the observer has no credentials. */
  | "rejectVoterData"
  | "rejectWithoutToken"
  /** Get a certificate with the token of --join. With "resyncByToken", quarantine the data before that certificate is stored. */
  | "redeemToken"
  | "resyncByToken"
  /** Ask the voters for a join token until one issues it. */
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
  /** True if the member list has this member as a learner; undefined if it is not listed. */
  readonly isLearner: boolean | undefined;
  /** The directory is marked as an observer's, or this process has just joined as one. */
  readonly isMarked: boolean;
}

/** Whether an opened directory is an observer's. The member list overrules the marker, because a learner may have been promoted. */
export function isObserverDirectory({ isObserver, isLearner, isMarked }: OpenedObserverFacts): boolean {
  return isObserver || (isLearner ?? isMarked);
}
