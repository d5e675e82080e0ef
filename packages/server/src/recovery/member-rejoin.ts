/**
 * Lets a member whose data has become unusable rejoin its cluster as a new member. This file runs
 * lifecycle/src/repair/readmission.ts with real files and sockets.
 */

import type { Config } from "@quorate/host/config/config";
import { readCachedMemberList } from "@quorate/host/data-directory/member-list-cache";
import { rescueCommandFor } from "@quorate/host/data-directory/salvage-advice";
import { quarantine } from "@quorate/host/data-directory/staging-and-quarantine";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { newKeys } from "@quorate/host/pki/ca-certificates";
import { clientOf } from "@quorate/host/recovery/peer-port-client";
import { type RejoinCause, whenToRejoin } from "@quorate/lifecycle";
import { JOIN_TOKEN_ADVICE } from "@quorate/lifecycle/bootstrap/operator-advice";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { isAwaitedReplacement, readmit } from "@quorate/lifecycle/repair/readmission";
import { BootstrapError, fanOut, type Platform } from "@quorate/member";
import { idText, type Member } from "@quorate/membership";
import { JoiningMember } from "../join/joining-member.ts";

const RESPONSE_TIMEOUT_MS = 2000;
const JOIN_TOKEN_TTL_MS = 7 * 24 * 60 * 60 * 1000;

/**
 * Asks the cluster to readmit this member as a new member. Resolves with one of:
 * - the configuration for reopening the member, if it was readmitted. Its old files are then in quarantine. `free` is
 *   awaited before they are moved, so that a running member can close them;
 * - "leaderless", if the member can rejoin once its peers have a leader. Nothing has changed;
 * - null, if an operator must intervene. Nothing has changed.
 *
 * Rejects with DirectoryLockError or a file system error.
 */
export async function rejoin(
  config: Config,
  cause: RejoinCause,
  platform: Platform,
  free?: () => Promise<void>,
): Promise<Config | "leaderless" | null> {
  const cached = readCachedMemberList(config.dataDirectory);
  const outcome = await readmit(cause, {
    mode: config.builtInCa === null ? "flags" : config.builtInCa.autoBootstrap === null ? "ca" : "secret",
    isAwaited: () => isAwaited(config, cached, platform),
    issueToken: () => issueOwnJoinToken(config, cached, platform),
    hasUnusedToken: () => hasUnusedToken(config, cached),
    redeemToken: (needsNewKey) => redeemJoinToken(config, needsNewKey, platform),
    close: async () => free?.(),
    quarantine: async () => void (await quarantine(config, cause, platform)),
  });
  if (outcome !== "admitted") return outcome === "leaderless" ? outcome : null;
  // The new join token is stored in the data directory. The token in --join might be the old one with which this member
  // first joined, so drop it from the configuration. With --join-secret, put the new token in its place, because
  // without a token the machine would search for its cluster (discovery) again.
  const joinToken = config.builtInCa?.autoBootstrap ? new BuiltInCa(config.builtInCa.directory).invitation : null;
  const ca = config.builtInCa === null ? null : { ...config.builtInCa, joinToken };
  return {
    ...config,
    builtInCa: ca,
    initialClusterState: ca === null ? "existing" : config.initialClusterState,
  };
}

/**
 * Notifies the other members that this member holds committed entries which the cluster has lost. Resolves with false
 * if the cluster has removed this member, or if another cluster has replaced it.
 */
export async function announceDivergence(config: Config, isMerged: boolean, platform: Platform): Promise<boolean> {
  const cached = readCachedMemberList(config.dataDirectory);
  if (cached === null) return true;
  const { clusterId, memberId, members } = cached;
  const client = clientOf(config, platform);
  const isStillMemberAt = async ({ peerUrls }: Member): Promise<boolean> => {
    const [{ isRemoved }, news] = await Promise.all([
      client.announceDivergence(peerUrls, cached, isMerged, RESPONSE_TIMEOUT_MS),
      client.supersession(peerUrls, clusterId, memberId, RESPONSE_TIMEOUT_MS),
    ]);
    return !isRemoved && news.kind !== "answered";
  };
  const others = members.filter(({ id }) => id !== memberId);
  return [...(await fanOut(others, isStillMemberAt)).answers.values()].every(Boolean);
}

/** Returns advice for the operator when {@link rejoin} could not readmit the member automatically. */
export function rejoinAdvice(config: Config, cause: RejoinCause): string {
  const { name, builtInCa: ca, dataDirectory } = config;
  const resize = '"quorate cluster resize" with all addresses';
  const replace = `"quorate cluster replace ${name}"`;
  const command = {
    damaged: `${replace} against them`,
    superseded: `${resize} (or ${replace}, if the cluster still lists it)`,
    removed: resize,
    cloned: resize,
  }[cause];
  const wayIn = ca === null ? `run ${command}, and start this one as that says` : JOIN_TOKEN_ADVICE;
  if (cause === "cloned") return `to make this machine a new member, ${wayIn}; the copy is quarantined then`;
  if (cause !== "damaged") return `to let it rejoin, ${wayIn}; its files are quarantined then`;
  const salvage = `salvage what is intact, which names what is lost and asks first: ${rescueCommandFor(config)}`;
  const cached = readCachedMemberList(dataDirectory);
  if (cached?.members.length === 1) return `this member has no others to get its data from, so ${salvage}`;
  const ifHealthy = ca === null ? wayIn : `start this one again, or ${wayIn}`;
  if (cached?.witness !== undefined) {
    return (
      `if the other members have a leader, ${ifHealthy}: it quarantines the corrupt files and gets its data from them. If they run ` +
      `and elect none, these files may be the only copy of writes that this member committed with the witness, so keep them, and ${salvage}`
    );
  }
  return (
    `if most of the other members are healthy, ${ifHealthy}: it quarantines the corrupt files and gets its data from them. If not, ` +
    `continue with "quorate cluster rescue" where the data is intact, or with "quorate cluster restore" and a backup, or ${salvage}`
  );
}

async function isAwaited(config: Config, cached: CachedMemberList | null, platform: Platform): Promise<boolean> {
  const isOwn = (url: string): boolean => config.advertisePeerUrls.includes(url);
  const urls = [...config.initialCluster, ...(cached?.members ?? [])].flatMap(({ peerUrls }) => peerUrls);
  const client = clientOf(config, platform);
  const others = new Set(urls.filter((url) => !isOwn(url)));
  const { answers } = await fanOut(others, (url) => client.members([url], RESPONSE_TIMEOUT_MS));
  const isSuccessor = (listed: Member): boolean =>
    isAwaitedReplacement(listed, config.advertisePeerUrls, cached?.memberId);
  return [...answers.values()].some(({ members }) => members.some(isSuccessor));
}

/**
 * True if --join has a token for a new member. False for the token with which this member originally joined, which may
 * still be in its systemd unit file.
 */
function hasUnusedToken({ builtInCa: ca }: Config, cached: CachedMemberList | null): boolean {
  const code = ca?.joinToken ?? null;
  return code !== null && decodeJoinToken(code).memberId !== cached?.memberId;
}

/**
 * Lets this machine issue a join token to itself, which is possible if it still has the CA key. Resolves with when the
 * machine can rejoin its cluster (see `whenToRejoin`). Only if the result is "now" has a token been issued and stored
 * in the data directory.
 */
async function issueOwnJoinToken(
  config: Config,
  cached: CachedMemberList | null,
  platform: Platform,
): Promise<ReturnType<typeof whenToRejoin>> {
  const ca = new BuiltInCa(config.builtInCa!.directory);
  if (cached === null || !ca.hasKey) return "never";
  const others = cached.members.filter(({ id }) => id !== cached.memberId);
  const client = clientOf(config, platform);
  const list = await client.members(
    others.flatMap(({ peerUrls }) => peerUrls),
    RESPONSE_TIMEOUT_MS,
  );
  const asked = list.kind === "answered" ? list.members.filter(({ id }) => id !== cached.memberId) : [];
  const { answers } = await fanOut(asked, (member) => client.report(member, cached.clusterId, RESPONSE_TIMEOUT_MS));
  const withOldCaKey = [...answers.values()].flatMap((each) =>
    each.kind === "reported" ? (each.report.ca?.waitingMembers ?? []) : [],
  );
  const memberStates = (list.kind === "answered" ? list : cached).members.map((member) => {
    const outcome = answers.get(member);
    const hasLeader = outcome?.kind === "reported" && outcome.report.leader !== null;
    const witness = outcome?.kind === "reported" ? outcome.report.witness : undefined;
    return { ...member, hasLeader, witness, hasOldCaKey: withOldCaKey.includes(member.name || idText(member.id)) };
  });
  const listed = memberStates.find(({ id }) => id === cached.memberId)?.peerUrls ?? [];
  const hadWitness = cached.witness !== undefined && ![...answers.values()].some(({ kind }) => kind === "reported");
  const when = whenToRejoin(cached.memberId, memberStates, !listed.includes(config.advertisePeerUrls[0]!), hadWitness);
  if (when !== "now") return when;
  const healthyUrls = memberStates.filter(({ hasLeader }) => hasLeader).flatMap(({ peerUrls }) => peerUrls);
  ca.saveJoinToken(ca.invite(healthyUrls, platform.clock.wallMs() + JOIN_TOKEN_TTL_MS));
  return when;
}

async function redeemJoinToken(config: Config, needsNewKey: boolean, platform: Platform): Promise<boolean> {
  const { directory, joinToken, autoBootstrap } = config.builtInCa!;
  const key = needsNewKey ? newKeys().privateKey : undefined;
  const obtainCertificate = (code: string): Promise<void> =>
    new JoiningMember(code, config.advertisePeerUrls[0]!, platform).obtainCertificate(new BuiltInCa(directory), key);
  if (autoBootstrap !== null) {
    const { findCluster } = await import("../bootstrap/secret-discovery.ts");
    await findCluster(config, { autoBootstrap, knowsCluster: true, redeem: obtainCertificate }, platform);
    return true;
  }
  if (joinToken === null) return false;
  try {
    await obtainCertificate(joinToken);
    return true;
  } catch (error) {
    if (!(error instanceof BootstrapError)) throw error;
    platform.log.warn("this member cannot rejoin with the token of --join", { error });
    return false;
  }
}
