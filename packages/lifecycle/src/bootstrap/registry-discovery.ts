/**
 * v3 discovery: the members of a new cluster find each other through keys in another cluster (the discovery cluster),
 * under a common token.
 *
 *   /_etcd/registry/<token>/_config/size             the expected number of members, written by the operator
 *   /_etcd/registry/<token>/members/<hex member id>  name=url[,name=url2], one per member
 *
 *   read size ─▶ read members ─▶ register ─▶ read members again ─▶ watch for the rest ─▶ the first <size> by create revision
 *                     └─full─▶ rejected           └─full─▶ rejected: other members registered first
 *
 * If the discovery cluster does not respond, requests are retried indefinitely with backoff, and the reason is logged.
 */

import { DiscoveryError } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { Log, Timers } from "@quorate/platform";
import { Backoff, HIDDEN, sleep } from "@quorate/platform";
import type { Registry, RegistryRow } from "./discovery-deps.ts";
import { type ClusterMember, parseClusterMap } from "./initial-cluster.ts";

const PREFIX = "/_etcd/registry";
const BACKOFF = new Backoff({ minMs: 2000, maxMs: 256_000 });

export interface RegistryDiscoveryOptions {
  readonly registry: Registry;
  readonly token: string;
  readonly memberId: bigint;
  /** This member's registry entry: `name=url[,name=url2]`. */
  readonly ownNodes: string;
  readonly timers: Timers;
  readonly log: Log;
}

/** Resolves when as many members as expected have registered. Throws {@link DiscoveryError}. */
export async function joinRegistry(options: RegistryDiscoveryOptions): Promise<ClusterMember[]> {
  const discovery = new RegistryDiscovery(options);
  await discovery.check();
  await discovery.registerSelf();
  return discovery.waitForAll();
}

class RegistryDiscovery {
  readonly #options: RegistryDiscoveryOptions;
  readonly #membersKey: string;
  readonly #ownKey: string;
  #size = 0;
  #revision = 0;
  /** The registered members, by registry key. */
  #members = new Map<string, RegistryRow>();
  #retries = 0;

  constructor(options: RegistryDiscoveryOptions) {
    this.#options = options;
    this.#membersKey = `${PREFIX}/${options.token}/members`;
    this.#ownKey = `${this.#membersKey}/${idText(options.memberId)}`;
  }

  /** Reads the registered members. Throws {@link DiscoveryError} if the cluster is already full without this member. */
  async check(): Promise<void> {
    const { registry, token } = this.#options;
    await this.#retryUntilSuccess("cluster status check", async () => {
      const { rows } = await registry.range(`${PREFIX}/${token}/_config/size`);
      this.#size = sizeOf(rows[0]);
      const view = await registry.range(this.#membersKey, prefixEnd(this.#membersKey));
      this.#members = new Map();
      this.#revision = view.revision;
      for (const row of view.rows) this.#addMember(row);
    });
    const ahead = this.#inOrder().findIndex((row) => row.key === this.#ownKey);
    if ((ahead < 0 ? this.#members.size : ahead) >= this.#size) throw refusal("cluster is full");
  }

  async registerSelf(): Promise<void> {
    const { registry, ownNodes, log } = this.#options;
    await this.#retryUntilSuccess("register member itself", () => registry.put(this.#ownKey, ownNodes));
    log.info("register member itself successfully", { memberKey: this.#redacted(this.#ownKey), memberInfo: ownNodes });
  }

  async waitForAll(): Promise<ClusterMember[]> {
    await this.check();
    while (this.#members.size < this.#size) {
      // After a broken watch the members are read again, because some may have registered in the meantime.
      if (!(await this.#watchedAll())) await this.check();
    }
    const nodes = this.#inOrder()
      .slice(0, this.#size)
      .map((row) => row.value)
      .join(",");
    try {
      return parseClusterMap(nodes);
    } catch (error) {
      throw refusal("invalid peer URL", error);
    }
  }

  async #watchedAll(): Promise<boolean> {
    const { registry, log } = this.#options;
    log.info("waiting for peers from discovery service", this.#counts());
    const watch = registry.watch(this.#membersKey, prefixEnd(this.#membersKey), this.#revision + 1);
    try {
      while (this.#members.size < this.#size) {
        for (const row of await watch.next()) this.#addMember(row);
      }
      log.info("found all needed peers from discovery service", this.#counts());
      return true;
    } catch (error) {
      await this.#backOff("watch for peers", error);
      return false;
    } finally {
      watch.cancel();
    }
  }

  #addMember(row: RegistryRow): void {
    const key = row.key.trim();
    const value = row.value.trim();
    const fields = { memberKey: this.#redacted(key), memberInfo: value };
    if (!value.includes("=")) {
      this.#options.log.warn("invalid peer info returned from discovery service", fields);
    } else if (this.#members.has(key)) {
      this.#options.log.warn("found duplicate peer from discovery service", fields);
    } else {
      this.#options.log.info("found peer from discovery service", fields);
      this.#members.set(key, { key, value, createRevision: row.createRevision });
    }
  }

  /**
   * Returns a member's key with the token redacted, for log output. Anyone who knows the token can join the cluster.
   */
  #redacted(key: string): string {
    return `${PREFIX}/${HIDDEN}/members${key.slice(this.#membersKey.length)}`;
  }

  /** Returns the members in order of registration. If too many register, the earliest ones form the cluster. */
  #inOrder(): RegistryRow[] {
    return [...this.#members.values()].sort((a, b) => a.createRevision - b.createRevision);
  }

  #counts(): { clusterSize: number; "found-peers": number } {
    return { clusterSize: this.#size, "found-peers": this.#members.size };
  }

  async #retryUntilSuccess(step: string, ask: () => Promise<void>): Promise<void> {
    for (;;) {
      try {
        await ask();
        this.#retries = 0;
        return;
      } catch (error) {
        if (error instanceof DiscoveryError) throw error;
        await this.#backOff(step, error);
      }
    }
  }

  async #backOff(step: string, error: unknown): Promise<void> {
    this.#retries++;
    const seconds = BACKOFF.delayMs(this.#retries) / 1000;
    const fields = { reason: step, backoff: `${seconds}s`, error };
    this.#options.log.warn("retry connecting to discovery service", fields);
    await sleep(this.#options.timers, seconds * 1000);
  }
}

function sizeOf(row: RegistryRow | undefined): number {
  if (row === undefined) throw refusal("size key not found");
  const size = /^[+-]?\d{1,19}$/.test(row.value) ? Number(row.value) : 0;
  if (size <= 0) throw refusal("size key is bad");
  return size;
}

function refusal(problem: string, cause?: unknown): DiscoveryError {
  return new DiscoveryError(`failed to join discovery cluster (discovery: ${problem})`, { cause });
}

/** Returns the range end for `prefix`, which must end in a letter. */
function prefixEnd(prefix: string): string {
  return prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
}
