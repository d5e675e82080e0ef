/**
 * Tracks diverged peers: members that hold committed entries which the cluster has lost. A diverged member leaves Raft
 * and serves no clients, so it notifies the other members on their peer ports, and those members report the divergence.
 * They persist the diverged member's ID, because its machine may be switched off afterwards.
 */
import type { Platform } from "@quorate/member";
import { idText, type Membership } from "@quorate/membership";
import { readMarker, writeMarker } from "../directory/markers.ts";
import { idOf } from "../identity/compatibility.ts";

type Members = Pick<Membership, "member" | "isRemoved">;

export class DivergedPeers {
  readonly #dataDirectory: string;
  readonly #membership: () => Members;
  readonly #platform: Pick<Platform, "disk" | "log">;
  readonly #ids: Set<bigint>;

  /**
   * Loads the IDs of the diverged members from a file in the data directory. Throws the system's error if that file
   * exists and cannot be read.
   */
  constructor(dataDirectory: string, membership: () => Members, platform: Pick<Platform, "disk" | "log">) {
    this.#dataDirectory = dataDirectory;
    this.#membership = membership;
    this.#platform = platform;
    const lines = readMarker(dataDirectory, "divergedPeers", platform.disk)?.split("\n") ?? [];
    this.#ids = new Set(lines.flatMap((line) => idOf(line) ?? []));
  }

  /**
   * The hexadecimal IDs of the current members that have diverged, meaning that they hold committed entries which the
   * cluster has lost.
   */
  get ids(): string[] {
    return [...this.#ids].filter((id) => this.#membership().member(id) !== undefined).map(idText);
  }

  add(id: bigint): void {
    const member = this.#membership().member(id);
    if (member === undefined || this.#ids.has(id)) return;
    this.#ids.add(id);
    this.#save();
    this.#platform.log.error(
      "another member holds committed entries that this member lacks: the cluster has lost acknowledged writes, as after a revert of a " +
        'VM or disk. Keep that member\'s data directory; "quorate cluster status" tells how to recover the writes',
      { "remote-peer-id": idText(id), "remote-peer-name": member.name },
    );
  }

  /**
   * Handles a message in which member `id` reports that it has diverged: it holds committed entries which the cluster
   * has lost. `isMerged` is true if an operator has since copied those writes into the cluster. Returns false if member
   * `id` has been removed from the cluster, in which case it may quarantine its files.
   */
  heard(id: bigint, isMerged: boolean): boolean {
    if (this.#membership().isRemoved(id)) return false;
    if (!isMerged) this.add(id);
    else if (this.#ids.delete(id)) this.#save();
    return true;
  }

  #save(): void {
    writeMarker(this.#dataDirectory, "divergedPeers", this.ids.join("\n"), this.#platform);
  }
}
