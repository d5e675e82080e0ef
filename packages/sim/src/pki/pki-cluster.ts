/**
 * The hosts of a PKI run, and the connections between them. Each machine of a life-cycle deployment gets an `authority`
 * directory, and each of its members a {@link MemberPki}. Raft messages carry no certificates; instead an oracle checks
 * that members would admit each other.
 */
import type { Actor } from "../actor.ts";
import type { SimNode } from "../cluster/node.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import type { Deployment } from "../lifecycle/deployment.ts";
import type { Machine } from "../lifecycle/machine.ts";
import { AuthorityDirectory } from "./authority-directory.ts";
import { type Certificate, FIRST_CA, randomHex, signed } from "./certificates.ts";
import { type KeyEvents, MemberPki } from "./member-pki.ts";
import type { ObserverHost, ObserverPki } from "./observer-pki.ts";
import type { Host, PeerCaller, PeerNetwork, PeerRoutes, PkiProcess, Respond } from "./pki-process.ts";

export interface MemberHost extends Host {
  readonly machine: Machine;
  running: MemberPki | null;
  /** True if the next process runs the last release. */
  isLastRelease: boolean;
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
  readonly onChanged: ((process: PkiProcess) => void)[] = [];
  readonly #events: KeyEvents;

  constructor(deployment: Deployment, events: KeyEvents) {
    const { sim, all, outside } = deployment;
    this.sim = sim;
    this.deployment = deployment;
    this.#events = events;
    const lastReleaseCount = sim.prngs.parameter("members of the last release", [0, 0, 0, 0, 1, 2]);
    for (const [at, machine] of all.entries()) {
      const rng = sim.prngs.get("first certificates");
      const host = this.add(
        machine,
        signed({ kind: "member", key: randomHex(rng, 32), hosts: [machine.name] }, FIRST_CA, rng),
      );
      host.files.becomeVoter(outside);
      host.isLastRelease = at < lastReleaseCount;
    }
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

  add(machine: Machine, certificate: Certificate): MemberHost {
    const { serviceManager, outside } = this.deployment;
    const { name, node } = machine;
    const end: Host["end"] = (how, downMs) => serviceManager.end(node, how, downMs);
    const files = new AuthorityDirectory(node.disk);
    const host: MemberHost = { name, id: node.id, machine, files, running: null, isLastRelease: false, end };
    files.accept(certificate, outside);
    machine.joiner.mayBePromoted = () => host.running?.service.isSynced === true;
    this.members.push(host);
    return host;
  }

  /** Powers the machine off permanently. */
  scrap(host: MemberHost): void {
    this.deployment.scrap(host.machine);
    this.members.splice(this.members.indexOf(host), 1);
  }

  trigger(node: SimNode, name: string): void {
    const host = this.members.find(({ machine }) => machine.node === node)!;
    const { time } = this.sim;
    node.process.deliver(() => {
      time.wantMicrotasks();
      if (name === "caught up") host.running!.service.caughtUp();
      if (name !== "peer port opens") return;
      host.running = new MemberPki(this, host, host.machine.server!, host.isLastRelease, this.#events);
      host.running.start();
    });
  }

  ended(node: SimNode): void {
    const host = this.members.find(({ machine }) => machine.node === node)!;
    host.running = null;
    host.files.dropCache();
  }

  changed(process: PkiProcess): void {
    for (const listener of this.onChanged) listener(process);
  }

  call<Response>(
    from: PeerCaller,
    url: string,
    handle: (routes: PeerRoutes, respond: Respond<Response>) => unknown,
    options?: { readonly holdMs: number; readonly signal: AbortSignal | undefined },
  ): Promise<Response | null> {
    const { network } = this.deployment;
    const { id, process } = from;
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
          const receive = (): void => settle(from.rejectionOf(certificate) === null ? response : null);
          if (!running.process.isEnded) network.carryRequest(to.id, id, () => process.deliver(receive), broken);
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
    const isServing = (member.isLastRelease || member.service.isSynced) && member.member.consensus.leader !== 0n;
    const isAdmitted = (): boolean =>
      member.rejectionOf(observer.certificate) === null && observer.rejectionOf(member.certificate) === null;
    return isServing && member.isVoter && this.#canTalk(member, observer) && isAdmitted();
  }

  #canTalk(a: PkiProcess, b: PkiProcess): boolean {
    const { network } = this.deployment;
    const isRunning = ({ process }: PkiProcess): boolean => !process.isEnded && !process.isSuspended;
    return isRunning(a) && isRunning(b) && !network.isCut(a.id, b.id) && !network.isCut(b.id, a.id);
  }
}
