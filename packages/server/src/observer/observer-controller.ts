/**
 * The process-level tasks that are specific to an observer. The replication logic is in member/src/observer. The
 * methods, in the order of startup:
 *
 *   begin   before ports are bound: obtains a certificate, by --join TOKEN or --join-secret (join/observer-certificate.ts)
 *   enter   without a WAL: finds the cluster, and picks an ID or joins as a learner (lifecycle/src/observer)
 *   adopt   rejects a voter's data, and marks the directory as an observer's (data-directory/observer-state-file.ts)
 *   start   keeps the state file and the certificate current; while there is no leader, checks whether the cluster was replaced
 */

import type { BuiltInCaConfig } from "@quorate/host/config/address-flag";
import type { Config } from "@quorate/host/config/config";
import { isLoopback } from "@quorate/host/config/listen-urls";
import {
  hasObserverState,
  type ObserverState,
  readObserverState,
  removeObserverState,
  writeObserverState,
} from "@quorate/host/data-directory/observer-state-file";
import { makePrivate } from "@quorate/host/data-directory/open-data-directory";
import type { PeerClient } from "@quorate/host/peers/peer-client";
import { randomId } from "@quorate/host/pki/built-in-ca";
import { machineNames } from "@quorate/host/system/dns";
import type { Resync } from "@quorate/lifecycle";
import type { MemberList } from "@quorate/lifecycle/bootstrap/discovery-deps";
import type { Decision } from "@quorate/lifecycle/bootstrap/election";
import { lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import { positionText } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { observeCluster } from "@quorate/lifecycle/observer/discovery";
import { joinAsLearner } from "@quorate/lifecycle/observer/learner";
import { findReplacement } from "@quorate/lifecycle/observer/resync";
import { isObserverDirectory, planObserverCertificate } from "@quorate/lifecycle/observer/start";
import { type RetryDeps, untilDone } from "@quorate/lifecycle/observer/startup-retry";
import {
  type Bootstrap,
  BootstrapError,
  type Member,
  type MemberResources,
  type Platform,
  type WalIdentity,
} from "@quorate/member";
import { idText, parseUrl } from "@quorate/membership";
import { type Intervals, throwIfBroken } from "@quorate/platform";
import { NO_NODE } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import { discover } from "../bootstrap/cluster-discovery.ts";
import { ObserverCertificate } from "../join/observer-certificate.ts";
import { membersApiOf } from "./learner-registration.ts";
import { quarantineForResync } from "./resync.ts";
import { givenSeeds, seedsInDns } from "./seed-urls.ts";

const POLL_INTERVAL_MS = 1000;
/**
 * How often the observer checks whether its certificate needs renewal. The interval is short so that a machine that
 * resumes after months of suspension gets a valid certificate within this time.
 */
const RENEW_EVERY_MS = 5000;
const RESPONSE_TIMEOUT_MS = 2000;

export class ObserverController {
  readonly #config: Config;
  readonly #platform: Platform & RetryDeps;
  /** Manages the observer's certificate. Null unless the cluster uses the built-in CA. */
  readonly #certificate: ObserverCertificate | null;
  #state: ObserverState;
  #inDns: readonly string[] = [];
  /**
   * A function that uses the join secret to request a join token from the cluster. Null without --join-secret, in which
   * case the discovery module is not loaded.
   */
  #askForJoinToken: (() => Promise<Decision>) | null = null;
  #hasEntered = false;
  #isReplaced = false;

  private constructor(config: Config, platform: Platform & RetryDeps) {
    this.#config = config;
    this.#platform = platform;
    this.#certificate = config.builtInCa === null ? null : new ObserverCertificate(config.builtInCa, platform);
    this.#state = readObserverState(config.dataDirectory);
  }

  /**
   * Creates the controller and obtains a certificate if needed. `onWaiting` receives a description of what startup is
   * waiting for. Rejects with BootstrapError if the observer must not start.
   */
  static async begin(
    config: Config,
    platform: Platform,
    onWaiting: (text: string) => void,
  ): Promise<ObserverController> {
    const controller = new ObserverController(config, { ...platform, tell: onWaiting });
    if (!config.observes)
      platform.log.warn(
        "this data directory is an observer's, so it starts as one; for a member that votes, delete the directory first",
        { "data-dir": config.dataDirectory },
      );
    if (config.backups !== null) platform.log.warn("--backup-to has no effect: voters make the backups");
    if (config.builtInCa !== null) await controller.#certify(config.builtInCa, controller.#certificate!);
    return controller;
  }

  /** The peer URLs to contact: those of the last known members, and those from the configuration and DNS. */
  get seeds(): string[] {
    return [...new Set([...this.#state.peerUrls, ...givenSeeds(this.#config), ...this.#inDns])];
  }

  async #certify(
    { directory, joinToken, autoBootstrap }: BuiltInCaConfig,
    certificate: ObserverCertificate,
  ): Promise<void> {
    const { dataDirectory, walDirectory } = this.#config;
    const step = planObserverCertificate({
      holder: certificate.holder,
      hasWal: Wal.exists({ disk: this.#platform.disk, directory: walDirectory }),
      isMarked: hasObserverState(dataDirectory),
      token: joinToken === null ? "none" : certificate.isBy(joinToken) ? "own" : "other",
      hasSecret: autoBootstrap !== null,
    });
    if (step === "rejectVoterData") throw this.#voterDataError();
    if (autoBootstrap !== null) {
      const [{ askForJoinToken }, { Handshakes }] = await Promise.all([
        import("@quorate/lifecycle/bootstrap/secret-discovery"),
        import("../bootstrap/discovery-handshake.ts"),
      ]);
      const handshakes = await Handshakes.of(autoBootstrap.secret, this.#platform.timers, true);
      this.#askForJoinToken = () => askForJoinToken(autoBootstrap.seeds, handshakes);
    }
    const obtain = (token: string): Promise<() => void> => {
      makePrivate(directory, this.#platform);
      return certificate.obtain(token);
    };
    if (step === "redeemToken" || step === "resyncByToken") {
      const keep = await obtain(joinToken!);
      // Move the old data into quarantine before storing the new certificate. Otherwise a crash could leave the old
      // data together with another cluster's certificate.
      if (step === "resyncByToken")
        await quarantineForResync(
          this.#config,
          { cause: "diverged", why: "it has a new certificate by --join" },
          this.#platform,
        );
      this.#state = { clusterId: "", peerUrls: [] };
      keep();
    } else if (step === "askBySecret") {
      (await untilDone(() => this.#bySecret(obtain), this.#platform))();
    } else if (step === "rejectWithoutToken") {
      throw new BootstrapError(
        'an observer cannot bootstrap a cluster: start it with the --join that "quorate cluster invite --observer" prints',
      );
    } else await certificate.renewIfDue(this.seeds);
  }

  async #bySecret(obtain: (token: string) => Promise<() => void>): Promise<(() => void) | string> {
    const decision = await this.#askForJoinToken!();
    if (decision.kind !== "join") return `waiting to be let in: ${"why" in decision ? decision.why : ""}`;
    return obtain(decision.token).catch((error: unknown) => {
      if (!(error instanceof BootstrapError)) throw error;
      return `waiting to be let in: ${error.message}`;
    });
  }

  /**
   * Resolves with the member and cluster IDs for an observer that has no Raft entries yet. Waits indefinitely for a
   * reachable member. `bindPeerPort` is called if the observer has to join as a learner. Rejects with BootstrapError,
   * or with the error of `bindPeerPort`.
   */
  async enter(stored: WalIdentity | null, client: PeerClient, bindPeerPort: () => Promise<Config>): Promise<Bootstrap> {
    const platform = this.#platform;
    const { log } = platform;
    if (stored?.kind === "new") throw this.#voterDataError();
    this.#hasEntered = true;
    if (stored?.kind === "observer") return { ...stored, members: [], token: "" };
    if (stored !== null) return discover(stored, await bindPeerPort(), platform, client);
    const config = this.#config;
    if (this.seeds.length === 0 && config.discoverySrv === null) throw new BootstrapError(noMembersText(config));
    const mayBeLearner = config.builtInCa === null;
    const becomeLearner = async (list: MemberList): Promise<Bootstrap | string> => {
      if (!mayBeLearner) return "waiting for a member whose release has observers";
      const bound = await bindPeerPort().catch((error: unknown) => {
        log.warn("no member serves observers, so this one has to be a learner, which needs a peer port");
        throw error;
      });
      const learner = { ...bound, isLoopback: (url: string) => isLoopback(parseUrl(url)) };
      return joinAsLearner(learner, list, membersApiOf(list, config, platform), log);
    };
    return untilDone(async () => {
      const problems = await this.#queryDns();
      const { seeds } = this;
      if (seeds.length === 0) return `waiting for DNS to name a member: ${problems.join("; ")}`;
      await this.#certificate?.renewIfDue(seeds);
      const { clusterId } = this.#state;
      return observeCluster({ config, seeds, clusterId, client, log, mayBeLearner, becomeLearner, newId: randomId });
    }, this.#platform);
  }

  /**
   * Updates observer.json, which marks the data directory as that of an observer. Call this method after the directory
   * is opened. Throws BootstrapError if --observer was given but the directory belongs to a voter. Also throws file
   * system errors.
   */
  adopt({ id, isObserver, state: { membership }, initialPeers: firstPeers }: MemberResources): void {
    const { dataDirectory, observes } = this.#config;
    const members = firstPeers.length > 0 ? firstPeers : membership.members();
    const isLearner = members.find((each) => each.id === id)?.isLearner;
    if (isObserverDirectory({ isObserver, isLearner, isMarked: this.#hasEntered || hasObserverState(dataDirectory) })) {
      const peerUrls = members.length > 0 ? members.flatMap((each) => each.peerUrls) : this.seeds;
      return this.#saveState({ clusterId: idText(membership.clusterId), peerUrls });
    }
    if (observes) throw this.#voterDataError();
    removeObserverState(dataDirectory);
  }

  /**
   * Starts the observer's periodic tasks. Call this method when the member has started. `obsolete` is called, possibly
   * more than once, if the cluster that this observer follows has been replaced by another cluster.
   */
  start(member: Member, client: PeerClient, intervals: Intervals, obsolete: (news: Resync) => void): void {
    intervals.every(RENEW_EVERY_MS, () => void this.renewCertificate());
    intervals.every(POLL_INTERVAL_MS, () => {
      this.#saveMembersOf(member);
      if (member.upstream === null || member.consensus.leader !== NO_NODE || this.#isReplaced) return;
      // The checks overlap if a member's machine is silent, so that a rescue on another one still hears one a second.
      void this.#replacementOf(member, client).then((resync) => {
        if (resync !== null) obsolete(resync);
      });
    });
  }

  /** Makes one attempt to renew the observer's certificate, if that is due. A failure is only logged. */
  async renewCertificate(): Promise<void> {
    await this.#certificate?.renewIfDue(this.seeds);
  }

  #saveMembersOf({ id, state: { membership } }: Member): void {
    const members = membership.members();
    try {
      // This observer ran as a learner and was promoted to voter. Remove the file that marks its directory as an
      // observer's, because an observer's data may be discarded and a voter's must not be.
      if (membership.member(id)?.isLearner === false) removeObserverState(this.#config.dataDirectory);
      else if (members.length > 0 && !this.#isReplaced) {
        this.#saveState({
          clusterId: idText(membership.clusterId),
          peerUrls: members.flatMap(({ peerUrls }) => peerUrls),
        });
      }
    } catch (error) {
      throwIfBroken(error);
      this.#platform.log.warn("cannot write the cached member list", { error });
    }
  }

  /**
   * Checks whether the cluster that this observer follows has been replaced by another one. Resolves with the reason to
   * resync, or with null if none is known.
   */
  async #replacementOf(member: Member, client: PeerClient): Promise<Resync | null> {
    const { id, state, upstream, options } = member;
    const position = positionText(member);
    const { clusterId } = state.membership;
    const connected = upstream!.connections.flatMap(({ urls, status: standing }) => (standing === null ? [] : urls));
    if (connected.length === 0) await this.#queryDns();
    const { seeds } = this;
    const found = await findReplacement({
      seeds,
      connected,
      clusterId: idText(clusterId),
      hasData: member.consensus.lastEntry.index > 0,
      client,
      lineage: lineageOf(state),
      supersession: async (url, formerId) => {
        const about = formerId === undefined ? clusterId : BigInt(`0x${formerId}`);
        // With these, a rescue finds this observer, and a recovered cluster records the writes that only it holds.
        const caller = {
          peerUrls: options.advertiseClientUrls,
          position: formerId === undefined ? position : `${position}@${idText(clusterId)}`,
        };
        const answer = await client.supersession([url], about, id, RESPONSE_TIMEOUT_MS, caller);
        return answer.kind === "answered" ? answer.news : null;
      },
      isOtherCaFound: async () => {
        // With --join TOKEN, do not look for a replacement cluster that has another CA. This observer could not follow
        // such a cluster even if it discarded its data, because the process would restart with the same certificate.
        if (this.#config.builtInCa?.joinToken !== null) return false;
        const decision = await this.#askForJoinToken?.();
        return decision?.kind === "join" && !this.#certificate!.isBy(decision.token);
      },
    });
    if (found === null || member.isStopping || this.#isReplaced) return null;
    this.#isReplaced = true;
    // Store the ID of the new cluster that has replaced ours, because members of the old cluster may still respond at
    // some of the known peer URLs.
    if (found.clusterId !== null) this.#saveState({ clusterId: found.clusterId, peerUrls: seeds });
    return { cause: found.clusterId === null ? "diverged" : "superseded", why: found.why };
  }

  /** Refreshes the seed URLs from DNS. Resolves with the errors if DNS returned no member. */
  async #queryDns(): Promise<readonly string[]> {
    const { urls, problems } = await seedsInDns(this.#config, machineNames);
    if (urls.length > 0) this.#inDns = urls;
    return problems;
  }

  #saveState(state: ObserverState): void {
    const { dataDirectory } = this.#config;
    const isSame = JSON.stringify(state) === JSON.stringify(this.#state);
    this.#state = state;
    if (!isSame) writeObserverState(dataDirectory, state);
  }

  #voterDataError(): BootstrapError {
    return new BootstrapError(
      `${this.#config.dataDirectory} is the data directory of a member that votes, which cannot become an observer: start it without ` +
        "--observer, or give the observer a --name or a --data-dir of its own",
    );
  }
}

function noMembersText({ discovery, name }: Config): string {
  if (discovery !== null)
    return "--observer does not go with --discovery-endpoints, which bootstraps a cluster: name members by --initial-cluster";
  return (
    `an observer cannot bootstrap a cluster, and no member is named besides this one (--name=${name}): give it --join with a join token, ` +
    "--initial-cluster with members' names and peer URLs, or --discovery-srv"
  );
}
