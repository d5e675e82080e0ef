/**
 * Checks the advice of `cluster status`. An operator who runs only the commands that status prints must get to one healthy
 * cluster within three of them. Besides status, that operator knows only which machines are permanently lost.
 *
 * The random faults go on meanwhile, and may undo a command. So if three commands beside faults are not enough, the faults
 * end and the operator gets three more. They also end while a healthy status is confirmed, because a member that is down
 * reports nothing. Then, before each merge and at the end, silent-loss-oracle.ts looks for every acknowledged write.
 */
import type { Finding } from "@quorate/health";
import { writeMarker } from "@quorate/lifecycle";
import { idText, type Member } from "@quorate/membership";
import { DATA } from "../cluster/supervisor-host.ts";
import type { ClusterChanges } from "./cluster-changes.ts";
import { mostRecentOf, status } from "./cluster-status.ts";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";
import type { Operator } from "./operator.ts";
import type { SilentLossOracle } from "./silent-loss-oracle.ts";

const COMMANDS_MAX = 3;

interface Command {
  readonly name: string;
  run(): Promise<unknown>;
}

export class AdviceOracle {
  readonly #deployment: Deployment;
  readonly #operator: Operator;
  readonly #changes: ClusterChanges;
  readonly #loss: SilentLossOracle;
  /** The number of faults that had been injected when the cluster last settled. */
  #settledFaultCount: number | undefined;

  constructor(deployment: Deployment, operator: Operator, changes: ClusterChanges, loss: SilentLossOracle) {
    this.#deployment = deployment;
    this.#operator = operator;
    this.#changes = changes;
    this.#loss = loss;
  }

  /**
   * Follows the advice, and then lets the machines that a recovery has left out join again. Call when all machines that
   * are not lost are on and connected.
   */
  async settle(): Promise<void> {
    const deployment = this.#deployment;
    const { all } = deployment;
    await this.#followAdvice();
    for (const machine of all.filter(({ contents }) => contents === "superseded" && deployment.admission === "token"))
      machine.joiner.flag = machine.joiner.issueToken(this.#urlsBesides(machine));
    await deployment.until("all machines are voters of one cluster again", () => isOneCluster(all) && isComplete(all));
    // A power failure can undo the quarantine of an old member's files. That member then reports its writes again.
    await this.#followAdvice();
    this.#operator.noteSettled();
    this.#settledFaultCount = deployment.sim.counts.faultsInjected;
  }

  async #followAdvice(isDisturbed = true): Promise<void> {
    const { sim, pauseFaults } = this.#deployment;
    const names: string[] = [];
    for (let command = await this.#next(names); command !== null; command = await this.#next(names)) {
      if (names.push(command.name) > COMMANDS_MAX) {
        if (isDisturbed && sim.counts.faultsInjected !== this.#settledFaultCount)
          return this.#followAdvice(false).then(pauseFaults());
        throw sim.verdict.violate("advice", "three advised commands lead to a healthy cluster", names.join(", "));
      }
      sim.trace.line("op", () => `RUNS THE ADVISED ${command.name}`);
      sim.count(`${command.name}Advised`);
      await command.run();
    }
  }

  /** Waits until status advises a command, and returns it. Returns null once the cluster is healthy. */
  async #next(earlier: readonly string[]): Promise<Command | null> {
    const deployment = this.#deployment;
    const { sim, all } = deployment;
    let findings: readonly Finding[] = [];
    let repair: Command | undefined;
    const isDecided = (): boolean => {
      const survivors = all.filter((each) => !isFenced(each));
      const asked = survivors.find(({ running, isForeign }) => running !== null && !isForeign);
      if (asked === undefined) return false;
      findings = status(deployment, asked.node.member);
      [repair] = findings.flatMap((finding) => this.#repairFor(finding, asked, earlier) ?? []);
      const isQuiet = findings.every(({ severity, kind }) => severity === "note" || kind === "unmerged-writes");
      return repair !== undefined || (isQuiet && isOneCluster(survivors) && this.#observersFollow(asked));
    };
    const says = (): string => `; status says: ${findings.map(({ title }) => title).join(" ")}`;
    const decideAfter = async (timeouts: number): Promise<Command | undefined> => {
      await deployment.sleep(timeouts * sim.config.electionMs);
      await deployment.until("status reports a healthy cluster, or advises a command", isDecided, says);
      return repair;
    };
    // Members need up to three election timeouts to notice that they have lost their quorum.
    if ((await decideAfter(0)) && (await decideAfter(3))) return repair!;
    const resume = deployment.pauseFaults();
    // Members of a replaced cluster have stopped serving, but their last requests may be in transit.
    await decideAfter(1);
    const survivors = all.filter((each) => !isFenced(each));
    const copies = repair === undefined ? await this.#loss.validate(survivors) : [];
    resume();
    if (repair !== undefined) return repair;
    const meant = copies.filter(({ finding }) => finding === copies[0]!.finding);
    if (meant.length > 0) return { name: "merge", run: () => this.#operator.merge(survivors, meant) };
    if (!findings.some(({ kind }) => kind === "unmerged-writes")) return null;
    throw sim.verdict.violate("advice", "status names a machine that holds the unmerged writes", says());
  }

  /** Returns the `rescue` or `replace` of this finding, unless the machines concerned will come back. */
  #repairFor({ clusterCommand = "", memberId }: Finding, asked: Machine, earlier: readonly string[]): Command | null {
    const deployment = this.#deployment;
    const rng = deployment.sim.prngs.get("advised commands");
    const members = asked.node.member.state.membership.members();
    const machineOf = ({ id, peerUrls }: Member): Machine | undefined =>
      deployment.machineAt(peerUrls) ?? deployment.all.find(({ directory }) => directory.memberCache?.memberId === id);
    if (clusterCommand === "rescue") {
      const left = members.flatMap((each) => machineOf(each) ?? []);
      const isStuck = left.length < members.length && left.every(({ running }) => running?.report().leader === null);
      // A rescue that is refused names the machine with the newest data.
      const run = () => this.#operator.recover(earlier.includes("rescue") ? mostRecentOf(left) : asked, null, rng);
      return isStuck ? { name: "rescue", run } : null;
    }
    const member = members.find(({ id }) => idText(id) === memberId);
    if (member === undefined || !clusterCommand.startsWith("replace ")) return null;
    const there = machineOf(member);
    if (there === undefined) return { name: "replace", run: () => this.#changes.replace(member.id, rng) };
    if (there.contents === "superseded" && deployment.admission === "token")
      return { name: "replace", run: () => this.#readmit(there) };
    return there.isForeign && there.serving !== null ? { name: "rejoin", run: () => this.#rejoin(there, asked) } : null;
  }

  /** Runs `cluster replace` for a member that has stopped for good, and restarts its machine with the printed token. */
  async #readmit(machine: Machine): Promise<void> {
    machine.joiner.flag = machine.joiner.issueToken(this.#urlsBesides(machine));
    await this.#deployment.until("a fenced machine joins with a token", () => machine.isVoter);
  }

  #urlsBesides(machine: Machine): string[] {
    return this.#deployment.all.flatMap((each) => (each === machine || isFenced(each) ? [] : each.url));
  }

  /** Runs the `cluster rejoin` that `cluster replace` prints for a machine that runs a cluster of its own. */
  async #rejoin(machine: Machine, at: Machine): Promise<void> {
    const deployment = this.#deployment;
    const { clusterId } = machine.server!;
    const token = at.joiner.issueToken(this.#urlsBesides(machine));
    writeMarker(DATA, "switchRequested", token, machine.directory.files);
    await deployment.until("a member leaves its cluster when asked to", () => machine.server!.clusterId !== clusterId);
    machine.isForeign = false;
    deployment.sim.count("splitsEnded");
  }

  /** True if every observer serves this member's cluster. One that knows no current member gets new flags. */
  #observersFollow({ server }: Machine): boolean {
    const { observerMachines, streams, serviceManager } = this.#deployment;
    for (const { running, node } of observerMachines)
      if (running && streams.isStranded(node)) serviceManager.stop(node, 0);
    return observerMachines.every(
      ({ serving }) => serving?.cluster === server!.cluster && serving.member.consensus.leader !== 0n,
    );
  }
}

function isFenced({ contents }: Machine): boolean {
  return contents === "superseded" || contents === "diverged";
}

/** True if all these machines serve as voters of one cluster, and one of them is its leader. */
function isOneCluster(machines: readonly Machine[]): boolean {
  const cluster = machines[0]?.serving?.cluster;
  return (
    machines.every(({ serving }) => serving !== null && serving.cluster === cluster && !serving.member.isLearner) &&
    machines.some(({ node }) => node.member.consensus.isLeader)
  );
}

/** True if the cached member list of each of these running machines has exactly these machines as voters. */
function isComplete(machines: readonly Machine[]): boolean {
  return machines.every(({ directory }) => {
    const voters = directory.memberCache?.members.filter(({ isLearner }) => !isLearner) ?? [];
    return (
      voters.length === machines.length &&
      machines.every(({ server, url }) =>
        voters.some(({ id, peerUrls }) => id === server!.memberId && peerUrls.includes(url)),
      )
    );
  });
}
