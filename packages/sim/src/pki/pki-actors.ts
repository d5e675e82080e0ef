/**
 * The operator's commands and the oracles in a life-cycle run with the built-in CA. The commands overlap with each other,
 * with the faults and with some incidents. After the faults have healed, all hosts must converge.
 */

import { Phase } from "@quorate/lifecycle/pki/rotation";
import type { Actor, PendingCondition } from "../actor.ts";
import type { Prng } from "../engine/prng.ts";
import type { RandomFaults } from "../lifecycle/random-faults.ts";
import { recoverCa } from "./ca-recovery.ts";
import { randomHex } from "./certificates.ts";
import { CredentialOracle } from "./credential-oracle.ts";
import { CredentialWorkload } from "./credential-workload.ts";
import { KeyThief } from "./key-thief.ts";
import type { MemberHost, PkiCluster } from "./pki-cluster.ts";
import type { MemberPki } from "./pki-process.ts";
import { RotationOperator } from "./rotation-operator.ts";
import type { RotatedCa } from "./rotation-oracle.ts";

/** How long the hosts stay converged before the run ends, so that every revocation becomes due everywhere. */
const QUIET_MS = 2500;

export class BuiltInCa implements Actor {
  readonly oracle: CredentialOracle;
  readonly #cluster: PkiCluster;
  readonly #operator: RotationOperator;
  readonly #thieves: KeyThief[] = [];
  #isResuming = false;
  #pendingMs = 0;

  constructor(cluster: PkiCluster, faults: RandomFaults) {
    const { deployment } = cluster;
    this.#cluster = cluster;
    this.oracle = new CredentialOracle(cluster);
    cluster.onRecovery = (host, last) => recoverCa(cluster, this.oracle, host, last);
    const workload = new CredentialWorkload(cluster, this.oracle, faults);
    this.#operator = new RotationOperator(cluster, this.oracle, faults);
    deployment.certify = (machine, at, needsNewKey) =>
      this.#certifyAgain(cluster.hostOf(machine), cluster.hostOf(at).running, needsNewKey);
    deployment.every("clients", [500, 1000], (rng) => workload.issueClient(rng));
    deployment.every("invitations", [0, 2000, 2000], (rng) => workload.inviteObserver(rng));
    deployment.every("renewals", [1500], (rng) => rng.pickIfAny(cluster.observers)?.running?.renew());
    deployment.every("revocations", [500, 1000, 3000], (rng) => workload.revoke(rng));
    deployment.every("rotations", [0, 500, 1000, 2500], (rng) => this.#operator.rotate(rng));
    deployment.every("drops", [0, 1500], (rng) => this.#operator.dropOldClients(rng));
    deployment.every("thieves", [300], (rng) => rng.pickIfAny(this.#thieves)?.act(rng));
  }

  /** Returns the function that gives a new machine its certificate, or null if no voter would issue a join token now. */
  invite(rng: Prng): ((host: MemberHost) => void) | null {
    const at = rng.pickIfAny(this.#cluster.voters.filter(({ canSign }) => canSign));
    return at !== null && this.#mayInvite(at) ? (host) => this.#certify(host, at, randomHex(rng, 32)) : null;
  }

  /** Gives the disk to a thief. */
  steal(host: MemberHost, rng: Prng): void {
    this.#thieves.push(new KeyThief(this.#cluster, this.oracle, host, rng));
  }

  /** True if the host has stored the key of every CA that has issued since its own. */
  hasAllKeys(host: MemberHost): boolean {
    const later = this.#cluster.rotations.after(host.files.view.issuer);
    return later.every(({ holders, issuesSinceMs }) => issuesSinceMs === null || holders.has(host));
  }

  /** Returns what keeps the hosts from having converged; null if nothing does. */
  pending(): PendingCondition | null {
    const { members, observers, rotations } = this.#cluster;
    this.#resumeRotation();
    const admitted = observers.filter(
      (each) => !this.oracle.of(each).mayBeRevoked && !rotations.isUnpinned(each.files.certificate),
    );
    return rotations.pending(members, admitted);
  }

  pendingForQuiescence(): PendingCondition | null {
    const { sim, deployment } = this.#cluster;
    const pending = this.pending();
    if (pending !== null || this.#pendingMs === 0) this.#pendingMs = sim.time.nowMs;
    if (pending !== null || sim.time.nowMs > this.#pendingMs + QUIET_MS) return pending;
    return { oracle: "liveness", rule: "registries stop changing", detail: deployment.describe() };
  }

  /** A rotation revokes the join tokens of the old CA. */
  #mayInvite({ host, ca: { admin }, service }: MemberPki): boolean {
    const { rotations, members } = this.#cluster;
    const hasBegun = ({ fingerprint }: RotatedCa): boolean =>
      members.some(
        ({ running, files }) =>
          (running?.service.current ?? files.registry.load().registry).rotation?.rotations[fingerprint],
      );
    const { issuer } = host.files.view;
    const hasLost = ({ fingerprint }: RotatedCa): boolean =>
      admin.status()?.ca === issuer && service.current.rotation?.rotations[fingerprint] !== undefined;
    return this.#operator.beginCount === 0 && !rotations.after(issuer).some((ca) => hasBegun(ca) && !hasLost(ca));
  }

  #certify(host: MemberHost, at: MemberPki, key: string): void {
    host.files.certify(at.sign({ kind: "member", key, hosts: [host.name] }));
    this.#operator.joining.add(host);
  }

  /** A machine that joins for the second time keeps its key, unless it was reinstalled or cloned. */
  #certifyAgain(host: MemberHost, at: MemberPki | null, needsNewKey: boolean): boolean {
    if (host.machine.server === null) return true;
    if (at === null || !at.canSign || !this.#mayInvite(at)) return false;
    const rng = this.#cluster.sim.prngs.get("first certificates");
    this.#certify(host, at, host.files.exists && !needsNewKey ? host.files.certificate.key : randomHex(rng, 32));
    return true;
  }

  /** Runs `--rotate-ca` again if no remaining voter has the new key, which is the one case that needs the operator. */
  #resumeRotation(): void {
    const { voters, members, deployment } = this.#cluster;
    const status = voters[0]?.ca.admin.status();
    if (this.#isResuming || status?.phase !== Phase.Trust) return;
    if (members.some(({ files }) => files.view.keys.includes(status.ca))) return;
    this.#isResuming = true;
    const done = (): void => {
      this.#isResuming = false;
    };
    deployment.watch(this.#operator.rotateAt(voters[0]!).then(done));
  }
}
