/**
 * One machine in a simulation of restores, cloned VMs and similar incidents. It has an address, a data directory, and a
 * service manager that starts the production code. The machine also checks why its process exits. Only three reasons are
 * allowed: the cluster continues without this member, this member is a clone of another, or it has lost its disk.
 */
import { type Admission, type Exit, type Files, type Inspection, inspect } from "@quorate/lifecycle";
import { type MemberIdentity, recordForcedStart } from "@quorate/lifecycle/identity/member-identity";
import { ObserverDiverged } from "@quorate/member";
import type { Bootstrap, MemberResources } from "@quorate/member/testing";
import { roleName } from "@quorate/raft";
import { type NodeHost, peerUrlOf, SimNode, type SimNodeListener } from "../cluster/node.ts";
import { ProcessEnded } from "../cluster/process.ts";
import { DATA, type HostEnvironment, SimHost } from "../cluster/supervisor-host.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { BootstrapRefused, Joiner } from "./cluster-joiner.ts";
import { DataDirectory } from "./data-directory.ts";
import type { Fleet } from "./machine-fleet.ts";
import { MemberServer } from "./member-server.ts";
import { ObserverTasks } from "./observer-tasks.ts";

export class Machine implements SimNodeListener, HostEnvironment {
  readonly startsMembers = true;
  readonly sim: SimRun;
  readonly name: string;
  readonly url: string;
  readonly admission: Admission;
  readonly node: SimNode;
  readonly directory: DataDirectory;
  readonly joiner: Joiner;
  /** Null on a member's machine. */
  readonly observer: ObserverTasks | null;
  /** The server of the most recently opened member, or null if no member has been opened. */
  server: MemberServer | null = null;
  buildFromEtcd: HostEnvironment["buildFromEtcd"] = null;
  /** True if an injected fault explains this failure of the member, from which the process must recover without exiting. */
  isFailureAllowed: (error: unknown) => boolean = () => false;
  /** The number of crashes that may still be injected while the supervisor replaces the member's files. */
  crashesLeft = 0;
  newUrls: readonly string[] = [];
  /** True if the data directory is a copy of a member that runs elsewhere. */
  isCopy = false;
  /** True if the machine runs a cluster with a different CA, which no client trusts. */
  isForeign = false;
  /** True if the process has exited because it was detected as a copy of another member. */
  wasRejectedAsCopy = false;
  readonly #fleet: Fleet<Machine>;

  /** `initialMember` is the member's identity at its first start, unless the machine discovers one through --join-secret. */
  constructor(fleet: Fleet<Machine>, name: string, initialMember: Bootstrap) {
    this.#fleet = fleet;
    this.sim = fleet.sim;
    this.name = name;
    this.url = peerUrlOf(name);
    this.admission = initialMember.kind === "observer" ? "flags" : fleet.admission;
    this.node = new SimNode(this, name, initialMember);
    this.node.machine.settings = { ...this.node.machine.settings, advertiseClientUrls: [this.url] };
    this.directory = new DataDirectory(this.node, this.sim);
    this.joiner = new Joiner(fleet, this, initialMember);
    this.observer = this.node.isObserver ? new ObserverTasks(fleet, this) : null;
    this.node.discover = (stored) => (this.observer ?? this.joiner).identify(stored);
  }

  get openServer(): MemberServer | null {
    return this.node.state === "up" ? this.server : null;
  }

  /** The server if its peer port is open, otherwise null. */
  get running(): MemberServer | null {
    return this.openServer?.hasStarted === true ? this.server : null;
  }

  /** The server if it is open to clients, otherwise null. */
  get serving(): MemberServer | null {
    return this.running?.isOpenToClients === true ? this.server : null;
  }

  get isVoter(): boolean {
    return this.running?.member.state.membership.voters().some(({ id }) => id === this.server!.memberId) === true;
  }

  get contents(): Inspection["kind"] {
    return inspect(this.node.disk, this.directory.paths).kind;
  }

  describe(): string {
    const { node, running } = this;
    if (running === null) return `${this.name} ${node.state}, ${this.contents}`;
    const { role, term, lastIndex } = node.raft;
    const state = `${node.member.isLearner ? "learner" : roleName(role)} term ${term} last ${lastIndex}`;
    return `${this.name} ${state} in ${running.clusterId}${running.isOpenToClients ? "" : ", closed to clients"}`;
  }

  /** Cuts the machine's power until {@link powerOn}. */
  powerOff(): void {
    this.sim.trace.line(this.name, () => "IS SWITCHED OFF");
    this.node.crash();
    this.node.state = "off";
  }

  powerOn(afterMs = 0): void {
    if (this.node.state === "off") this.node.state = "down";
    this.#fleet.serviceManager.startLater(this.node, afterMs);
  }

  onFiles(work: (files: Files) => void): void {
    const { sim, node } = this;
    const { disk } = node;
    const { onCall } = disk;
    const rng = sim.prngs.get(`cuts of ${this.name}`);
    let callsLeft = this.crashesLeft > 0 && !rng.oneIn(3) ? rng.below(rng.pick([6, 25, 80])) : Number.POSITIVE_INFINITY;
    disk.onCall = (call, path) => {
      if (call === "read" || call === "readDirectory" || callsLeft-- > 0) return null;
      if (node.process.isEnded) return new ProcessEnded();
      this.crashesLeft--;
      sim.count("stepsCut");
      sim.coverage.reach(`a process ends before a ${call} of its supervisor`);
      sim.trace.line(this.name, () => `is about to ${call} ${path}`);
      this.#fleet.serviceManager.end(node, rng.pick(["crash", "kill"]), sim.config.heartbeatMs);
      return new ProcessEnded();
    };
    try {
      work(this.directory.files);
    } finally {
      disk.onCall = onCall;
    }
  }

  get readmission(): HostEnvironment["readmission"] {
    return this.joiner.readmission();
  }

  readonly switchCluster: HostEnvironment["switchCluster"] = () => this.joiner.switchCluster();
  readonly announce: HostEnvironment["announce"] = (isMerged) => this.joiner.announce(isMerged);

  hostOf(node: SimNode): NodeHost {
    return new SimHost(node, this, this.#fleet.repairs, this);
  }

  get historyOptions(): NonNullable<SimNodeListener["historyOptions"]> {
    const identity = new Proxy({} as MemberIdentity, { get: (_none, name: "process") => this.server!.identity[name] });
    return {
      identity,
      termBegan: () => this.server!.monitor.nonce.termBegan(),
      historyNonceCommitted: (nonce) => this.server!.monitor.nonce.committed(nonce),
      observerDiverged: (hello) => this.server!.monitor.observerDiverged(hello),
    };
  }

  linksOf(node: SimNode): ReturnType<SimNodeListener["linksOf"]> {
    const { peerDeps, ...links } = this.#fleet.linksOf(node);
    return {
      ...links,
      onForcing: (forcing) => {
        const { process } = node;
        recordForcedStart(forcing, [this.url], DATA, node.machine.platformOf({ clock: process, timers: process }));
      },
      peerDeps: { ...peerDeps, network: (owner) => this.#fleet.network.endpoint(node, owner, this.server) },
    };
  }

  opening(node: SimNode): void {
    node.machine.isRemoved = false;
    this.#fleet.opening(node);
  }

  opened(node: SimNode, parts: MemberResources): void {
    // Fsync the data directory, as the real server does when it opens a member. An earlier process may have been killed
    // after it renamed a directory to member/ but before it fsynced that rename.
    node.disk.syncDirectory(DATA);
    this.server = new MemberServer(this.#fleet, this, parts);
    this.#fleet.opened(node, parts);
  }

  started(node: SimNode): void {
    const server = this.server!;
    this.sim.trace.line(this.name, () => `is ${server.memberId.toString(16)} of ${server.clusterId}`);
    this.#fleet.started(node);
    server.start();
  }

  afterEvent(node: SimNode): void {
    this.#fleet.afterEvent(node);
    if (!node.process.isEnded && !node.host.isInterrupted) this.openServer?.afterEvent();
  }

  ended(node: SimNode): void {
    this.#fleet.ended(node);
  }

  failed(node: SimNode, rule: string, error: unknown): void {
    this.sim.trace.line(this.name, () => `fails: ${error}`);
    if (error instanceof BootstrapRefused) return;
    // ObserverRules rejects a divergence for as long as there is only one history.
    if (!this.isFailureAllowed(error) && !(error instanceof ObserverDiverged)) this.#fleet.failed(node, rule, error);
  }

  exited(node: SimNode, exit: Exit): void {
    const { trace, verdict, config } = this.sim;
    if (exit.kind === "failed" && exit.error instanceof BootstrapRefused) {
      node.kill();
      return this.powerOn(config.electionMs);
    }
    if (exit.kind === "failed" || exit.kind === "stopped") return this.#fleet.exited(node, exit);
    const reason = exit.kind === "cannotRejoin" ? exit.cause : exit.kind;
    this.wasRejectedAsCopy = reason === "cloned" && this.isCopy;
    if (!this.wasRejectedAsCopy && reason !== "superseded" && reason !== "removed") {
      const cause = "error" in exit ? exit.error : exit.kind;
      const rule = "a process exits only if its cluster continues without it";
      throw verdict.violate("no-failure", rule, `${this.name}: ${cause}`, { cause });
    }
    trace.line(this.name, () => `EXITS, being ${reason}`);
    node.kill();
    this.powerOn(2 * config.electionMs);
  }
}
