/**
 * The hosts of a life-cycle run, and the connections between them. With the built-in CA, each machine gets an `authority`
 * directory, each of its members a {@link MemberPki}, and two members talk only if each admits the other's certificate.
 */
import { lineageOf } from "@quorate/lifecycle/disaster-recovery/lineage";
import type { NodeId } from "@quorate/raft";
import { SimDisk } from "@quorate/wal/testing";
import type { Actor } from "../actor.ts";
import type { SimNode } from "../cluster/node.ts";
import { SimProcess } from "../cluster/process.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import type { Deployment } from "../lifecycle/deployment.ts";
import type { Machine } from "../lifecycle/machine.ts";
import { type Addressed, randomId } from "../lifecycle/machine-fleet.ts";
import { FIRST_CA, randomHex, signed } from "./certificates.ts";
import { MachineFiles } from "./machine-files.ts";
import {
  type Host,
  MemberPki,
  ObserverPki,
  type PeerCaller,
  type PeerNetwork,
  type PkiProcess,
  type Respond,
} from "./pki-process.ts";
import { RotationOracle } from "./rotation-oracle.ts";

export interface MemberHost extends Host {
  readonly machine: Machine;
  running: MemberPki | null;
}

/** The interval at which streams are opened and closed. */
export const LINK_EVERY_MS = 100;
const TIMEOUT_MS = 5000;

export class PkiCluster implements PeerNetwork, Actor {
  readonly sim: SimRun;
  readonly deployment: Deployment;
  /** The machines of the current members, and of one that is joining. */
  readonly members: MemberHost[] = [];
  readonly observers: ObserverHost[] = [];
  /** Called whenever the verdicts of a process may have changed. */
  onChanged: (process: PkiProcess) => void = () => {};
  /** Called with each verified chain that has a cross-certificate. */
  onShown: PeerNetwork["onShown"] = () => {};
  /** Called before the first member of a recovered cluster starts on `host`, where `last` has run before. */
  onRecovery: (host: MemberHost, last: MemberPki) => void = () => {};
  readonly rotations: RotationOracle;
  /** For each cluster that a recovery has replaced, when its successor first opened. */
  readonly replacedMs: Map<string, number> = new Map();
  /** Those whose CA state may be ahead of their successor's. Their members are not checked, and feed no observer. */
  readonly divergedIds: Set<string> = new Set();
  /** Whether the operator may run a command of the CA on this machine now. */
  takesCommands: (host: MemberHost) => boolean = () => true;
  /** The number of such commands in progress. */
  commandCount = 0;
  readonly #openedIds = new Set<string>();
  readonly #lastProcesses = new WeakMap<Host, MemberPki>();

  constructor(deployment: Deployment) {
    const { sim, all, outside } = deployment;
    this.sim = sim;
    this.deployment = deployment;
    this.rotations = new RotationOracle(sim, this.replacedMs);
    for (const machine of all) this.#add(machine);
    deployment.onAdded = () => this.#add(all.at(-1)!);
    deployment.onScrapped = (machine) => this.members.splice(this.members.indexOf(this.hostOf(machine)), 1);
    if (!sim.config.features.has("ca")) return;
    for (const host of this.members) {
      const rng = sim.prngs.get("first certificates");
      host.files.certify(signed({ kind: "member", key: randomHex(rng, 32), hosts: [host.name] }, FIRST_CA, rng), true);
    }
    deployment.admits = (at, other) => {
      const [a, b] = [at, other].map((machine) => this.members.find((each) => each.machine === machine)?.running);
      return !a || !b || a.admits(b.certificate);
    };
    deployment.listen(this);
    const tick = (): void => {
      this.updateLinks();
      outside.after(LINK_EVERY_MS, tick);
    };
    tick();
  }

  get hosts(): Host[] {
    return [...this.members, ...this.observers];
  }

  get processes(): PkiProcess[] {
    return this.hosts.flatMap(({ running }) => running ?? []);
  }

  /** The processes of the members that consider themselves voters, and are not suspended. */
  get voters(): MemberPki[] {
    return this.members.flatMap(({ running }) => (running?.isVoter && !running.process.isSuspended ? running : []));
  }

  /** The hosts that have a certificate. */
  get certified(): Host[] {
    return this.hosts.filter(({ files }) => files.exists);
  }

  /** Returns the voters on which the operator may run a command now. */
  commandable(): MemberPki[] {
    return this.voters.filter(({ host }) => this.takesCommands(host as MemberHost));
  }

  hostOf(machine: Addressed): MemberHost {
    return this.members.find((each) => each.machine === machine)!;
  }

  /** True if the host last ran a member of a cluster that a recovery has replaced. */
  isLeftOut(host: Host | MemberHost): boolean {
    return "machine" in host && this.replacedMs.has(host.machine.server?.clusterId ?? "");
  }

  #add(machine: Machine): void {
    const { name, node, joiner, directory } = machine;
    const files = new MachineFiles(node.disk, this.sim.prngs.get("revocations"), this.rotations.crypto);
    const hasCa = this.sim.config.features.has("ca");
    const host: MemberHost = {
      name,
      id: node.id,
      machine,
      files,
      running: null,
      end: (how, downMs) => this.deployment.serviceManager.end(node, how, downMs),
      get process() {
        return (hasCa ? host.running : machine.running)?.process ?? null;
      },
    };
    joiner.mayBePromoted = () => !hasCa || host.running?.service.isSynced === true;
    directory.onReplaced = () => files.dropCache();
    this.members.push(host);
  }

  trigger(node: SimNode, name: string): void {
    if (node.isObserver) return;
    const host = this.members.find(({ machine }) => machine.node === node)!;
    const { time } = this.sim;
    if (!host.files.exists || (name !== "caught up" && name !== "peer port opens")) return;
    node.process.deliver(() => {
      time.wantMicrotasks();
      if (name === "caught up") return host.running!.service.caughtUp();
      const { clusterId } = host.machine.server!;
      const [replaced, last] = [lineageOf(node.member.state)?.replaces ?? [], this.#lastProcesses.get(host)];
      if (last && replaced.includes(last.clusterId) && !this.#openedIds.has(clusterId)) this.onRecovery(host, last);
      this.#openedIds.add(clusterId);
      for (const id of replaced) if (!this.replacedMs.has(id)) this.replacedMs.set(id, time.nowMs);
      host.running = new MemberPki(this, host, host.machine.server!);
      this.#lastProcesses.set(host, host.running);
      host.running.start();
    });
  }

  ended(node: SimNode): void {
    if (node.isObserver) return;
    const host = this.members.find(({ machine }) => machine.node === node)!;
    host.running = null;
    host.files.dropCache();
  }

  /** Resolves with null after a failure, a timeout or an abort. Never settles if the caller's process exits. */
  call<Response>(
    from: PeerCaller,
    url: string,
    handle: (to: MemberPki, respond: Respond<Response>) => unknown,
    options?: { readonly holdMs: number; readonly signal: AbortSignal | undefined },
  ): Promise<Response | null> {
    const { network } = this.deployment;
    const [{ id }, { process }] = [from.host, from];
    const to = this.members.find(({ machine }) => machine.url === url);
    return new Promise((resolve) => {
      let cancel: unknown = null;
      const settle: Respond<Response> = (response) => {
        timeout.cancel();
        if (typeof cancel === "function") cancel();
        this.sim.time.wantMicrotasks();
        resolve(response);
      };
      const timeout = process.after(TIMEOUT_MS + (options?.holdMs ?? 0), () => settle(null));
      options?.signal?.addEventListener("abort", () => settle(null));
      if (to === undefined || process.isEnded) return;
      const broken = (): void => process.deliver(() => settle(null));
      const arrive = (): void => {
        const { running } = to;
        if (running === null) return broken();
        const { certificate } = running;
        const respond: Respond<Response> = (response) => {
          const receive = (): void => settle(from.admits(certificate) ? response : null);
          if (!running.process.isEnded) network.carryResponse(to.id, id, () => process.deliver(receive), broken);
        };
        running.process.deliver(() => {
          this.sim.time.wantMicrotasks();
          cancel = handle(running, respond);
        });
      };
      network.carryRequest(id, to.id, arrive, broken);
    });
  }

  /** Opens and closes the streams between members, and each observer's stream to one voter. */
  updateLinks(): void {
    const { time, prngs } = this.sim;
    const members = this.members.flatMap(({ running }) => running ?? []);
    for (const own of this.processes) {
      for (const other of own.links.keys()) if (!this.#canTalk(own, other)) own.links.delete(other);
    }
    for (const own of members) {
      for (const other of members)
        if (other !== own && !own.links.has(other) && this.#canTalk(own, other)) own.links.set(other, time.nowMs);
      for (const observer of own.downstream) if (observer.process.isEnded) own.downstream.delete(observer);
    }
    for (const { running: own } of this.observers) {
      if (own === null || own.process.isSuspended) continue;
      const [linked] = own.links.keys() as Iterable<MemberPki>;
      const upstream = linked ?? prngs.get("upstreams").pickIfAny(members.filter((each) => this.#feeds(each, own)));
      if (upstream === null || !this.#feeds(upstream, own)) own.links.clear();
      else {
        if (linked === undefined) own.links.set(upstream, time.nowMs);
        time.wantMicrotasks();
        own.follow(upstream);
      }
    }
  }

  #feeds(member: MemberPki, observer: ObserverPki): boolean {
    if (this.divergedIds.has(member.clusterId)) return false;
    const isServing = member.service.isSynced && member.member.consensus.leader !== 0n;
    return isServing && member.isVoter && this.#canTalk(member, observer) && admitEachOther(member, observer);
  }

  #canTalk(a: PkiProcess, b: PkiProcess): boolean {
    const { network } = this.deployment;
    const isRunning = ({ process }: PkiProcess): boolean => !process.isEnded && !process.isSuspended;
    return isRunning(a) && isRunning(b) && !network.isCut(a.host.id, b.host.id) && !network.isCut(b.host.id, a.host.id);
  }
}

function admitEachOther(a: PkiProcess, b: PkiProcess): boolean {
  return a.rejectionOf(b.certificate) === null && b.rejectionOf(a.certificate) === null;
}

export class ObserverHost implements Host {
  readonly name: string;
  readonly id: NodeId;
  readonly files: MachineFiles;
  running: ObserverPki | null = null;
  readonly #cluster: PkiCluster;
  readonly #disk: SimDisk;

  constructor(cluster: PkiCluster, name: string) {
    const rng = cluster.sim.prngs.get(`machine of ${name}`);
    this.name = name;
    this.id = randomId(rng);
    this.#cluster = cluster;
    this.#disk = new SimDisk({ random: rng });
    this.files = new MachineFiles(this.#disk, rng, cluster.rotations.crypto);
  }

  get process(): SimProcess | null {
    return this.running?.process ?? null;
  }

  /** Starts the process, unless it runs or the machine is retired. */
  start(): void {
    const { time, prngs, config, trace } = this.#cluster.sim;
    if (this.running !== null || !this.#cluster.observers.includes(this)) return;
    trace.line(this.name, () => "STARTS");
    const machine = { timing: config.machine, clock: { rate: 1, wallAheadMs: 0 } };
    const process = new SimProcess(time, prngs.get(`process of ${this.name}`), machine, () => {});
    this.running = new ObserverPki(this.#cluster, this, process);
    this.running.start();
  }

  end(how: "crash" | "kill", downMs: number): void {
    const { time, trace } = this.#cluster.sim;
    if (this.running === null) return;
    trace.line(this.name, () => (how === "crash" ? "POWER FAILS" : "IS KILLED"));
    this.running.process.end();
    this.running = null;
    this.#disk[how]();
    this.files.dropCache();
    time.after(downMs, () => this.start());
  }
}
