/** `quorate cluster start` and `quorate cluster stop`: have the running `quorate cluster up` start and stop its members. */

import { type ControlClient, controlOf, type Outcome } from "./control.ts";
import { DIRECTORY_DEFAULT, directoryFlag, directoryOf, ownCommand, shownDirectory } from "./own-command.ts";
import { PlanRefused, readPlan } from "./plan.ts";
import { type OptionTable, optionsText, readOptionsAndNames, UsageError } from "./usage.ts";

/** The flags that both commands have. */
export const MEMBER_OPTIONS: OptionTable = {
  "data-dir": {
    type: "string",
    value: `./${DIRECTORY_DEFAULT}`,
    help: "Where the cluster lives; the same as for quorate cluster up.",
  },
  help: { type: "boolean", short: "h" },
};

interface MemberCommand {
  readonly name: "start" | "stop";
  readonly does: string;
  readonly exitCodes: string;
  /** `names`: empty if none were given. */
  carryOut(control: ControlClient, names: readonly string[]): Promise<readonly Outcome[]>;
}

/** Both resolve with the exit code, and throw {@link UsageError}. */
export function startCommand(args: readonly string[]): Promise<number> {
  return run(args, {
    name: "start",
    does: "Bring members back that have ended in a cluster of quorate cluster up, which is still running. Without names: all.",
    exitCodes: "0 these members are ready; 1 one is not",
    carryOut: async (control, names) => {
      const asked = names.length > 0 ? names : await control.endedMembers();
      return asked.length === 0 ? [] : control.startAgain(asked);
    },
  });
}

export function stopCommand(args: readonly string[]): Promise<number> {
  return run(args, {
    name: "stop",
    does: "Stop members of a cluster of quorate cluster up, until quorate cluster start brings them back. Without names: the whole cluster.",
    exitCodes: "0 these members have stopped; 1 one has not",
    carryOut: (control, names) => control.stop(names),
  });
}

async function run(args: readonly string[], command: MemberCommand): Promise<number> {
  const { values, names } = readOptionsAndNames(args, MEMBER_OPTIONS);
  if (values.help === true) {
    process.stdout.write(helpOf(command));
    return 0;
  }
  const refuse = (reason: string): number => {
    process.stderr.write(`quorate cluster ${command.name}: ${reason}\n`);
    return 1;
  };
  const directory = directoryOf(values);
  let plan: ReturnType<typeof readPlan>;
  try {
    plan = readPlan(directory);
  } catch (error) {
    if (!(error instanceof PlanRefused)) throw error;
    return refuse(error.message);
  }
  if (plan === null) return refuse(`there is no cluster in ${directory}; --data-dir says where it lives`);
  const known = plan.members.map(({ name }) => name);
  const stranger = names.find((name) => !known.includes(name));
  if (stranger !== undefined) {
    throw new UsageError(`the cluster has no member ${JSON.stringify(stranger)}; its members are ${known.join(", ")}`);
  }
  const control = await controlOf(directory);
  if (control === null) {
    const up = `${ownCommand()} cluster up${directoryFlag(directory)}`;
    return refuse(`the cluster in ${shownDirectory(directory)} is not running; start it with ${up}`);
  }
  try {
    const outcomes = await command.carryOut(control, names);
    // Stopping always concerns some member.
    if (outcomes.length === 0) process.stdout.write("all members run already\n");
    for (const { name, text } of outcomes) process.stdout.write(`${name} ${text}\n`);
    return outcomes.every(({ isDone }) => isDone) ? 0 : 1;
  } catch (error) {
    return refuse(`quorate cluster up has not said what became of its members: ${(error as Error).message}`);
  }
}

function helpOf({ name, does, exitCodes }: MemberCommand): string {
  return `Usage:

  quorate cluster ${name} [NAME...] [flags]
    ${does}

Flags:
${optionsText(MEMBER_OPTIONS)}
Exit codes: ${exitCodes}; 2 arguments that make no sense.
`;
}
