/**
 * `npm run soak`: looks for what goes wrong only in a member that runs for long. Exits with 1 if it finds something.
 *
 *   node tests/soak/run.ts                       repeats each activity (activities.ts), then lets a year pass (year.ts)
 *   node tests/soak/run.ts --only TEXT           only the activities with this in their name, or "year"; repeatable
 *   node tests/soak/run.ts --idle 75             an idle cluster's growth over the last four fifths of these minutes
 *   node tests/soak/run.ts --connections 100000  what this many short mTLS connections leave behind
 *
 *   --scale N     a batch has N times the `count` of its activity, and the year has smaller steps; default: 1
 *   --leaf-alone  the clients of --connections send no chain
 *   --node NODE   runs the members on this Node, by name or path; 26 or newer
 *   --main FILE   runs this dist/quorate.js, such as that of another release
 */
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { programPath } from "../runner/environment.ts";
import { ACTIVITIES } from "./activities.ts";
import { type Build, SoakCluster, withoutMallinfo } from "./cluster.ts";
import { soak } from "./growth.ts";
import { measureConnections, measureIdle } from "./measurements.ts";
import { passYear } from "./year.ts";

const YEAR = "a year";
/** The year passes in steps of this many days, divided by the scale. A step waits about three seconds for its backup. */
const [STEP_DAYS_MAX, STEP_DAYS_MIN] = [20, 5];

const TEXT = { type: "string" } as const;
const { values: flags } = parseArgs({
  options: {
    ...{ only: { ...TEXT, multiple: true }, idle: TEXT, connections: TEXT, scale: { ...TEXT, default: "1" } },
    ...{ "leaf-alone": { type: "boolean", default: false }, node: TEXT, main: TEXT },
  },
});
const build: Build = [
  flags.node === undefined ? process.execPath : (programPath(flags.node) ?? refuse(`${flags.node} is not installed`)),
  resolve(flags.main ?? join(import.meta.dirname, "../../dist/quorate.js")),
];
const [minutes, count, scale] = [numberOf("idle"), numberOf("connections"), numberOf("scale")!];
const only = flags.only ?? [""];
const isSelected = (name: string): boolean => only.some((text) => name.includes(text));
const activities = ACTIVITIES.filter(({ name }) => isSelected(name));
for (const text of only) {
  const names = [...activities.map(({ name }) => name), YEAR];
  if (!names.some((name) => name.includes(text))) refuse(`no activity has "${text}" in its name`);
}
const obstacle = withoutMallinfo();
if (obstacle !== false) refuse(obstacle);

// An exit kills the members, which a signal would leave running.
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(130));

await using cluster = new SoakCluster();
const isMeasurement = minutes !== undefined || count !== undefined;
const problems = await cluster.during(isMeasurement ? measure : repeatAll);
console.log(problems.length === 0 ? "Nothing has grown beyond its limit." : problems.join("\n"));
process.exitCode = problems.length === 0 ? 0 : 1;

async function measure(): Promise<string[]> {
  await cluster.startPlain(build);
  return [
    ...(minutes === undefined ? [] : await measureIdle(cluster, minutes)),
    ...(count === undefined ? [] : await measureConnections(cluster, count, flags["leaf-alone"])),
  ];
}

async function repeatAll(): Promise<string[]> {
  await cluster.startProbed(build);
  const found: string[] = [];
  for (const activity of activities) {
    const { summary, leaks } = await soak(cluster, activity, Math.ceil(scale * activity.count));
    console.log(`${leaks.length === 0 ? "steady" : "GROWS "} ${activity.name}: ${summary}`);
    for (const leak of leaks) console.log(`  ${leak}`);
    if (leaks.length > 0) found.push(`The members keep something of ${activity.name}.`);
  }
  if (isSelected(YEAR)) {
    const stepDays = Math.max(STEP_DAYS_MIN, Math.ceil(STEP_DAYS_MAX / Math.max(scale, 1)));
    await passYear(cluster, stepDays);
    console.log(`passed ${YEAR} in steps of ${stepDays} days`);
  }
  return found;
}

function numberOf(name: "idle" | "connections" | "scale"): number | undefined {
  const text = flags[name];
  if (text !== undefined && !(Number(text) > 0)) refuse(`--${name} ${text} is not a positive number`);
  return text === undefined ? undefined : Number(text);
}

function refuse(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(2);
}
