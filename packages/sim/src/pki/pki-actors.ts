/**
 * Creates the actors of a PKI run, which tests revocation and CA rotation on the machines of a life-cycle deployment. The
 * operator's commands overlap with each other and with the faults. After the faults have healed, all hosts must converge.
 */
import { Phase } from "@quorate/lifecycle/pki/rotation";
import type { Actor, PendingCondition } from "../actor.ts";
import type { Prng } from "../engine/prng.ts";
import type { Deployment } from "../lifecycle/deployment.ts";
import { ClusterOperator } from "./cluster-operator.ts";
import { CredentialOracle } from "./credential-oracle.ts";
import { CredentialWorkload } from "./credential-workload.ts";
import { PkiCluster } from "./pki-cluster.ts";
import { PkiFaults } from "./pki-faults.ts";
import { RotationOracle } from "./rotation-oracle.ts";

/** How long the hosts stay converged before the run ends, so that every revocation becomes due everywhere. */
const QUIET_MS = 2500;

export function createPkiActors(deployment: Deployment): Actor[] {
  const { sim } = deployment;
  const rotations = new RotationOracle(sim);
  const cluster = new PkiCluster(deployment, rotations);
  const oracle = new CredentialOracle(cluster, rotations);
  const faults = new PkiFaults(cluster);
  const workload = new CredentialWorkload(cluster, oracle, faults);
  const operator = new ClusterOperator(cluster, rotations, oracle, faults);

  const upgrade = (): void => {
    const host = cluster.members.find(({ isLastRelease }) => isLastRelease);
    if (host === undefined) return;
    host.isLastRelease = false;
    host.end("kill", 100);
    sim.count("upgradesToRegistry");
  };
  /** Starts an actor whose steps are, depending on the seed, one of `intervalsMs` apart on average. 0 means never. */
  const every = (actor: string, intervalsMs: readonly number[], act: (rng: Prng) => unknown): void => {
    const meanMs = sim.prngs.parameter(`${actor} every`, intervalsMs);
    const step = (rng: Prng): void => {
      if (sim.phase === "faults") deployment.watch(Promise.resolve(act(rng)));
    };
    if (meanMs > 0) sim.every(actor, meanMs, step);
  };
  every("clients", [500, 1000], (rng) => workload.issueClient(rng));
  every("invitations", [0, 2000, 2000], (rng) => workload.inviteObserver(rng));
  every("renewals", [1500], (rng) => rng.pickIfAny(cluster.observers)?.running?.renew());
  every("revocations", [500, 1000, 3000], (rng) => workload.revoke(rng));
  every("rotations", [0, 500, 1000, 2500], (rng) => operator.rotate(rng));
  every("drops", [0, 1500], (rng) => operator.dropOldClients(rng));
  every("thieves", [300], (rng) => rng.pickIfAny(operator.thieves)?.act(rng));
  every("upgrades", [4000], upgrade);
  every("members", [0, 1000, 1000], (rng) => operator.change(rng.pick(["add", "remove"] as const), rng));
  every("recoveries", [0, 0, 6000], (rng) => operator.change(rng.pick(["restore", "rescue"] as const), rng));

  let isResuming = false;
  /** Runs `--rotate-ca` again if no remaining voter has the new key, which is the one case that needs the operator. */
  const resumeRotation = (): void => {
    const [at] = cluster.voters;
    const status = at?.admin.status();
    if (isResuming || status?.phase !== Phase.Trust) return;
    if (cluster.members.some(({ files }) => files.keys.includes(status.ca))) return;
    isResuming = true;
    const done = (): void => {
      isResuming = false;
    };
    deployment.watch(operator.rotateAt(at!).then(done));
  };
  let pendingMs = 0;
  const pendingForQuiescence = (): PendingCondition | null => {
    resumeRotation();
    const observers = cluster.observers.filter(
      (each) => !oracle.of(each).mayBeRevoked && !rotations.isUnpinned(each.files.certificate),
    );
    const pending = rotations.pending(cluster.members, observers);
    if (pending !== null || pendingMs === 0) pendingMs = sim.time.nowMs;
    if (pending !== null || sim.time.nowMs > pendingMs + QUIET_MS) return pending;
    return { oracle: "liveness", rule: "registries stop changing", detail: deployment.describe() };
  };
  const heal = (): void => {
    for (const _ of cluster.members) upgrade();
  };
  return [faults, { delaysHealing: () => operator.isBusy, heal, pendingForQuiescence }];
}
