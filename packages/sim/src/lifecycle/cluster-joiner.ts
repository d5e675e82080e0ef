/**
 * Simulates how a machine without a running member joins a cluster. The machine discovers its peers through the shared
 * secret (--join-secret), obtains a join token, and joins with that token. The production discovery and join service
 * make the decisions; this file only transports their requests.
 */
import { type Admission, readMarker, removeMarker, whenToRejoin } from "@quorate/lifecycle";
import { bootstrapRefusal } from "@quorate/lifecycle/bootstrap/former-member";
import { type PeerStatus, statusOfMember } from "@quorate/lifecycle/bootstrap/peer-status";
import { discoverBySecret } from "@quorate/lifecycle/bootstrap/secret-discovery";
import { switchProblem, switchRequestIn } from "@quorate/lifecycle/join/cluster-switch";
import { JoinClient, type PostJoin } from "@quorate/lifecycle/join/join-client";
import { hostOf, type JoinAnswer, type JoinServiceOptions } from "@quorate/lifecycle/join/join-service";
import { decodeJoinToken, encodeJoinToken, peerOf } from "@quorate/lifecycle/join/join-token";
import { planEntry, promotersOf } from "@quorate/lifecycle/join/start-plan";
import { BootstrapError, type WalIdentity } from "@quorate/member";
import type { Bootstrap } from "@quorate/member/testing";
import { decodeMember, idText } from "@quorate/membership";
import { silentLog, type Timers } from "@quorate/platform";
import { joinServiceAt, NOT_STARTED, TOKEN_SECRET } from "../cluster/join-service.ts";
import { peerUrlOf } from "../cluster/node.ts";
import type { SimProcess } from "../cluster/process.ts";
import { DATA, type HostEnvironment } from "../cluster/supervisor-host.ts";
import { type Fleet, randomId } from "./machine-fleet.ts";
import { type MemberServer, type ServerMachine, TICK_MS } from "./member-server.ts";

export interface JoiningMachine extends ServerMachine {
  readonly admission: Admission;
  readonly joiner: Joiner;
  /** The server if it is open to clients, otherwise null. */
  readonly serving: MemberServer | null;
}

const TOKEN_TTL_MS = 24 * 60 * 60_000;

/** A machine without data refuses to bootstrap a cluster, because a member dials it or has done so. */
export class BootstrapRefused extends BootstrapError {}

export class Joiner {
  /** The number of starts that ended with {@link BootstrapRefused}. */
  refusalCount = 0;
  /** The join token that an operator has passed with --join. Null once it has been used. */
  flag: string | null = null;
  /** The cluster that etcd's flags make the machine begin alone, in place of its usual way in. */
  firstMember: Bootstrap | null = null;
  /** A learner requests its promotion only once this returns true. The built-in CA makes it wait for the certificate registry. */
  mayBePromoted: () => boolean = () => true;
  readonly #fleet: Fleet<JoiningMachine>;
  readonly #machine: JoiningMachine;
  readonly #initialMember: Bootstrap;
  #needsNewKey = false;
  /** Responds to discovery handshakes while the machine is looking for its peers. */
  #listening: { readonly process: SimProcess; readonly status: () => PeerStatus } | null = null;

  constructor(fleet: Fleet<JoiningMachine>, machine: JoiningMachine, initialMember: Bootstrap) {
    this.#fleet = fleet;
    this.#machine = machine;
    this.#initialMember = initialMember;
  }

  /** Determines the IDs and the initial peers of a member whose WAL has no entries. */
  async identify(stored: WalIdentity | null): Promise<Bootstrap> {
    if (this.firstMember !== null) return this.firstMember;

    const { directory, admission, url, name, sim } = this.#machine;
    // The oracles of the workloads must know the first members' IDs beforehand, so those members never use the secret.
    const isListed =
      this.#machine.node.requests === null && (admission === "token" || sim.config.features.has("workloads"));
    if (admission === "secret" && directory.joinToken === null)
      directory.joinToken = isListed ? "" : ((await this.#discover(false)) ?? "");
    const token = directory.joinToken || null;
    const memberId = token === null ? null : decodeJoinToken(token).memberId;
    const entry = planEntry(stored, token);
    if (entry === "awaitLeader") return { ...stored!, members: [], token: "" };
    if (entry === "bootstrap") {
      if (isListed) return this.#initialMember;
      if (admission === "token" && stored === null) this.#rejectIfDialed();
      const rng = sim.prngs.get("ids");
      const { memberId, clusterId } = stored ?? { memberId: randomId(rng), clusterId: randomId(rng) };
      const own = { id: memberId, name, peerUrls: [url], clientUrls: [], isLearner: false };
      if (admission === "secret") sim.count("bootstrapsBySecret");
      return { kind: "new", memberId, clusterId, members: [own], token: "" };
    }
    const { clusterId, members } = await this.#ask(token!, "place");
    this.flag = null;
    this.#needsNewKey = false;
    const placed = { memberId: memberId!, clusterId: BigInt(`0x${clusterId}`), members: members.map(decodeMember) };
    return { kind: "join", ...placed, token: "", ...stored };
  }

  /** Throws {@link BootstrapRefused}. A running member dials every address that it lists. */
  #rejectIfDialed(): void {
    const { node, url, directory } = this.#machine;
    const dials = ({ running, node: other }: JoiningMachine): boolean =>
      running?.member.state.membership.members().some(({ peerUrls }) => peerUrls.includes(url)) === true &&
      !this.#fleet.network.isCut(other.id, node.id);
    const files = { disk: node.disk, makeDirectory: directory.files.makeDurably };
    const refusal = bootstrapRefusal(this.#fleet.all.find(dials)?.name ?? null, DATA, files);
    if (refusal === null) return;
    this.refusalCount++;
    throw new BootstrapRefused(refusal);
  }

  /** Requests promotion to voter, if the member is a learner that joined with a join token. */
  async untilVoter({ member, process }: MemberServer): Promise<void> {
    if (!member.isLearner) return;
    while (!this.mayBePromoted() && !process.isEnded) await this.#fleet.sleep(TICK_MS);
    if (process.isEnded) return;
    const promoters = (named: readonly string[]): string[] => promotersOf(named, member.state.membership.voters());
    await this.#ask(this.#machine.directory.joinToken!, "vote", promoters);
    this.#machine.sim.count("joinedByToken");
  }

  readmission(): HostEnvironment["readmission"] {
    const { directory, admission } = this.#machine;
    return {
      mode: admission === "secret" ? "secret" : "ca",
      isAwaited: async () => false,
      issueToken: () => this.#issueOwnToken(),
      hasUnusedToken: () => this.flag !== null,
      redeemToken: async (needsNewKey) => {
        this.#needsNewKey = needsNewKey;
        const token = admission === "secret" ? await this.#discover(true) : this.flag;
        if (token !== null) directory.joinToken = token;
        return token !== null;
      },
    };
  }

  switchCluster(): (() => void) | null {
    const { directory, node } = this.#machine;
    const token = readMarker(DATA, "switchRequested", node.disk)!;
    removeMarker(DATA, "switchRequested", directory.files);
    if (switchProblem(directory.memberCache, switchRequestIn(token), true) !== null) return null;
    return () => {
      directory.joinToken = token;
    };
  }

  async announce(isMerged: boolean): Promise<boolean> {
    const { directory, url } = this.#machine;
    const { clusterId, memberId, members } = directory.memberCache!;
    const sender = { clusterId: idText(clusterId), memberId: idText(memberId), peerUrl: url, position: "" };
    const isLeftOut = ({ running }: JoiningMachine): boolean | null =>
      running &&
      (running.monitor.noticeFor(sender, true) !== null ||
        (running.clusterId === sender.clusterId && !running.diverged.heard(memberId, isMerged)));
    const others = members.filter(({ id }) => id !== memberId);
    return !(await Promise.all(others.map(({ peerUrls }) => this.#request(peerUrls, isLeftOut)))).includes(true);
  }

  /** Returns a new join token that lists these peer URLs. */
  issueToken(peerUrls: readonly string[]): string {
    const { sim, node } = this.#machine;
    const fields = { replaces: 0n, untilMs: node.process.wallMs() + TOKEN_TTL_MS, authority: Buffer.alloc(16) };
    const memberId = randomId(sim.prngs.get("ids"));
    return encodeJoinToken({ ...fields, memberId, peers: peerUrls.map(peerOf) }, TOKEN_SECRET);
  }

  async #issueOwnToken(): Promise<"now" | "later" | "never"> {
    const { directory } = this.#machine;
    const { memberCache: roster } = directory;
    if (roster === null) return "never";
    const views = await Promise.all(
      roster.members.map(async (member) => {
        const report = await this.#request(member.peerUrls, ({ running }) =>
          running?.clusterId === idText(roster.clusterId) ? running.report() : null,
        );
        return { ...member, report, hasLeader: (report?.leader ?? null) !== null, witness: report?.witness };
      }),
    );
    const isListed = views.some(({ id, peerUrls }) => id === roster.memberId && peerUrls.includes(this.#machine.url));
    const hadWitness = roster.witness !== undefined && views.every(({ report }) => report === null);
    const when = whenToRejoin(roster.memberId, views, !isListed, hadWitness);
    if (when === "now")
      directory.joinToken = this.issueToken(views.flatMap((each) => (each.hasLeader ? each.peerUrls : [])));
    return when;
  }

  #discover(knowsCluster: boolean): Promise<string | null> {
    const { name, url, node, sim } = this.#machine;
    const { process } = node;
    const { all } = this.#fleet;
    const handshake = async ({ host }: { readonly host: string }, asker: bigint): Promise<PeerStatus> => {
      const status = await this.#request([peerUrlOf(host)], ({ joiner }) => joiner.#statusFor(asker));
      if (status === null) throw new Error("no response");
      return status;
    };
    const listener = {
      open: async (status: () => PeerStatus): Promise<void> => {
        this.#listening = { process, status };
      },
      close: (): void => {
        this.#listening = null;
      },
    };
    const run = `${name} ${randomId(sim.prngs.get("ids"))}`;
    // The expected machine count (--join-count) may be lower than the real number of machines, as when the flag is left
    // at its default.
    const count = sim.prngs.parameter("join count", [all.length, 2, 1]);
    const options = { name, peerUrl: url, run, count, pod: null, knowsCluster, redeem: () => Promise.resolve() };
    const network = { addresses: () => Promise.resolve(all.map((each) => each.name)), handshake };
    return discoverBySecret(
      { ...options, endpoints: [{ host: "cluster", port: 2380 }] },
      { network, listener, clock: process, timers: process, log: silentLog },
    );
  }

  #statusFor(asker: bigint): PeerStatus | null {
    const { running, node } = this.#machine;
    if (running === null) return this.#listening?.process === node.process ? this.#listening.status() : null;
    const authority = { hasKey: true, invite: (urls: readonly string[]) => this.issueToken(urls) };
    const isServing = (): boolean => running.isOpenToClients;
    return statusOfMember({ host: hostOf(running.member), authority, clock: node.process, isServing }, asker);
  }

  /** Retries a join request without a deadline, as if a service manager restarted the process after each timeout. */
  #ask<Step extends "place" | "vote">(
    code: string,
    wants: Step,
    choosePeers?: (named: readonly string[]) => readonly string[],
  ): Promise<Extract<JoinAnswer, { kind: Step }>> {
    const { url, name, node, sim } = this.#machine;
    const { process } = node;
    const post: PostJoin = async (peer, request) => {
      const answerAt = (at: JoiningMachine): Promise<JoinAnswer> | null =>
        at.serving === null || (wants === "place" && !this.#fleet.certify(this.#machine, at, this.#needsNewKey))
          ? null
          : joinServiceAt(at.node, sim, at.joiner.#peerClient()).answer(request);
      const answer = await this.#request([`http://${peer}`], answerAt, 5);
      if (answer === null) throw new Error("no response");
      sim.trace.line(name, () => `asks ${peer} for a ${wants}: ${"why" in answer ? answer.why : answer.kind}`);
      return answer;
    };
    const timers: Timers = {
      nextTurn: (run) => process.nextTurn(run),
      after: (delayMs, fire) =>
        process.after(delayMs, () => {
          sim.time.wantMicrotasks();
          fire();
        }),
    };
    const client = new JoinClient(decodeJoinToken(code).peers, post, { clock: process, timers, log: silentLog });
    return client.ask({ code, peerUrl: url, wants }, Number.POSITIVE_INFINITY, choosePeers);
  }

  /** Returns the client with which this machine's join service probes a new member's address. */
  #peerClient(): JoinServiceOptions["client"] {
    const answer = ({ running }: JoiningMachine) => (running === null ? NOT_STARTED : ({ kind: "answered" } as const));
    return {
      members: async (urls) => (await this.#request(urls, answer)) ?? { kind: "unreachable", message: "no response" },
    };
  }

  #request<Response>(
    urls: readonly string[],
    handle: (machine: JoiningMachine) => Response | null | Promise<Response | null>,
    timeouts = 1,
  ): Promise<Response | null> {
    const { node, sim } = this.#machine;
    return this.#fleet.request({ id: node.id, process: node.process }, urls, timeouts * sim.config.electionMs, handle);
  }
}
