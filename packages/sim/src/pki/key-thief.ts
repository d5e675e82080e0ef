/**
 * The holder of a removed voter's disk. It has that voter's own key and the CA keys, forges credentials of
 * every kind, and asks the members for CA keys and certificates. It must get nothing of a CA that was created after the
 * removal. credential-oracle.ts checks when the members have to reject its forgeries.
 */
import type { Prng } from "../engine/prng.ts";
import { randomId } from "../lifecycle/machine-fleet.ts";
import { type Certificate, randomHex, type Subject, signed } from "./certificates.ts";
import type { CredentialOracle } from "./credential-oracle.ts";
import type { MemberHost, PkiCluster } from "./pki-cluster.ts";
import type { MemberPki, PeerCaller } from "./pki-process.ts";

export class KeyThief {
  /** The public key for which it forges observer certificates. */
  readonly observerKey: string;
  readonly #cluster: PkiCluster;
  readonly #caller: PeerCaller;
  readonly #keys: Set<string>;
  readonly #stolenMs: number;

  constructor(cluster: PkiCluster, oracle: CredentialOracle, { files }: MemberHost, rng: Prng) {
    const { sim, deployment, members } = cluster;
    const { certificate, keys } = files.view;
    this.#cluster = cluster;
    this.#keys = new Set(keys);
    this.#stolenMs = sim.time.nowMs;
    this.#caller = { host: { id: randomId(rng) }, process: deployment.outside, certificate, admits: () => true };
    this.observerKey = randomHex(rng, 32);
    const subjects: Subject[] = [
      { kind: "client", name: "thief", key: randomHex(rng, 32) },
      { kind: "member", key: randomHex(rng, 32), hosts: [rng.pick(members).name] },
      { kind: "observer", key: this.observerKey, hosts: ["thief"] },
    ];
    const forged = keys.flatMap((ca) => subjects.map((subject) => signed(subject, ca, rng)));
    for (const each of [certificate, ...forged]) oracle.add(each).stolenMs = this.#stolenMs;
  }

  /** Makes one attempt at every member. */
  async act(rng: Prng): Promise<void> {
    const { sim, members } = this.#cluster;
    const signer = rng.pickIfAny([...this.#keys]);
    const wanted = rng.pickIfAny([...this.#cluster.rotations.cas.keys()].slice(-2));
    if (signer === null) return;
    const key = rng.oneIn(2) ? this.#caller.certificate.key : this.observerKey;
    const member = signed({ kind: "member", key, hosts: [rng.pick(members).name] }, signer, rng);
    const proof = signed(
      { kind: rng.pick(["observer", "observerToken"] as const), key, hosts: ["thief"] },
      signer,
      rng,
    );
    const attempt = (routes: MemberPki): readonly [string | null, Certificate | null] => [
      wanted && routes.caKey(member, wanted),
      routes.certifyObserver(proof, key, "thief"),
    ];
    const attempts = members.map(async ({ name, machine }) => {
      const response = await this.#cluster.call<ReturnType<typeof attempt>>(
        this.#caller,
        machine.url,
        (routes, respond) => respond(attempt(routes)),
      );
      if (response === null) return;
      const [caKey, certificate] = response;
      if (wanted !== null && this.#isForbidden(wanted)) sim.count("theftsAttempted");
      if (caKey !== null) this.#keys.add(wanted!);
      if (caKey !== null && this.#isForbidden(wanted!))
        sim.verdict.violate("ca-rotation", "an old CA's key does not yield the new key", `${name} sends ${caKey}`);
      if (certificate !== null && this.#isForbidden(certificate.signer)) {
        const detail = `${name} signs with ${certificate.signer} for the ${proof.kind} of ${signer}`;
        sim.verdict.violate("ca-rotation", "an old CA's key does not yield a certificate of the new CA", detail);
      }
    });
    await Promise.all(attempts);
  }

  #isForbidden(ca: string): boolean {
    return (this.#cluster.rotations.cas.get(ca)?.createdMs ?? 0) > this.#stolenMs;
  }
}
