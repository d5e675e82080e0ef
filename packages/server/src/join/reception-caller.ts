/** Calls the join service of a cluster (join-service.ts) without a certificate: asks whichever member can answer, until one has. */
import { Authorities, judge, readCertificate } from "@quorate/certificates";
import type { JoinAnswer, JoinRequest, ObserverRequest } from "@quorate/lifecycle/join/join-service";
import { fingerprintOf, type JoinToken } from "@quorate/lifecycle/join/join-token";
import { BootstrapError } from "@quorate/member";
import { parseUrl } from "@quorate/membership";
import type { Clock, Log, Timers } from "@quorate/world";
import { sleep } from "@quorate/world";
import { Dialer } from "../peers/dialer.ts";
import { HttpClient } from "../peers/http-client.ts";
import { ROUTES } from "../peers/routes.ts";
import { isObservers } from "../pki/authority.ts";
import type { ServerCheck } from "../tls/dial.ts";

export interface CallerWorld {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** True ends all asking, with a BootstrapError. Default: never. */
  readonly isStopping?: () => boolean;
  /** Nobody watches this start, and the members' names may take a while to resolve. Default false. */
  readonly isPatient?: boolean;
}

const AGAIN_MS = 500;
const ANSWER_MS = 10_000;
/** Before anything has changed, silence ends the start: a wrong address will not mend itself. */
const SILENCE_MS = 10_000;
const PATIENT_SILENCE_MS = 120_000;

const SILENCE_ADVICE =
  "If the members run, open their peer port in the firewall, or start them with an --address that this machine can reach, and make a new join token";

/** The member of the invitation was removed before it had any data. */
export class RemovedNewcomer extends BootstrapError {
  readonly wasRemoved = true;
}

/** A reception answers so to a request of a kind that it does not know. */
const UNKNOWN_REQUEST = 400;
const TOO_OLD = "its release has no observers: upgrade the members first";

type Question = Omit<JoinRequest, "nowMs"> | Omit<ObserverRequest, "nowMs">;
type Wanted<Kind extends JoinAnswer["kind"]> = Extract<JoinAnswer, { readonly kind: Kind }>;

export class ReceptionCaller {
  readonly #invitation: Pick<JoinToken, "authority" | "peers">;
  readonly #world: CallerWorld;
  /** The peers to which a member has last referred the caller; null if none has. */
  #referred: readonly string[] | null = null;
  /** Why members have not answered the last question. */
  #problems: readonly string[] = [];

  constructor(invitation: Pick<JoinToken, "authority" | "peers">, world: CallerWorld) {
    this.#invitation = invitation;
    this.#world = world;
  }

  /**
   * Rejects with {@link BootstrapError} if the question is refused, or no member answers for `silenceMs`. `choosePeers` is given the join
   * token's peers before each attempt, and returns whom to ask.
   */
  async ask<Asked extends Question>(
    question: Asked,
    silenceMs: number = this.#world.isPatient === true ? PATIENT_SILENCE_MS : SILENCE_MS,
    choosePeers = (named: readonly string[]): readonly string[] => named,
  ): Promise<Wanted<Asked["wants"]>> {
    const { wants } = question;
    const { clock, timers, log } = this.#world;
    let told = "";
    let isRedirected = false;
    for (let heardMs = clock.monotonicMs(); ; ) {
      const peers = new Set([...(this.#referred ?? []), ...choosePeers(this.#invitation.peers)]);
      const answer = await this.#answerOf({ ...question, nowMs: clock.wallMs() }, peers);
      if (this.#world.isStopping?.() === true) throw new BootstrapError("the member has stopped");
      if (answer.kind === wants) return answer as Wanted<Asked["wants"]>;
      if (answer.kind === "refused")
        throw new (answer.isRemoved === true ? RemovedNewcomer : BootstrapError)(answer.why);
      const isNews = answer.kind === "elsewhere" && answer.peers.join() !== (this.#referred ?? [...peers]).join();
      if (answer.kind === "elsewhere") this.#referred = answer.peers;
      const why =
        "why" in answer ? answer.why : `only ${this.#referred?.join()} can tell. ${this.#problems.join("; ")}`;
      if (answer.kind !== "silence") heardMs = clock.monotonicMs();
      else if (clock.monotonicMs() - heardMs >= silenceMs)
        throw new BootstrapError(`no member of the invitation answers: ${why}. ${SILENCE_ADVICE}`);
      // The next one may answer at once.
      isRedirected = isNews && !isRedirected;
      if (isRedirected) continue;
      if (why !== told) log.info("this new member has to wait", { for: wants, why });
      told = why;
      await sleep(timers, AGAIN_MS);
    }
  }

  /** The first answer of one of the members. */
  async #answerOf(asked: JoinRequest | ObserverRequest, peers: ReadonlySet<string>): Promise<JoinAnswer | Silence> {
    const problems: string[] = [];
    this.#problems = problems;
    let tooOldCount = 0;
    for (const peer of peers) {
      try {
        return JSON.parse(await this.#post(peer, JSON.stringify(asked))) as JoinAnswer;
      } catch (error) {
        // The invitation vouches for the authority, so it is not the certificate that is wrong.
        const { code } = error as NodeJS.ErrnoException;
        if (code === "CERT_NOT_YET_VALID" || code === "CERT_HAS_EXPIRED") {
          const now = new Date(this.#world.clock.wallMs()).toISOString();
          return { kind: "refused", why: clockText(code, peer, now) };
        }
        const isTooOld = asked.wants === "observer" && (error as Error).cause === UNKNOWN_REQUEST;
        if (isTooOld) tooOldCount++;
        problems.push(`${peer}: ${isTooOld ? TOO_OLD : (error as Error).message}`);
      }
    }
    if (tooOldCount > 0 && tooOldCount === peers.size) return { kind: "refused", why: problems.join("; ") };
    return { kind: "silence", why: problems.join("; ") };
  }

  async #post(peer: string, body: string): Promise<string> {
    const url = parseUrl(`https://${peer}`);
    const { clock, timers } = this.#world;
    const { authority } = this.#invitation;
    const check: ServerCheck = (shown) => {
      const own = shown.find(({ publicKey }) => fingerprintOf(publicKey).equals(authority));
      if (own === undefined || isObservers(shown[0]!))
        return { text: "another cluster, or somebody in between", code: "CERT_REJECTED" };
      const authorities = new Authorities([readCertificate(own)]);
      const verdict = judge(shown, { authorities, purpose: "server", wallMs: clock.wallMs() }, url.host);
      return "refusal" in verdict ? verdict.refusal : null;
    };
    const { status, body: answer } = await new HttpClient(new Dialer(check, ANSWER_MS, timers)).exchange(url, {
      method: "POST",
      path: ROUTES.join.path,
      headers: { "content-type": "application/json" },
      body: Buffer.from(body),
      limitMs: ANSWER_MS,
    });
    if (status !== 200) throw new Error(`status ${status}`, { cause: status });
    return answer.toString("utf8");
  }
}

/** A member's certificate is not valid at the time `now` of this machine. Either clock may be the wrong one. */
function clockText(code: "CERT_NOT_YET_VALID" | "CERT_HAS_EXPIRED", peer: string, now: string): string {
  return code === "CERT_HAS_EXPIRED"
    ? `this machine's clock is months ahead of the cluster's: it says ${now}, when the certificate of ${peer} has expired. Set the clock that is wrong`
    : `the certificate of ${peer} or of its CA is not yet valid by this machine's clock, which says ${now}. Set this clock if it is ` +
        "behind. Otherwise an earlier release has issued the certificate while its clock was ahead: upgrade the members, which then reissue it";
}

interface Silence {
  readonly kind: "silence";
  readonly why: string;
}
