/**
 * Brings a member whose data is unusable back into its cluster, as a new member (the action "rejoin" in
 * supervisor/actions.ts). The member moves its files aside, and joins at the same address. It never keeps its ID,
 * because it may have lost a vote or an acknowledged entry.
 *
 * How it is admitted depends on its configuration:
 * - With etcd's flags, an operator must first add a new member at this address, with `cluster replace`.
 * - With the built-in CA, it needs a join token. If its files are corrupt, it issues itself a token, provided that the
 *   other members have a leader. If it was removed, or disaster recovery has replaced its cluster, it uses a new token
 *   that the operator has passed to --join.
 * - With --join-secret, whatever the cause, it waits until a voter issues it a join token.
 *
 * Guarantees, which readmission.test.ts checks for every combination of responses: the member's files are not moved
 * until the member is admitted.
 */
import type { Member } from "@quorate/membership";
import type { RejoinCause } from "../supervisor/actions.ts";

export interface ReadmissionHost {
  /**
   * How the member was configured: with etcd's flags, with the built-in CA, or with the built-in CA and --join-secret.
   */
  readonly mode: "flags" | "ca" | "secret";
  /**
   * Resolves with true if some peer's member list has a new, unstarted member at this machine's address
   * ({@link isAwaitedReplacement}). Used only for a member configured with etcd's flags.
   */
  isAwaited(): Promise<boolean>;
  /**
   * Tries to issue a join token for this machine, using its copy of the CA's private key. Resolves with "now" if the
   * token was stored, "later" if the other members need a leader first, and "never" if waiting cannot help or the
   * machine lacks the key. See `whenToRejoin`.
   */
  issueToken(): Promise<"now" | "later" | "never">;
  /**
   * Returns true if --join has a new join token. The token with which this member originally joined does not count,
   * because that token may have been left in a systemd unit file.
   */
  hasUnusedToken(): boolean;
  /**
   * Obtains a certificate with the token of --join, or with the join secret. Resolves with false if there is no token,
   * or it is rejected. With `needsNewKey`, the certificate is for a new key, which replaces the machine's keys.
   */
  redeemToken(needsNewKey: boolean): Promise<boolean>;
  /** Closes the member's files and ports, if they are open. May be called twice. */
  close(): Promise<void>;
  quarantine(): Promise<void>;
}

/**
 * Tries to rejoin the cluster as a new member. Resolves with "leaderless" if the member can rejoin once the other
 * members have a leader, and with "declined" if an operator is needed. Rejects if one of the host's operations rejects.
 */
export async function readmit(
  cause: RejoinCause,
  host: ReadmissionHost,
): Promise<"admitted" | "leaderless" | "declined"> {
  const { mode } = host;
  // Close the member first: waiting for a join token needs the peer port, and lasts until a token arrives.
  if (mode === "secret") await host.close();
  const when = mode !== "flags" && cause === "damaged" ? await host.issueToken() : "never";
  if (when === "later" && mode === "ca" && !host.hasUnusedToken()) return "leaderless";
  // A clone has its original's key. With it, neither could be revoked alone, nor be kept from the key of a new CA.
  const needsNewKey = cause === "cloned";
  const isAdmitted =
    mode === "flags" ? await host.isAwaited() : when === "now" || (await host.redeemToken(needsNewKey));
  if (!isAdmitted) return when === "later" ? "leaderless" : "declined";
  await host.close();
  await host.quarantine();
  return "admitted";
}

/**
 * Returns true if the member list entry `listed` was added for this machine and has never started. `formerId` is the ID
 * of the member whose files are on this machine, if known.
 */
export function isAwaitedReplacement(
  listed: Member,
  ownUrls: readonly string[],
  formerId: bigint | undefined,
): boolean {
  return (
    listed.id !== formerId && listed.clientUrls.length === 0 && listed.peerUrls.some((url) => ownUrls.includes(url))
  );
}
