/**
 * A machine with --join-secret and no usable data looks for the others, for as long as that takes:
 *
 *   names of --join ─▶ addresses ─▶ greetings ─┬─ a voter gives an invitation ─▶ a certificate by it, as with any other invitation
 *         ▲                                    ├─ all agree that this machine begins the cluster
 *         └──────────── founding.ts: wait ─────┘
 */
import { randomUUID } from "node:crypto";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { BootstrapError } from "@quorate/member";
import type { Clock, Log, Timers } from "@quorate/world";
import { sleep } from "@quorate/world";
import type { Config } from "../config/config.ts";
import type { GatheringConfig, Place } from "../config/gathering.ts";
import { StatefulSet } from "../kubernetes/stateful-set.ts";
import { machineNames } from "../world/dns.ts";
import { type Decision, Founding, invitedBy, type Round } from "./founding.ts";
import { Greetings, type Standing } from "./greeting.ts";
import { WaitingRoom } from "./waiting-room.ts";

interface GatherWorld {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

interface GatherOptions {
  readonly gathering: GatheringConfig;
  /** This machine's files show that a cluster exists, so it begins none. */
  readonly knowsCluster: boolean;
  /** Gets this machine's certificate by an invitation. Rejects with BootstrapError if that is refused. */
  readonly introduce: (invitation: string) => Promise<void>;
}

/** The pause between rounds grows from the first to the second while nothing changes. */
const AGAIN_MS = 250;
const AGAIN_MS_MAX = 2000;
const REPEAT_MS = 30_000;
/** Members call one that they miss more often than this. */
const CALLS_MS = 2000;

/** Resolves with the invitation that `introduce` has used, or with null if this machine is to begin the cluster. Rejects with a ListenError. */
export async function gather(config: Config, options: GatherOptions, world: GatherWorld): Promise<string | null> {
  const { gathering, knowsCluster, introduce } = options;
  const { clock, timers, log } = world;
  const greetings = await Greetings.of(gathering.secret, timers);
  const founding = new Founding(
    { name: config.name, peerUrl: config.advertisePeerUrls[0]!, run: randomUUID() },
    knowsCluster,
  );
  const set = gathering.followsStatefulSet ? new StatefulSet(gathering.pod!.set, world) : null;
  const room = new WaitingRoom(clock);
  const decide = async (): Promise<Decision> => {
    const replicas = (await set?.replicas()) ?? null;
    const { standings, doubts } = await greetAll(gathering.places, greetings);
    const { lastCall } = room;
    if (lastCall !== null && clock.monotonicMs() - lastCall.atMs < CALLS_MS) {
      doubts.push(`a member at ${lastCall.from} calls this machine as one of its cluster`);
    }
    const decision = founding.decide({ standings, doubts, ...neededBy(gathering, replicas) });
    if (replicas === null || gathering.pod!.ordinal < replicas) return decision;
    return { kind: "wait", why: `its StatefulSet has ${replicas} replicas, and this pod is none of them` };
  };
  try {
    await room.open(config, (request, response) => greetings.answer(request, response, () => founding.standing));
    const openedMs = clock.monotonicMs();
    for (let told = { why: "", atMs: 0 }, pauseMs = AGAIN_MS; ; await sleep(timers, pauseMs)) {
      const hasListened = clock.monotonicMs() - openedMs >= CALLS_MS;
      const decision = await decide();
      if (decision.kind === "begin") {
        if (hasListened) return null;
        continue;
      }
      const why = decision.kind === "wait" ? decision.why : await refusalOf(introduce(decision.invitation));
      if (why === null) return (decision as Decision & { kind: "join" }).invitation;
      pauseMs = why === told.why ? Math.min(pauseMs * 1.1, AGAIN_MS_MAX) : AGAIN_MS;
      if (why === told.why && clock.monotonicMs() - told.atMs < REPEAT_MS) continue;
      log[why === told.why ? "warn" : "info"]("this machine waits to become a member", { why });
      told = { why, atMs: clock.monotonicMs() };
    }
  } finally {
    room.close();
  }
}

/**
 * Whether a voter that knows a leader says that the member `id` was removed from the cluster with this `authority`. A member believes its
 * peers only if most of them say so, and after a cluster has shrunk most of those that an old volume knows are gone.
 */
export async function wasRemoved(
  id: bigint,
  authority: Buffer,
  places: readonly Place[],
  greetings: Greetings,
): Promise<boolean> {
  const { standings } = await greetAll(places, greetings, id);
  return standings.some((each) => {
    if (each.kind !== "cluster" || each.invitation === null || each.hasRemoved !== true) return false;
    return decodeJoinToken(each.invitation).authority.equals(authority);
  });
}

/** Asks once, for an observer, which takes no part in beginning a cluster: an invitation by a voter, or why there is none. */
export async function askForInvitation(places: readonly Place[], greetings: Greetings): Promise<Decision> {
  const round = await greetAll(places, greetings);
  if (round.standings.some(({ kind }) => kind === "cluster")) return invitedBy(round);
  return { kind: "wait", why: ["no cluster is found at the names of --join", ...round.doubts].join("; ") };
}

/** A StatefulSet that grows has new pods enough for a cluster of their own. Those with the data are the first. */
export function neededBy({ count, pod }: GatheringConfig, replicas: number | null): Pick<Round, "count" | "names"> {
  const length = pod === null ? 0 : Math.max(count, replicas ?? 0);
  return { count, names: Array.from({ length }, (_, ordinal) => `${pod!.set}-${ordinal}`) };
}

async function greetAll(
  places: readonly Place[],
  greetings: Greetings,
  id = 0n,
): Promise<{ standings: Standing[]; doubts: string[] }> {
  const standings: Standing[] = [];
  const doubts: string[] = [];
  const greet = async (place: Place): Promise<void> => {
    try {
      standings.push(await greetings.ask(place, id));
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      doubts.push(`${place.host}, port ${place.port}: ${code ?? message}`);
    }
  };
  await Promise.all(
    places.map(async ({ host, port }) => {
      const addresses = await machineNames.addresses(host).catch(() => []);
      if (addresses.length === 0) doubts.push(`${host} does not resolve`);
      await Promise.all([...new Set(addresses)].map((address) => greet({ host: address, port })));
    }),
  );
  return { standings, doubts: doubts.sort() };
}

/** Null if all went well. Nobody watches this start, and the next invitation may be by another member. */
async function refusalOf(introduced: Promise<void>): Promise<string | null> {
  try {
    await introduced;
    return null;
  } catch (error) {
    if (!(error instanceof BootstrapError)) throw error;
    return error.message;
  }
}
