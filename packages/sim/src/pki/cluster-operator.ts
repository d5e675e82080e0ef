/**
 * The operator who changes the cluster in a PKI run: rotates the CA, drops old clients, adds and removes members, and
 * runs `cluster rescue` and `cluster restore`. One membership change or recovery runs at a time, beside everything else.
 */
import { MemberRemoveRequest } from "@quorate/api/messages";
import { encodeJoinToken, peerOf } from "@quorate/lifecycle/join/join-token";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { Phase } from "@quorate/lifecycle/pki/rotation";
import { TOKEN_SECRET } from "../cluster/join-service.ts";
import type { Prng } from "../engine/prng.ts";
import { type Copy, readCopy } from "../lifecycle/cluster-status.ts";
import { randomId } from "../lifecycle/machine-fleet.ts";
import { Operator } from "../lifecycle/operator.ts";
import { SilentLossOracle } from "../lifecycle/silent-loss-oracle.ts";
import { Writers } from "../lifecycle/write-clients.ts";
import { randomHex } from "./certificates.ts";
import { ask } from "./commands.ts";
import type { CredentialOracle } from "./credential-oracle.ts";
import { KeyThief } from "./key-thief.ts";
import type { MemberPki } from "./member-pki.ts";
import type { MemberHost, PkiCluster } from "./pki-cluster.ts";
import type { PkiFaults } from "./pki-faults.ts";
import type { RotationOracle } from "./rotation-oracle.ts";

const MEMBERS_MAX = 5;
const ROTATIONS_MAX = 6;
const TOKEN_UNTIL_MS = 2e12;

export class ClusterOperator {
  readonly thieves: KeyThief[] = [];
  /** True during a membership change or a recovery. */
  isBusy = false;
  readonly #cluster: PkiCluster;
  readonly #rotations: RotationOracle;
  readonly #oracle: CredentialOracle;
  readonly #faults: PkiFaults;
  readonly #recovery: Operator;
  #backup: Copy | null = null;
  #isJoining = false;
  #beginCount = 0;

  constructor(cluster: PkiCluster, rotations: RotationOracle, oracle: CredentialOracle, faults: PkiFaults) {
    const { deployment } = cluster;
    const writers = new Writers(deployment);
    this.#cluster = cluster;
    this.#rotations = rotations;
    this.#oracle = oracle;
    this.#faults = faults;
    this.#recovery = new Operator(deployment, writers, new SilentLossOracle(deployment, writers));
  }

  /** Runs `--rotate-ca` on one voter, or on two at once. */
  async rotate(rng: Prng): Promise<void> {
    const voters = this.#cluster.voters.filter(({ isLastRelease }) => !isLastRelease);
    if (voters.length === 0 || this.#rotations.cas.size >= ROTATIONS_MAX) return;
    const chosen = new Set([rng.pick(voters), ...(rng.oneIn(3) ? [rng.pick(voters)] : [])]);
    await Promise.all([...chosen].map((at) => this.rotateAt(at)));
  }

  /** Begins a rotation, or finishes one whose old CA is retired. The operator declines a plan with unknown machines. */
  async rotateAt(at: MemberPki): Promise<void> {
    const cluster = this.#cluster;
    const { admin } = at;
    const planned = await ask(cluster, at, "plan a rotation", () => admin.plan());
    if (planned === null) return;
    const pins = planned.result;
    if (pins === null) {
      const { ca } = admin.status()!;
      return void (await ask(cluster, at, `finish the rotation to ${ca}`, () => admin.finish(ca)));
    }
    const isOwn = ({ key }: { readonly key: string }): boolean =>
      cluster.hosts.some(({ files }) => files.certificate.key === key);
    const strangers = pins.observers
      .filter((pin) => !isOwn(pin))
      .map(({ key }) => ({ kind: "key", value: key }) as const);
    for (const each of this.#oracle.credentials)
      each.mayBeRevoked ||= strangers.some(({ value }) => value === each.certificate.key);
    if (strangers.length > 0)
      await ask(cluster, at, "revoke unknown observers", () => at.service.revoke(strangers, "operator"));
    if (
      strangers.length > 0 ||
      !pins.members.every(isOwn) ||
      pins.members.length < cluster.members.length ||
      this.#isJoining
    )
      return;
    this.#beginCount++;
    await ask(cluster, at, "BEGIN A ROTATION", () => admin.begin(pins));
    this.#faults.strikeInitiator(at.host);
    this.#beginCount--;
  }

  async dropOldClients(rng: Prng): Promise<void> {
    const { sim, voters } = this.#cluster;
    const at = rng.pickIfAny(voters);
    const status = at?.admin.status() ?? null;
    if (at === null || status === null || status.phase < Phase.Retired) return;
    const ca = this.#rotations.cas.get(status.ca)!;
    ca.isDropRequested = true;
    const outcome = await ask(this.#cluster, at, `DROP the clients before ${status.ca}`, () =>
      at.admin.dropOldClients(status.ca),
    );
    if (outcome?.result.hasQuorum !== true) return;
    ca.droppedMs ??= sim.time.nowMs;
    sim.count("dropsAcknowledged");
  }

  /** Runs a membership change or a recovery, unless one is running or a member runs the last release. */
  async change(what: "add" | "remove" | "restore" | "rescue", rng: Prng): Promise<void> {
    const { members } = this.#cluster;
    if (this.isBusy || members.some((each) => each.isLastRelease || each.running?.isLastRelease)) return;
    this.isBusy = true;
    if (what === "add") await this.#add(rng);
    else if (what === "remove") await this.#remove(rng);
    else await this.#recover(what, rng);
    this.isBusy = false;
  }

  async #add(rng: Prng): Promise<void> {
    const { sim, deployment, members, voters } = this.#cluster;
    const at = rng.pickIfAny(voters.filter(({ canSign }) => canSign));
    if (at === null || members.length >= MEMBERS_MAX || this.#beginCount > 0) return;
    // A rotation revokes the join tokens of the old CA.
    if (this.#rotations.after(at.host.files.trust.issuer).length > 0) return;
    const machine = deployment.addEmpty();
    const host = this.#cluster.add(
      machine,
      at.sign({ kind: "member", key: randomHex(rng, 32), hosts: [machine.name] }),
    );
    const token = { memberId: randomId(rng), replaces: 0n, untilMs: TOKEN_UNTIL_MS, authority: Buffer.alloc(16) };
    const peers = members.filter((each) => each !== host).map((each) => peerOf(each.machine.url));
    sim.trace.line(host.name, () => `JOINS with a certificate of CA ${host.files.certificate.signer}`);
    machine.directory.joinToken = encodeJoinToken({ ...token, peers }, TOKEN_SECRET);
    machine.powerOn();
    this.#isJoining = true;
    await this.#until("a new member becomes a voter", () => host.running?.isVoter === true);
    this.#isJoining = false;
    sim.count("membersAdded");
  }

  /** Removes a voter. If it is switched off first, it keeps the CA key, and a thief gets its disk. */
  async #remove(rng: Prng): Promise<void> {
    const cluster = this.#cluster;
    const { sim, deployment, members } = cluster;
    const host = rng.pick(members);
    const id = host.machine.server?.memberId;
    if (members.length < 3 || id === undefined || !this.#faults.mayLoseDisk()) return;
    const isStolen = !rng.oneIn(3);
    const resumeLosses = this.#faults.pause("losses");
    sim.trace.line(host.name, () => "IS TO BE REMOVED");
    this.#oracle.of(host).mayBeRevoked = true;
    if (isStolen) cluster.scrap(host);
    const isRemoved = (): boolean => members.some(({ running }) => running?.member.state.membership.isRemoved(id));
    let isCalling = false;
    await this.#until("a member is removed", () => {
      const at = rng.pick(members).machine;
      if (isRemoved() || isCalling || at.serving === null) return isRemoved();
      isCalling = true;
      deployment.calls.call(
        at.node,
        "/etcdserverpb.Cluster/MemberRemove",
        MemberRemoveRequest,
        { ID: id },
        2000,
        () => {
          isCalling = false;
        },
      );
      return false;
    });
    sim.trace.line(host.name, () => "IS REMOVED");
    sim.count(isStolen ? "disksStolen" : "membersRemoved");
    if (isStolen) this.thieves.push(new KeyThief(cluster, this.#rotations, this.#oracle, host, rng));
    else cluster.scrap(host);
    resumeLosses();
  }

  /**
   * Restores the run's first backup into the running cluster, or rescues it after all voters but one are destroyed. Both
   * give every member a new ID. The other faults end first, and the new cluster gets the registries of all old members,
   * as server/src/recovery/registry-recovery.ts collects them.
   */
  async #recover(by: "restore" | "rescue", rng: Prng): Promise<void> {
    const cluster = this.#cluster;
    const { sim, deployment, members } = cluster;
    const resume = this.#faults.pause("all");
    const isReady = ({ machine, running }: MemberHost): boolean =>
      machine.serving !== null &&
      running?.canSign === true &&
      running.members().length === members.length &&
      running.members().every(({ isVoter }) => isVoter);
    await this.#until("all members serve", () => members.every(isReady));
    const at = rng.pick(members);
    if (by === "restore" && this.#backup === null) {
      this.#backup = await readCopy(deployment, at.machine);
      await deployment.sleep(rng.between(0, 3000));
    }
    const collect = (): void => {
      const registry = members.reduce((all, { files }) => all.merge(files.load().registry), Registry.EMPTY);
      at.files.spool(registry);
    };
    if (by === "rescue") {
      // The survivor must have every key that has issued, or the cluster's CA is lost with the others.
      await this.#until("a voter fetches the CA key", () =>
        this.#rotations
          .after(at.files.trust.issuer)
          .every(({ holders, issuesSinceMs }) => issuesSinceMs === null || holders.has(at)),
      );
      collect();
      for (const host of members.filter((each) => each !== at)) cluster.scrap(host);
      await this.#until(
        "a minority loses its leader",
        () =>
          (members.length === 1 && at.machine.running?.report().leader === null) || at.running?.members().length === 1,
      );
    } else collect();
    const { clusterId } = at.running!;
    if (await this.#recovery.recover(at.machine, by === "restore" ? this.#backup : null, rng)) {
      await this.#until("all members serve the recovered cluster", () =>
        members.every((each) => isReady(each) && each.running!.clusterId !== clusterId),
      );
      sim.count(`${by}sWithRegistry`);
    }
    resume();
  }

  /** Waits for a condition that faults may delay. If it takes long, the faults end until it holds. */
  async #until(rule: string, condition: () => boolean): Promise<void> {
    const { deployment, sim } = this.#cluster;
    const patientUntilMs = sim.time.nowMs + 10_000;
    await deployment.until(rule, () => condition() || sim.time.nowMs > patientUntilMs);
    if (condition()) return;
    const resume = this.#faults.pause("all");
    await deployment.until(rule, condition);
    resume();
  }
}
