/**
 * A member that holds committed entries which its cluster has lost takes no part in it, and serves no client. So the other members
 * report it: it tells them at their peer ports, and they remember it across restarts, because it may be switched off afterwards.
 *
 *   POST   /members/diverged   the sender holds such entries       204; 410 if the sender was removed
 *   DELETE /members/diverged   an operator has merged them         the same
 */
import { existsSync, readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { markerPath } from "@quorate/lifecycle";
import { headerOf, idOf } from "@quorate/lifecycle/identity/compatibility";
import { idText, type Membership } from "@quorate/membership";
import type { Log } from "@quorate/world";
import { text } from "../http/responses.ts";
import { writeMarker } from "../opening/directories.ts";
import type { PeerCall } from "../peers/router.ts";

export class DivergedPeers {
  readonly #dataDirectory: string;
  readonly #membership: () => Membership;
  readonly #log: Log;
  readonly #ids: Set<bigint>;

  /** Throws the system's error if the file exists and cannot be read. */
  constructor(dataDirectory: string, membership: () => Membership, log: Log) {
    this.#dataDirectory = dataDirectory;
    this.#membership = membership;
    this.#log = log;
    const path = markerPath(dataDirectory, "divergedPeers");
    const lines = existsSync(path) ? readFileSync(path, "utf8").split("\n") : [];
    this.#ids = new Set(lines.flatMap((line) => idOf(line) ?? []));
  }

  /** Hexadecimal; only those that are still members. */
  get ids(): string[] {
    return [...this.#ids].filter((id) => this.#membership().member(id) !== undefined).map(idText);
  }

  add(id: bigint): void {
    const member = this.#membership().member(id);
    if (member === undefined || this.#ids.has(id)) return;
    this.#ids.add(id);
    this.#save();
    this.#log.error(
      "another member holds committed entries that this member lacks: the cluster has lost acknowledged writes, as after a revert of a " +
        'VM or disk. Keep that member\'s data directory; "quorate cluster status" tells how to recover the writes',
      { "remote-peer-id": idText(id), "remote-peer-name": member.name },
    );
  }

  answer({ request, respond }: PeerCall): void {
    respond(text(this.#take(request), ""));
  }

  #take({ method, headers }: IncomingMessage): number {
    const membership = this.#membership();
    const id = idOf(headerOf(headers, "x-server-from"));
    if (id === null) return 400;
    if (membership.isRemoved(id)) return 410;
    if (method === "POST") this.add(id);
    else if (this.#ids.delete(id)) this.#save();
    return 204;
  }

  #save(): void {
    writeMarker(this.#dataDirectory, "divergedPeers", this.ids.join("\n"), this.#log);
  }
}
