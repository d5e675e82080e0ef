/** The configured members of a cluster, and the checks that a new cluster and a running one have in common. */

import { isIP } from "node:net";
import { BootstrapError, fanOut } from "@quorate/member";
import { idText, type Member, parseUrl } from "@quorate/membership";
import type { Clock, Log, Timers } from "@quorate/platform";
import { sleep } from "@quorate/platform";
import type { DiscoveryDeps, MemberList, NameService } from "./discovery-deps.ts";
import { type BootstrapConfig, type ClusterMember, formatClusterMap, hasDuplicateUrl } from "./initial-cluster.ts";
import { replaceAdvice } from "./operator-advice.ts";

/** How long a member may take to list the members if a start can do without its answer. */
const LIST_TIMEOUT_MS = 1_000;

/** The part of the configuration that says who the members are and how to find them. */
export interface ClusterConfig extends BootstrapConfig {
  readonly name: string;
  readonly advertisePeerUrls: readonly string[];
  readonly maxLearners: number;
  readonly heartbeatMs: number;
  readonly electionTicks: number;
}

/** This member in the list. Throws {@link BootstrapError} if the list does not have it. */
export function ownMember(config: Pick<ClusterConfig, "name">, cluster: readonly ClusterMember[]): ClusterMember {
  // A list written over several lines has blanks before its names. They do not count towards ids.
  const own =
    cluster.find((each) => each.name === config.name) ?? cluster.find((each) => each.name.trim() === config.name);
  if (own !== undefined) return own;
  throw new BootstrapError(
    `couldn't find local name ${JSON.stringify(config.name)} in the initial cluster configuration`,
  );
}

/**
 * Throws {@link BootstrapError} if the cluster knows this member as one that has run: its log is lost then, or an old copy, and with
 * it the memory of its votes and entries. A member publishes its client URLs only once its log has entries.
 */
export function rejectIfAlreadyStarted(
  members: readonly Member[],
  memberId: bigint,
  own: ClusterMember,
  has?: "nothing" | "an empty log",
): void {
  if (!isRunning(members, memberId)) return;
  throw new BootstrapError(`member ${idText(memberId)} has already been bootstrapped`, {
    advice: replaceAdvice(own, memberId, members, has),
  });
}

/**
 * Refuses the start if another member knows this one as running. Silence counts as no: a member that does not answer must not keep
 * a new cluster from beginning.
 */
export async function rejectIfKnownToPeers(
  memberId: bigint,
  own: ClusterMember,
  urls: readonly string[],
  deps: DiscoveryDeps,
): Promise<void> {
  const knowing = (await listsOfMembers(urls, deps)).find(({ members }) => isRunning(members, memberId));
  if (knowing !== undefined) rejectIfAlreadyStarted(knowing.members, memberId, own);
}

/** Whether the cluster knows `memberId` as a member that has run. */
function isRunning(members: readonly Member[], memberId: bigint): boolean {
  return members.some((each) => each.id === memberId && each.clientUrls.length > 0);
}

/** What the members at these URLs say of their cluster. All are asked at once; those that do not answer soon are left out. */
export async function listsOfMembers(urls: readonly string[], { peers }: DiscoveryDeps): Promise<MemberList[]> {
  const { answers } = await fanOut(urls, (url) => peers.members(url, LIST_TIMEOUT_MS).catch(() => null));
  return [...answers.values()];
}

/** Throws {@link BootstrapError} if a URL occurs twice. `what`: the list's name in the message. */
export function checkDuplicates(what: string, cluster: readonly ClusterMember[]): void {
  if (!hasDuplicateUrl(cluster)) return;
  throw new BootstrapError(`${what} ${formatClusterMap(cluster)} has duplicate url`);
}

/** The peer URLs of the other members, sorted, so that all members ask in the same order. */
export function otherUrls(cluster: readonly ClusterMember[], own: ClusterMember): string[] {
  return cluster
    .filter((each) => each !== own)
    .flatMap((each) => each.peerUrls)
    .sort();
}

export interface UrlComparisonOptions {
  readonly names: NameService;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

const LIMIT_MS = 30_000;
const RETRY_MS = 1_000;

/**
 * Compares two lists of URLs: first as they are written, and if they differ by the IP addresses of their hosts, because one list
 * may have a host's name and the other its address. All comparisons of a start share one time limit: when a cluster is just being
 * made, its names may need several tries to resolve.
 */
export class UrlComparison {
  readonly #options: UrlComparisonOptions;
  readonly #endMs: number;

  /** The time limit begins here. */
  constructor(options: UrlComparisonOptions) {
    this.#options = options;
    this.#endMs = options.clock.monotonicMs() + LIMIT_MS;
  }

  /** Null if both lists lead to the same places, in any order; otherwise the first difference, in etcd's words. */
  async difference(a: readonly string[], b: readonly string[]): Promise<string | null> {
    if (a.length !== b.length) return `len(${quoted(a)}) != len(${quoted(b)})`;
    if (isWrittenTheSame(a, b)) return null;
    const resolved: string[][] = [];
    for (const urls of [a, b]) {
      const into: string[] = [];
      for (const url of urls) {
        const outcome = await this.#resolve(url);
        if (outcome instanceof Error) return outcome.message;
        into.push(outcome);
      }
      resolved.push(into.sort());
    }
    const [left, right] = resolved as [string[], string[]];
    const at = left.findIndex((url, i) => url !== right[i]);
    return at < 0 ? null : `resolved urls: ${JSON.stringify(left[at])} != ${JSON.stringify(right[at])}`;
  }

  /** The URL with an address for its host; "localhost" and sockets stay as they are. */
  async #resolve(text: string): Promise<string | Error> {
    const url = parsed(text);
    if (url === null) return new Error(`failed to parse string to URL: ${JSON.stringify(text)}`);
    if (url.path !== "" || url.host === "localhost") return text;
    if (isIP(url.host) !== 0) return normalized(text);
    for (;;) {
      const outcome = await this.#lookUp(url.host);
      if (!(outcome instanceof Error)) {
        const address = `${isIP(outcome) === 6 ? `[${outcome}]` : outcome}:${url.port}`;
        this.#options.log.info("resolved URL Host", { url: text, host: url.host, "resolved-addr": address });
        return normalized(`${url.scheme}://${address}`);
      }
      this.#options.log.warn("failed to resolve URL Host", { url: text, host: url.host, error: outcome });
      if (this.#leftMs() <= RETRY_MS) {
        return new Error(`failed to resolve ${JSON.stringify(text)} (${outcome.message})`, { cause: outcome });
      }
      await sleep(this.#options.timers, RETRY_MS);
    }
  }

  async #lookUp(host: string): Promise<string | Error> {
    const { names, timers } = this.#options;
    let stop = (): void => {};
    const late = new Promise<Error>((resolve) => {
      const timer = timers.after(Math.max(0, this.#leftMs()), () => resolve(new Error("context deadline exceeded")));
      stop = () => timer.cancel();
    });
    try {
      return await Promise.race([names.addresses(host).then(preferred), late]);
    } catch (error) {
      return error as Error;
    } finally {
      stop();
    }
  }

  #leftMs(): number {
    return this.#endMs - this.#options.clock.monotonicMs();
  }
}

/** Compares without DNS. */
export function isWrittenTheSame(a: readonly string[], b: readonly string[]): boolean {
  if (a.length !== b.length) return false;
  const left = a.map(normalized).sort();
  const right = b.map(normalized).sort();
  return left.every((url, at) => url === right[at]);
}

/** The first IPv4 address, as Go prefers it, or else the first address. Every member must pick the same one. */
export function preferred(addresses: readonly string[]): string {
  return addresses.find((each) => isIP(each) === 4) ?? addresses[0]!;
}

/** The URL with an IPv6 address in its usual spelling; other URLs stay as they are. */
function normalized(text: string): string {
  const url = parsed(text);
  if (url === null || isIP(url.host) !== 6 || url.host.includes("%")) return text;
  return `${url.scheme}://${new URL(`http://[${url.host}]/`).hostname}:${url.port}`;
}

function parsed(text: string): ReturnType<typeof parseUrl> | null {
  try {
    return parseUrl(text);
  } catch {
    return null;
  }
}

/** As Go shows a list of strings. */
function quoted(urls: readonly string[]): string {
  return `[${urls.map((url) => JSON.stringify(url)).join(" ")}]`;
}
