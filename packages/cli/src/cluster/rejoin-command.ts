/** `quorate cluster rejoin`: ends a split on the machine that runs a cluster of its own. The member's process does the work. */
import { switchProblem, switchRequestIn } from "@quorate/lifecycle/join/cluster-switch";
import { directoryWithAuthority, directoryWithData } from "@quorate/server/authority";
import { givenDirectory } from "./access.ts";
import { asRefusal, CONSENT_OPTIONS, isToBeDone, pause, Refusal, say, stepsText } from "./consent.ts";
import { HERE_OPTIONS } from "./member-here.ts";
import { ownCommand } from "./own-command.ts";
import { type OptionTable, type OptionValues, optionsText, readOptionsAndNames, UsageError } from "./usage.ts";

export const REJOIN_OPTIONS: OptionTable = {
  ...CONSENT_OPTIONS,
  "data-dir": HERE_OPTIONS["data-dir"]!,
  help: { type: "boolean", short: "h" },
};

const HELP = `Usage:

  quorate cluster rejoin TOKEN|PEER-URLS [flags]
    End a split. The member on this machine, which has to be the only one of its cluster, quarantines its data and joins the other
    cluster. It may be running, and keeps its flags. "quorate cluster replace" on the other cluster prints this command.

Flags:
${optionsText(REJOIN_OPTIONS)}
Exit codes: 0 the member has left its cluster, or will at its next start; 1 it has not; 2 arguments that make no sense.
`;

const LOOK_EVERY_MS = 100;
/** A member looks for a request twice a second. */
const TAKEN_WITHIN_MS = 30_000;
const DONE_WITHIN_MS = 300_000;

/** Resolves with the exit code, and rejects with {@link UsageError} or {@link Refusal}. */
export async function rejoinCommand(args: readonly string[]): Promise<number> {
  const { values, names } = readOptionsAndNames(args, REJOIN_OPTIONS);
  if (values.help === true) {
    process.stdout.write(HELP);
    return 0;
  }
  if (names.length === 0)
    throw new UsageError('give the join token or the peer URLs that "cluster replace" has printed');
  await rejoin(names.join(), values).catch(asRefusal);
  return 0;
}

async function rejoin(text: string, values: OptionValues): Promise<void> {
  const request = requestIn(text);
  // Only here: it loads much of the server, and completing a command in a shell loads this file.
  const { isRunningIn, readRoster, requestSwitch, switchOutcomeIn, withdrawSwitch } = await import(
    "@quorate/server/recovery"
  );
  const directory = givenDirectory(values) ?? directoryWithData(process.cwd());
  const roster = directory === undefined ? null : readRoster(directory);
  if (directory === undefined || roster === null) {
    const place = directory === undefined ? "here" : `in ${directory}`;
    throw new Refusal(
      `no member was found ${place}: run this as the member's user, and name its directory with --data-dir`,
    );
  }
  const problem = switchProblem(roster, request, directoryWithAuthority(directory, "") !== null);
  if (problem !== null) throw new Refusal(`the member of ${directory} stays, because ${problem}`);
  const steps = [
    `End the cluster of ${directory}, and quarantine its data. Nothing is deleted.`,
    "Join the other cluster, and get its data.",
  ];
  say(stepsText(steps));
  if (!(await isToBeDone(values))) return;

  const isRunning = await isRunningIn(directory);
  requestSwitch(directory, text);
  if (!isRunning) {
    return say(
      "The member does not run. Start it as usual: it joins the other cluster then, and logs where its data is quarantined.",
    );
  }
  for (const sinceMs = performance.now(); ; await pause(LOOK_EVERY_MS)) {
    const outcome = switchOutcomeIn(directory);
    if (outcome?.isDone === false) throw new Refusal(`nothing was changed: ${outcome.text}`);
    if (outcome !== null) {
      say(outcome.text.replace(": quorate cluster ", `: ${ownCommand()} cluster `));
      return say("Done: the split has ended, and this member catches up with the other cluster.");
    }
    const waitedMs = performance.now() - sinceMs;
    if (waitedMs > TAKEN_WITHIN_MS && withdrawSwitch(directory)) {
      throw new Refusal(
        "nothing was changed: the member has not taken the request. If it runs an earlier release, upgrade it",
      );
    }
    if (waitedMs > DONE_WITHIN_MS)
      throw new Refusal("the member has taken the request and has not finished: see its log");
  }
}

function requestIn(text: string): ReturnType<typeof switchRequestIn> {
  try {
    return switchRequestIn(text);
  } catch (error) {
    throw new UsageError(`that is neither a list of peer URLs nor a join token: ${(error as Error).message}`, {
      cause: error,
    });
  }
}
