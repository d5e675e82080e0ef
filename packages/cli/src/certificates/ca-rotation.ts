/**
 * Implements `quorate cluster certificates --rotate-ca` and `--drop-old-clients`, on the machine of a voter. The members
 * carry out a rotation themselves (lifecycle/src/pki/rotation-controller.ts). This command only begins one and follows
 * it, so it can be interrupted and run again at any point.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { askOwnMember, OwnMemberError, OwnMemberUnreachable, ROUTES } from "@quorate/host/pki/own-key-requests";
import {
  type DropOutcome,
  type OldClientList,
  Phase,
  type Pins,
  type RotationRequest,
  type RotationStatus,
} from "@quorate/host/pki/rotation-requests";
import { confirmPlan } from "../command/confirmation.ts";
import { CommandError, throwAsFailure } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import { printLine, stepLines } from "../command/lines.ts";
import { onVoter } from "../connection/member-on-this-host.ts";
import { ownCommand } from "../connection/suggested-commands.ts";
import { oldClientsLines, pinsLines, waitingText } from "./ca-rotation-text.ts";
import { operatorName } from "./registry-client.ts";

const REQUEST_TIMEOUT_MS = 30_000;
const REPORT_TIMEOUT_MS = 8000;
const POLL_INTERVAL_MS = 250;
/** How long the command waits for a phase to end. The members wait up to ten seconds for a slow member. */
const PHASE_TIMEOUT_MS = 60_000;
/** How long the command waits for the observers, which request their certificates once a voter issues them. */
const OBSERVER_WAIT_MS = 3000;

const STEPS = [
  "all members and observers trust a new CA besides the old one, and the voters receive its key",
  "the members and observers get certificates of the new CA, which then issues all certificates",
  "the voters delete the old CA key",
];

type Ask = <Response>(request: RotationRequest) => Promise<Response>;

/** Resolves with the exit code. Rejects with {@link CommandError} or UsageError. */
export async function rotationCommand(values: FlagValues): Promise<number> {
  const directory = onVoter("the built-in CA is rotated", values, (found) => found);
  const ask: Ask = (request) =>
    askOwnMember(directory, ROUTES.rotateCa.path, { ...request, user: operatorName() }, REQUEST_TIMEOUT_MS);
  const drops = values.isTrue("drop-old-clients");
  try {
    if (values.isTrue("rotate-ca") && !(await rotate(ask, values, drops))) return 0;
    return drops ? await dropOldClients(ask, values) : 0;
  } catch (error) {
    return throwAsFailure(error as Error);
  }
}

/** Resolves with false for --dry-run. */
async function rotate(ask: Ask, values: FlagValues, drops: boolean): Promise<boolean> {
  const { pins } = await ask<{ pins: Pins | null }>({ action: "plan" });
  if (pins === null) {
    printLine("A rotation of the CA has begun earlier, and is resumed.");
    if (values.isTrue("dry-run")) return false;
  } else {
    printLine([
      ...stepLines(STEPS),
      ...pinsLines(pins, ownCommand()),
      "No member restarts. Unused join tokens become invalid. Client files keep working until they are dropped.",
    ]);
    if (!(await confirmPlan(values))) return false;
    await ask({ action: "begin", pins });
  }
  const status = await untilRetired(ask);
  await ask({ action: "finish", ca: status.ca });
  printLine(`The CA is rotated: "quorate ${status.ca.slice(0, 8)}" issues all certificates.`);
  for (const line of waitingText(status)) printLine(line);
  if (!drops) await printOldClients(ask);
  return true;
}

async function statusBy(ask: Ask): Promise<RotationStatus | null> {
  return (await ask<{ status: RotationStatus | null }>({ action: "status" })).status;
}

async function untilRetired(ask: Ask): Promise<RotationStatus> {
  let seen = { phase: 0, sinceMs: performance.now() };
  for (let phase: number = Phase.Trust, problem = ""; ; await sleep(POLL_INTERVAL_MS)) {
    const status = await statusBy(ask).catch((error: Error) => {
      // The member may be restarting.
      if (!(error instanceof OwnMemberUnreachable)) throw error;
      problem = error.message;
      return null;
    });
    if (status !== null) {
      problem = `it waits for ${status.waitingMembers.join(", ") || "most voters"}`;
      if (status.phase !== seen.phase) seen = { phase: status.phase, sinceMs: performance.now() };
      if (phase === Phase.Trust && status.phase > Phase.Trust)
        printLine("... the new CA is trusted, and most voters have its key");
      if (phase < Phase.Retired && status.phase >= Phase.Retired)
        printLine("... the certificates are reissued, and the old CA is retired");
      phase = Math.max(phase, status.phase);
    }
    const waitedMs = performance.now() - seen.sinceMs;
    if (status !== null && status.phase >= Phase.Retired) {
      if (status.waitingObservers.length === 0 || waitedMs > OBSERVER_WAIT_MS) return status;
    } else if (waitedMs > PHASE_TIMEOUT_MS) {
      throw new CommandError(
        `the rotation is unfinished (${problem}); the members continue it by themselves, and this command resumes it. If a member is down, "${ownCommand()} cluster status" says how to go on`,
      );
    }
  }
}

async function printOldClients(ask: Ask): Promise<void> {
  const certificates = `${ownCommand()} cluster certificates`;
  printLine([
    ...oldClientsLines(await ask<OldClientList>({ action: "oldClients" })),
    "Until the old clients are dropped, a holder of the old CA key can still issue client certificates.",
    `Move a client file to the new CA:  ${certificates} --renew FILE`,
    `Then reject all old ones:          ${certificates} --drop-old-clients`,
  ]);
}

async function dropOldClients(ask: Ask, values: FlagValues): Promise<number> {
  const status = await statusBy(ask);
  if (status === null)
    throw new CommandError("the CA has never been rotated, so there are no old clients: --rotate-ca does that");
  if (status.phase < Phase.Retired)
    throw new CommandError("a rotation of the CA is under way: complete it with --rotate-ca first");
  if (status.phase < Phase.Dropped) {
    printLine(oldClientsLines(await ask<OldClientList>({ action: "oldClients" })));
    printLine(
      stepLines(["reject every client certificate of the old CA, and close its connections; this cannot be undone"]),
    );
    if (!(await confirmPlan(values))) return 0;
  }
  const { hasQuorum, unconfirmed } = await ask<DropOutcome>({ action: "drop", ca: status.ca });
  if (!hasQuorum)
    throw new CommandError(
      "most voters have not stored that the old clients are dropped: start them, and run this again",
    );
  printLine("The old clients are dropped: client certificates of the old CA are rejected.");
  if (unconfirmed.length > 0) {
    const names = unconfirmed.map(({ name }) => name).join(", ");
    printLine(
      `Not confirmed by ${names}. One that is down learns of it before it serves clients; one that runs, when it reconnects.`,
    );
  }
  return 0;
}

/**
 * Prints the old clients below the report of `quorate cluster certificates`, if the member in `directory` runs and
 * accepts any. Prints nothing otherwise.
 */
export async function printOpenRotation(directory: string): Promise<void> {
  const ask: Ask = (request) => askOwnMember(directory, ROUTES.rotateCa.path, request, REPORT_TIMEOUT_MS);
  try {
    const status = await statusBy(ask);
    if (status === null || status.phase >= Phase.Dropped) return;
    printLine("");
    if (status.phase === Phase.Retired) return await printOldClients(ask);
    printLine(`A rotation of the CA is unfinished. To resume it:  ${ownCommand()} cluster certificates --rotate-ca`);
  } catch (error) {
    // The report above has a caveat if this member cannot be asked.
    if (!(error instanceof OwnMemberError)) throw error;
  }
}
