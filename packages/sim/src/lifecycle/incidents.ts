/**
 * The operational incidents that the simulator stages, such as a restore, a `cluster rescue` (recovery from quorum
 * loss) or a cloned VM. Each incident begins when all machines are voters of one cluster. It finishes with all machines
 * switched on, and its own partitions healed. Random faults go on. The operator then follows the advice of `cluster status` (advice-oracle.ts).
 */
import { isCorruption } from "@quorate/lifecycle";
import { wasMemberPath } from "@quorate/lifecycle/bootstrap/former-member";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { HistoryDiverged, LogRollbackDetected, NO_NODE } from "@quorate/raft";
import type { SimDisk } from "@quorate/wal/testing";
import { DATA } from "../cluster/supervisor-host.ts";
import type { Prng } from "../engine/prng.ts";
import { FIRST_EDIT_AT } from "../faults/disk-corruption.ts";
import { copyDirectory, removeAll, writeFile } from "../recovery/file-operations.ts";
import { mostRecentOf, readCopy, status } from "./cluster-status.ts";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";
import type { Operator } from "./operator.ts";
import type { RandomFaults } from "./random-faults.ts";
import type { SilentLossOracle } from "./silent-loss-oracle.ts";
import type { Writers } from "./write-clients.ts";

export interface IncidentContext {
  readonly deployment: Deployment;
  readonly operator: Operator;
  readonly writers: Writers;
  readonly faults: RandomFaults;
  readonly loss: SilentLossOracle;
  readonly rng: Prng;
  /** All machines, in a random order. */
  readonly machines: readonly Machine[];
  /** The first of them, and the rest. */
  readonly victim: Machine;
  readonly others: readonly Machine[];
  /** Waits for a random time of up to this many election timeouts. */
  pause(timeouts: number): Promise<void>;
}

export interface Incident {
  /** A single word that names the incident's counter. */
  readonly name: string;
  readonly weight: number;
  /** True if the incident needs an odd number of voters, and so no witness. */
  readonly needsOddCount?: true;
  /** True if only members and recoveries write to the disks, so that the oracles of Raft still apply. */
  readonly keepsDisks?: true;
  /**
   * When the operator may issue and revoke credentials and rotate the CA during the incident: at any time, or in the
   * cluster that a recovery creates. By default never, because the incident may undo what the commands acknowledge.
   */
  readonly commands?: "always" | "afterRecovery" | undefined;
  run(context: IncidentContext): Promise<void>;
}

const RECOVERY = { commands: "afterRecovery", keepsDisks: true } as const;

export const INCIDENTS: readonly Incident[] = [
  { name: "rescueBesideMajority", weight: 3, run: rescueWhileMajorityRuns, ...RECOVERY },
  { name: "rescueOfMinority", weight: 1, run: rescueOfMinority, ...RECOVERY },
  { name: "restoreOfBackup", weight: 2, run: restoreOfBackup, ...RECOVERY },
  { name: "lostMachines", weight: 4, run: lostMachines, keepsDisks: true },
  { name: "twoOperators", weight: 2, run: twoOperators, keepsDisks: true },
  { name: "twoRestoresOfStopped", weight: 2, run: twoRestoresOfStopped, keepsDisks: true },
  { name: "forcedStart", weight: 2, run: forcedStart },
  { name: "clonedVm", weight: 2, run: clonedVm },
  { name: "movedMember", weight: 2, run: movedMember },
  { name: "movedCluster", weight: 1, run: movedCluster },
  { name: "revertedVm", weight: 1, run: revertedVm },
  { name: "revertedVmWithLoss", weight: 2, run: revertedVmWithLoss, needsOddCount: true },
  { name: "reinstalledMachine", weight: 1, run: reinstalledMachine },
  { name: "secondBootstrap", weight: 2, run: secondBootstrap },
  { name: "corruptFiles", weight: 2, run: corruptFiles, commands: "always" },
  { name: "etcdDirectory", weight: 1, run: etcdDirectory, commands: "always", needsOddCount: true },
];

export function chooseIncident(rng: Prng): Incident {
  return rng.weighted(INCIDENTS, ({ weight }) => weight)!;
}

/** Delays, restarts and partitions the machines while they discover each other through a shared secret. */
export async function faultyBootstrap(context: IncidentContext): Promise<void> {
  const { deployment, rng, machines, pause } = context;
  for (const machine of machines) if (rng.oneIn(2)) restart(context, machine, 3);
  const heal = rng.oneIn(2) ? deployment.partition(machines.slice(0, 1 + rng.below(2))) : null;
  await pause(5);
  heal?.();
  for (let count = rng.below(4); count > 0; count--) {
    await pause(2);
    restart(context, rng.pick(machines));
  }
}

/** Runs `cluster rescue` on the minority side of a partition, while clients write on both sides. */
async function rescueWhileMajorityRuns(context: IncidentContext): Promise<void> {
  const { deployment, writers, rng, pause } = context;
  const [minority, majority] = sidesOf(context);
  const heal = deployment.partition(minority);
  if (await rescue(context, minority))
    await Promise.all([writers.writeUntilAcknowledged(minority), writers.writeUntilAcknowledged(majority)]);
  await pause(2);
  // Cut the power of some machines on the majority side, and restart them after the partition has healed. Their members
  // then come back with a lower commit index, and possibly one by one.
  const off = majority.filter(({ running }) => running !== null && rng.oneIn(3));
  for (const machine of off) machine.powerOff();
  heal();
  await pause(2);
  if (rng.oneIn(3)) restart(context, rng.pick(minority));
  for (const machine of off) machine.powerOn(rng.between(0, 2 * deployment.sim.config.electionMs));
}

/** Runs `cluster rescue` while the majority is powered off. The majority returns afterwards. */
async function rescueOfMinority(context: IncidentContext): Promise<void> {
  const [minority, majority] = sidesOf(context);
  const heal = context.deployment.partition(minority);
  if (context.rng.oneIn(2)) await context.writers.writeUntilAcknowledged(majority);
  for (const machine of majority) machine.powerOff();
  await rescue(context, minority);
  await context.pause(4);
  heal();
  for (const machine of majority) machine.powerOn();
}

/** Destroys some machines, one after another, while others are partitioned or off. The advice of status must do the rest. */
async function lostMachines(context: IncidentContext): Promise<void> {
  const { deployment, rng, machines, pause } = context;
  const lost = machines.slice(1 + rng.below(machines.length - 1));
  const away = machines.filter(rng.oneIn(2) ? (each) => !lost.includes(each) : () => rng.oneIn(2));
  const heal = rng.oneIn(2) ? deployment.partition(away) : null;
  if (heal === null) for (const machine of away) machine.powerOff();
  for (const machine of lost) {
    await pause(6);
    deployment.scrap(machine);
  }
  heal?.();
  for (const machine of away) machine.powerOn();
}

/**
 * Starts one member with --force-new-cluster while the other members are powered off or partitioned from it, so that it
 * forms a cluster of its own. The other members are lost, or return before or after clients have written to it.
 */
async function forcedStart(context: IncidentContext): Promise<void> {
  const { deployment, writers, rng, victim: forced, others, pause } = context;
  // --force-new-cluster takes effect only once, so a member that has already used the flag must first restart without
  // it.
  if (forced.node.disk.exists(`${MEMBER_DIRECTORY}/forced`)) {
    restart(context, forced);
    await writers.writeUntilAcknowledged([forced]).finally(deployment.pauseFaults());
  }
  const areOff = rng.oneIn(2);
  const heal = deployment.partition([forced]);
  if (!areOff) await pause(2);
  const areLost = areOff && rng.oneIn(2);
  if (areLost) await pause(6);
  if (areOff) for (const machine of others) machine.powerOff();
  if (areLost) for (const machine of others) deployment.scrap(machine);
  // A forced start warns that the removed voters may have acknowledged writes alone.
  context.loss.isLossAnnounced ||= areLost;
  writers.isBusy = !rng.oneIn(3);
  const earlier = deployment.forcedOut;
  const { memberId } = forced.server!;
  deployment.forcedOut = [...earlier, others.map(({ server }) => server!.memberId)];
  deployment.sim.trace.line(forced.name, () => "GETS --force-new-cluster");
  const { settings } = forced.node.machine;
  forced.node.machine.settings = { ...settings, forceNewCluster: true };
  restart(context, forced);
  if (rng.oneIn(3)) {
    await deployment.until("a member starts", () => forced.node.state === "up");
    restart(context, forced);
  }
  await deployment.until("a forced member serves alone", () => forced.serving !== null);
  forced.node.machine.settings = settings;
  if (writers.isBusy && rng.oneIn(2))
    await Promise.all([writers.writeUntilAcknowledged([forced]), areOff || writers.writeUntilAcknowledged(others)]);
  await pause(2);
  if (rng.oneIn(3)) restart(context, forced);
  heal();
  if (areLost) return;
  if (areOff) for (const machine of others) machine.powerOn(rng.between(0, 2 * deployment.sim.config.electionMs));
  if (!writers.isBusy) await pause(6);
  writers.isBusy = true;
  const isLeftOut = (machine: Machine, id: bigint): boolean =>
    machine.contents === "superseded" || machine.server!.memberId !== id;
  const removedIds = deployment.forcedOut.at(-1)!;
  await deployment.until(
    "a forced member yields, or the others do",
    () => isLeftOut(forced, memberId) || others.every((machine, at) => isLeftOut(machine, removedIds[at]!)),
  );
  if (!isLeftOut(forced, memberId)) return;
  deployment.forcedOut = earlier;
  deployment.sim.count("forcedStartsYielded");
}

/** Restores a backup into a running cluster. Some members may be partitioned from the machine that runs the command. */
async function restoreOfBackup(context: IncidentContext): Promise<void> {
  const { deployment, operator, rng, machines, pause } = context;
  const backup = await readCopy(deployment, rng.pick(machines));
  await pause(2);
  const heal = rng.oneIn(2) ? deployment.partition(machines.slice(0, 1 + rng.below(machines.length - 1))) : null;
  await operator.recover(machines[0]!, backup, rng);
  await pause(6);
  heal?.();
}

/** Runs two restores on two machines at about the same time. */
async function twoOperators({ deployment, operator, rng, machines }: IncidentContext): Promise<void> {
  const { sim } = deployment;
  const { faultsInjected } = sim.counts;
  const backup = await readCopy(deployment, rng.pick(machines));
  const restoreAt = async (machine: Machine): Promise<boolean> => {
    await deployment.sleep(rng.between(0, rng.pick([1, 10, 30]) * sim.config.network.delayMs));
    return operator.recover(machine, backup, rng);
  };
  const outcomes = await Promise.all(machines.slice(0, 2).map(restoreAt));
  if (outcomes.includes(true) || sim.counts.faultsInjected !== faultsInjected) return;
  throw sim.verdict.violate("liveness", "one of two concurrent restores succeeds", deployment.describe());
}

/**
 * Runs two restores on different machines while all members are stopped, so neither restore can detect the other. The
 * two new clusters may start while partitioned from each other.
 */
async function twoRestoresOfStopped({ deployment, operator, rng, machines, pause }: IncidentContext): Promise<void> {
  const backup = await readCopy(deployment, rng.pick(machines));
  for (const machine of machines) machine.powerOff();
  const [one, other] = machines as [Machine, Machine];
  for (const machine of [one, other]) await operator.restoreStopped(machine, backup, rng);
  const heal = rng.oneIn(3) ? null : deployment.partition([rng.pick([one, other])]);
  for (const machine of machines) machine.powerOn(rng.between(0, 2 * deployment.sim.config.electionMs));
  await pause(8);
  heal?.();
}

/** Starts a clone at another address beside its original. With a join token or the secret, it becomes a new member. */
async function clonedVm(context: IncidentContext): Promise<void> {
  const { deployment, faults, rng, machines, victim, pause } = context;
  // A clone whose original is unreachable takes its place, as a member that has moved with an old copy of its disk.
  faults.spared = victim.node.id;
  const clone = deployment.copyOf(victim);
  await pause(2);
  if (rng.oneIn(2)) clone.joiner.flag = clone.joiner.issueToken(machines.map(({ url }) => url));
  clone.powerOn();
  await untilCopyEnds(context, clone);
  faults.spared = null;
}

/**
 * Simulates moving a member to a new address. While machine A is powered off or partitioned, its disk is copied to a
 * new machine B, and B starts. Then A returns, and must be rejected or join as a new member.
 */
async function movedMember(context: IncidentContext): Promise<void> {
  const { deployment, writers, rng, victim: original, others, pause } = context;
  const isOff = rng.oneIn(2);
  if (isOff) original.powerOff();
  const healFirst = deployment.partition([original]);
  // Let the messages in transit arrive before copying the disk, so that the copy has every entry that this member has
  // acknowledged. Otherwise the copy would behave like a VM that was reverted to an old disk snapshot.
  await deployment.sleep(2 * deployment.sim.config.network.delayMs + deployment.sim.config.heartbeatMs);
  const moved = deployment.copyOf(original);
  const heal = deployment.partition([original]);
  healFirst();
  moved.powerOn();
  if (rng.oneIn(2)) {
    await deployment.sleep(rng.between(0, 10 * deployment.sim.config.network.delayMs + 50));
    restart(context, rng.pick([moved, ...others]));
  }
  // One of two members that has led with the witness since the copy was made is not replaced by that copy.
  const isHeldBack = (): boolean =>
    others.length === 1 && (others[0]!.running?.member.consensus.witnessStatus?.lacksEntriesOf ?? null) !== null;
  await deployment.until("a member moves, or its original leads", () => moved.serving !== null || isHeldBack());
  const hasMoved = moved.serving !== null;
  if (hasMoved) await writers.writeUntilAcknowledged([moved]);
  await pause(2);
  if (rng.oneIn(3)) for (const machine of others) restart(context, machine);
  heal();
  if (isOff) original.powerOn();
  await untilCopyEnds(context, ...(hasMoved ? [original] : [original, moved]));
}

/** Moves all machines to new addresses, and starts them with --new-addresses. */
async function movedCluster({ deployment, rng, machines }: IncidentContext): Promise<void> {
  for (const machine of machines) machine.powerOff();
  const moved = machines.map((machine) => deployment.copyOf(machine));
  for (const machine of machines) deployment.scrap(machine);
  for (const machine of moved) {
    machine.newUrls = moved.map(({ url }) => url);
    machine.powerOn(rng.between(0, 3 * deployment.sim.config.electionMs));
  }
}

/** Waits until one of these machines of the same member has joined as a new member, or is rejected and decommissioned. */
async function untilCopyEnds({ deployment }: IncidentContext, ...copies: Machine[]): Promise<void> {
  const { memberId } = copies[0]!.directory.memberCache!;
  for (const each of copies) each.isCopy = true;
  const hasEnded = ({ serving, wasRejectedAsCopy }: Machine): boolean =>
    wasRejectedAsCopy || (serving !== null && serving.memberId !== memberId);
  await deployment.until("a copy of a member is rejected, or joins as a new member", () => copies.some(hasEnded));
  const copy = copies.find(hasEnded)!;
  deployment.sim.count(copy.wasRejectedAsCopy ? "copiesRejected" : "copiesJoined");
  for (const each of copies) each.isCopy = false;
  if (copy.wasRejectedAsCopy) deployment.scrap(copy);
}

/**
 * Reverts one member's VM to an old disk snapshot, in a way that loses no writes. The reverted member has forgotten
 * Raft entries that it acknowledged, so its vote could elect a leader that lacks them, and the loss could be
 * undetectable. The VM therefore stays off until the other members have a leader and all of those entries.
 */
async function revertedVm({ deployment, writers, victim, others, pause }: IncidentContext): Promise<void> {
  const snapshot = victim.directory.copy();
  // After a fault the victim could engage the witness, and then hold the only copy of some writes.
  const resume = others.length % 2 === 1 ? deployment.pauseFaults() : null;
  await writers.writeUntilAcknowledged([victim]);
  await pause(2);
  const { index } = victim.node.member.consensus.lastEntry;
  victim.powerOff();
  resume?.();
  await writers.writeUntilAcknowledged(others);
  await writers.writeUntilAcknowledged(others);
  await deployment.until("followers catch up", () =>
    others.every(({ node }) => node.member.consensus.appliedIndex >= index),
  );
  revert(victim, snapshot);
}

/**
 * Loses acknowledged writes by reverting a VM to an old disk snapshot. With three members A, B and C:
 *
 *   1. C is partitioned, and writes commit on A and B.
 *   2. A and B are powered off, and A is reverted to a snapshot from before those writes.
 *   3. A and C elect a leader, although neither has the writes.
 *   4. B restarts, as the only member that still has them.
 */
async function revertedVmWithLoss(context: IncidentContext): Promise<void> {
  const { deployment, writers, rng, machines, pause } = context;
  const lagging = machines.filter(({ node }) => !node.member.consensus.isLeader).slice(0, machines.length >> 1);
  const [victim, ...holders] = machines.filter((each) => !lagging.includes(each)) as [Machine, ...Machine[]];
  const snapshot = victim.directory.copy();
  const { term } = victim.node.raft;
  const heal = deployment.partition(lagging);
  // Write several times. The members in `holders` will keep these writes after the cluster has lost them. They can
  // prove the loss of a write only if they know that it was committed, and they learn that from a later entry.
  for (let count = 0; count < 3; count++) await writers.writeUntilAcknowledged(holders);
  await pause(2);
  // Abandon the incident if the Raft term has changed since the disk snapshot was taken. The entries that are about to
  // be lost, and the entries that replace them, could then have the same terms. The members that keep the lost entries
  // could not prove the loss.
  if (victim.node.raft.term !== term) return heal();
  for (const machine of [...holders, victim]) machine.powerOff();
  // Let the heartbeats in transit expire before the VM is reverted. If the reverted member received one, it would
  // notice that its log was rolled back.
  await deployment.sleep(2 * deployment.sim.config.network.delayMs);
  heal();
  revert(victim, snapshot);
  await deployment.until("a quorum elects a leader", () => victim.serving !== null);
  if (!rng.oneIn(3)) await pause(4);
  for (const machine of holders) {
    machine.isFailureAllowed = (error) => error instanceof HistoryDiverged;
    machine.powerOn();
  }
}

/**
 * Wipes one machine's disk, and starts that machine while all others are down. If the machines find each other through
 * a shared secret (--join-secret), the wiped machine waits for the others. Otherwise it bootstraps a second cluster
 * when told to. Once the others are back, both clusters must report the split brain, and `cluster rejoin` must resolve it.
 */
async function reinstalledMachine(context: IncidentContext): Promise<void> {
  const { deployment, writers, victim, others, pause } = context;
  victim.powerOff();
  deployment.sim.trace.line(victim.name, () => "IS REINSTALLED");
  victim.directory.wipe();
  victim.crashesLeft = 0;
  victim.isForeign = deployment.admission === "token";
  if (victim.isForeign) await refusedMachine(context);
  else for (const machine of others) machine.powerOff();
  victim.powerOn();
  await pause(6);
  if (victim.isForeign) await deployment.until("a released machine bootstraps", () => victim.running !== null);
  for (const machine of others) machine.powerOn();
  if (!victim.isForeign) return;
  const asked = await writers.writeUntilAcknowledged(others);
  const namesSplit = ({ serving }: Machine): boolean =>
    serving !== null && status(deployment, serving.member).some(({ kind }) => kind === "split");
  await deployment.until("both sides name a split", () => namesSplit(victim) && namesSplit(asked));
}

/**
 * Starts the wiped machine beside its peers, and then cuts the power of all machines. It must stay refused without their
 * calls, until the operator deletes the file that the refusal names. All machines are off afterwards.
 */
async function refusedMachine({ deployment, victim, others }: IncidentContext): Promise<void> {
  const { sim } = deployment;
  const { joiner, node } = victim;
  const resume = deployment.pauseFaults();
  for (const rule of ["a machine that a member dials does not bootstrap", "a refused machine stays refused"]) {
    const { refusalCount } = joiner;
    victim.powerOn();
    await deployment.until(rule, () => joiner.refusalCount > refusalCount || victim.openServer !== null);
    if (victim.openServer !== null) throw sim.verdict.violate("no-split-brain", rule, deployment.describe());
    for (const machine of [victim, ...others]) machine.powerOff();
  }
  sim.count("refusalsKept");
  node.disk.remove(wasMemberPath(DATA));
  node.disk.syncDirectory(DATA);
  resume();
}

/**
 * Wipes one machine's disk, and starts it with etcd's flags of a first member, which give it its old IDs. It acknowledges
 * writes before its peers reach it, and must stop when they do.
 */
async function secondBootstrap(context: IncidentContext): Promise<void> {
  const { deployment, writers, rng, victim, others, pause } = context;
  // With the built-in CA, a second cluster has a CA and IDs of its own.
  if (deployment.sim.config.features.has("ca")) return reinstalledMachine(context);

  const { memberId, clusterId } = victim.server!;
  const own = { id: memberId, name: victim.name, peerUrls: [victim.url], clientUrls: [], isLearner: false };
  const heal = deployment.partition([victim]);
  victim.powerOff();
  deployment.sim.trace.line(victim.name, () => "IS REINSTALLED WITH THE FLAGS OF A FIRST MEMBER");
  victim.directory.wipe();
  victim.joiner.firstMember = { kind: "new", memberId, clusterId: BigInt(`0x${clusterId}`), members: [own], token: "" };
  victim.powerOn();

  await writers.writeUntilAcknowledged([victim]);
  victim.joiner.firstMember = null;
  await pause(4);
  if (rng.oneIn(3)) restart(context, rng.pick([victim, ...others]));
  heal();

  const hasStopped = (): boolean => victim.contents === "superseded" || victim.server!.memberId !== memberId;
  const followsOther = (): boolean => ![NO_NODE, memberId].includes(victim.running?.member.consensus.leader ?? NO_NODE);
  await deployment.until(
    "a second bootstrap stops once the first history reaches it",
    () => hasStopped() || followsOther(),
  );
  if (hasStopped()) return;
  throw deployment.sim.verdict.violate(
    "no-split-brain",
    "a second bootstrap takes no part in the first history",
    deployment.describe(),
  );
}

/** Cuts the power of all machines. The first machine to restart has a corrupt WAL or database, and must wait. */
async function corruptFiles({ deployment, machines, victim, others, rng, pause }: IncidentContext): Promise<void> {
  const { disk } = victim.node;
  for (const machine of machines) machine.powerOff();
  const isWal = rng.oneIn(2);
  const pattern = new RegExp(`^${MEMBER_DIRECTORY}/${isWal ? "wal/\\w+\\.wal" : "db[^/]*/manifest"}$`);
  for (const path of disk.paths().filter((each) => pattern.test(each))) {
    // Do not corrupt the first bytes of a WAL segment: they hold the format version, and an unknown version is not
    // treated as corruption.
    const position = isWal ? 16 + rng.below(16) : FIRST_EDIT_AT;
    disk.damage(path, position, Uint8Array.of(~disk.contents(path)[position]!));
  }
  deployment.sim.trace.line(victim.name, () => `HAS A CORRUPT ${isWal ? "WAL" : "DATABASE"}`);
  victim.isFailureAllowed = isCorruption;
  victim.powerOn();
  await pause(4);
  for (const machine of others) machine.powerOn();
}

const ETCD_FILES = [
  "snap/db",
  "snap/0000000000000002-0000000000000009.snap",
  "wal/0000000000000000-0000000000000000.wal",
];

/**
 * Starts a member on an etcd data directory. The etcd files are placeholders that contain only their file names, and
 * the simulated conversion produces the data that the member had before.
 */
async function etcdDirectory({ deployment, victim }: IncidentContext): Promise<void> {
  const { sim } = deployment;
  const { node, directory } = victim;
  const { disk } = node;
  victim.powerOff();
  const data = directory.copy();
  const etcd = directory.copy();
  for (const name of etcd.readDirectory(MEMBER_DIRECTORY).filter((name) => name !== "aside"))
    removeAll(etcd, `${MEMBER_DIRECTORY}/${name}`);
  for (const name of ["snap", "wal"]) etcd.makeDirectory(`${MEMBER_DIRECTORY}/${name}`);
  for (const name of ETCD_FILES) writeFile(etcd, `${MEMBER_DIRECTORY}/${name}`, Buffer.from(name));
  for (const name of ["aside", "swap.unfinished", "wal/lost+found"]) removeAll(data, `${MEMBER_DIRECTORY}/${name}`);
  directory.revertTo(etcd);
  sim.trace.line(victim.name, () => "HAS THE DIRECTORY OF ETCD");
  victim.buildFromEtcd = (built) => copyDirectory(data, MEMBER_DIRECTORY, disk, built);
  victim.crashesLeft += 4;
  victim.powerOn();
  await deployment.until("a member starts on etcd's directory", () => victim.serving !== null);
  victim.buildFromEtcd = null;
  const isKept = (name: string): boolean =>
    !disk.exists(`${MEMBER_DIRECTORY}/${name}`) &&
    disk.paths().some((path) => path.startsWith(`${DATA}/aside/`) && `${Buffer.from(disk.contents(path))}` === name);
  const wrong = ETCD_FILES.filter((name) => !isKept(name));
  if (wrong.length > 0)
    throw sim.verdict.violate("nothing-lost", "a conversion quarantines etcd's files", `not ${wrong}`);
}

/** Splits the machines into a minority and a majority. */
function sidesOf({ machines, rng }: IncidentContext): [Machine[], Machine[]] {
  const count = 1 + rng.below(machines.length >> 1);
  return [machines.slice(0, count), machines.slice(count)];
}

/** Runs `cluster rescue` on the survivor with the most up-to-date WAL, once all have noticed the quorum loss. */
async function rescue({ deployment, operator, rng }: IncidentContext, survivors: readonly Machine[]): Promise<boolean> {
  await deployment.sleep(deployment.sim.config.electionMs);
  await deployment.until("a minority loses its leader", () =>
    survivors.every(({ running }) => running?.report().leader === null),
  );
  return operator.recover(mostRecentOf(survivors), null, rng);
}

function revert(machine: Machine, snapshot: SimDisk): void {
  machine.sim.trace.line(machine.name, () => "IS REVERTED");
  machine.directory.revertTo(snapshot);
  machine.isFailureAllowed = (error) => error instanceof LogRollbackDetected;
  machine.powerOn();
}

/** Crashes or kills the process, and restarts it within this many election timeouts. */
function restart({ deployment, rng }: IncidentContext, { node }: Machine, timeouts = 1): void {
  const downMs = rng.between(0, timeouts * deployment.sim.config.electionMs);
  deployment.serviceManager.end(node, rng.pick(["crash", "kill"]), downMs);
}
