/**
 * What a member with --address or --join does for its certificates, from before its ports are bound until it ends:
 *
 *   first start ─┬─ --join ──▶ a certificate from the cluster ─▶ learner ─▶ voter ─▶ the authority's key from another voter
 *                └─ without ─▶ a new authority
 *   later        ─ renews its certificate when half of its time has passed
 */
import type { X509Certificate } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import { dirname } from "node:path";
import type { TLSSocket } from "node:tls";
import { type Bootstrap, BootstrapError, type LogIdentity, type Member, Reconfiguration } from "@quorate/member";
import { parseUrl, type Member as Voter } from "@quorate/membership";
import { Wal } from "@quorate/wal";
import type { Clock, Disk, Intervals, Log, Timers } from "@quorate/world";
import { sleep } from "../bootstrap/discovery-world.ts";
import type { Config } from "../config/config.ts";
import type { AuthorityConfig } from "../config/own-address.ts";
import type { PeerClient } from "../peers/peer-client.ts";
import { Authority } from "./authority.ts";
import { codeIn, decodeInvitation } from "./invitation.ts";
import { Newcomer } from "./newcomer.ts";
import { type Host, Reception } from "./reception.ts";

const RENEW_EVERY_MS = 60 * 60 * 1000;
const KEY_MS = 5_000;
const AGAIN_MS = 1_000;

interface DutiesWorld {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

export class AuthorityDuties {
  readonly #authority: Authority;
  readonly #config: AuthorityConfig;
  readonly #peerUrl: string;
  readonly #world: DutiesWorld;

  private constructor(authority: Authority, config: AuthorityConfig, peerUrl: string, world: DutiesWorld) {
    this.#authority = authority;
    this.#config = config;
    this.#peerUrl = peerUrl;
    this.#world = world;
  }

  /**
   * Has the certificates ready with which ports are bound. `makePrivate` makes a directory for its owner alone. Rejects with
   * BootstrapError if the start is refused; the cluster has not changed then.
   */
  static async begin(
    { walDirectory, advertisePeerUrls, authority: config }: Config & { readonly authority: AuthorityConfig },
    makePrivate: (directory: string) => void,
    world: DutiesWorld & { readonly disk: Disk },
  ): Promise<AuthorityDuties> {
    const authority = new Authority(config.directory);
    const duties = new AuthorityDuties(authority, config, advertisePeerUrls[0]!, world);
    const hasBegun = Wal.exists({ disk: world.disk, directory: walDirectory });
    if (!authority.exists && hasBegun) {
      throw new BootstrapError(
        "--address and --join are for a member's first start, and this one has begun without them: start it with the flags that it had",
      );
    }
    const { invitation } = config;
    if (hasBegun) {
      // The same command brings a member back, so an invitation by its own cluster is no mistake.
      if (invitation !== null && !decodeInvitation(invitation).authority.equals(authority.fingerprint)) {
        throw new BootstrapError(
          `the invitation is to another cluster than that of the member in ${dirname(config.directory)}: start it without --join, ` +
            "or give the new member another --data-dir",
        );
      }
    } else if (invitation !== null && authority.invitation !== codeIn(invitation)) {
      // What an earlier attempt has left, with another invitation or as a cluster of its own, has no data yet.
      makePrivate(config.directory);
      await duties.#newcomer(invitation).introduce(authority);
    } else if (!authority.exists) {
      makePrivate(config.directory);
      authority.create(world.clock);
      world.log.info("made an authority for this cluster's certificates", { directory: config.directory });
    }
    duties.#renew();
    return duties;
  }

  /** Resolves with what an invited member has to know of the cluster, and with null for a member that was not invited. */
  async enter(stored: LogIdentity | null): Promise<Bootstrap | null> {
    const { invitation } = this.#authority;
    return invitation === null ? null : { ...(await this.#newcomer(invitation).enter()), ...stored };
  }

  /** Lets newcomers in, once the member serves. */
  reception(member: Member, client: PeerClient): Reception {
    const { clock, log } = this.#world;
    return new Reception({ authority: this.#authority, host: hostOf(member), client, clock, log });
  }

  /** Begins what lasts as long as the member runs. */
  serve(member: Member, client: PeerClient, intervals: Intervals): void {
    intervals.every(RENEW_EVERY_MS, () => this.#renew());
    if (!this.#authority.hasKey) void this.#becomeVoter(member, client);
  }

  /**
   * Hands the authority's key to another voter. A member's certificate, without which nobody gets here, is not enough: a machine has one
   * before it is let in, and may have been refused since.
   */
  answerKey(request: IncomingMessage, response: ServerResponse, voters: readonly Voter[]): void {
    const { socket } = request;
    const shown = "encrypted" in socket ? (socket as TLSSocket).getPeerX509Certificate() : undefined;
    const isVoter = voters.some(({ peerUrls }) => peerUrls.some((url) => isFor(shown, parseUrl(url).host)));
    if (!isVoter || request.method !== "GET") response.writeHead(403).end();
    else if (this.#authority.hasKey) response.writeHead(200).end(this.#authority.keyPem);
    else response.writeHead(404).end();
  }

  #newcomer(code: string): Newcomer {
    return new Newcomer(code, this.#peerUrl, this.#world);
  }

  #renew(): void {
    const { clock, log } = this.#world;
    try {
      const outcome = this.#authority.renew(this.#config.host, clock);
      if (outcome === "renewed") log.info("made this member's certificate", { directory: this.#config.directory });
    } catch (error) {
      log.warn("cannot renew this member's certificate; trying again in an hour", { error });
    }
  }

  async #becomeVoter(member: Member, client: PeerClient): Promise<void> {
    const { timers, log } = this.#world;
    const { invitation } = this.#authority;
    try {
      if (invitation !== null) await this.#newcomer(invitation).untilVoter();
      while (!member.isStopping) {
        const others = member.state.membership.voters().filter(({ id }) => id !== member.id);
        const answer = await client.authorityKey(
          others.flatMap(({ peerUrls }) => peerUrls),
          KEY_MS,
        );
        if (answer.kind === "answered") {
          this.#authority.becomeVoter(answer.keyPem);
          log.info("this member votes now, and can invite others");
          return;
        }
        await sleep(timers, AGAIN_MS);
      }
    } catch (error) {
      log.warn("this member stays without a vote", { error });
    }
  }
}

function isFor(certificate: X509Certificate | undefined, host: string): boolean {
  return certificate !== undefined && (certificate.checkIP(host) ?? certificate.checkHost(host)) !== undefined;
}

function hostOf(member: Member): Host {
  const reconfiguration = new Reconfiguration(member);
  return {
    clusterId: member.state.membership.clusterId,
    clusterVersion: () => member.state.membership.clusterVersion ?? "not_decided",
    members: () => member.state.membership.members(),
    isRemoved: (id) => member.state.membership.isRemoved(id),
    leader: () => member.consensus.leader,
    isLeader: () => member.consensus.isLeader,
    add: (added, done) => {
      reconfiguration.add(added, null, (_members, error) => done(error));
      member.flush();
    },
    promote: (id, done) => {
      reconfiguration.promote(id, null, (_members, error) => done(error));
      member.flush();
    },
  };
}
