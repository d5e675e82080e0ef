/**
 * Looks for the members that --force-new-cluster is about to throw out. Whatever accepts connections at a member's peer URL is taken
 * for that member, also if it hangs, is just starting, or if our certificates have ended: only an answer shows that somebody else has
 * the address now.
 *
 * If this member was away while others were replaced, it knows none of the new ones. But they know it, and call it several times a
 * second.
 */
import type { IncomingHttpHeaders } from "node:http";
import { connect } from "node:net";
import type { SelfReport } from "@quorate/health";
import { headerOf, idOf } from "@quorate/lifecycle/identity/compatibility";
import { askAll, type Survivor } from "@quorate/member";
import { isTls, type Member, type Membership, parseUrls, type ServiceUrl } from "@quorate/membership";
import type { Timers } from "@quorate/world";
import { sleep } from "@quorate/world";
import { WAITING_NAME } from "../config/own-address.ts";
import type { PeerClient } from "../peers/peer-client.ts";

/** After a power failure machines start within some seconds of each other. */
const ROUNDS = 10;
const PAUSE_MS = 1_000;
const ANSWER_MS = 1_000;

interface Surroundings {
  readonly client: Pick<PeerClient, "members" | "report">;
  readonly timers: Timers;
  /** Where this member itself is found: a machine may have taken over the address of one that is lost. */
  readonly ownUrls: readonly string[];
  readonly callers: Pick<Callers, "members">;
  /** How often they are looked for, a second apart. Default 10. */
  readonly rounds?: number;
}

/** The members that have called this one. Those that its own log has removed do not count. */
export class Callers {
  readonly #membership: Pick<Membership, "clusterId" | "isRemoved">;
  readonly #members = new Map<bigint, Member>();

  constructor(membership: Pick<Membership, "clusterId" | "isRemoved">) {
    this.#membership = membership;
  }

  get members(): readonly Member[] {
    return [...this.#members.values()];
  }

  /** Takes the headers of a request to the peer port. Anyone may send some, so nonsense is ignored. */
  heard(headers: IncomingHttpHeaders): void {
    const id = idOf(headerOf(headers, "x-server-from"));
    const isOfCluster = idOf(headerOf(headers, "x-etcd-cluster-id")) === this.#membership.clusterId;
    if (id === null || !isOfCluster || this.#membership.isRemoved(id)) return;
    try {
      const peerUrls = parseUrls(headerOf(headers, "x-peerurls")).map(({ text }) => text);
      // Only raft's requests name them. The question for the lineage comes between those, and must not make us forget them.
      if (peerUrls.length > 0) this.#members.set(id, { id, name: "", peerUrls, clientUrls: [], isLearner: false });
    } catch {}
  }
}

/** Resolves as soon as one is found, or with none after ten seconds and more. */
export async function findSurvivors(
  others: readonly Member[],
  clusterId: bigint,
  around: Surroundings,
): Promise<readonly Survivor[]> {
  for (let round = 1; ; round++) {
    const strangers = around.callers.members.filter(({ id }) => others.every((each) => each.id !== id));
    const found = await lookForAll([...others, ...strangers], clusterId, around);
    const survivors = found.map(({ member, url, report }) => ({ member, url, revision: report?.revision ?? null }));
    if (survivors.length > 0 || round === (around.rounds ?? ROUNDS)) return survivors;
    await sleep(around.timers, PAUSE_MS);
  }
}

/** A member that runs. */
export interface Sighting {
  readonly member: Member;
  /** Where it was found. */
  readonly url: string;
  /** Null if it does not tell. */
  readonly report: SelfReport | null;
}

/** Looks once, and resolves with those of `members` that run. */
export async function lookForAll(
  members: readonly Member[],
  clusterId: bigint,
  around: Pick<Surroundings, "client" | "timers" | "ownUrls">,
): Promise<Sighting[]> {
  return [...(await askAll(members, (member) => lookFor(member, clusterId, around))).answers.values()];
}

async function lookFor(
  member: Member,
  clusterId: bigint,
  { client, timers, ownUrls }: Pick<Surroundings, "client" | "timers" | "ownUrls">,
): Promise<Sighting | null> {
  for (const url of member.peerUrls) {
    if (ownUrls.includes(url) || !(await isListening(url, timers))) continue;
    const answer = await client.members([url], ANSWER_MS);
    if (answer.kind === "answered" ? answer.clusterId !== clusterId : answer.isStranger) continue;
    if (answer.kind === "unreachable" && (await isWaitingRoom(url, timers))) continue;
    const outcome = await client.report({ id: member.id, peerUrls: [url] }, clusterId, ANSWER_MS);
    if (outcome.kind !== "reported") return { member, url, report: null };
    // A learner stands for no election, so it never forgets a leader that is gone.
    return { member, url, report: member.isLearner ? { ...outcome.report, leader: null } : outcome.report };
  }
  return null;
}

/** A machine that has lost its data and waits to be let in (bootstrap/waiting-room.ts) answers by the name on its certificate. */
async function isWaitingRoom(text: string, timers: Timers): Promise<boolean> {
  const [url] = parseUrls(text) as [ServiceUrl];
  if (!isTls(url) || url.path !== "") return false;
  const { glanceAt } = await import("@quorate/certificates/machine");
  const socket = connect({ host: url.host || "localhost", port: url.port });
  const timer = timers.after(ANSWER_MS, () => socket.destroy(new Error("no answer in time")));
  const [own] = await glanceAt(socket, url.host).catch(() => []);
  timer.cancel();
  return own?.subject.endsWith(`CN=${WAITING_NAME}`) === true;
}

function isListening(text: string, timers: Timers): Promise<boolean> {
  const [url] = parseUrls(text) as [ServiceUrl];
  return new Promise((resolve) => {
    const socket = connect(url.path === "" ? { host: url.host || "localhost", port: url.port } : { path: url.path });
    const timer = timers.after(ANSWER_MS, () => socket.destroy());
    socket.on("error", () => {});
    socket.on("connect", () => {
      resolve(true);
      socket.destroy();
    });
    socket.on("close", () => {
      timer.cancel();
      resolve(false);
    });
  });
}
