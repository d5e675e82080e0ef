/**
 * Converts command-line arguments into a membership change for the cluster that `quorate cluster up` runs. All
 * functions throw {@link UsageError} or {@link CommandError}.
 */
import type { MemberState } from "@quorate/health";
import { CommandError, UsageError } from "../command/errors.ts";
import type { ClusterConfig } from "../connection/cluster-config.ts";
import { nextName, slotsOf } from "./member-slots.ts";
import type { LocalChange, LocalView } from "./membership-change.ts";

/**
 * Returns the membership change for `cluster add`, which normally adds a new member. But if no name is given and an
 * interrupted `cluster add` has left a learner behind, the change promotes that learner.
 */
export function localAddChange(view: LocalView, word: string | undefined): LocalChange {
  const unfinished = slotsOf(view.config).find(({ name }) => view.memberStateOf(name)?.isLearner === true);
  const name = word === undefined ? (unfinished?.name ?? nextName(view.config)) : view.nameFor(word);
  if (view.isLost(name) && !view.memberStateOf(name)!.isLearner) {
    throw new CommandError(
      `${name} is already a member: "cluster start ${name}" starts it, and "cluster replace ${name}" gives it new data`,
    );
  }
  return ensureMember(view, name);
}

export function localRemoveChange(view: LocalView, word: string): LocalChange {
  return { comes: [], goes: membersNamed(view, requireKnownName(view, word)) };
}

/**
 * Returns the membership change that replaces the member named by `word`. `replacement` is the new member's name. By
 * default the new member keeps the old name and ports.
 */
export function localReplaceChange(view: LocalView, word: string, replacement: string | undefined): LocalChange {
  const name = requireKnownName(view, word);
  const next = replacement === undefined ? name : view.nameFor(replacement);
  if (next === name) return ensureMember(view, name);
  if (view.memberStateOf(name) !== undefined && view.memberStateOf(next)?.isLearner === false) {
    throw new CommandError(`${next} is already a voter; "cluster remove ${name}" removes ${name}`);
  }
  return { comes: [next], goes: membersNamed(view, name) };
}

/**
 * Returns the membership change for `cluster resize`. `words` name all desired members, as separate arguments or
 * separated by commas.
 */
export function localResizeChange(view: LocalView, words: readonly string[]): LocalChange {
  const named = words.flatMap((word) => word.split(",")).map((word) => word.trim());
  const comes = named.filter((word) => word !== "").map(view.nameFor);
  if (comes.length === 0) throw new UsageError("name all members that the cluster should have");
  const twice = comes.find((name, i) => comes.indexOf(name) < i);
  if (twice !== undefined) throw new UsageError(`${twice} is named twice`);
  return {
    comes,
    goes: view.memberStates.filter(
      (memberState) => !memberState.isObserver && !comes.some((name) => view.memberStateOf(name) === memberState),
    ),
  };
}

export function noMember(word: string, { members }: ClusterConfig): UsageError {
  const names = members.map(({ name }) => name).join(", ");
  return new UsageError(`the cluster has no member ${JSON.stringify(word)}; its members are ${names}`);
}

/**
 * Returns the membership change that makes `name` a voter. An existing member of that name is replaced only if it is
 * unreachable, has lost its data or is corrupt. A healthy member is kept, because an earlier run of the command may
 * already have added it as the replacement.
 */
function ensureMember(view: LocalView, name: string): LocalChange {
  return { comes: [name], goes: view.isLost(name) ? membersNamed(view, name) : [] };
}

/**
 * Returns the member name for the argument `word`, or throws if the name is unknown. The name of a removed member is
 * still accepted while it is reserved in `cluster.json`, because an earlier run of the command may have removed that
 * member.
 */
function requireKnownName(view: LocalView, word: string): string {
  const name = view.nameFor(word);
  if (view.memberStateOf(name) === undefined && !slotsOf(view.config).some((each) => each.name === name))
    throw noMember(word, view.config);
  return name;
}

function membersNamed(view: LocalView, name: string): MemberState[] {
  return view.memberStates.filter((memberState) => memberState === view.memberStateOf(name));
}
