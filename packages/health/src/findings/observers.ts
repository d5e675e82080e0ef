/** Health checks for observers. An observer's problems affect its clients, but not the cluster's safety. */
import { durationText } from "@quorate/platform/formats";
import type { FindingKind } from "../finding-table.ts";
import { conditionOf, type Observer, type ObserverCondition, observersOf, selfViewOf } from "../observer-status.ts";
import { type ClusterReport, nameOf, type ReportedMember, type SelfReport } from "../report.ts";
import { certificateFindings } from "./certificates.ts";
import { type Details, type Finding, finding, RECENT_LOAD } from "./finding.ts";
import { heavyHitterFindings } from "./heavy-hitters.ts";
import { resourceFindings } from "./resource-limits.ts";

/**
 * If more than this many observers have the same problem, they are reported in one combined message instead of one
 * message each. The combined message names this many observers, and counts the rest.
 */
const LISTED_MAX = 3;
/**
 * If an observer has been disconnected for this long, the severity of the warning about it is lowered to "note". The
 * operator may have stopped the observer on purpose, and has no way to tell the members so.
 */
const MISSED_MS = 600_000;
const NAME_LENGTH_MAX = 80;

interface ObserverProblem extends Details<FindingKind> {
  readonly kind: FindingKind;
  readonly has: (observer: Observer) => boolean;
  /**
   * Returns the text that describes this problem for one observer. `unreached` lists the names of the members that the
   * observer cannot reach. When many observers have the problem, the text in `several` is used instead.
   */
  readonly one: (observer: Observer, unreached: string) => string;
  readonly several: string;
}

const GONE: Omit<ObserverProblem, "has" | "severity"> = {
  kind: "observer-gone",
  one: ({ silentMs }) => `disconnected without a clean shutdown; it was last seen ${durationText(silentMs)} ago`,
  several: "disconnected without a clean shutdown",
};

const PROBLEMS: readonly ObserverProblem[] = [
  { ...GONE, has: (each) => each.condition === "gone" && each.silentMs < MISSED_MS },
  { ...GONE, severity: "note", has: (each) => each.condition === "gone" && each.silentMs >= MISSED_MS },
  {
    kind: "observer-silent",
    has: is("silent"),
    one: ({ silentMs }) => `has been silent for ${durationText(silentMs)}`,
    several: "are silent",
    effect: "Its process hangs, or its machine or its network has failed.",
  },
  {
    kind: "observer-follows-nobody",
    has: is("sourceless"),
    one: ({ behindMs }, unreached) =>
      `follows no member, and has not kept up for ${durationText(behindMs)}${unreached && `: it does not reach ${unreached}`}`,
    several: "follow no member",
    effect: "Its watches and serializable reads become stale.",
  },
  {
    kind: "observer-behind",
    has: is("behind"),
    one: ({ entriesBehind, behindMs }) =>
      `is ${entriesBehind.toLocaleString("en-US")} ${entriesBehind === 1 ? "entry" : "entries"} behind, and has not kept up for ${durationText(behindMs)} (replication lag)`,
    several: "have replication lag",
    ownCommands: [RECENT_LOAD],
  },
  {
    kind: "observer-behind",
    severity: "note",
    has: is("fetching"),
    one: () => "is fetching a database snapshot, because it is new or was lagging far behind",
    several: "are fetching a database snapshot",
    advice: "If that happens repeatedly, raise --snapshot-catchup-entries on the members.",
  },
  {
    kind: "observer-cut-off",
    has: ({ condition, unreached }) => condition !== "sourceless" && unreached.length > 0,
    one: (_observer, unreached) => `does not reach ${unreached}`,
    several: "do not reach all members",
    effect: "It works as long as it reaches one member that has a leader.",
  },
];

function is(condition: ObserverCondition): (observer: Observer) => boolean {
  return (observer) => observer.condition === condition;
}

export function observerFindings(report: ClusterReport, nowMs: number): Finding[] {
  return findingsFor(observersOf(report), report.askedObservers ?? [], report.members, nowMs);
}

/**
 * Returns the problems that an observer finds in its own health report. Problems of the cluster are reported by the
 * members instead.
 */
export function ownObserverFindings(own: SelfReport, nowMs: number): Finding[] {
  const itself = selfViewOf(own).map((seen) => ({ ...seen, condition: conditionOf(seen) }));
  return findingsFor(itself, [own], own.upstream?.lines ?? [], nowMs);
}

/**
 * Returns the problems of these observers. `asked` holds the health reports of the observers that were queried
 * directly.
 */
function findingsFor(
  observers: readonly Observer[],
  asked: readonly SelfReport[],
  members: readonly Pick<ReportedMember, "id" | "name">[],
  nowMs: number,
): Finding[] {
  const unreachedText = ({ id: observerId, unreached }: Observer): string => {
    const lines = asked.find(({ id }) => id === observerId)?.upstream?.lines ?? [];
    return unreached
      .map((id) => {
        const problem = lines.find((line) => line.id === id)?.problem;
        return `${nameOf(members.find((each) => each.id === id) ?? { id, name: "" })}${problem ? ` (${problem})` : ""}`;
      })
      .join(", ");
  };
  const problems = PROBLEMS.flatMap(({ kind, has, one, several, ...remedy }) => {
    const those = observers.filter(has);
    if (those.length <= LISTED_MAX) {
      return those.map((each) => {
        const title = `The observer ${labelOf(each)} ${one(each, unreachedText(each))}.`;
        return finding(kind, title, { ...remedy, memberId: each.id });
      });
    }
    const named = `${those.slice(0, LISTED_MAX).map(labelOf).join(", ")} and ${those.length - LISTED_MAX} more`;
    const found = finding(kind, `${those.length} observers ${several}: ${named}.`, remedy);
    return { ...found, advice: `For each of them: ${found.advice}` };
  });
  const processes = asked.map(asMember);
  const ofProcesses = [
    ...resourceFindings(processes),
    ...heavyHitterFindings(processes),
    ...certificateFindings(processes, nowMs),
  ];
  return [...problems, ...ofProcesses].map((each) => ({ ...each, isAboutObserver: true }));
}

/** Returns an observer's name together with its address, because observer names need not be unique. */
function labelOf({ id, name, clientUrls: [url] }: Observer): string {
  const address = url === undefined ? "" : ` at ${shortened(url.replace(/^https?:\/\//, ""))}`;
  return `${shortened(name) || id}${address}`;
}

/** Truncates an observer's name or URL to a readable length. */
export function shortened(text: string): string {
  return text.length > NAME_LENGTH_MAX ? `${text.slice(0, NAME_LENGTH_MAX)}…` : text;
}

/**
 * Wraps the health report of an observer outside the member list in a `ReportedMember`, so that the
 * members' checks for resource limits, client load and certificates can run on the observer too.
 */
function asMember(report: SelfReport): ReportedMember {
  const { name = "", clientUrls = [] } = report.upstream ?? {};
  const unknown = { etcdVersion: null, roundTripMs: null, problem: null };
  return {
    id: report.id,
    name: shortened(name),
    isLearner: true,
    peerUrls: [],
    clientUrls,
    kind: "reported",
    report,
    ...unknown,
  };
}

const CONDITION_TEXTS: Readonly<Record<ObserverCondition, string>> = {
  gone: "gone",
  silent: "silent",
  sourceless: "follows nobody",
  behind: "behind",
  fetching: "fetches a database",
  well: "up to date",
};

/** Returns a short label of the observer's condition, for tables. */
export function conditionText({ condition }: Observer): string {
  return CONDITION_TEXTS[condition];
}

/** Returns a summary like "40 observers (up to date: 38, silent: 2); m2 feeds 21, m3 feeds 17." */
export function observersText(observers: readonly Observer[], { members }: ClusterReport): string {
  const conditions = Object.entries(CONDITION_TEXTS).flatMap(([condition, text]) => {
    const count = observers.filter((each) => each.condition === condition).length;
    return count === 0 ? [] : `${text}: ${count}`;
  });
  const sources = members.flatMap((member) => {
    const count = observers.filter(({ source }) => source === member.id).length;
    return count === 0 ? [] : `${nameOf(member)} feeds ${count}`;
  });
  const all = observers.length === 1 ? "1 observer" : `${observers.length} observers`;
  return `${all} (${conditions.reverse().join(", ")})${sources.length === 0 ? "" : `; ${sources.join(", ")}`}.`;
}
