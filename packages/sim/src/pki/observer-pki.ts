/**
 * An observer in a life-cycle run. It runs the production registry service and CA installer, but holds no data: its replication
 * stream is a link to one voter, from which it copies the member list.
 */
import { CaInstaller } from "@quorate/lifecycle/pki/ca-installer";
import type { RegistryMember } from "@quorate/lifecycle/pki/registry-deps";
import { ROTATION_TICK_MS } from "@quorate/lifecycle/pki/rotation-controller";
import type { NodeId } from "@quorate/raft";
import { SimDisk } from "@quorate/wal/testing";
import { SimProcess } from "../cluster/process.ts";
import { randomId } from "../lifecycle/machine-fleet.ts";
import { AuthorityDirectory } from "./authority-directory.ts";
import type { Certificate } from "./certificates.ts";
import type { MemberPki } from "./member-pki.ts";
import { type Host, type PeerNetwork, PkiProcess } from "./pki-process.ts";

export class ObserverHost implements Host {
  readonly name: string;
  readonly id: NodeId;
  readonly files: AuthorityDirectory;
  running: ObserverPki | null = null;
  readonly #network: PeerNetwork;
  readonly #disk: SimDisk;

  constructor(network: PeerNetwork, name: string) {
    const rng = network.sim.prngs.get(`machine of ${name}`);
    this.name = name;
    this.id = randomId(rng);
    this.#network = network;
    this.#disk = new SimDisk({ random: rng });
    this.files = new AuthorityDirectory(this.#disk);
  }

  get process(): SimProcess | null {
    return this.running?.process ?? null;
  }

  /** Starts the process, unless it runs. */
  start(): void {
    const { time, prngs, config, trace } = this.#network.sim;
    if (this.running !== null) return;
    trace.line(this.name, () => "STARTS");
    const machine = { timing: config.machine, clock: { rate: 1, wallAheadMs: 0 } };
    const process = new SimProcess(time, prngs.get(`process of ${this.name}`), machine, () => {});
    this.running = new ObserverPki(this.#network, this, process);
    this.running.start();
  }

  end(how: "crash" | "kill", downMs: number): void {
    const { time, trace } = this.#network.sim;
    if (this.running === null) return;
    trace.line(this.name, () => (how === "crash" ? "POWER FAILS" : "IS KILLED"));
    this.running.process.end();
    this.running = null;
    this.#disk[how]();
    this.files.dropCache();
    time.after(downMs, () => this.start());
  }
}

export class ObserverPki extends PkiProcess {
  clusterId = "";
  #members: readonly RegistryMember[] = [];
  #hasWitness = false;
  #isRenewing = false;

  constructor(network: PeerNetwork, host: Host, process: SimProcess) {
    super(network, host, process, false);
  }

  start(): void {
    const ignore = (): void => {};
    const installer = new CaInstaller(this.host.files.caStore(this.process, ignore, ignore), this.log);
    const install = (): boolean => installer.install(this.service.current.rotation);
    this.service.onChange(install);
    this.intervals.every(ROTATION_TICK_MS, () => {
      if (install() && this.certificate.signer !== this.host.files.trust.issuer) void this.renew();
    });
    this.service.start();
  }

  /** Copies the member list of the upstream member, which has caught up with its cluster. */
  follow(upstream: MemberPki): void {
    this.#members = upstream.members();
    this.#hasWitness = upstream.hasWitness();
    this.clusterId = upstream.clusterId;
    upstream.downstream.add(this);
    this.service.caughtUp();
  }

  /** Asks one voter for a new certificate. */
  async renew(): Promise<void> {
    const { sim } = this.network;
    const { certificate, host } = this;
    const voter = sim.prngs.get("renewals").pickIfAny(this.#members.filter(({ isVoter }) => isVoter));
    if (this.#isRenewing || voter === null) return;
    this.#isRenewing = true;
    const renewed = await this.network.call<Certificate>(this, voter.peerUrls[0]!, (routes, respond) =>
      respond(routes.certifyObserver(certificate, certificate.key, certificate.hosts[0]!)),
    );
    this.#isRenewing = false;
    // A voter at another step of a rotation signs with another CA than the one that issues here.
    const { issuer, anchors } = host.files.trust;
    if (renewed === null || (renewed.signer !== issuer && anchors.includes(renewed.signer))) return;
    sim.trace.line(host.name, () => `is renewed by CA ${renewed.signer}`);
    sim.count("observersRenewed");
    host.files.accept(renewed, this.process);
  }

  hasWitness(): boolean {
    return this.#hasWitness;
  }

  selfId(): string {
    return this.id.toString(16);
  }

  members(): RegistryMember[] {
    return this.#members.map((each) => ({ ...each, activeSinceMs: this.linkedSinceMs(each.id) }));
  }

  observers(): [] {
    return [];
  }

  protected dialed(): void {}
}
