/**
 * Chooses the runner for a scenario file, and implements the two runners that need no Raft group: quorum arithmetic
 * (votes and commit index) and configuration changes.
 */

import { Changer, type Configuration } from "../src/conf-changer.ts";
import { InvalidConfChange } from "../src/errors.ts";
import { Inflights } from "../src/progress.ts";
import { type AckedIndexes, ascending, describeConfig, jointCommittedIndex, jointVoteResult } from "../src/tracker.ts";
import { EMPTY_CONF_STATE, type Index, type NodeId } from "../src/types.ts";
import { InteractionRunner } from "./interaction-runner.ts";
import { type Directive, parseChanges, parseScenario, ScenarioError, type ScenarioRunner } from "./scenario-file.ts";

/** Chooses the runner for a scenario file by its first command. */
export function runnerFor(text: string): ScenarioRunner {
  switch (parseScenario(text).directives[0]?.command) {
    case "committed":
    case "vote":
      return new QuorumRunner();
    case "simple":
    case "enter-joint":
    case "leave-joint":
      return new ChangerRunner();
    default:
      return new InteractionRunner();
  }
}

/**
 * Runs quorum scenarios: `committed cfg=(1,2) [cfgj=(2,3)] idx=(10,_,12)` and `vote cfg=(..) [cfgj=(..)]
 * votes=(y,n,_)`. Values map to IDs in order of first appearance; `_` means no response.
 *
 * Every result is also computed with variations that must not change it: an empty or identical second half, swapped
 * halves, and lowered acknowledgements that do not count toward the result. A variation that differs adds an output
 * line, which fails the scenario.
 */
class QuorumRunner implements ScenarioRunner {
  play(directive: Directive): string {
    const isVote = directive.command === "vote";
    if (!isVote && directive.command !== "committed") throw new ScenarioError(`unknown command ${directive.command}`);
    const incoming: NodeId[] = [];
    const outgoing: NodeId[] = [];
    const inputs: string[] = [];
    for (const { key, values } of directive.args) {
      if (key === "cfg") incoming.push(...values.map(BigInt));
      else if (key === "cfgj") outgoing.push(...(values[0] === "zero" ? [] : values.map(BigInt)));
      else if (key === "idx" || key === "votes") inputs.push(...values);
      else throw new ScenarioError(`line ${directive.line}: unknown argument ${key}`);
    }

    const ids = [...new Set([...incoming, ...outgoing])];
    if (ids.length !== inputs.length) {
      const shown = inputs.map((input) => (input === "_" ? "0" : isVote ? (input === "y" ? "2" : "1") : input));
      const voters = ids.sort(ascending).map((id) => `${id}:{}`);
      return `error: mismatched input (explicit or _) for voters map[${voters.join(" ")}]: [${shown.join(" ")}]`;
    }
    const responses = new Map<NodeId, string>();
    ids.forEach((id, i) => {
      if (inputs[i] !== "_") responses.set(id, inputs[i]!);
    });
    incoming.sort(ascending);
    outgoing.sort(ascending);
    return isVote ? playVote(incoming, outgoing, responses) : playCommitted(incoming, outgoing, responses);
  }
}

const VOTE_NAMES = { pending: "VotePending", lost: "VoteLost", won: "VoteWon" } as const;

function playVote(incoming: NodeId[], outgoing: NodeId[], responses: ReadonlyMap<NodeId, string>): string {
  const votes = new Map([...responses].map(([id, response]) => [id, response === "y"] as const));
  const result = jointVoteResult(incoming, outgoing, votes);
  let text = "";
  if (jointVoteResult(outgoing, incoming, votes) !== result) text += "differs with the halves swapped\n";
  if (outgoing.length === 0 && jointVoteResult(incoming, incoming, votes) !== result) {
    text += "differs when joint with itself\n";
  }
  return `${text}${VOTE_NAMES[result]}\n`;
}

function playCommitted(incoming: NodeId[], outgoing: NodeId[], responses: ReadonlyMap<NodeId, string>): string {
  const acked = new Map([...responses].map(([id, response]) => [id, Number(response)] as const));
  const committed = jointCommittedIndex(incoming, outgoing, asAcks(acked));
  let text = describe([...new Set([...incoming, ...outgoing])].sort(ascending), acked);
  if (jointCommittedIndex(outgoing, incoming, asAcks(acked)) !== committed) text += "differs with the halves swapped\n";
  if (outgoing.length === 0 && jointCommittedIndex(incoming, incoming, asAcks(acked)) !== committed) {
    text += "differs when joint with itself\n";
  }
  for (const [id, index] of acked) {
    if (index >= committed) continue;
    // Voters below the result did not count towards it, so it must stay the same if they had acknowledged less.
    const lowered = new Map(acked).set(id, index - 1);
    if (jointCommittedIndex(incoming, outgoing, asAcks(lowered)) !== committed)
      text += `differs with less from ${id}\n`;
  }
  return `${text}${committed === Number.POSITIVE_INFINITY ? "∞" : committed}\n`;
}

function asAcks(acked: ReadonlyMap<NodeId, number>): AckedIndexes {
  return { ackedIndex: (id) => acked.get(id) };
}

/** Renders a table with one bar per voter. The bar's length is the number of voters that acknowledged a lower index. */
function describe(ids: readonly NodeId[], acked: ReadonlyMap<NodeId, number>): string {
  if (ids.length === 0) return "<empty majority quorum>";
  const ranked = [...ids].sort((a, b) => (acked.get(a) ?? 0) - (acked.get(b) ?? 0) || ascending(a, b));
  const bars = new Map<NodeId, number>();
  ranked.forEach((id, rank) => {
    const before = ranked[rank - 1];
    const isMore = before !== undefined && (acked.get(id) ?? 0) > (acked.get(before) ?? 0);
    bars.set(id, before === undefined ? 0 : isMore ? rank : bars.get(before)!);
  });
  let text = `${" ".repeat(ids.length)}    idx\n`;
  for (const id of ids) {
    const index = acked.get(id);
    const bar = bars.get(id)!;
    text += index === undefined ? `?${" ".repeat(ids.length)}` : `${"x".repeat(bar)}>${" ".repeat(ids.length - bar)}`;
    text += ` ${String(index ?? 0).padStart(5)}    (id=${id})\n`;
  }
  return text;
}

/**
 * Runs configuration change scenarios: `simple`, `enter-joint [autoleave=true]` and `leave-joint`, with changes such as
 * `v1 l2 r3 u4` as input. Prints the resulting configuration and each member's progress, or the error.
 */
class ChangerRunner implements ScenarioRunner {
  #now: Configuration = { config: EMPTY_CONF_STATE, progress: new Map() };
  /** Incremented by every directive, so that a member's `next` index shows when it was added. */
  #lastIndex = 0;

  play(directive: Directive): string {
    const changer = new Changer(this.#now, this.#lastIndex++ as Index, () => new Inflights(10, 0));
    try {
      this.#now = change(changer, directive);
    } catch (error) {
      if (error instanceof InvalidConfChange) return `${error.message}\n`;
      throw error;
    }
    let text = `${describeConfig(this.#now.config)}\n`;
    const members = [...this.#now.progress.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    for (const member of members) text += `${member.id}: ${member}\n`;
    return text;
  }
}

function change(changer: Changer, directive: Directive): Configuration {
  const changes = parseChanges(directive.input);
  switch (directive.command) {
    case "simple":
      return changer.simple(changes);
    case "enter-joint": {
      const autoLeave = directive.args.find(({ key }) => key === "autoleave");
      return changer.enterJoint(autoLeave?.values[0] === "true", changes);
    }
    case "leave-joint":
      if (changes.length > 0) throw new InvalidConfChange("this command takes no input");
      return changer.leaveJoint();
    default:
      throw new ScenarioError(`line ${directive.line}: unknown command ${directive.command}`);
  }
}
