/** Carries out the readmission of a member whose data is of no more use (lifecycle/src/repair/readmission.ts), on this machine's files and sockets. */

import { type RejoinCause, whenToRejoin } from "@quorate/lifecycle";
import { BY_INVITATION } from "@quorate/lifecycle/bootstrap/advice";
import type { Roster } from "@quorate/lifecycle/directory/roster";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { isAwaitedReplacement, readmit } from "@quorate/lifecycle/repair/readmission";
import { BootstrapError, fanOut, type Platform } from "@quorate/member";
import type { Member } from "@quorate/membership";
import { type Config, electionMsOf } from "../config/config.ts";
import { readRoster } from "../data-directory/member-list-cache.ts";
import { rescueCommandFor } from "../data-directory/salvage-advice.ts";
import { setAside } from "../data-directory/staging-and-quarantine.ts";
import { Newcomer } from "../join/joining-member.ts";
import { PeerClient } from "../peers/peer-client.ts";
import { Authority } from "../pki/built-in-ca.ts";
import { Credentials } from "../tls/credentials.ts";

const ANSWER_MS = 2000;
const INVITED_FOR_MS = 7 * 24 * 60 * 60 * 1000;

/**
 * Resolves with the configuration to open the emptied directory with, or else nothing has changed: with "leaderless" if the member
 * can rejoin once the others have a leader, and with null if it needs an operator. `free` is awaited before files are moved, for a member that has them open.
 * Rejects with DirectoryLockError or the system's error.
 */
export async function comeBack(
  config: Config,
  trouble: RejoinCause,
  world: Platform,
  free?: () => Promise<void>,
): Promise<Config | "leaderless" | null> {
  const roster = readRoster(config.dataDirectory);
  const outcome = await readmit(trouble, {
    mode: config.builtInCa === null ? "flags" : config.builtInCa.gathering === null ? "ca" : "secret",
    isAwaited: () => isAwaited(config, roster, world),
    issueToken: () => inviteItself(config, roster, world),
    hasUnusedToken: () => hasUnusedToken(config, roster),
    redeemToken: () => isInvited(config, world),
    close: async () => free?.(),
    quarantine: async () => void (await setAside(config, trouble, world)),
  });
  if (outcome !== "admitted") return outcome === "leaderless" ? outcome : null;
  // The directory has the invitation now. That of --join may be the one by which this machine came long ago.
  // Without any, a machine with a secret would look for the others once more.
  const invitation = config.builtInCa?.gathering ? new Authority(config.builtInCa.directory).invitation : null;
  const authority = config.builtInCa === null ? null : { ...config.builtInCa, invitation };
  return {
    ...config,
    builtInCa: authority,
    initialClusterState: authority === null ? "existing" : config.initialClusterState,
  };
}

/** Tells the other members that this one has diverged. Resolves with false if its cluster has removed it, or was replaced. */
export async function announceDivergence(config: Config, isMerged: boolean, world: Platform): Promise<boolean> {
  const roster = readRoster(config.dataDirectory);
  if (roster === null) return true;
  const { clusterId, memberId, members } = roster;
  const client = clientOf(config, world);
  const isStillMemberAt = async ({ peerUrls }: Member): Promise<boolean> => {
    const [{ isRemoved }, news] = await Promise.all([
      client.announceDivergence(peerUrls, roster, isMerged, ANSWER_MS),
      client.supersession(peerUrls, clusterId, memberId, ANSWER_MS),
    ]);
    return !isRemoved && news.kind !== "answered";
  };
  const others = members.filter(({ id }) => id !== memberId);
  return [...(await fanOut(others, isStillMemberAt)).answers.values()].every(Boolean);
}

/** What an operator can do for a member that {@link comeBack} has found no way for. */
export function comebackAdvice(config: Config, trouble: RejoinCause): string {
  const { name, builtInCa: authority, dataDirectory } = config;
  const wayIn =
    authority === null
      ? `run "quorate cluster ${trouble === "damaged" ? `replace ${name}" against them` : 'resize" with all addresses'}, and start this one as that says`
      : BY_INVITATION;
  if (trouble === "cloned") return `to make this machine a new member, ${wayIn}; the copy is kept aside then`;
  if (trouble !== "damaged") return `to let it in again, ${wayIn}; its files are kept aside then`;
  const salvage = `salvage what is intact, which names what is lost and asks first: ${rescueCommandFor(config)}`;
  if (readRoster(dataDirectory)?.members.length === 1)
    return `this member has no others to get its data from, so ${salvage}`;
  const ifWell = authority === null ? wayIn : `start this one again, or ${wayIn}`;
  return (
    `if most of the other members are well, ${ifWell}: it keeps the damaged files aside and gets its data from them. If not, ` +
    `go on with "quorate cluster rescue" where the data is whole, or with "quorate cluster restore" and a backup, or ${salvage}`
  );
}

async function isAwaited(config: Config, roster: Roster | null, world: Platform): Promise<boolean> {
  const isOwn = (url: string): boolean => config.advertisePeerUrls.includes(url);
  const urls = [...config.initialCluster, ...(roster?.members ?? [])].flatMap(({ peerUrls }) => peerUrls);
  const client = clientOf(config, world);
  const others = new Set(urls.filter((url) => !isOwn(url)));
  const { answers } = await fanOut(others, (url) => client.members([url], ANSWER_MS));
  const isSuccessor = (listed: Member): boolean =>
    isAwaitedReplacement(listed, config.advertisePeerUrls, roster?.memberId);
  return [...answers.values()].some(({ members }) => members.some(isSuccessor));
}

/** False for the token by which this member came, which a unit file keeps. */
function hasUnusedToken({ builtInCa: authority }: Config, roster: Roster | null): boolean {
  const code = authority?.invitation ?? null;
  return code !== null && decodeJoinToken(code).memberId !== roster?.memberId;
}

/** With "now", the directory has a join token. */
async function inviteItself(
  config: Config,
  roster: Roster | null,
  world: Platform,
): Promise<ReturnType<typeof whenToRejoin>> {
  const authority = new Authority(config.builtInCa!.directory);
  if (roster === null || !authority.hasKey) return "never";
  const others = roster.members.filter(({ id }) => id !== roster.memberId);
  const client = clientOf(config, world);
  const list = await client.members(
    others.flatMap(({ peerUrls }) => peerUrls),
    ANSWER_MS,
  );
  const asked = list.kind === "answered" ? list.members.filter(({ id }) => id !== roster.memberId) : [];
  const { answers } = await fanOut(asked, (member) => client.report(member, roster.clusterId, ANSWER_MS));
  const seats = (list.kind === "answered" ? list : roster).members.map((member) => {
    const outcome = answers.get(member);
    return { ...member, hasLeader: outcome?.kind === "reported" && outcome.report.leader !== null };
  });
  const listed = seats.find(({ id }) => id === roster.memberId)?.peerUrls ?? [];
  const when = whenToRejoin(roster.memberId, seats, !listed.includes(config.advertisePeerUrls[0]!));
  if (when !== "now") return when;
  const well = seats.filter(({ hasLeader }) => hasLeader).flatMap(({ peerUrls }) => peerUrls);
  authority.keepInvitation(authority.invite(well, world.clock.wallMs() + INVITED_FOR_MS));
  return when;
}

async function isInvited(config: Config, world: Platform): Promise<boolean> {
  const { directory, invitation, gathering } = config.builtInCa!;
  const introduce = (code: string): Promise<void> =>
    new Newcomer(code, config.advertisePeerUrls[0]!, world).introduce(new Authority(directory));
  if (gathering !== null) {
    const { findCluster } = await import("../bootstrap/secret-discovery.ts");
    await findCluster(config, { gathering, knowsCluster: true, redeem: introduce }, world);
    return true;
  }
  if (invitation === null) return false;
  try {
    await introduce(invitation);
    return true;
  } catch (error) {
    if (!(error instanceof BootstrapError)) throw error;
    world.log.warn("the invitation of --join does not bring this member back", { error });
    return false;
  }
}

/** Asks other members in the name of the one that `config` describes. Throws the reason if a file for TLS is refused. */
export function clientOf(config: Config, { clock, timers, log }: Platform): PeerClient {
  const tls = new Credentials(config.peerTls, clock, log);
  return new PeerClient({
    tls,
    electionTimeoutMs: electionMsOf(config),
    timers,
    localAddress: config.peerLocalAddress,
  });
}
