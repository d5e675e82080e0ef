/**
 * `npm run sim:mutants`: injects known bugs into a copy of the code, one at a time, and reports which of them the
 * simulator finds.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { constants, cpus } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { KNOWN_BUGS } from "./known-bugs.ts";
import { allowedSecondsOf, isMutant, type KnownBug, StaleEditError } from "./mutant.ts";
import { replayMutant, type SearchResult, searchForMutant } from "./mutant-search.ts";
import { lineOf, pageWith, resultsOn, totalsOf } from "./results-table.ts";
import { WorkspaceCopy } from "./workspace-copy.ts";

const HELP = `usage: npm run sim:mutants -- [ID...] [--recorded] [--seconds N] [--from N] [--theme PROFILE] [--jobs N] [--write]
       npm run sim:mutants -- ID --replay SPEC [--shrink] [-- ARGUMENTS]
       npm run sim:mutants -- --sample SEED [PATH...] [--count N] [--write]

Injects each known bug into a temporary copy of the code, and runs the simulator's search for a violation.

  ID              tests only the mutants with this ID prefix, such as RA- or LE-01
  --recorded      first replays the run that RESULTS.md lists, and searches only if that run misses the mutant
  --seconds N     limits each search to N seconds of CPU time, if the mutant's own limit is higher
  --from N        sets the search's seed (default 1)
  --theme PROFILE searches only runs with this fault profile, which is up to ten times as fast
  --jobs N        tests N mutants in parallel, each in its own copy (default 1)
  --write         writes the results of the searches to packages/sim/mutants/RESULTS.md
  --replay SPEC   replays that run with the mutant ID and prints its trace; ARGUMENTS are those of npm run sim
  --shrink        shrinks the run first

With --sample, tests mechanical mutations instead, separately against the simulator and the unit tests. An
interrupted sample resumes if the code has not changed.

  --sample SEED   selects the mutations with this seed
  PATH            samples only files with this path prefix below packages/, such as auth/
  --count N       samples N mutations (default 100)
  --write         writes the scores to packages/sim/mutants/SAMPLES.md

The exit code is 1 if a known bug was not found or the unmutated code fails, and 2 if the arguments are invalid.`;

const RESULTS = join(import.meta.dirname, "RESULTS.md");

// An explicit exit deletes the temporary copies, which a signal's default action would leave behind.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  process.on(signal, () => process.exit(128 + constants.signals[signal]));
}

const args = process.argv.slice(2);
const forwardedArgs = args.includes("--") ? args.splice(args.indexOf("--")).slice(1) : [];
const { values, positionals } = parsed(args);
if (values.help) {
  console.log(HELP);
} else if (values.sample !== undefined) {
  const { runSample } = await import("./sample/sample.ts");
  const draw = {
    seed: numberOf("--sample", values.sample),
    count: numberOf("--count", values.count),
    paths: positionals,
  };
  process.exitCode = await runSample(draw, values.write === true);
} else if (values.replay !== undefined) {
  await replay(positionals, [values.replay, ...(values.shrink ? ["--shrink"] : []), ...forwardedArgs]);
} else if (values.shrink || forwardedArgs.length > 0) {
  usage("--shrink and arguments after -- need --replay");
} else {
  await searchAll(chosen(positionals));
}

async function searchAll(bugs: readonly KnownBug[]): Promise<void> {
  const secondsMax = values.seconds === undefined ? Number.POSITIVE_INFINITY : numberOf("--seconds", values.seconds);
  const from = numberOf("--from", values.from);
  const jobCount = Math.min(numberOf("--jobs", values.jobs), bugs.length);
  const results = new Map<string, SearchResult>();
  // A row records how long the search took, so a successful replay leaves it as it is.
  const searched = new Map<string, SearchResult>();
  const recorded = resultsOn(readFileSync(RESULTS, "utf8"));
  // All jobs share one iterator, so each bug is tested by exactly one job.
  const waiting = bugs.values();
  const work = async (copy: WorkspaceCopy): Promise<void> => {
    for (const bug of waiting) {
      if (!isMutant(bug)) {
        console.log(`${bug.id.padEnd(28)} ${"outside".padEnd(13)} ${bug.outside}`);
        continue;
      }
      const spec = values.recorded ? recorded.get(bug.id)?.spec : null;
      let result = spec ? await replayMutant(copy, bug, spec) : null;
      if (result === null || (result.verdict !== "found" && result.verdict !== "CONTROL FAILS")) {
        if (result !== null) console.log(`${bug.id.padEnd(28)} is missed by ${spec}; searching`);
        result = await searchForMutant(copy, bug, {
          seconds: Math.min(secondsMax, allowedSecondsOf(bug)),
          from,
          theme: values.theme,
        });
        searched.set(bug.id, result);
      }
      results.set(bug.id, result);
      console.log(lineOf(bug.id, result));
    }
  };
  await Promise.all(Array.from({ length: jobCount }, () => work(new WorkspaceCopy())));

  console.log(`\n${totalsOf(bugs, results).join("\n")}`);
  if (values.seconds !== undefined) console.log(`Each search was limited to ${secondsMax} s.`);
  for (const { verdict, detail } of results.values()) {
    if (verdict === "CONTROL FAILS") console.log(detail);
    if (verdict !== "found") process.exitCode = 1;
  }
  if (!values.write) return;
  const machine = `${cpus()[0]?.model.trim() ?? "an unknown CPU"}, Node ${process.versions.node}`;
  writeFileSync(RESULTS, pageWith(readFileSync(RESULTS, "utf8"), KNOWN_BUGS, searched, machine));
}

async function replay(ids: readonly string[], simulatorArgs: readonly string[]): Promise<void> {
  if (ids.length !== 1) usage("--replay takes the ID of one mutant");
  const mutant = KNOWN_BUGS.filter(isMutant).find(({ id }) => id === ids[0]) ?? usage(`there is no mutant ${ids[0]}`);
  const repeat = ["--repeat-with", `npm run sim:mutants -- ${mutant.id} --replay`];
  const copy = new WorkspaceCopy();
  try {
    const { code } = await copy.patched(mutant, () => copy.simulate([...simulatorArgs, ...repeat], { isShown: true }));
    process.exitCode = code ?? 1;
  } catch (error) {
    if (!(error instanceof StaleEditError)) throw error;
    console.error(error.message);
    process.exitCode = 1;
  }
}

function chosen(prefixes: readonly string[]): readonly KnownBug[] {
  for (const prefix of prefixes) {
    if (!KNOWN_BUGS.some(({ id }) => id.startsWith(prefix))) usage(`no ID starts with ${prefix}`);
  }
  return KNOWN_BUGS.filter(({ id }) => prefixes.length === 0 || prefixes.some((prefix) => id.startsWith(prefix)));
}

function parsed(args: string[]) {
  try {
    return parseArgs({
      args,
      allowPositionals: true,
      options: {
        seconds: { type: "string" },
        from: { type: "string", default: "1" },
        theme: { type: "string" },
        jobs: { type: "string", default: "1" },
        sample: { type: "string" },
        count: { type: "string", default: "100" },
        replay: { type: "string" },
        recorded: { type: "boolean" },
        shrink: { type: "boolean" },
        write: { type: "boolean" },
        help: { type: "boolean", short: "h" },
      },
    });
  } catch (error) {
    return usage((error as Error).message);
  }
}

function numberOf(name: string, text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text)) usage(`${name} takes a whole number from 1 to 999999999, not ${text}`);
  return Number(text);
}

function usage(problem: string): never {
  console.error(`${problem}\n\n${HELP}`);
  process.exit(2);
}
