/** A new member's side of the reception (reception.ts): asks whichever member can answer, until one has. */
import { createPublicKey } from "node:crypto";
import type { ClientRequest } from "node:http";
import { connect } from "node:net";
import { Authorities, judge, readCertificate } from "@quorate/certificates";
import { clientContext, connectVerified } from "@quorate/certificates/machine";
import { type Bootstrap, BootstrapError } from "@quorate/member";
import { decodeMember, mayJoin, parseUrl, VERSIONS } from "@quorate/membership";
import type { Clock, Log, Timers } from "@quorate/world";
import { sleep } from "../bootstrap/discovery-world.ts";
import { readSmallBody } from "../peers/dialer.ts";
import type { Authority } from "./authority.ts";
import { codeIn, decodeInvitation, fingerprintOf, type Invitation } from "./invitation.ts";
import type { JoinAnswer, JoinRequest } from "./reception.ts";

interface NewcomerWorld {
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

/** The member of the invitation was removed before it had any data. */
export class RemovedNewcomer extends BootstrapError {
  readonly wasRemoved = true;
}

type Wanted<Kind extends JoinAnswer["kind"]> = Extract<JoinAnswer, { readonly kind: Kind }>;

export class Newcomer {
  readonly #code: string;
  readonly #invitation: Invitation;
  readonly #peerUrl: string;
  readonly #world: NewcomerWorld;
  #peers: readonly string[];
  /** Why members have not answered the last question. */
  #problems: readonly string[] = [];

  /** Throws BadInvitation. `peerUrl`: where the others will find this member. */
  constructor(code: string, peerUrl: string, world: NewcomerWorld) {
    this.#invitation = decodeInvitation(code);
    this.#code = codeIn(code);
    this.#peerUrl = peerUrl;
    this.#world = world;
    this.#peers = this.#invitation.peers;
  }

  /** Gets this member's certificate. Rejects with {@link BootstrapError}; nothing has changed then. */
  async introduce(authority: Authority): Promise<void> {
    const publicKey = createPublicKey(authority.memberKey()).export({ type: "spki", format: "pem" }) as string;
    const answer = await this.#ask("certificate", { publicKey });
    if (!mayJoin(VERSIONS.etcd, [answer.version], false)) {
      throw new BootstrapError(`the cluster's version is ${answer.version}, which this release cannot join`);
    }
    authority.accept(answer.certificate, answer.authority, this.#code);
  }

  /** Becomes a learner of the cluster. The peer port has to be open. Rejects with {@link BootstrapError}. */
  async enter(): Promise<Bootstrap> {
    const { clusterId, members } = await this.#ask("place");
    const { memberId } = this.#invitation;
    return {
      kind: "join",
      memberId,
      clusterId: BigInt(`0x${clusterId}`),
      members: members.map(decodeMember),
      token: "",
    };
  }

  /** Resolves when this member has a vote: once it has caught up. Rejects with {@link BootstrapError} if it will never get one. */
  async untilVoter(): Promise<void> {
    await this.#ask("vote", {}, Number.POSITIVE_INFINITY);
  }

  async #ask<Kind extends JoinRequest["wants"]>(
    wants: Kind,
    more: Partial<JoinRequest> = {},
    silenceMs = this.#world.isPatient === true ? PATIENT_SILENCE_MS : SILENCE_MS,
  ): Promise<Wanted<Kind>> {
    const { clock, timers, log } = this.#world;
    let told = "";
    let isRedirected = false;
    for (let heardMs = clock.monotonicMs(); ; ) {
      const asked = { code: this.#code, peerUrl: this.#peerUrl, wants, nowMs: clock.wallMs(), ...more };
      const answer = await this.#answerOf(asked);
      if (this.#world.isStopping?.() === true) throw new BootstrapError("the member has stopped");
      if (answer.kind === wants) return answer as Wanted<Kind>;
      if (answer.kind === "refused")
        throw new (answer.isRemoved === true ? RemovedNewcomer : BootstrapError)(answer.why);
      const isNews = answer.kind === "elsewhere" && answer.peers.join() !== this.#peers.join();
      if (answer.kind === "elsewhere") this.#peers = answer.peers;
      const why = "why" in answer ? answer.why : `only ${this.#peers.join()} can tell. ${this.#problems.join("; ")}`;
      if (answer.kind !== "silence") heardMs = clock.monotonicMs();
      else if (clock.monotonicMs() - heardMs >= silenceMs)
        throw new BootstrapError(`no member of the invitation answers: ${why}`);
      // The next one may answer at once.
      isRedirected = isNews && !isRedirected;
      if (isRedirected) continue;
      if (why !== told) log.info("this new member has to wait", { for: wants, why });
      told = why;
      await sleep(timers, AGAIN_MS);
    }
  }

  /** The first answer of one of the members. */
  async #answerOf(asked: JoinRequest): Promise<JoinAnswer | Silence> {
    const problems: string[] = [];
    this.#problems = problems;
    for (const peer of new Set([...this.#peers, ...this.#invitation.peers])) {
      try {
        return JSON.parse(await this.#post(peer, JSON.stringify(asked))) as JoinAnswer;
      } catch (error) {
        // The invitation vouches for the authority, so it is not the certificate that is wrong.
        const { code } = error as NodeJS.ErrnoException;
        if (code === "CERT_NOT_YET_VALID" || code === "CERT_HAS_EXPIRED") {
          const now = new Date(this.#world.clock.wallMs()).toISOString();
          const off = code === "CERT_HAS_EXPIRED" ? "months ahead of" : "more than a day behind";
          return { kind: "refused", why: `this machine's clock is ${off} the cluster's: set it, it says ${now}` };
        }
        problems.push(`${peer}: ${(error as Error).message}`);
      }
    }
    return { kind: "silence", why: problems.join("; ") };
  }

  #post(peer: string, body: string): Promise<string> {
    const { host, port } = parseUrl(`https://${peer}`);
    const { clock, timers } = this.#world;
    const { authority } = this.#invitation;
    return new Promise((resolve, reject) => {
      const raw = connect({ host, port });
      const secure = connectVerified({ socket: raw, context: clientContext({}), host }, (shown) => {
        const own = shown.find(({ publicKey }) => fingerprintOf(publicKey).equals(authority));
        if (own === undefined) return { text: "another cluster, or somebody in between", code: "CERT_REJECTED" };
        const authorities = new Authorities([readCertificate(own)]);
        const verdict = judge(shown, { authorities, purpose: "server", wallMs: clock.wallMs() }, host);
        return "refusal" in verdict ? verdict.refusal : null;
      });
      const { request: begin } = process.getBuiltinModule("node:http");
      const headers = { "content-type": "application/json", "content-length": Buffer.byteLength(body) };
      const request: ClientRequest = begin({
        method: "POST",
        path: "/join",
        host,
        port,
        headers,
        createConnection: () => secure,
      });
      const limit = timers.after(ANSWER_MS, () => {
        reject(new Error("no answer in time"));
        request.destroy();
      });
      const end = (settle: () => void): void => {
        limit.cancel();
        settle();
      };
      raw.on("error", (error) => end(() => reject(error)));
      request.on("error", (error) => end(() => reject(error)));
      request.on("response", (response) => {
        readSmallBody(response, { silenceMs: ANSWER_MS }, (bytes) => {
          if (bytes === null || response.statusCode !== 200)
            end(() => reject(new Error(`status ${response.statusCode}`)));
          else end(() => resolve(bytes.toString("utf8")));
        });
      });
      request.end(body);
    });
  }
}

interface Silence {
  readonly kind: "silence";
  readonly why: string;
}
