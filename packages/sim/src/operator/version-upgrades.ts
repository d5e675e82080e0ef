/**
 * A simulated operator that runs mixed server versions, and the checks on those versions. The operator performs rolling
 * upgrades. It validates, enables and cancels downgrades. It rolls members back to the old version, sometimes by
 * mistake before their storage is ready. Both versions are the same code with different version numbers.
 *
 *   upgrade     all members old ──▶ mixed ──▶ all members new: the cluster version rises
 *   downgrade   enabled: the cluster version falls ──▶ mixed ──▶ all members old: the downgrade is done
 */

import { DowngradeAction } from "@quorate/api";
import { VERSIONS } from "@quorate/membership";
import { type Actor, Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { type DiskImage, differenceOf, imageOf } from "../cluster/disk-image.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";

const OLD = { server: "3.6.5", cluster: "3.6.0" };
const NEW = { server: VERSIONS.etcd, cluster: VERSIONS.cluster };
/** Invalid downgrade targets: no simulated cluster is ever exactly one minor version above these. */
const BAD_TARGETS = ["3.4", "3.7", "3.8", "soon"];
const TIMEOUT_MS = 3000;

export class VersionUpgrades extends Checker<Cluster> implements Actor {
  protected readonly oracle = "versions";
  /** The initial members that have never run the new version. */
  readonly #neverNew = new Set<SimNode>();
  /**
   * The members that were stopped gracefully with the new storage version, and that the operator will mistakenly
   * restart with the old server version.
   */
  readonly #mistakes = new Set<SimNode>();
  #isCancelling = false;

  constructor(cluster: Cluster) {
    super(cluster);
    const { sim } = cluster;
    const { prngs, config } = sim;
    const isAboutThem = config.profile === "members" || config.profile === "everything";
    const chosen = prngs.parameter("first version", isAboutThem ? [null, null, null, OLD, NEW] : [null]);
    if (chosen === null) return;
    // A restored cluster starts with the new server, because its data may have either version.
    const first = cluster.ledger.era > 0 ? NEW : chosen;
    for (const node of cluster.nodes) node.serverVersion = first.server;
    if (first === OLD) for (const node of cluster.nodes) this.#neverNew.add(node);
    sim.every("versions", 600, (rng) => sim.phase === "faults" && this.#step(rng));
  }

  opening(node: SimNode): void {
    const before = this.#mistakes.delete(node) ? imageOf(node.disk) : null;
    // A member that was rolled back to the old version may find a higher version in its database or WAL, and exit. The
    // operator then upgrades that member again.
    if (node.serverVersion === NEW.server || this.#neverNew.has(node)) return;
    this.cluster.serviceManager.allowFailure(node, (error) => {
      if (!/server version is lower than determined cluster version/.test(`${error}`)) return false;
      if (before !== null) this.#checkUntouched(node, before);
      this.sim.count("tooOldRefused");
      node.serverVersion = NEW.server;
      return true;
    });
  }

  started(node: SimNode): void {
    this.afterEvent(node);
  }

  afterEvent(node: SimNode): void {
    const { options, state } = node.member;
    // Skip a member that is stopping, because it might still finish installing a snapshot from a cluster of the higher
    // version.
    if (state.membership.clusterVersion !== NEW.cluster || node.state !== "up") return;
    if (options.serverVersion === OLD.server) {
      this.fail("no member runs in a cluster of a higher version than its own", node.name);
    }
    for (const old of this.#neverNew) {
      if (this.cluster.operator.history.member(old.id) === undefined) continue;
      this.fail("the cluster's version rises only when all members are new", `${old.name} never was`);
    }
  }

  /** Cancels an incomplete downgrade, because no member can join while a downgrade is in progress. */
  pendingForService(): PendingCondition | null {
    const leader = this.cluster.leader();
    if (leader === null || leader.member.state.membership.downgradeTarget === null) return null;
    if (!this.#isCancelling && this.cluster.live().some((node) => node.serverVersion === NEW.server)) {
      this.#isCancelling = true;
      this.#downgrade(leader, "CANCEL", "", () => (this.#isCancelling = false));
    }
    return this.#waits("a downgrade completes after the faults heal");
  }

  pendingForQuiescence(): PendingCondition | null {
    const expected = (this.cluster.live().some((node) => node.serverVersion === OLD.server) ? OLD : NEW).cluster;
    const isSettled = this.cluster.runningMembers().every(({ member: { state } }) => {
      return state.membership.clusterVersion === expected && state.storageVersion === expected;
    });
    const rule = "when quiescent, the cluster and all databases have the version of the oldest member";
    return this.pendingForService() ?? (isSettled ? null : this.#waits(rule));
  }

  #step(rng: Prng): void {
    const { requests } = this.cluster.operator;
    const node = rng.pickIfAny(requests.reachable());
    if (node === null) return;
    const { membership, storageVersion } = node.member.state;
    const isOld = node.serverVersion === OLD.server;
    if (rng.oneIn(10)) {
      this.#downgrade(node, rng.pick(["VALIDATE", "ENABLE", "CANCEL"] as const), rng.pick(["3.6", ...BAD_TARGETS]));
    } else if (membership.downgradeTarget !== null) {
      if (!isOld && storageVersion === OLD.cluster) this.#install(node, OLD.server, rng);
    } else if (isOld) this.#install(node, NEW.server, rng);
    else if (rng.oneIn(6)) this.#install(node, OLD.server, rng);
    else if (storageVersion === NEW.cluster) this.#downgrade(node, rng.oneIn(3) ? "VALIDATE" : "ENABLE", "3.6");
  }

  #install(node: SimNode, version: string, rng: Prng): void {
    const { sim, serviceManager } = this.cluster;
    sim.trace.line(node.name, () => `IS STOPPED, AND GETS VERSION ${version}`);
    sim.count(version === NEW.server ? "upgrades" : "rollbacks");
    node.serverVersion = version;
    this.#neverNew.delete(node);
    serviceManager.stop(node, rng.between(0, sim.config.electionMs), () => {
      if (version === OLD.server && node.member.state.storageVersion === NEW.cluster) this.#mistakes.add(node);
    });
  }

  #downgrade(at: SimNode, action: keyof typeof DowngradeAction, version: string, done?: () => void): void {
    const { sim, calls } = this.cluster;
    const what = action === "CANCEL" ? "cancel the downgrade" : `${action.toLowerCase()} a downgrade to ${version}`;
    const ask = calls.askerOf("op", TIMEOUT_MS);
    ask(at, what, "Downgrade", { action: DowngradeAction[action], version }, ({ response }) => {
      done?.();
      if (response === null) return;
      sim.count(`downgrades ${action.toLowerCase()}`);
      sim.coverage.reach(`downgrade ${action}`);
      if (action === "CANCEL" || !BAD_TARGETS.includes(version)) return;
      this.fail("a downgrade goes to the next lower minor version only", `the request to ${what} has succeeded`);
    });
  }

  #checkUntouched(node: SimNode, before: DiskImage): void {
    // Ignore the temporary files that every start deletes: partial snapshots for clients, and a partial rewrite of the
    // manifest (the database's journal of commits).
    const kept = new Map([...before].filter(([path]) => !/\/outgoing-|\/manifest\.new$/.test(path)));
    const path = differenceOf(kept, imageOf(node.disk));
    this.sim.count("tooOldLeftUntouched");
    if (path !== null) this.fail("a server that is too old changes no file", `${node.name} has changed ${path}`);
  }

  #waits(rule: string): PendingCondition {
    const describe = ({ name, serverVersion, member: { state } }: SimNode): string =>
      `${name} is ${serverVersion} in cluster ${state.membership.clusterVersion} with storage ${state.storageVersion}`;
    return this.pending(rule, this.cluster.runningMembers().map(describe).join("; "));
  }
}
