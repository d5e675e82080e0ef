/** The operator who rotates the CA and drops old clients. */
import { Phase } from "@quorate/lifecycle/pki/rotation";
import type { Prng } from "../engine/prng.ts";
import type { RandomFaults } from "../lifecycle/random-faults.ts";
import { ask } from "./commands.ts";
import type { CredentialOracle } from "./credential-oracle.ts";
import type { MemberHost, PkiCluster } from "./pki-cluster.ts";
import type { MemberPki } from "./pki-process.ts";

const ROTATIONS_MAX = 6;

export class RotationOperator {
  /** The number of commands that are beginning a rotation. */
  beginCount = 0;
  /** The machines that have got a certificate in order to join, and may not vote yet. */
  readonly joining: Set<MemberHost> = new Set();
  readonly #cluster: PkiCluster;
  readonly #oracle: CredentialOracle;
  readonly #faults: RandomFaults;

  constructor(cluster: PkiCluster, oracle: CredentialOracle, faults: RandomFaults) {
    this.#cluster = cluster;
    this.#oracle = oracle;
    this.#faults = faults;
  }

  /** Runs `--rotate-ca` on one voter, or on two at once. */
  async rotate(rng: Prng): Promise<void> {
    const voters = this.#cluster.commandable();
    if (voters.length === 0 || this.#cluster.rotations.cas.size >= ROTATIONS_MAX) return;
    const chosen = new Set([rng.pick(voters), ...(rng.oneIn(3) ? [rng.pick(voters)] : [])]);
    await Promise.all([...chosen].map((at) => this.rotateAt(at)));
  }

  /** Begins a rotation, or finishes one whose old CA is retired. The operator declines a plan with unknown machines. */
  async rotateAt(at: MemberPki): Promise<void> {
    const cluster = this.#cluster;
    const { admin } = at.ca;
    const planned = await ask(cluster, at, "plan a rotation", () => admin.plan());
    if (planned === null) return;
    const pins = planned.result;
    if (pins === null) {
      const { ca } = admin.status()!;
      return void (await ask(cluster, at, `finish the rotation to ${ca}`, () => admin.finish(ca)));
    }
    const isOwn = ({ key }: { readonly key: string }): boolean =>
      cluster.certified.some(({ files }) => files.certificate.key === key);
    const strangers = pins.observers
      .filter((pin) => !isOwn(pin))
      .map(({ key }) => ({ kind: "key", value: key }) as const);
    for (const each of this.#oracle.credentials)
      each.mayBeRevoked ||= strangers.some(({ value }) => value === each.certificate.key);
    if (strangers.length > 0)
      await ask(cluster, at, "revoke unknown observers", () => at.service.revoke(strangers, "operator"));
    for (const host of this.joining)
      if (host.machine.isVoter || !cluster.members.includes(host)) this.joining.delete(host);
    const isComplete = pins.members.length >= cluster.members.filter((each) => !cluster.isLeftOut(each)).length;
    if (strangers.length > 0 || !pins.members.every(isOwn) || !isComplete || this.joining.size > 0) return;
    this.beginCount++;
    await ask(cluster, at, "BEGIN A ROTATION", () => admin.begin(pins));
    this.#faults.strikeInitiator(at.host);
    this.beginCount--;
    cluster.sim.count("rotationsBegun");
  }

  async dropOldClients(rng: Prng): Promise<void> {
    const { sim } = this.#cluster;
    const at = rng.pickIfAny(this.#cluster.commandable());
    const status = at?.ca.admin.status() ?? null;
    if (at === null || status === null || status.phase < Phase.Retired) return;
    const ca = this.#cluster.rotations.cas.get(status.ca)!;
    ca.isDropRequested = true;
    const outcome = await ask(this.#cluster, at, `DROP the clients before ${status.ca}`, () =>
      at.ca.admin.dropOldClients(status.ca),
    );
    if (outcome?.result.hasQuorum !== true) return;
    ca.droppedMs ??= sim.time.nowMs;
    sim.count("dropsAcknowledged");
  }
}
