/** What people name, as a change of the members of a local cluster. All throw {@link UsageError} or {@link Refusal}. */
import type { Seat } from "@quorate/health";
import { Refusal } from "../confirmation-prompt.ts";
import { UsageError } from "../option-parser.ts";
import type { ClusterPlan } from "./cluster-config.ts";
import { nextName, placesOf } from "./member-slots.ts";
import type { LocalView, LocalWish } from "./membership-change.ts";

/** Without a name, a learner that an interrupted call has left gets its vote, or else one more member comes. */
export function addingLocally(view: LocalView, word: string | undefined): LocalWish {
  const unfinished = placesOf(view.plan).find(({ name }) => view.seatOf(name)?.isLearner === true);
  const name = word === undefined ? (unfinished?.name ?? nextName(view.plan)) : view.nameFor(word);
  if (view.isLost(name) && !view.seatOf(name)!.isLearner) {
    throw new Refusal(
      `${name} is a member already: "cluster start ${name}" starts it, and "cluster replace ${name}" gives it new data`,
    );
  }
  return renewing(view, name);
}

export function removingLocally(view: LocalView, word: string): LocalWish {
  return { comes: [], goes: seatsNamed(view, known(view, word)) };
}

/** `successor`: its name; default: the same, and the same ports. */
export function replacingLocally(view: LocalView, word: string, successor: string | undefined): LocalWish {
  const name = known(view, word);
  const next = successor === undefined ? name : view.nameFor(successor);
  if (next === name) return renewing(view, name);
  if (view.seatOf(name) !== undefined && view.seatOf(next)?.isLearner === false) {
    throw new Refusal(`${next} votes already; "cluster remove ${name}" removes ${name}`);
  }
  return { comes: [next], goes: seatsNamed(view, name) };
}

/** `words`: all members that should be, each alone or with commas between. */
export function resizingLocally(view: LocalView, words: readonly string[]): LocalWish {
  const named = words.flatMap((word) => word.split(",")).map((word) => word.trim());
  const comes = named.filter((word) => word !== "").map(view.nameFor);
  if (comes.length === 0) throw new UsageError("name all members that the cluster should have");
  const twice = comes.find((name, i) => comes.indexOf(name) < i);
  if (twice !== undefined) throw new UsageError(`${twice} is named twice`);
  return {
    comes,
    goes: view.seats.filter((seat) => !seat.isObserver && !comes.some((name) => view.seatOf(name) === seat)),
  };
}

export function noMember(word: string, { members }: ClusterPlan): UsageError {
  const names = members.map(({ name }) => name).join(", ");
  return new UsageError(`the cluster has no member ${JSON.stringify(word)}; its members are ${names}`);
}

/** A member that is well may be the successor that an earlier call has brought. */
function renewing(view: LocalView, name: string): LocalWish {
  return { comes: [name], goes: view.isLost(name) ? seatsNamed(view, name) : [] };
}

/** A vacancy is known as well: an earlier call may have removed its member. */
function known(view: LocalView, word: string): string {
  const name = view.nameFor(word);
  if (view.seatOf(name) === undefined && !placesOf(view.plan).some((each) => each.name === name))
    throw noMember(word, view.plan);
  return name;
}

function seatsNamed(view: LocalView, name: string): Seat[] {
  return view.seats.filter((seat) => seat === view.seatOf(name));
}
