/**
 * The operator who changes the cluster between the incidents of a life-cycle run: adds and removes members and the
 * witness, and runs `cluster rescue` and `cluster restore`. One change runs at a time, beside the random faults and the
 * commands of the built-in CA.
 */
import { encodeJoinToken, peerOf } from "@quorate/lifecycle/join/join-token";
import { Registry } from "@quorate/lifecycle/pki/registry";
import type { MembershipChange } from "@quorate/membership";
import { newWitnessRecord } from "@quorate/raft";
import { TOKEN_SECRET } from "../cluster/join-service.ts";
import type { Prng } from "../engine/prng.ts";
import type { BuiltInCa } from "../pki/pki-actors.ts";
import type { MemberHost, PkiCluster } from "../pki/pki-cluster.ts";
import { type Copy, readCopy } from "./cluster-status.ts";
import type { Machine } from "./machine.ts";
import { randomId } from "./machine-fleet.ts";
import type { Operator } from "./operator.ts";
import type { RandomFaults } from "./random-faults.ts";

export const MEMBERS_MAX = 5;
const TOKEN_UNTIL_MS = 2e12;

export class ClusterChanges {
  /** True during a change or an incident. */
  isBusy = false;
  readonly #cluster: PkiCluster;
  readonly #ca: BuiltInCa | null;
  readonly #faults: RandomFaults;
  readonly #operator: Operator;
  #backup: Copy | null = null;

  constructor(cluster: PkiCluster, ca: BuiltInCa | null, faults: RandomFaults, operator: Operator) {
    this.#cluster = cluster;
    this.#ca = ca;
    this.#faults = faults;
    this.#operator = operator;
  }

  /** Runs a membership change or a recovery, unless one is running. */
  async change(what: "add" | "remove" | "restore" | "rescue", rng: Prng): Promise<void> {
    if (this.isBusy) return;
    this.isBusy = true;
    if (what === "add") await this.#add(rng);
    else if (what === "remove") await this.#remove(rng);
    else await this.#recover(what, rng);
    this.isBusy = false;
  }

  /**
   * Lets the cluster survive the loss of a machine: with a witness beside an even number of voters if `mayUseWitness`, and
   * otherwise with an odd number of at least three. Call it while no fault is injected.
   */
  async completeQuorum(mayUseWitness: boolean, rng: Prng, settle: () => Promise<void>): Promise<void> {
    const { sim, deployment } = this.#cluster;
    const { all, witnesses } = deployment;
    const wantsWitness = (): boolean => mayUseWitness && all.length % 2 === 0;
    const { witness: old } = all[0]!.node.member.state.membership;
    if (old !== null && (!wantsWitness() || old.voterCount !== all.length || witnesses.get(old.id)!.isDeleted))
      await this.#propose({ kind: "remove", id: old.id }, null);
    while (!wantsWitness() && (all.length < 3 || all.length % 2 === 0)) {
      if (!(await this.#add(rng)))
        throw sim.verdict.violate("liveness", "a settled cluster admits a member", deployment.describe());
      await settle();
    }
    const { clusterId, witness } = all[0]!.node.member.state.membership;
    if (!wantsWitness() || witness !== null) return;
    const id = randomId(rng);
    witnesses.create(all[0]!.node, "/share", newWitnessRecord({ clusterId, witnessId: id }));
    const added = { id, location: "/share", voterCount: all.length, sequence: 0 };
    await this.#propose({ kind: "addWitness", witness: added }, id);
    await deployment.sleep(2 * sim.config.electionMs);
    sim.count("witnessesAdded");
  }

  /** Proposes the change until every member has the witness `id`. */
  #propose(change: MembershipChange, id: bigint | null): Promise<void> {
    const { deployment } = this.#cluster;
    const isDone = ({ node }: Machine): boolean => (node.member.state.membership.witness?.id ?? null) === id;
    let isWaiting = false;
    const end = (): void => {
      isWaiting = false;
    };
    return deployment.until("a change of the witness takes effect", () => {
      const at = deployment.all.find(({ serving }) => serving?.member.consensus.isLeader);
      if (at === undefined || isWaiting || isDone(at)) return deployment.all.every(isDone);
      isWaiting = true;
      at.node.process.deliver(() =>
        at.node.member.proposals.proposeChange(change, { applied: end, failed: end }, null),
      );
      return false;
    });
  }

  /** Runs `cluster replace` for a member whose machine is lost. */
  async replace(id: bigint, rng: Prng): Promise<void> {
    const { deployment } = this.#cluster;
    // No voter issues a join token while it starts, or early in a rotation of the CA.
    for (let left = 20; !(await this.#add(rng, id)) && left > 0; left--) {
      await deployment.until("a voter issues a join token", () => this.#ca?.invite(rng) !== null);
      await deployment.sleep(1000);
    }
    await deployment.until("a replaced member is removed", () =>
      deployment.all.every(({ running }) => running?.member.state.membership.isRemoved(id)),
    );
  }

  async #add(rng: Prng, replaces = 0n): Promise<boolean> {
    const { sim, deployment, members } = this.#cluster;
    const certify = this.#ca === null ? () => {} : this.#ca.invite(rng);
    if (certify === null || members.length >= MEMBERS_MAX) return false;
    const peers = deployment.all.map(({ url }) => peerOf(url));
    const machine = deployment.addEmpty();
    certify(members.at(-1)!);
    const token = { memberId: randomId(rng), replaces, untilMs: TOKEN_UNTIL_MS, authority: Buffer.alloc(16) };
    sim.trace.line(machine.name, () => "JOINS");
    machine.directory.joinToken = encodeJoinToken({ ...token, peers }, TOKEN_SECRET);
    machine.powerOn();
    await deployment.until("a new member becomes a voter", () => machine.isVoter);
    sim.count("membersAdded");
    return true;
  }

  /** Removes a voter. If it is switched off first, it keeps the CA key, and a thief gets its disk. */
  async #remove(rng: Prng): Promise<void> {
    const { sim, deployment, members } = this.#cluster;
    const host = rng.pick(members);
    const id = host.machine.server?.memberId;
    if (members.length < 3 || id === undefined || !this.#faults.mayLoseDisk()) return;
    // Three voters and a witness lose their quorum with a voter that has engaged the witness.
    const hasWitness = deployment.all.some(({ directory }) => directory.memberCache?.witness !== undefined);
    if (members.length === 3 && hasWitness) return;
    // A removed member that has the join secret would join again.
    const isStolen = !rng.oneIn(3) || deployment.admission === "secret";
    const resumeLosses = this.#faults.pause("losses");
    sim.trace.line(host.name, () => "IS TO BE REMOVED");
    if (this.#ca !== null) this.#ca.oracle.of(host).mayBeRevoked = true;
    if (isStolen) deployment.scrap(host.machine);
    const isRemoved = (): boolean =>
      deployment.all.some(({ running }) => running?.member.state.membership.isRemoved(id));
    let isCalling = false;
    await deployment.until("a member is removed", () => {
      const { serving, node } = rng.pick(deployment.all);
      if (isRemoved() || isCalling || serving === null) return isRemoved();
      isCalling = true;
      deployment.calls.send(node, "MemberRemove", { ID: id }, 2000, () => {
        isCalling = false;
      });
      return false;
    });
    sim.trace.line(host.name, () => "IS REMOVED");
    sim.count(isStolen ? "disksStolen" : "membersRemoved");
    if (isStolen) this.#ca?.steal(host, rng);
    else deployment.scrap(host.machine);
    resumeLosses();
  }

  /**
   * Restores the run's first backup into the running cluster, or rescues it after all voters but one are destroyed. Both
   * give every member a new ID. The other faults end first, and the new cluster gets the registries of all old members.
   */
  async #recover(by: "restore" | "rescue", rng: Prng): Promise<void> {
    const { sim, deployment, members } = this.#cluster;
    const resume = this.#faults.pause("all");
    const isReady = ({ machine: { serving }, running }: MemberHost): boolean =>
      (this.#ca === null || running?.canSign === true) &&
      serving?.member.state.membership.members().length === members.length &&
      serving.member.state.membership.voters().length === members.length;
    await deployment.until("all members serve", () => members.every(isReady));
    const host = rng.pick(members);
    const { machine: at, files } = host;
    if (by === "restore" && this.#backup === null) {
      this.#backup = await readCopy(deployment, at);
      await deployment.sleep(rng.between(0, 3000));
    }
    // The survivor must have every key that has issued, or the cluster's CA is lost with the others.
    if (by === "rescue")
      await deployment.until("a voter fetches the CA key", () => this.#ca?.hasAllKeys(host) !== false);
    if (this.#ca !== null)
      files.registry.spool(
        members.reduce((all, each) => all.merge(each.files.registry.load().registry), Registry.EMPTY),
      );
    const { clusterId, member } = at.server!;
    const heal = by === "rescue" ? deployment.partition([at]) : null;
    if (by === "rescue") {
      for (const machine of deployment.all.filter((each) => each !== at)) deployment.scrap(machine);
      const isAlone = member.state.membership.members().length === 1 && member.state.membership.witness === null;
      const hasNoLeader = (): boolean => isAlone || at.running?.report().leader === null;
      // A leader that has engaged the witness keeps leading without its storage, until it restarts.
      if (member.state.membership.witness !== null) {
        const untilMs = sim.time.nowMs + 5 * sim.config.electionMs;
        await deployment.until("a leader checks its quorum", () => hasNoLeader() || sim.time.nowMs > untilMs);
        if (!hasNoLeader()) host.end("kill", 0);
      }
      await deployment.until("a minority loses its leader", hasNoLeader);
    }
    if (await this.#operator.recover(at, by === "restore" ? this.#backup : null, rng)) {
      await deployment.until("all members serve the recovered cluster", () =>
        members.every((each) => isReady(each) && each.machine.server!.clusterId !== clusterId),
      );
      sim.count(`${by}sBetweenIncidents`);
    }
    heal?.();
    resume();
  }
}
