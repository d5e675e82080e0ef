/**
 * Implements the supervisor's action "rejoin". A member whose data is unusable never keeps its ID, because it may have
 * lost a vote or an acknowledged entry. It quarantines its files, and joins as a new member at the same address.
 *
 *   cause                  with the cluster's own CA                               with etcd's flags
 *   corrupt files          issues itself a join token, if the others have a leader  ┐ once the cluster awaits a new member
 *   superseded, removed    redeems the new join token of --join                     ┘ at its address: `cluster replace`
 *
 * With --join-secret it waits in each case until a voter issues it a join token.
 *
 * Invariant: the files stay where they are until the member is admitted. readmission.test.ts checks that for every combination of answers.
 */
import type { Member } from "@quorate/membership";
import type { RejoinCause } from "../supervisor/actions.ts";

export interface ReadmissionHost {
  /** How the member was configured: by etcd's flags, with the cluster's own CA, or with that and --join-secret. */
  readonly mode: "flags" | "ca" | "secret";
  /**
   * In the mode "flags": resolves with true if some member's list has an entry for which {@link isAwaitedReplacement}
   * is true.
   */
  isAwaited(): Promise<boolean>;
  /**
   * Resolves with the decision of `whenToRejoin`, or "never" without the CA key. On "now" it has stored a join token.
   */
  issueToken(): Promise<"now" | "later" | "never">;
  /**
   * Returns true if --join has a token other than the one with which this member joined, which may still be in a unit
   * file.
   */
  hasUnusedToken(): boolean;
  /**
   * Obtains a certificate with the token of --join, or with the join secret. Resolves with false if there is no token,
   * or it is rejected.
   */
  redeemToken(): Promise<boolean>;
  /** Closes the member's files and ports, if they are open. May be called twice. */
  close(): Promise<void>;
  quarantine(): Promise<void>;
}

/** "leaderless": the member can rejoin once the others have a leader. "declined": it needs an operator. Rejects as the host does. */
export async function readmit(
  cause: RejoinCause,
  host: ReadmissionHost,
): Promise<"admitted" | "leaderless" | "declined"> {
  const { mode } = host;
  // Close the member first: waiting for a join token needs the peer port, and lasts until a token arrives.
  if (mode === "secret") await host.close();
  const when = mode !== "flags" && cause === "damaged" ? await host.issueToken() : "never";
  if (when === "later" && mode === "ca" && !host.hasUnusedToken()) return "leaderless";
  const isAdmitted = mode === "flags" ? await host.isAwaited() : when === "now" || (await host.redeemToken());
  if (!isAdmitted) return when === "later" ? "leaderless" : "declined";
  await host.close();
  await host.quarantine();
  return "admitted";
}

/** Whether `listed` was added for this machine and has never started. `formerId`: the id of the member whose files are here, if known. */
export function isAwaitedReplacement(
  listed: Member,
  ownUrls: readonly string[],
  formerId: bigint | undefined,
): boolean {
  return (
    listed.id !== formerId && listed.clientUrls.length === 0 && listed.peerUrls.some((url) => ownUrls.includes(url))
  );
}
