/**
 * Measures what clients and operators notice while one member is sick but not dead. Needs root, Go and Linux 5.19.
 * gray-failures/scenarios.ts has the rows. Besides the settings of run.ts:
 *
 *   BENCH_ROWS='disk-*,healthy'   rows by their IDs, or the groups `survived` and `unharmed`; default: survived
 *   BENCH_SYSTEMS=quorate,etcd    of `quorate`, `etcd` and `before`; default: all that are there
 *   BENCH_FAULT_SECONDS=60        how long a fault lasts; default: 20
 *   BENCH_HEALED_SECONDS=20       how long the load goes on afterwards; default: 6
 *   BENCH_CLUSTERS=1              how many clusters run at once; default: 2
 *   BENCH_FLAGS='--a --b'         further flags for the members of this checkout
 *   BENCH_LOGS=/path              keeps the members' logs there, and prints a timeline of each measurement
 */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join, matchesGlob } from "node:path";
import { compileInjector, withoutTestbed } from "../tests/harness/gray/testbed.ts";
import { compileGoClients } from "./gray-failures/clients.ts";
import { writesDuplicated, writesLost } from "./gray-failures/history.ts";
import { measure, type Outcome } from "./gray-failures/measurement.ts";
import { detailsOf, figuresOf, type Series, summaryOf, timelineOf } from "./gray-failures/report.ts";
import { type Scenario, SURVIVED, UNHARMED } from "./gray-failures/scenarios.ts";
import { sleep } from "./load/closed-loop.ts";
import { MEASURED, orderOf, rowsOf } from "./load/compare.ts";
import { unfrozen } from "./load/freezes.ts";
import { KINDS, type ServerKind } from "./load/servers.ts";
import { ROUNDS, setting } from "./load/settings.ts";

const SYSTEMS = (process.env.BENCH_SYSTEMS?.split(",") ?? KINDS) as readonly ServerKind[];
const CLUSTERS_MAX = setting("BENCH_CLUSTERS", 2);
const LOGS = process.env.BENCH_LOGS;
/** Starting members takes much CPU time, so clusters start at least this far apart. */
const STAGGER_MS = 2000;
/** The share of good requests that a row with a deadline must reach. */
const GOOD_PERCENT_MIN = 99;

for (const kind of SYSTEMS) assert.ok(KINDS.includes(kind), `BENCH_SYSTEMS has "${kind}", but there are only ${KINDS}`);
const scenarios = selectedScenarios().filter(isToBeMeasured);
const obstacle = withoutTestbed();
if (obstacle !== false) throw new Error(obstacle);
compileInjector();
compileGoClients();

const running = new Set<Promise<unknown>>();
const reports: Promise<Series[]>[] = [];
for (const scenario of scenarios.toSorted((a, b) => clustersMaxOf(b) - clustersMaxOf(a))) {
  const seen: Record<ServerKind, Outcome[]> = { etcd: [], before: [], quorate: [] };
  const rounds: Promise<void>[] = [];

  for (let round = 0; round < ROUNDS; round++) {
    for (const kind of orderOf(round).filter((each) => SYSTEMS.includes(each))) {
      while (running.size >= clustersMaxOf(scenario)) await Promise.race(running);
      const measured = measureRound(scenario, kind, round).then((outcome) => {
        seen[kind][round] = outcome;
      });
      const ended: Promise<unknown> = measured.catch(() => {}).then(() => running.delete(ended));
      running.add(ended);
      rounds.push(measured);
      await sleep(STAGGER_MS);
    }
  }
  reports.push(report(scenario, rounds, seen));
}
await Promise.all(running);
console.log(`\n${summaryOf((await Promise.all(reports)).flat())}`);

function selectedScenarios(): Scenario[] {
  const all = [...SURVIVED, ...UNHARMED];
  const selected = (process.env.BENCH_ROWS ?? "survived").split(",").flatMap((pattern) => {
    if (pattern === "survived") return SURVIVED;
    if (pattern === "unharmed") return UNHARMED;

    const matches = all.filter(({ id }) => matchesGlob(id, pattern));
    assert.ok(matches.length > 0, `BENCH_ROWS has "${pattern}", but there are only ${all.map(({ id }) => id)}`);
    return matches;
  });
  return [...new Set(selected)];
}

function isToBeMeasured(scenario: Scenario): boolean {
  const { members = [], clients = ["go"] } = scenario;
  const hasPrograms = members.every((member) => member === "subject" || KINDS.includes(member));
  const isSaved = clients.every((client) => MEASURED.includes(rowNameOf(scenario, client)));
  return hasPrograms && !isSaved;
}

function clustersMaxOf({ runsAlone = false }: Scenario): number {
  return runsAlone ? 1 : CLUSTERS_MAX;
}

/** Prints the outcome. Rejects if a write was lost or duplicated. */
async function measureRound({ id, title }: Scenario, kind: ServerKind, round: number): Promise<Outcome> {
  const logDirectory = LOGS === undefined ? null : join(LOGS, `${id}.${kind}.${round + 1}`);
  const outcome = await unfrozen(() => measure({ id, kind, logDirectory }));

  let text = `\n== ${id}, ${kind}, round ${round + 1}: ${title}\n${detailsOf(outcome)}`;
  if (logDirectory !== null) {
    text += `\n${timelineOf(outcome)}`;
    writeFileSync(join(logDirectory, "report.txt"), `${text}\n`);
  }
  console.log(text);

  for (const history of outcome.histories) {
    assert.equal(writesLost(history, outcome.versions), 0, `${kind} has lost writes of ${history.name}`);
    assert.equal(writesDuplicated(history, outcome.versions), 0, `${kind} has duplicated writes of ${history.name}`);
  }
  return outcome;
}

/** Reports the scenario's rows once `rounds` have filled `seen`. A failure sets the exit code, and the others go on. */
async function report(
  scenario: Scenario,
  rounds: readonly Promise<void>[],
  seen: Record<ServerKind, Outcome[]>,
): Promise<Series[]> {
  const { id, clients = ["go"], deadlineSeconds } = scenario;
  try {
    await Promise.all(rounds);
  } catch (error) {
    console.error(`${id} failed:`, error);
    process.exitCode = 1;
    return [];
  }

  const isComparison = KINDS.every((kind) => SYSTEMS.includes(kind));
  if (isComparison) {
    const row = rowsOf(seen, "higher");
    for (const client of clients) {
      const mustBeServed = deadlineSeconds !== undefined && client === "go";
      const conditions = mustBeServed ? { bound: GOOD_PERCENT_MIN } : {};
      await row(rowNameOf(scenario, client), 0, (outcome) => figuresOf(client, outcome), " %", conditions);
    }
  }

  return [...clients, "ours"].flatMap((client) =>
    SYSTEMS.map((kind) => ({ label: `${id}, ${kind}`, client, rounds: seen[kind] })),
  );
}

function rowNameOf({ title, deadlineSeconds }: Scenario, client: string): string {
  const parts = [`${title}: served`];
  if (deadlineSeconds !== undefined) parts.push(`from ${deadlineSeconds} s on`);
  if (client.includes("@")) parts.push("with one endpoint");
  if (client.startsWith("no-retry")) parts.push("and no retries");
  return parts.join(" ");
}
