/**
 * Lets new members in. They have no certificate yet, so they are heard on the peer port before the check for one, and may say nothing
 * but POST /join with their invitation (invitation.ts). A newcomer asks three things, one after the other, each as often as it likes:
 *
 *   "certificate"  signs its key                        ── it can bind its ports and speak to members
 *   "place"        adds it as a learner                 ── the leader sends it the data
 *   "vote"         makes it a voter once it has caught up, in place of the member that the invitation replaces, if any
 *
 * A member that had the newcomer's address is removed before the place is given: that the newcomer answers there shows that it is gone.
 *
 * Before it has a place nothing has changed, so whatever is wrong with it is said before.
 *
 * An observer asks for a certificate and nothing else (observer-admission.ts).
 *
 * With --join-secret a machine may also greet (gathering/greeting.ts), and is given an invitation in return.
 */
import { createPublicKey } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import { ERRORS, type ErrorKind } from "@quorate/api";
import type { Change } from "@quorate/health";
import { Reconfiguration, type Reshaped, type Member as RunningMember, reshape } from "@quorate/member";
import { encodeMember, idText, type Member, parseUrl } from "@quorate/membership";
import { type Clock, type Log, throwIfBroken } from "@quorate/world";
import { BY_INVITATION } from "../bootstrap/advice.ts";
import type { Greetings, Standing } from "../gathering/greeting.ts";
import { MemberRequests } from "../http/member-requests.ts";
import { readSmallBody } from "../peers/dialer.ts";
import type { PeerClient } from "../peers/peer-client.ts";
import type { Authority } from "./authority.ts";
import {
  clockProblem,
  decodeInvitation,
  endedText,
  FOR_OBSERVERS,
  isGenuine,
  NOT_GENUINE,
  peerOf,
} from "./invitation.ts";
import { admitObserver, type ObserverAnswer, type ObserverRequest, observerRequestOf } from "./observer-admission.ts";

export interface JoinRequest {
  readonly code: string;
  /** Where the members will find the newcomer. */
  readonly peerUrl: string;
  readonly wants: "certificate" | "place" | "vote";
  /** For "certificate": the newcomer's public key, SPKI as PEM. */
  readonly publicKey?: string;
  /** For "certificate": the newcomer's clock, in milliseconds since 1970. */
  readonly nowMs?: number;
}

export type JoinAnswer =
  /** PEM; the newcomer's certificate is followed by the authority's. */
  | { readonly kind: "certificate"; readonly certificate: string; readonly authority: string; readonly version: string }
  /** `members`: each as members tell each other of it (membership/src/member-json.ts). */
  | { readonly kind: "place"; readonly clusterId: string; readonly members: readonly string[] }
  | { readonly kind: "vote" }
  | Extract<ObserverAnswer, { readonly kind: "observer" }>
  /** Ask again in a moment. */
  | { readonly kind: "later"; readonly why: string }
  /** Ask one of these, `host:port`. */
  | { readonly kind: "elsewhere"; readonly peers: readonly string[] }
  /** For people, one sentence. Asking again is of no use. */
  | { readonly kind: "refused"; readonly why: string; readonly isRemoved?: boolean };

/** What the reception needs of its member. */
export interface Host {
  readonly clusterId: bigint;
  /** "not_decided": none yet. */
  clusterVersion(): string;
  members(): readonly Member[];
  isRemoved(id: bigint): boolean;
  /** The leader's id; 0n if none is known. */
  leader(): bigint;
  isConnected(id: bigint): boolean;
  add(member: Member, done: (error: ErrorKind | null) => void): void;
  reshape(change: Change, done: (outcome: Reshaped) => void): void;
}

export function hostOf(member: RunningMember): Host {
  const reconfiguration = new Reconfiguration(member);
  return {
    clusterId: member.state.membership.clusterId,
    clusterVersion: () => member.state.membership.clusterVersion ?? "not_decided",
    members: () => member.state.membership.members(),
    isRemoved: (id) => member.state.membership.isRemoved(id),
    leader: () => member.consensus.leader,
    isConnected: (id) => id === member.id || member.network.activeSinceMs(id) !== null,
    add: (added, done) => {
      reconfiguration.add(added, null, (_members, error) => done(error));
      member.flush();
    },
    reshape: (change, done) => reshape(member, change, done),
  };
}

interface ReceptionOptions {
  readonly authority: Pick<
    Authority,
    "hasKey" | "invitationSecret" | "invite" | "certify" | "certifyObserver" | "certificatePem"
  >;
  readonly host: Host;
  readonly client: Pick<PeerClient, "members">;
  readonly clock: Clock;
  readonly log: Log;
  /** What members' certificates are good for besides their addresses. Default: nothing. */
  readonly names?: readonly string[];
  /** Default: nobody is greeted. */
  readonly greetings?: Greetings | null;
  /** False while the member starts, when it may know its cluster as it was long ago. Default: true. */
  readonly isServing?: () => boolean;
}

const SILENCE_MS = 5_000;
const HEAD_MS = 5_000;
const REACH_MS = 3_000;
const INVITED_FOR_MS = 24 * 60 * 60_000;
const NO_MAJORITY =
  'most members have to be connected for 5 seconds; if most are gone for good, "quorate cluster rescue" goes on without them';

export class Reception {
  readonly #options: ReceptionOptions;
  readonly #http: MemberRequests;

  constructor(options: ReceptionOptions) {
    this.#options = options;
    this.#http = new MemberRequests({ raw: (request, response) => this.#serve(request, response) }, null, HEAD_MS);
  }

  /** Takes over a connection that has shown no certificate. */
  accept(socket: TLSSocket): void {
    this.#http.accept(socket, socket, Buffer.alloc(0));
  }

  #serve(request: IncomingMessage, response: ServerResponse): void {
    const respond = (status: number, body: string): void => {
      response.writeHead(status, { "content-type": "application/json", connection: "close" }).end(body);
    };
    request.on("error", () => {});
    response.on("error", () => {});
    const { greetings = null } = this.#options;
    if (greetings !== null && request.url !== "/join")
      return greetings.answer(request, response, (id) => this.#standing(id));
    if (request.method !== "POST" || request.url !== "/join") return respond(403, "");
    readSmallBody(request, { silenceMs: SILENCE_MS }, (body) => {
      const asked = body === null ? null : joinRequestIn(body.toString("utf8"));
      if (asked === null) return respond(400, "");
      void this.answer(asked).then((answer) => respond(200, JSON.stringify(answer)));
    });
  }

  #standing(asker: bigint): Standing {
    const { host, authority, clock, isServing } = this.#options;
    const voters = host.members().filter(({ id, isLearner }) => !isLearner && host.isConnected(id));
    const urls = voters.flatMap(({ peerUrls }) => peerUrls);
    const canInvite = isServing?.() !== false && authority.hasKey && host.leader() !== 0n && urls.length > 0;
    return {
      kind: "cluster",
      invitation: canInvite ? authority.invite(urls, clock.wallMs() + INVITED_FOR_MS) : null,
      hasRemoved: host.isRemoved(asker),
    };
  }

  async answer(asked: JoinRequest | ObserverRequest): Promise<JoinAnswer> {
    const { host, authority, clock, log } = this.#options;
    if (this.#options.isServing?.() === false) return { kind: "later", why: "the member that was asked is starting" };
    if (!authority.hasKey) return this.#elsewhere((member) => !member.isLearner);
    if (asked.wants === "observer") return admitObserver(asked, this.#options);
    if (!isGenuine(asked.code, authority.invitationSecret)) return refused(NOT_GENUINE);
    const { memberId, replaces, untilMs } = decodeInvitation(asked.code);
    if (memberId === FOR_OBSERVERS) {
      return refused(`this invitation is for observers: add --observer, or for a member that votes ${BY_INVITATION}`);
    }
    if (host.isRemoved(memberId))
      return {
        kind: "refused",
        why: `this invitation was used by a member that has been removed or replaced since: ${BY_INVITATION}`,
        isRemoved: true,
      };
    const known = host.members().find(({ id }) => id === memberId);
    if (known === undefined && clock.wallMs() > untilMs) return refused(endedText(untilMs));
    if (known !== undefined && !known.peerUrls.includes(asked.peerUrl)) return usedBy(known);
    const there = host.members().find(({ id, peerUrls }) => id !== memberId && peerUrls.includes(asked.peerUrl));
    if (there !== undefined && asked.wants === "certificate" && host.isConnected(there.id)) {
      return {
        kind: "later",
        why: `the member at ${asked.peerUrl} still runs: stop it, or give this one another --address`,
      };
    }
    try {
      switch (asked.wants) {
        case "certificate":
          return this.#certify(asked, known);
        case "place":
          return await this.#place(asked.peerUrl, memberId, known, there);
        case "vote":
          return await this.#vote(asked.peerUrl, replaces, known);
        default:
          return asked satisfies never;
      }
    } catch (error) {
      throwIfBroken(error);
      log.warn("cannot answer a new member", { "member-id": idText(memberId), error });
      return { kind: "later", why: "the member that was asked has a problem, which its log tells" };
    }
  }

  #certify({ peerUrl, publicKey = "", nowMs }: JoinRequest, known: Member | undefined): JoinAnswer {
    const { authority, host, clock } = this.#options;
    if (known !== undefined && known.clientUrls.length > 0) {
      return refused(`the member of this invitation has run and lost its data: ${BY_INVITATION}`);
    }
    const offClock = nowMs === undefined ? null : clockProblem(nowMs, clock.wallMs());
    if (offClock !== null) return refused(offClock);
    // A certificate with the name of a voter would get the authority's key.
    const taken = host.members().flatMap(({ peerUrls }) => peerUrls.map((url) => parseUrl(url).host));
    const names = this.#options.names?.filter((name) => !taken.includes(name));
    const certificate = authority.certify(createPublicKey(publicKey), parseUrl(peerUrl).host, clock, names);
    return { kind: "certificate", certificate, authority: authority.certificatePem, version: host.clusterVersion() };
  }

  async #place(peerUrl: string, id: bigint, known: Member | undefined, there: Member | undefined): Promise<JoinAnswer> {
    const { host, client } = this.#options;
    if (known === undefined) {
      const reached = await client.members([peerUrl], REACH_MS);
      if (reached.kind === "unreachable" && reached.isStranger !== true) {
        const why = `the cluster cannot reach this machine at ${peerUrl}: ${reached.message}`;
        // A new name, or its new address, takes a while to get around.
        return isIP(parseUrl(peerUrl).host) === 0 ? { kind: "later", why } : refused(why);
      }
      if (host.leader() === 0n) return { kind: "later", why: NO_MAJORITY };
      if (there !== undefined) {
        // The newcomer answers that it has not started. Any list of members is somebody else's.
        if (reached.kind === "answered") return refused(`the cluster has a member at ${peerUrl} already, which runs`);
        const waiting = await this.#reshape({ comes: [], goes: [idText(there.id)] });
        if (waiting !== null) return waiting;
      }
      const member = { id, peerUrls: [peerUrl], isLearner: true, name: "", clientUrls: [] };
      const error = await new Promise<ErrorKind | null>((resolve) => host.add(member, resolve));
      if (error === "UnhealthyCluster") return { kind: "later", why: NO_MAJORITY };
      if (error !== null && error !== "MemberExists") return { kind: "later", why: ERRORS[error].message };
      // Another machine may have used the invitation meanwhile.
      const added = host.members().find((each) => each.id === id);
      if (added === undefined) return { kind: "later", why: "the member that was asked does not know this one yet" };
      if (!added.peerUrls.includes(peerUrl)) return usedBy(added);
    }
    return { kind: "place", clusterId: idText(host.clusterId), members: host.members().map(encodeMember) };
  }

  async #vote(peerUrl: string, replaces: bigint, known: Member | undefined): Promise<JoinAnswer> {
    if (known === undefined) return { kind: "later", why: "the member that was asked does not know this one yet" };
    if (!known.isLearner) return { kind: "vote" };
    const goes = replaces === 0n ? [] : [idText(replaces)];
    return (await this.#reshape({ comes: [peerUrl], goes })) ?? { kind: "vote" };
  }

  /** Resolves with null when the change is made, or else with whom or when to ask again. */
  async #reshape(change: Change): Promise<JoinAnswer | null> {
    const { host } = this.#options;
    const outcome = await new Promise<Reshaped>((resolve) => host.reshape(change, resolve));
    if (outcome.kind === "not leader") return this.#elsewhere((member) => member.id === host.leader());
    return outcome.kind === "done" ? null : { kind: "later", why: outcome.why };
  }

  #elsewhere(isWanted: (member: Member) => boolean): JoinAnswer {
    const members = this.#options.host.members().filter(isWanted);
    const peers = members.flatMap(({ peerUrls }) => peerUrls.map(peerOf));
    return peers.length === 0 ? { kind: "later", why: "no member leads at the moment" } : { kind: "elsewhere", peers };
  }
}

function refused(why: string): JoinAnswer {
  return { kind: "refused", why };
}

function usedBy({ peerUrls }: Member): JoinAnswer {
  return refused(`the invitation was used by the member at ${peerUrls.join()}; make one for each`);
}

const WANTS: readonly unknown[] = ["certificate", "place", "vote"];

/** Null if the text is no request. */
function joinRequestIn(text: string): JoinRequest | ObserverRequest | null {
  try {
    const fields = JSON.parse(text) as Record<string, unknown>;
    const { code, peerUrl, wants, publicKey, nowMs } = fields;
    if (wants === "observer") return observerRequestOf(fields);
    const isWhole = typeof code === "string" && typeof peerUrl === "string" && WANTS.includes(wants);
    if (!isWhole || (publicKey !== undefined && typeof publicKey !== "string")) return null;
    return {
      code,
      peerUrl: parseUrl(peerUrl).text,
      wants: wants as JoinRequest["wants"],
      ...(publicKey === undefined ? {} : { publicKey }),
      ...(typeof nowMs === "number" ? { nowMs } : {}),
    };
  } catch {
    return null;
  }
}
