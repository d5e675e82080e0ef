/**
 * Converts command-line arguments into a membership change. An existing member is identified by its name, ID, address
 * or peer URL. A new machine is identified by its address (the port defaults to 2380) or by its peer URL.
 */
import { isIP } from "node:net";
import { type Change, type MemberState, memberWord, nameOf, placeOf } from "@quorate/health";
import { parseUrl } from "@quorate/membership";
import { CommandError, UsageError } from "../command/errors.ts";
import { MEMBERS_MAX } from "../connection/cluster-config.ts";

/**
 * Returns the change that replaces the member named by `word`. `replacement` is the new member's address; default: the
 * old member's. `corruptIds` are the members with a CORRUPT alarm. Throws {@link CommandError} or {@link UsageError}.
 */
export function replaceChange(
  memberStates: readonly MemberState[],
  word: string,
  replacement: string | undefined,
  corruptIds: readonly string[],
): Change {
  const memberState = findMember(memberStates, word);
  const peerUrl =
    replacement === undefined
      ? undefined
      : (findMember(memberStates, replacement)?.peerUrls[0] ?? peerUrlOf(replacement, memberStates));
  const there = memberStates.find(({ peerUrls }) => peerUrl !== undefined && peerUrls.includes(peerUrl));
  if (memberState === undefined) {
    // An earlier run of this command may already have removed the member. Then continue with the replacement learner,
    // which has no name until it has started.
    const learners = memberStates.filter(({ isLearner, isObserver }) => isLearner && !isObserver);
    const coming = peerUrl === undefined && learners.length === 1 ? learners[0] : there;
    if (coming !== undefined) return { toAdd: [coming.peerUrls[0]!], toRemove: [] };
    const all = memberStates.map(nameOf).join(", ");
    throw new CommandError(
      `the cluster has no member ${JSON.stringify(word)}, but ${all}; "cluster resize" adds members`,
    );
  }
  if (there !== undefined && there !== memberState && !there.isLearner) {
    throw new CommandError(
      `${nameOf(there)} is already a voter; "cluster remove ${memberWord(memberState, memberStates)}" removes ${nameOf(memberState)}`,
    );
  }
  if (peerUrl !== undefined && there !== memberState) return { toAdd: [peerUrl], toRemove: [memberState.id] };
  // The member with this name and address may already be the replacement that an earlier run of this command added.
  const isReplacement =
    (memberState.isReachable && !corruptIds.includes(memberState.id)) ||
    (memberState.isLearner && memberState.name === "");
  return { toAdd: [memberState.peerUrls[0]!], toRemove: isReplacement ? [] : [memberState.id] };
}

/**
 * Returns the membership change for `cluster resize`. `words` name all desired members, as separate arguments or
 * separated by commas. Observers are never removed. Throws {@link UsageError}.
 */
export function resizeChange(memberStates: readonly MemberState[], words: readonly string[]): Change {
  const named = words.flatMap((word) => word.split(",")).filter((word) => word.trim() !== "");
  const comes = named.map((word) => findMember(memberStates, word)?.peerUrls[0] ?? peerUrlOf(word, memberStates));
  const twice = comes.find((url, i) => comes.indexOf(url) < i);
  if (twice !== undefined) throw new UsageError(`${placeOf(twice)} is named twice`);
  if (comes.length === 0 || comes.length > MEMBERS_MAX) {
    throw new UsageError(`name all members that the cluster should have, from 1 to ${MEMBERS_MAX}`);
  }
  const goes = memberStates
    .filter(({ peerUrls, isObserver }) => !isObserver && !comes.includes(peerUrls[0]!))
    .map(({ id }) => id);
  return { toAdd: comes, toRemove: goes };
}

/**
 * Returns the change that removes the member named by `word`. Throws {@link CommandError} if no member matches, and
 * {@link UsageError} if several members match.
 */
export function removeChange(memberStates: readonly MemberState[], word: string): Change {
  const member = findMember(memberStates, word);
  if (member !== undefined) return { toAdd: [], toRemove: [member.id] };
  const all = memberStates.map(nameOf).join(", ");
  throw new CommandError(`the cluster has no member ${JSON.stringify(word)}; its members are ${all}`);
}

/** Returns the member with this name, ID, address or peer URL. Throws {@link UsageError} if several members match. */
export function findMember(memberStates: readonly MemberState[], given: string): MemberState | undefined {
  const word = given.trim();
  const isAt = (url: string): boolean =>
    [url, url.replace(/^[a-z]+:\/\//, ""), hostOf(url), `[${hostOf(url)}]`].includes(word.toLowerCase());
  const byName = memberStates.filter(({ id, name }) => name === word || id === word.toLowerCase().replace(/^0+/, ""));
  const fitting = byName.length > 0 ? byName : memberStates.filter(({ peerUrls }) => peerUrls.some(isAt));
  if (fitting.length <= 1) return fitting[0];
  throw new UsageError(`${word} fits several members: name one by its id, ${fitting.map(({ id }) => id).join(" or ")}`);
}

/** Returns the peer URL of a new machine, using the same scheme as the existing members. Throws {@link UsageError}. */
function peerUrlOf(given: string, memberStates: readonly MemberState[]): string {
  const word = given.trim();
  const place = isIP(word) === 6 ? `[${word}]` : word;
  const scheme = memberStates[0]!.peerUrls[0]!.startsWith("https:") ? "https" : "http";
  const text = place.includes("://") ? place : `${scheme}://${place}${/:\d+$/.test(place) ? "" : ":2380"}`;
  try {
    const url = parseUrl(text);
    // Rejects malformed IP addresses, such as 10.0.0.256 or 10.0.0.
    if (/^[\d.]+$/.test(url.host) && isIP(url.host) === 0) throw new Error("no IP address");
    if (url.port === 2379) throw new Error("the port for clients");
    return url.text;
  } catch (error) {
    throw new UsageError(`${JSON.stringify(word)} is neither a member nor the address of a machine's peer port`, {
      cause: error,
    });
  }
}

export function hostOf(url: string): string {
  return parseUrl(url).host;
}
