/**
 * The client of the join service (join-service.ts): decides which member to query, when to retry, and when a joining
 * member or observer gives up. The server package supplies the transport.
 *
 * Invariant: a learner that waits for promotion never gives up because members do not respond. It is already a member,
 * and has data.
 */
import { BootstrapError } from "@quorate/member";
import { assert, type Clock, type Log, sleep, type Timers, throwIfBroken } from "@quorate/platform";
import { isoTimeText } from "@quorate/platform/formats";
import { UNREACHABLE_JOINER } from "../bootstrap/operator-advice.ts";
import type { JoinAnswer, JoinRequest, ObserverRequest } from "./join-service.ts";

export interface JoinClientDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Gets the reason whenever the start has to wait. Default: it is only logged. */
  readonly waiting?: ((text: string) => void) | undefined;
  /** When this returns true, the request in progress rejects with a BootstrapError. Default: never. */
  readonly isStopping?: () => boolean;
  /**
   * True to wait longer for a response, because the start is unattended and the members' DNS names may take a while to
   * resolve. Default: false.
   */
  readonly isPatient?: boolean;
}

/**
 * Sends a request to `host:port`, with a timeout. Rejects with the TLS or system error, or with one that names the
 * HTTP status.
 */
export type PostJoin = (peer: string, request: JoinRequest | ObserverRequest) => Promise<JoinAnswer>;

const RETRY_MS = 500;
/**
 * How long a joining machine keeps trying when no member responds. The limit applies only while the join has not
 * changed anything yet, when silence probably means that the configured address is wrong.
 */
const NO_RESPONSE_TIMEOUT_MS = 10_000;
const UNATTENDED_TIMEOUT_MS = 120_000;
/**
 * How many times in a row a joining machine's request to be added as a learner may fail before the machine gives up.
 * One failure is not enough, for two reasons:
 * - On busy machines the request might time out. So might the member's check that it can connect back to the joining
 *   machine.
 * - A request that timed out might still have added the learner. If the machine gave up then, that unused learner would
 *   block other joins.
 */
const ADD_LEARNER_ATTEMPTS = 3;

const SILENCE_ADVICE =
  "If the members run, open their peer port in the firewall, or start them with an --address that this machine can reach, and make a new join token";

/**
 * Thrown if this machine was added to the cluster with its join token, but was removed again before it had received any
 * data.
 */
class JoinerRemovedError extends BootstrapError {
  readonly wasRemoved = true;
}

type JoinQuery = Omit<JoinRequest, "nowMs"> | Omit<ObserverRequest, "nowMs">;
type Wanted<Kind extends JoinAnswer["kind"]> = Extract<JoinAnswer, { readonly kind: Kind }>;

export class JoinClient {
  readonly #tokenPeers: readonly string[];
  readonly #post: PostJoin;
  readonly #deps: JoinClientDeps;
  /** The peers to which a member last redirected this client; null if there was no redirect. */
  #referred: readonly string[] | null = null;
  /** The errors of the members that did not respond to the last request. */
  #problems: readonly string[] = [];

  /** `peers`: the members that the join token names, as `host:port`. */
  constructor(peers: readonly string[], post: PostJoin, deps: JoinClientDeps) {
    this.#tokenPeers = peers;
    this.#post = post;
    this.#deps = deps;
  }

  /**
   * Sends a request to the cluster's join service, and retries until it succeeds. Rejects with {@link BootstrapError}
   * if the cluster refuses the request, or no member responds for `silenceMs`. Before each attempt, `choosePeers`
   * receives the addresses listed in the join token, and returns the addresses to try.
   */
  async ask<Asked extends JoinQuery>(
    question: Asked,
    silenceMs: number = this.#deps.isPatient === true ? UNATTENDED_TIMEOUT_MS : NO_RESPONSE_TIMEOUT_MS,
    choosePeers = (named: readonly string[]): readonly string[] => named,
  ): Promise<Wanted<Asked["wants"]>> {
    const { wants } = question;
    assert(wants !== "vote" || silenceMs === Number.POSITIVE_INFINITY, "a learner outwaits silent members");
    const { clock, timers, log } = this.#deps;
    let told = "";
    let isRedirected = false;
    let failureCount = 0;
    for (let heardMs = clock.monotonicMs(); ;) {
      const peers = new Set([...(this.#referred ?? []), ...choosePeers(this.#tokenPeers)]);
      const answer = await this.#answerOf({ ...question, nowMs: clock.wallMs() }, peers);
      if (this.#deps.isStopping?.() === true) throw new BootstrapError("the member has stopped");
      if (answer.kind === wants) return answer as Wanted<Asked["wants"]>;
      const isUnreached = answer.kind === "refused" && answer.why.startsWith(UNREACHABLE_JOINER);
      failureCount = isUnreached || answer.kind === "silence" ? failureCount + 1 : 0;
      const mustRetry = wants === "place" && failureCount > 0 && failureCount < ADD_LEARNER_ATTEMPTS;
      if (answer.kind === "refused" && !mustRetry)
        throw new (answer.isRemoved === true ? JoinerRemovedError : BootstrapError)(answer.why);
      const isNews = answer.kind === "elsewhere" && answer.peers.join() !== (this.#referred ?? [...peers]).join();
      if (answer.kind === "elsewhere") this.#referred = answer.peers;
      const why =
        "why" in answer ? answer.why : `only ${this.#referred?.join()} can tell. ${this.#problems.join("; ")}`;
      if (answer.kind !== "silence") heardMs = clock.monotonicMs();
      else if (clock.monotonicMs() - heardMs >= silenceMs && !mustRetry)
        throw new BootstrapError(`no member of the join token answers: ${why}. ${SILENCE_ADVICE}`);
      // If the response redirects to different peers, try them without the retry delay. But never skip the delay twice
      // in a row, so that members that redirect to each other cannot cause a busy loop.
      isRedirected = isNews && !isRedirected;
      if (isRedirected) continue;
      if (why !== told) log.info("this new member has to wait", { for: wants, why });
      this.#deps.waiting?.(`waiting to be let in: ${why}`);
      told = why;
      await sleep(timers, RETRY_MS);
    }
  }

  /** Tries the peers in order, and returns the first response. */
  async #answerOf(asked: JoinRequest | ObserverRequest, peers: ReadonlySet<string>): Promise<JoinAnswer | Silence> {
    const problems: string[] = [];
    this.#problems = problems;
    for (const peer of peers) {
      try {
        return await this.#post(peer, asked);
      } catch (error) {
        throwIfBroken(error);
        // The join token contains the CA's fingerprint, so the member's certificate is known to be the right one. If it
        // appears expired or not yet valid, a clock must be wrong.
        const { code } = error as NodeJS.ErrnoException;
        if (code === "CERT_NOT_YET_VALID" || code === "CERT_HAS_EXPIRED") {
          const now = isoTimeText(this.#deps.clock.wallMs());
          return { kind: "refused", why: clockText(code, peer, now) };
        }
        problems.push(`${peer}: ${(error as Error).message}`);
      }
    }
    return { kind: "silence", why: problems.join("; ") };
  }
}

/**
 * Returns the message for a member's certificate that is not valid at this machine's time `now`. Either clock may be
 * wrong.
 */
function clockText(code: "CERT_NOT_YET_VALID" | "CERT_HAS_EXPIRED", peer: string, now: string): string {
  return code === "CERT_HAS_EXPIRED"
    ? `this machine's clock is months ahead of the cluster's: it says ${now}, when the certificate of ${peer} has expired. Set the clock that is wrong`
    : `the certificate of ${peer} or of its CA is not yet valid by this machine's clock, which says ${now}. Set the clock that is wrong`;
}

interface Silence {
  readonly kind: "silence";
  readonly why: string;
}
