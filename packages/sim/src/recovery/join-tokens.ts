/**
 * Simulates machines that join the cluster with join tokens. Checks that a token works only once, and only until it
 * expires. The production JoinService handles the requests, on any member. Several machines share each token, as when
 * an operator pastes it twice. They keep retrying, even after a rejection and after the token has expired. Certificates
 * are not simulated: every member has the secret that verifies tokens.
 *
 * A machine first sends its token to any member in a "place" request, and is added as a learner.
 * operator/machine-provisioning.ts starts that learner. The machine then sends a "vote" request, and is promoted to
 * voter.
 */

import type { JoinAnswer } from "@quorate/lifecycle/join/join-service";
import { encodeJoinToken } from "@quorate/lifecycle/join/join-token";
import type { Cluster } from "../cluster/cluster.ts";
import { joinServiceAt, TOKEN_SECRET } from "../cluster/join-service.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";

interface JoinToken {
  readonly number: number;
  readonly code: string;
  readonly memberId: bigint;
  readonly untilMs: number;
  /** The names of the machines that have the token. */
  readonly holders: readonly string[];
  /** The name of the machine that was admitted with the token, or null. */
  admitted: string | null;
  /** True if some member received the token before it had expired by that member's clock. */
  wasAskedInTime: boolean;
}

const MEMBERS_MAX = 5;

export class JoinTokens {
  readonly #cluster: Cluster;
  readonly #tokens: JoinToken[] = [];

  constructor(cluster: Cluster) {
    const { sim, operator } = cluster;
    const { profile, electionMs } = sim.config;
    this.#cluster = cluster;
    if (profile !== "recovery" && profile !== "everything") return;
    if (!sim.prngs.parameter("invitations", [true, profile === "recovery", false])) return;
    sim.every("invite", electionMs, (rng) => sim.phase === "faults" && this.#step(rng));
    operator.history.onChange.push((change) => {
      const used = change.kind === "add" && this.#tokens.find(({ memberId }) => memberId === change.member.id);
      if (!used) return;
      sim.count("invitationsUsed");
      if (!used.wasAskedInTime)
        throw this.#violation("a join token is valid only until it expires", used, "has added a member");
    });
  }

  #step(rng: Prng): void {
    const { operator, sim } = this.#cluster;
    const at = rng.pickIfAny(operator.requests.reachable());
    if (at === null || !operator.allowsChanges) return;
    const hasRoom = operator.history.latest.members.length < MEMBERS_MAX;
    const isNew = hasRoom && (this.#tokens.length === 0 || rng.oneIn(3));
    const token = isNew ? this.#issue(at, rng) : rng.pickIfAny(this.#tokens.slice(-3));
    if (token === null) return;
    for (const name of token.holders) {
      const isPlaced = name === token.admitted;
      const asked = rng.oneIn(2) ? at : rng.pick(operator.requests.reachable());
      const ask = (): void => this.#ask(asked, name, token, isPlaced && !rng.oneIn(4) ? "vote" : "place");
      if (!rng.oneIn(4)) sim.time.after(rng.between(0, sim.config.network.delayMs), ask, asked.process);
    }
  }

  #issue(at: SimNode, rng: Prng): JoinToken {
    const { operator, sim } = this.#cluster;
    const memberId = (BigInt(rng.below(2 ** 30)) << 32n) | BigInt(rng.below(2 ** 30)) | 1n;
    const seconds = rng.pick([0, 2, 5, 3600]);
    const untilMs = (Math.floor(at.process.wallMs() / 1000) + seconds) * 1000;
    const fields = { memberId, replaces: 0n, untilMs, authority: Buffer.alloc(16), peers: [`${at.name}:2380`] };
    const number = this.#tokens.length + 1;
    const holders = [operator.newName(), operator.newName()];
    const code = encodeJoinToken(fields, TOKEN_SECRET);
    const token = { number, code, memberId, untilMs, holders, admitted: null, wasAskedInTime: false };
    this.#tokens.push(token);
    sim.coverage.reach("an invitation is made");
    sim.trace.line("op", () => `gives join token ${number}, valid for ${seconds} s, to ${holders.join(" and ")}`);
    return token;
  }

  #ask(at: SimNode, name: string, token: JoinToken, wants: "place" | "vote"): void {
    const { sim, operator } = this.#cluster;
    const { process } = at;
    if (at.state !== "up" || sim.phase !== "faults" || !operator.allowsChanges) return;
    token.wasAskedInTime ||= process.wallMs() <= token.untilMs;
    sim.trace.line(name, () => `asks ${at.name} for a ${wants}, with join token ${token.number}`);
    sim.time.wantMicrotasks();
    joinServiceAt(at, sim)
      .answer({ code: token.code, peerUrl: peerUrlOf(name), wants })
      .then((answer) => process.deliver(() => this.#validate(at, name, token, answer)))
      .catch((cause) => sim.verdict.violate("no-failure", "a join request gets a response", `${cause}`, { cause }));
    this.#cluster.trigger(at, "a newcomer asks");
  }

  #validate(at: SimNode, name: string, token: JoinToken, answer: JoinAnswer): void {
    const { sim, operator } = this.#cluster;
    const why = "why" in answer ? `: ${answer.why}` : "";
    sim.trace.line(name, () => `response from ${at.name}: ${answer.kind}${why}`);
    if (answer.kind === "refused")
      sim.count(why.includes("join token expired at") ? "invitationsEnded" : "invitationsRefused");
    if (answer.kind === "vote") sim.count("invitedVoters");
    if (answer.kind !== "place") return;
    token.admitted ??= name;
    if (token.admitted !== name) {
      throw this.#violation("a join token is valid only once", token, `has admitted ${token.admitted} and ${name}`);
    }
    const isListed = operator.history.lists.some(({ members }) =>
      members.some(({ id, peerUrls }) => id === token.memberId && peerUrls.includes(peerUrlOf(name))),
    );
    if (!isListed) throw this.#violation("an admitted machine is a member", token, `has admitted ${name}`);
  }

  #violation(rule: string, { number }: JoinToken, detail: string): Error {
    return this.#cluster.sim.verdict.violate("membership", rule, `join token ${number} ${detail}`);
  }
}
