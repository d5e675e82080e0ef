/**
 * The operator who issues and revokes credentials: `cluster client`, `cluster invite --observer` and
 * `cluster revoke`. Clients share a few names, so a name is often issued again after it was revoked.
 */
import { recordFor } from "@quorate/lifecycle/pki/issuance-records";
import { Registry, type RevocationTarget } from "@quorate/lifecycle/pki/registry";
import { recoveryIdsOf } from "@quorate/lifecycle/pki/rotation";
import { clientIssuedAfter } from "@quorate/lifecycle/pki/verdict";
import { counterOf } from "../engine/features.ts";
import type { Prng } from "../engine/prng.ts";
import type { RandomFaults } from "../lifecycle/random-faults.ts";
import { type Certificate, describeCertificate, presentedAs, randomHex, signed } from "./certificates.ts";
import { ask } from "./commands.ts";
import type { Credential, CredentialOracle } from "./credential-oracle.ts";
import { ObserverHost, type PkiCluster } from "./pki-cluster.ts";
import type { Host } from "./pki-process.ts";

const NAMES = ["root", "app", "ci"];
const ADDRESSES = ["edge1", "edge2"];
const OBSERVERS_MAX = 3;
const CREDENTIALS_MAX = 30;

export class CredentialWorkload {
  readonly #cluster: PkiCluster;
  readonly #oracle: CredentialOracle;
  readonly #faults: RandomFaults;
  #observerCount = 0;

  constructor(cluster: PkiCluster, oracle: CredentialOracle, faults: RandomFaults) {
    this.#faults = faults;
    this.#cluster = cluster;
    this.#oracle = oracle;
  }

  issueClient(rng: Prng): void {
    this.#issue(rng, "client", rng.pick(NAMES));
  }

  /** Creates a join token for observers, and often starts an observer with it at any voter. */
  inviteObserver(rng: Prng): void {
    const { sim, observers } = this.#cluster;
    const token = this.#issue(rng, "observerToken", "");
    const at = rng.pickIfAny(this.#cluster.commandable());
    if (token === null || at === null || observers.length >= OBSERVERS_MAX || rng.oneIn(4)) return;
    const taken = observers.flatMap((each) =>
      this.#oracle.of(each).revokedMs === null ? each.files.certificate.hosts : [],
    );
    const address = rng.pickIfAny(ADDRESSES.filter((each) => !taken.includes(each)));
    const certificate = address === null ? null : at.certifyObserver(token, randomHex(rng, 32), address);
    if (certificate === null) return;
    const host = new ObserverHost(this.#cluster, `r${++this.#observerCount}`);
    host.files.certify(certificate);
    this.#relate(this.#oracle.of(host), address!, at.host);
    sim.trace.line(at.host.name, () => `admits ${host.name}: ${describeCertificate(certificate)}`);
    sim.count("observersAdmitted");
    observers.push(host);
    host.start();
  }

  async revoke(rng: Prng): Promise<void> {
    const cluster = this.#cluster;
    const { sim } = cluster;
    const at = rng.pickIfAny(cluster.commandable());
    const all = [...this.#oracle.credentials, ...cluster.observers.map((host) => this.#oracle.of(host))];
    const victim = rng.pickIfAny(all.filter(({ revokedMs }) => revokedMs === null));
    if (at === null || victim === null) return;
    const target = targetFor(victim.certificate, rng);
    const covered = all.filter(({ certificate }) => covers(target, certificate));
    const attempt = { value: target.value, confirmedBy: new Set<Host>() };
    if (target.kind === "name" || target.kind === "address") this.#oracle.nameRevocations.push(attempt);
    for (const each of covered) each.mayBeRevoked = true;
    const outcome = await ask(cluster, at, `revoke ${target.kind} ${target.value}`, () =>
      at.service.revoke([target], "operator"),
    );
    if (outcome?.result.hasQuorum !== true) return sim.count("revocationsUnacknowledged");
    const confirmed = outcome.result.holders.filter(({ state }) => state === "confirmed").map(({ id }) => id);
    const hosts = cluster.processes.filter((each) => confirmed.includes(each.selfId())).map(({ host }) => host);
    sim.trace.line(at.host.name, () => `ACKNOWLEDGES ${target.value}, confirmed by ${hosts.map(({ name }) => name)}`);
    sim.count("revocations");
    sim.count(counterOf("revoked", target.kind));
    for (const { confirmedBy } of [attempt, ...covered]) for (const host of hosts) confirmedBy.add(host);
    this.#oracle.acknowledged(at, covered);
    this.#faults.strikeHolders(hosts, rng);
  }

  /** Issues a credential from a voter's directory, whether or not its member runs. */
  #issue(rng: Prng, kind: "client" | "observerToken", name: string): Certificate | null {
    const { sim, members } = this.#cluster;
    const host = rng.pick(members);
    if (!this.#cluster.takesCommands(host)) return null;
    const { files } = host;
    const { registry, spooled, loss } = files.registry.load();
    const { issuer } = files.view;
    if (loss !== null || !files.view.keys.includes(issuer) || this.#oracle.credentials.length >= CREDENTIALS_MAX)
      return null;
    const issuedAfter = clientIssuedAfter(registry.merge(spooled), name, issuer);
    const certificate = signed(
      { kind, name, issuedAfter, key: kind === "client" ? randomHex(rng, 32) : "" },
      issuer,
      rng,
    );
    sim.trace.line(host.name, () => `issues ${describeCertificate(certificate)} after [${issuedAfter}]`);
    if (host.running === null) sim.count("issuedWhileStopped");
    const credential = this.#oracle.add(certificate);
    this.#relate(credential, name, host);
    // A voter that has not stored the mark of the last recovery issues certificates that count as older.
    const marks = members.flatMap((each) => recoveryIdsOf(each.files.lineage().registry.rotation, issuer));
    credential.mayBeRevoked ||= !marks.every((id) => issuedAfter.includes(id));
    const record = recordFor(Registry.EMPTY, presentedAs(certificate), {}, host.machine.node.process.wallMs())!;
    files.registry.spool(Registry.EMPTY.with({ issued: [record] }));
    return certificate;
  }

  /** A new credential is valid if its issuer has confirmed every attempt to revoke its name or address. */
  #relate(credential: Credential, value: string, issuer: Host): void {
    const earlier = this.#oracle.nameRevocations.filter((each) => each.value === value);
    if (earlier.length === 0) return;
    credential.mayBeRevoked = earlier.some(({ confirmedBy }) => !confirmedBy.has(issuer));
    // A certificate lists no revocation that was superseded or shed, so a host that has missed that event rejects it.
    const { revocations } = issuer.files.lineage().registry;
    if (earlier.length > revocations.filter(({ id }) => credential.certificate.issuedAfter.includes(id)).length)
      credential.supersedesMs = this.#cluster.sim.time.nowMs;
    if (!credential.mayBeRevoked) this.#cluster.sim.count("reissuedAfterRevocation");
  }
}

function targetFor({ kind, name, serial, key, hosts, expiresAtMs }: Certificate, rng: Prng): RevocationTarget {
  if (kind === "client")
    return rng.oneIn(3) ? { kind: "serial", value: serial, expiresAtMs } : { kind: "name", value: name };
  if (kind === "observerToken") return { kind: "token", value: serial, expiresAtMs };
  return kind === "observer" && rng.oneIn(2) ? { kind: "address", value: hosts[0]! } : { kind: "key", value: key };
}

function covers({ kind, value }: RevocationTarget, certificate: Certificate): boolean {
  if (kind === "name") return certificate.kind === "client" && certificate.name === value;
  if (kind === "address") return certificate.kind === "observer" && certificate.hosts[0] === value;
  return value === (kind === "key" ? certificate.key : certificate.serial);
}
