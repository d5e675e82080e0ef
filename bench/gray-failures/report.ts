/** Turns the outcomes of measurements into text, and into the figures of RESULTS.md. */
import { type Figures, median } from "../load/rows.ts";
import {
  type History,
  hasFailed,
  isBad,
  leasesLost,
  percentOf,
  sentDuring,
  watchLagMs,
  writesDuplicated,
  writesLost,
} from "./history.ts";
import type { Outcome } from "./measurement.ts";
import { leadersOf, type Poll } from "./monitor.ts";

type Column = (history: History, outcome: Outcome) => number;

const COLUMNS = {
  "bad %": (history, { fault }) => percentOf(sentDuring(history, fault), isBad),
  "failed %": (history, { fault }) => percentOf(sentDuring(history, fault), hasFailed),
  "bad % from deadline": (history, { judged }) => percentOf(sentDuring(history, judged), isBad),
  "bad % healed": (history, { healed }) => percentOf(sentDuring(history, healed), isBad),
  "watch lag s": (history, { histories, judged }) => watchLagMs(history, histories, judged) / 1000,
  "watch closes": ({ watches }) => watches.reduce((sum, { closeCount }) => sum + closeCount, 0),
  "leases revoked": (history, { versions }) => leasesLost(history, ({ key }) => !versions.has(key)),
  "given up": (history) => leasesLost(history, ({ isGivenUp }) => isGivenUp),
  "writes lost": (history, { versions }) => writesLost(history, versions),
  duplicated: (history, { versions }) => writesDuplicated(history, versions),
} satisfies Record<string, Column>;

/** The rounds of one scenario on one system, as one client saw them. */
export interface Series {
  readonly label: string;
  readonly client: string;
  readonly rounds: readonly Outcome[];
}

export function detailsOf(outcome: Outcome): string {
  const { histories, polls, status, fault } = outcome;
  const clients = histories.map((history) => [
    history.name,
    ...Object.values<Column>(COLUMNS).map((column) => rounded(column(history, outcome))),
  ]);
  const findings = (status.stdout + status.stderr).split("\n").filter((line) => /\w/.test(line));
  const statusTime = `${seconds(status.fromMs - fault.fromMs)} to ${seconds(status.toMs - fault.fromMs)}`;

  return [
    `fault at ${new Date(fault.fromMs).toISOString()}: ${outcome.evidence}; leaders: ${leadersOf(polls).join(", ")}`,
    aligned([["client", ...Object.keys(COLUMNS)], ...clients]),
    ...readinessOf(outcome),
    `status from ${statusTime}, exit code ${status.code}:`,
    ...findings.map((line) => `  ${line}`),
  ].join("\n");
}

/** Returns a line for each second, and then each client's errors. Requests and polls count when they were sent. */
export function timelineOf({ histories, polls, fault, healed }: Outcome): string {
  const watching = histories.filter(({ name }) => !name.includes("@"));
  const byMember = Map.groupBy(polls, ({ member }) => member);
  const lines = [
    ["s", ...histories.map(({ name }) => name), ...watching.map(({ name }) => `lag ${name}`), ...byMember.keys()],
  ];

  for (let fromMs = fault.fromMs - 2000; fromMs + 1000 <= healed.toMs; fromMs += 1000) {
    const second = { fromMs, toMs: fromMs + 1000 };
    const sent = histories.map((history) => sentDuring(history, second));
    const isInSecond = ({ sentMs }: Poll): boolean => sentMs >= fromMs && sentMs < second.toMs;
    lines.push([
      rounded((fromMs - fault.fromMs) / 1000),
      ...sent.map((requests) => (requests.some(isBad) ? `${requests.filter(isBad).length}/${requests.length}` : ".")),
      ...watching.map((history) => rounded(watchLagMs(history, histories, second) / 1000)),
      ...Array.from(byMember.values(), (own) => stateOf(own.find(isInSecond))),
    ]);
  }

  const errors = histories.flatMap(({ name, requests }) => {
    const byError = Map.groupBy(requests.filter(hasFailed), ({ error }) => error);
    return [...byError].map(([error, { length }]) => `${name}: ${length} x ${error}`);
  });
  return ["bad/sent by client, watch lag in s, leader/term and /readyz by member:", aligned(lines), ...errors].join(
    "\n",
  );
}

/** Returns a table with the medians of each series. */
export function summaryOf(series: readonly Series[]): string {
  const lines = series.map(({ label, client, rounds }) => {
    const medianOf = (column: Column): number => median(rounds.map((each) => column(historyOf(client, each), each)));
    const figures = [...Object.values(COLUMNS).map(medianOf), median(rounds.map(leaderChanges))];
    const wellCount = rounds.filter(({ status }) => status.stdout.includes("Everything is well")).length;
    const idlePercent = median(rounds.map((each) => each.idlePercent));
    return [label, client, ...figures.map(rounded), `${wellCount}/${rounds.length}`, rounded(idlePercent)];
  });
  return aligned([["row", "client", ...Object.keys(COLUMNS), "new leaders", 'says "well"', "CPU idle %"], ...lines]);
}

/** The value is the good share, because the bad one is often zero, which has no ratio. So one request always counts as good. */
export function figuresOf(client: string, outcome: Outcome): Figures {
  const history = historyOf(client, outcome);
  const requests = sentDuring(history, outcome.judged);
  const hasDeadline = outcome.judged.fromMs > outcome.fault.fromMs;
  const ownBadPercent = COLUMNS["bad % from deadline"](historyOf("ours", outcome), outcome);
  return {
    value: Math.max(100 - percentOf(requests, isBad), 100 / requests.length),
    details: {
      "% failed": Math.round(percentOf(requests, hasFailed)),
      ...(hasDeadline && { "% bad from 0 s on": Math.round(COLUMNS["bad %"](history, outcome)) }),
      ...(client === "go" && { "% bad with our client": Math.round(ownBadPercent) }),
      "s watch lag": Math.round(COLUMNS["watch lag s"](history, outcome)),
    },
    worstDetails: {
      "leases lost": leasesLost(history, ({ key, isGivenUp }) => isGivenUp || !outcome.versions.has(key)),
      "x new leader": leaderChanges(outcome),
    },
  };
}

function historyOf(client: string, { histories }: Outcome): History {
  return histories.find(({ name }) => name === client)!;
}

function leaderChanges({ polls }: Outcome): number {
  return leadersOf(polls).length - 1;
}

/** Returns a line for each member whose /readyz failed during the fault. */
function readinessOf({ polls, fault }: Outcome): string[] {
  const answers = polls
    .flatMap(({ member, sentMs, readyz }) => (readyz ? [{ member, atMs: sentMs + readyz.tookMs, ...readyz }] : []))
    .filter(({ atMs }) => atMs >= fault.fromMs && atMs < fault.toMs)
    .sort((a, b) => a.atMs - b.atMs);
  const failures = answers.filter(({ text }) => text !== "ok");
  if (failures.length === 0) return [`/readyz: all ${answers.length} answers were ok`];

  return [...Map.groupBy(failures, ({ member }) => member)].map(([member, own]) => {
    const first = seconds(own[0]!.atMs - fault.fromMs);
    const { tookMs, text } = own.at(-1)!;
    return `/readyz of ${member}: ${own.length} failures from ${first} on; the last took ${seconds(tookMs)}: ${text}`;
  });
}

function stateOf(poll: Poll | undefined): string {
  const { raft, readyz } = poll ?? {};
  const leader = raft === undefined ? "?" : `${raft.leader ?? "none"}/${raft.term}`;
  if (readyz === undefined) return `${leader} ?`;

  const delay = readyz.tookMs < 1000 ? "" : ` in ${seconds(readyz.tookMs)}`;
  return `${leader} ${readyz.text === "ok" ? "ok" : "FAILS"}${delay}`;
}

function seconds(ms: number): string {
  return `${rounded(ms / 1000)} s`;
}

function rounded(value: number): string {
  return `${Math.round(value * 10) / 10}`;
}

function aligned(lines: readonly (readonly string[])[]): string {
  const widths = lines[0]!.map((_, i) => Math.max(...lines.map((cells) => cells[i]!.length)));
  const padded = lines.map((cells) => cells.map((cell, i) => cell.padEnd(widths[i]!)));
  return padded.map((cells) => cells.join("  ").trimEnd()).join("\n");
}
