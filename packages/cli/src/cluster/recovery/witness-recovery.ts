/** Deletes the record of the old cluster's witness in a recovery, or warns that it is kept. */
import { idText } from "@quorate/membership";
import type { NewClusterPlan, OldWitnessAccess } from "@quorate/server/recovery";
import { escapeForTerminal } from "../../ctl/terminal.ts";
import { printLine } from "../confirmation-prompt.ts";
import { ownCommand, shellQuote } from "../suggested-commands.ts";

const SPLIT_BRAIN = "An old member that returns could use it to run a second cluster (split brain).";
const UNLESS_DRILL = "If the old cluster stays in use, leave it. Otherwise delete";

/** What a recovery does about the old cluster's witness. */
export interface WitnessPlan {
  /** The step of the printed plan; null if the record is kept. */
  readonly step: string | null;
  /** The warning that follows the printed plan; null if the record is to be deleted. */
  readonly warning: string | null;
  /** Carries out `step`, then runs `install`, which makes the recovery take effect. Rejects only if `install` does. */
  fenceAndInstall<Result>(install: () => Promise<Result>): Promise<Result>;
}

/** `access` is null if the old cluster has no witness, or if that cluster is unknown. */
export async function planWitness(
  access: OldWitnessAccess | null,
  { old, own, copy }: NewClusterPlan,
): Promise<WitnessPlan> {
  if (access === null) {
    if (old !== null || copy.witness === undefined)
      return { step: null, warning: null, fenceAndInstall: (install) => install() };
    // A snapshot lacks the cluster ID, which is the other part of the record's name.
    const { id, location } = copy.witness;
    return keepingPlan(
      "this machine has no member of the old cluster",
      `the record in ${location} whose name contains ${idText(id)}`,
    );
  }
  const { recordPath, witness } = access;
  const drillSign = await access.drillSign(own.peerUrls);
  if (drillSign !== null) return keepingPlan(drillSign, recordPath);
  return {
    step: printable(`delete the witness's record ${recordPath}, so that no old member can lead with it`),
    warning: null,
    async fenceAndInstall(install) {
      const problem = await access.delete();
      const warning = `Warning: the witness's record may still exist: ${problem}. ${SPLIT_BRAIN} Before one starts, delete ${recordPath}`;
      printLine(problem === null ? "The witness's record is deleted." : printable(warning));
      const location = printable(shellQuote(witness.location));
      const result = await install().catch((error: Error) => {
        printLine(
          `If you keep the old cluster, start all its members, and replace the record:  ${ownCommand()} cluster witness ${location}`,
        );
        throw error;
      });
      printHowToAdd(location);
      return result;
    },
  };
}

function keepingPlan(drillSign: string, record: string): WitnessPlan {
  return {
    step: null,
    warning: printable(
      `Warning: the witness's record is kept, because this may be a drill: ${drillSign}. ${SPLIT_BRAIN} ${UNLESS_DRILL} ${record}`,
    ),
    async fenceAndInstall(install) {
      const result = await install();
      printHowToAdd("LOCATION");
      return result;
    },
  };
}

function printHowToAdd(location: string): void {
  printLine(
    `The new cluster has no witness. To add one when it has two or four voters:  ${ownCommand()} cluster witness ${location}`,
  );
}

export function printable(text: string): string {
  return escapeForTerminal(Buffer.from(text));
}
