/**
 * Decides how a member with --address or --join gets its certificate and its place in a cluster at a start.
 *
 *   it has a WAL ───────────────────▶ resume, unless the flags contradict the files
 *   a new join token ───────────────▶ redeem it
 *   --join-secret ──────────────────▶ discover the others (bootstrap/secret-discovery.ts)
 *   a stored join token ────────────▶ resume the join
 *   a member has run here before ───▶ reject: its data is lost
 *   otherwise ──────────────────────▶ bootstrap a cluster, unless the members of one dial this machine
 *
 * Invariant: a machine that has data, has run a member, or is given a join token never bootstraps a cluster.
 */
import type { WalIdentity } from "@quorate/member";
import type { Member } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { CaFiles } from "../pki/recovered-ca.ts";
import { codeIn, decodeJoinToken, peerOf } from "./join-token.ts";

export interface StartFacts {
  readonly hasWal: boolean;
  readonly ca: CaFiles & {
    /**
     * The stored join token that the machine has redeemed or issued for itself; null if there is none, or the member is
     * already a voter.
     */
    readonly invitation: string | null;
    /** A member has run in this data directory. */
    readonly hasRun: boolean;
  };
  /** The well-formed join token of --join; null without one. */
  readonly token: string | null;
  readonly hasSecret: boolean;
}

export type StartPlan =
  | { readonly kind: "resume" }
  /** Reject the start: the member was first started with etcd's flags. */
  | { readonly kind: "rejectOtherFlags" }
  /** Reject the start: the join token is from a different cluster than the member's. */
  | { readonly kind: "rejectForeignToken" }
  | { readonly kind: "rejectLostData" }
  /** `hasFallback`: if the token is rejected, the start resumes with the stored one. */
  | { readonly kind: "redeemToken"; readonly token: string; readonly hasFallback: boolean }
  /** `knowsCluster`: the machine's files show that a cluster exists. */
  | { readonly kind: "discover"; readonly knowsCluster: boolean }
  | { readonly kind: "bootstrapUnlessDialed" };

export function planStart(facts: StartFacts): StartPlan {
  const plan = choose(facts);
  const mayBootstrap = plan.kind === "bootstrapUnlessDialed" || (plan.kind === "discover" && !plan.knowsCluster);
  assert(
    !mayBootstrap || !(facts.hasWal || facts.ca.hasRun || facts.token !== null),
    "only a new machine without a token bootstraps",
  );
  return plan;
}

function choose({ hasWal, ca, token, hasSecret }: StartFacts): StartPlan {
  if (hasWal) {
    if (!ca.exists) return { kind: "rejectOtherFlags" };
    // The same command restarts a member, so a token from its own cluster is no mistake.
    const isForeign = token !== null && !decodeJoinToken(token).authority.equals(ca.fingerprint);
    return { kind: isForeign ? "rejectForeignToken" : "resume" };
  }
  const stored = ca.invitation;
  if (token !== null) {
    if (stored === codeIn(token)) return { kind: "resume" };
    // An earlier join attempt has left no data, so the new token wins. But a member with corrupt files may have issued
    // itself a token and been interrupted; --join then still has the used token of its first start, so keep the stored
    // one as a fallback.
    return { kind: "redeemToken", token, hasFallback: ca.hasKey && stored !== null };
  }
  // A CA certificate without its key shows that a cluster has admitted this machine.
  if (hasSecret) return { kind: "discover", knowsCluster: (ca.exists && !ca.hasKey) || ca.hasRun };
  if (stored !== null) return { kind: "resume" };
  return { kind: ca.hasRun ? "rejectLostData" : "bootstrapUnlessDialed" };
}

/**
 * How a member whose WAL is missing or has no entries enters its cluster. `stored`: the identity in that WAL. `token`: the stored join token.
 * "awaitLeader": the cluster knows the member already, as after a rescue that has taken it along.
 */
export function planEntry(
  stored: Pick<WalIdentity, "kind" | "memberId"> | null,
  token: string | null,
): "bootstrap" | "join" | "awaitLeader" {
  if (stored === null) return token === null ? "bootstrap" : "join";
  if (stored.kind === "new") return "bootstrap";
  return token !== null && decodeJoinToken(token).memberId === stored.memberId ? "join" : "awaitLeader";
}

/**
 * Returns the peers (`host:port`) that a learner asks for promotion, in order. `named` are the peers in its join token,
 * which a rescue or restore may since have excluded. Those cannot rejoin while this learner holds the only learner
 * slot, so the current voters come first.
 */
export function promotersOf(named: readonly string[], voters: readonly Pick<Member, "peerUrls">[]): string[] {
  const voting = voters.flatMap(({ peerUrls }) => peerUrls.map(peerOf));
  return [...new Set([...named.filter((peer) => voting.includes(peer)), ...voting, ...named])];
}
