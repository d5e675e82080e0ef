/**
 * The simulated operator who recovers from incidents such as quorum loss. It simulates the commands `cluster rescue`,
 * `restore`, `merge` and `resize`. It sends the same requests to members as those commands do. It also uses the
 * production code to build and lock new data directories, and to put them where a member will adopt them.
 */
import { compareLogEnds, type SelfReport } from "@quorate/health";
import { stage, stagedIn, takeRecoveryLocks, writeMarker } from "@quorate/lifecycle";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { type NewClusterOptions, newCluster } from "@quorate/lifecycle/disaster-recovery/new-cluster";
import { type Candidate, planRecovery, type RecoveryPlan } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import type { RunningPeer } from "@quorate/lifecycle/disaster-recovery/surviving-members";
import { dismissalOf, recordsOfCopy, withoutMerged } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { idText, type Member } from "@quorate/membership";
import { DATA } from "../cluster/supervisor-host.ts";
import { counterOf } from "../engine/features.ts";
import type { Prng } from "../engine/prng.ts";
import type { KvOperation } from "../oracles/kv-model.ts";
import { makeDurably, removeAll } from "../recovery/file-operations.ts";
import { OfflineTools } from "../recovery/offline-tools.ts";
import { type Copy, readCopy, type UnmergedCopy } from "./cluster-status.ts";
import type { Deployment } from "./deployment.ts";
import { type MergeLine, planMerge } from "./key-changes.ts";
import type { Machine } from "./machine.ts";
import { randomId } from "./machine-fleet.ts";
import type { SilentLossOracle } from "./silent-loss-oracle.ts";
import type { Writers } from "./write-clients.ts";

const BUILT = `${DATA}/recovering/member`;
const RAISED_BY = 1_000_000_000;
const UNREAD = { problem: "its record cannot be read" };

export class Operator {
  readonly #deployment: Deployment;
  readonly #writers: Writers;
  readonly #loss: SilentLossOracle;
  /** The member IDs at the time the last incident was resolved. */
  #settledIds: readonly bigint[] = [];
  /** The IDs of the members that had left the cluster by the time the last incident was resolved. */
  readonly #formerIds = new Set<bigint>();

  constructor(deployment: Deployment, writers: Writers, loss: SilentLossOracle) {
    this.#deployment = deployment;
    this.#writers = writers;
    this.#loss = loss;
  }

  /** Restores `backup` on a running member, or rescues the cluster there if it is null. Resolves with false if rejected. */
  async recover(at: Machine, backup: Copy | null, rng: Prng): Promise<boolean> {
    const { sim } = this.#deployment;
    const by = backup === null ? "rescue" : "restore";
    sim.trace.line(at.name, () => `gets the command ${by.toUpperCase()}`);
    const rejection = await this.#recover(at, backup, rng);
    sim.trace.line(at.name, () => `${by}: ${rejection ?? "done"}`);
    sim.count(rejection === null ? `${by}sOnMachines` : `${by}sRejected`);
    if (rejection === null && at.directory.mount !== null) sim.count("recoveriesOnMounts");
    return rejection === null;
  }

  /** Restores a backup while all members are stopped, so that none can grant the lock against concurrent recoveries. */
  async restoreStopped(at: Machine, backup: Copy, rng: Prng): Promise<void> {
    const old = at.directory.memberCache!;
    const own = old.members.find(({ id }) => id === old!.memberId)!;
    this.#deployment.sim.trace.line(at.name, () => "gets the command RESTORE");
    const revision = backup.revision + RAISED_BY;
    await this.#build(at, { by: "restore", copy: backup, old, own, along: [], revision }, rng);
    this.#stage(at, old, backup);
  }

  /** Call when an incident is resolved, and all machines are voters of one cluster. */
  noteSettled(): void {
    const ids = this.#deployment.all.map(({ server }) => server!.memberId);
    for (const id of this.#settledIds) if (!ids.includes(id)) this.#formerIds.add(id);
    this.#settledIds = ids;
  }

  /** Resolves with the reason why the command is rejected, or with null on success. */
  async #recover(at: Machine, backup: Copy | null, rng: Prng): Promise<string | null> {
    const deployment = this.#deployment;
    let old = at.directory.memberCache;
    const own = old?.members.find(({ id }) => id === old!.memberId);
    if (old === null || own === undefined || at.running === null) return "the member here does not tell how it is";
    const copy = backup ?? (await readCopy(deployment, at));
    if (await this.#hasSuccessor(at, old)) return "the cluster goes on without this member already";
    const source = { ...copy, path: at.name, writtenMs: 0 };
    let running = await this.#collectReports(at, old);
    const observed = backup === null ? await this.#readObserver(at, running, copy) : null;
    if (observed !== null) {
      old = { ...observed.roster!, memberId: own.id };
      running = await this.#collectReports(at, old);
    }
    if (!running.some(({ member }) => member.id === own.id)) return "the member here does not tell how it is";
    const copies = observed === null ? [source] : [source, observed];
    const { witness } = at.node.member.state.membership;
    const stored = witness && deployment.witnesses.get(witness.id)!;
    const reading = stored && (stored.isDeleted || !deployment.reachesWitness(at.node) ? UNREAD : stored.record);
    let plan: RecoveryPlan<typeof source>;
    try {
      plan = planRecovery({ backup: backup && source, copies, old, own, running, witness: reading, nowMs: 0 });
    } catch (error) {
      if (error instanceof RefusedError) return error.message;
      throw error;
    }
    await this.#build(at, plan, rng);
    const clusterId = idText(old.clusterId);
    const obstacle = await takeRecoveryLocks([own, ...plan.along], async ({ peerUrls }) => {
      const answer = await this.#request(at, peerUrls, ({ running }) => running?.takeLock(clusterId, at.url) ?? null);
      return answer ?? { kind: "unreachable", message: "no response" };
    });
    if (obstacle !== null) return obstacle;
    if (await this.#hasSuccessor(at, old)) return "the cluster goes on without this member already";

    this.#stage(at, old, backup);
    if (backup === null)
      this.#loss.isLossAnnounced ||= !plan.losses.some((text) => text.includes("no acknowledged write is missing"));
    if (plan.copy === observed) deployment.sim.count("rescuesFromObservers");
    await deployment.until("a running member adopts a staged directory", () => stagedIn(DATA, at.node.disk) === null);
    return at.directory.memberCache?.clusterId === old.clusterId ? "the member has called the rescue off" : null;
  }

  /** Deletes the record of the old cluster's witness if the storage is reachable, and stages the directory that was built. */
  #stage({ node, directory }: Machine, old: CachedMemberList, backup: Copy | null): void {
    const { witnesses } = this.#deployment;
    const { witness } = node.member.state.membership;
    if (witness !== null && this.#deployment.reachesWitness(node)) witnesses.delete(node, witnesses.get(witness.id)!);
    stage(BUILT, DATA, backup === null ? "rescued" : "restored", directory.files);
    if (backup !== null) this.#loss.declareRestore(old.clusterId, backup);
  }

  async #build(at: Machine, options: NewClusterOptions & { readonly copy: Copy }, rng: Prng): Promise<void> {
    const { disk } = at.node;
    const tools = new OfflineTools(this.#deployment.sim, rng);
    const copy = { ...options.copy, snapshotPath: tools.putSnapshot(options.copy.file) };
    const { bootstrap, contents } = newCluster({ ...options, copy }, () => randomId(rng), tools.wallMs);
    this.#loss.declareRecovery(bootstrap.clusterId, options.revision, copy);
    removeAll(disk, BUILT);
    makeDurably(disk, BUILT);
    await tools.build(contents, bootstrap, disk, BUILT);
  }

  /** Returns the status reports of the members that respond. */
  async #collectReports(at: Machine, { clusterId, members }: CachedMemberList): Promise<RunningPeer[]> {
    const report = ({ running }: Machine): SelfReport | null =>
      running?.clusterId === idText(clusterId) ? running.report() : null;
    const reports = await Promise.all(members.map(({ peerUrls }) => this.#request(at, peerUrls, report)));
    return members.flatMap((member, i) => (reports[i] ? { member, url: member.peerUrls[0]!, report: reports[i] } : []));
  }

  /** Reads the most advanced observer that a running member lists and that responds, if it is ahead of `best`. */
  async #readObserver(at: Machine, running: readonly RunningPeer[], best: Copy): Promise<(Copy & Candidate) | null> {
    const deployment = this.#deployment;
    const ids = running.flatMap(({ report }) => report?.observers?.listed.map(({ id }) => id) ?? []);
    const isAhead = ({ running: server, node }: Machine): boolean =>
      server !== null &&
      ids.includes(idText(server.memberId)) &&
      deployment.network.isConnected(node.id, at.node.id) &&
      compareLogEnds(server.member.consensus.lastEntry, best.lastEntry) > 0;
    const [observer] = deployment.observerMachines
      .filter(isAhead)
      .sort((a, b) => b.node.raft.lastIndex - a.node.raft.lastIndex);
    if (observer === undefined) return null;
    return { ...(await readCopy(deployment, observer)), path: observer.name, writtenMs: 0, isObservers: true };
  }

  async #hasSuccessor(at: Machine, { clusterId, memberId, members }: CachedMemberList): Promise<boolean> {
    const sender = { clusterId: idText(clusterId), memberId: idText(memberId), peerUrl: at.url, position: "" };
    const ask = ({ peerUrls }: Member) =>
      this.#request(at, peerUrls, ({ running }) => running?.monitor.noticeFor(sender, true) ?? null);
    return (await Promise.all(members.map(ask))).some((news) => news !== null);
  }

  /** Runs `cluster merge` on the machine that a finding advises, and then --dismiss. The copies are those of that finding. */
  async merge(survivors: readonly Machine[], unmergedCopies: readonly UnmergedCopy[]): Promise<void> {
    const { sim, all } = this.#deployment;
    const { finding } = unmergedCopies[0]!;
    const machine =
      unmergedCopies.find(({ machine }) => finding.advice?.includes(`machine of ${machine.url}`))?.machine ??
      unmergedCopies[0]!.machine;
    const records = survivors.flatMap(({ directory }) => directory.unmerged);
    const members = survivors.flatMap(({ running }) => running?.member.state.membership.members() ?? []);
    const currentIds = members.map(({ id }) => idText(id));
    const recordsOf = ({ roster, nonce, lastEntry }: UnmergedCopy) =>
      recordsOfCopy(records, { ...roster!, nonce }, currentIds, lastEntry);
    const isDiverged = finding.memberId !== undefined;
    const isMeant = (each: UnmergedCopy): boolean =>
      isDiverged ? finding.memberId === idText(each.roster!.memberId) : recordsOf(each).length > 0;
    // A machine may hold the data directories of two members of the same cluster: a recent member, and one that left
    // during an earlier incident. Prefer the recent member's directory. Comparing Raft logs alone could pick the older
    // directory, whose term is higher if --force-new-cluster was used in between.
    const age = ({ roster }: UnmergedCopy): number => Number(this.#formerIds.has(roster!.memberId));
    const meant = unmergedCopies.filter((each) => each.machine === machine && isMeant(each));
    const copy = meant.sort((a, b) => age(a) - age(b) || compareLogEnds(b.lastEntry, a.lastEntry))[0]!;
    // The command reads a snapshot that has every acknowledged write, so this member must not restart meanwhile.
    const resume = this.#deployment.pauseFaults();
    const { node } = await this.#writers.writeUntilAcknowledged(survivors).finally(resume);
    const record = isDiverged ? null : recordsOf(copy)[0]!;
    const lines = planMerge(copy.store, node.member.state.store, record);
    this.#loss.declareMerge(copy, node.member.state, lines);
    const applied = lines.filter(({ isApplied }) => isApplied);
    sim.trace.line(machine.name, () => `MERGES ${applied.length} of ${lines.length} keys, and dismisses the rest`);
    for (const { obstacle, change } of lines) sim.count(counterOf("merged", obstacle ?? change));
    sim.count(counterOf("mergesAfter", record === null ? "divergence" : (record.cause ?? "rescue")));
    await Promise.all(applied.map((line) => this.#writers.writeUntilAcknowledged(survivors, operationOf(line))));
    if (isDiverged) {
      writeMarker(DATA, "merged", "", machine.directory.files);
      const isReported = ({ running }: Machine) => running?.report().divergedPeers?.includes(finding.memberId!);
      return this.#deployment.until("a merged member tells its cluster", () => !all.some(isReported));
    }
    for (const each of recordsOf(copy))
      for (const { directory } of all)
        directory.unmerged = withoutMerged(directory.unmerged, dismissalOf(each, copy.revision));
  }

  #request<Response>({ node }: Machine, urls: readonly string[], handle: (to: Machine) => Response | null) {
    const { outside, sim } = this.#deployment;
    return this.#deployment.request({ id: node.id, process: outside }, urls, sim.config.electionMs, handle);
  }
}

/** Returns the transaction that applies a line of a merge, unless a client has changed its key meanwhile. */
function operationOf({ key, last, current }: MergeLine): KvOperation {
  const compare = { key, field: "modRevision", is: "=", operand: current?.state?.modRevision ?? 0 } as const;
  const change: KvOperation = last?.state ? { kind: "put", ...last.state } : { kind: "delete", key };
  return { kind: "txn", compares: [compare], success: [change], failure: [] };
}
