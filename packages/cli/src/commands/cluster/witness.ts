/** `quorate cluster witness`: asks the leader to add, move or remove the witness (lifecycle/src/witness/witness-admin.ts). */
import { WitnessRemoveRequest, WitnessResponse, WitnessSetRequest } from "@quorate/api/messages";
import { diagnose, leaderOf } from "@quorate/health";
import { readDestination } from "@quorate/host/backups";
import { exists } from "@quorate/host/system/file-lookup";
import type { Definition } from "../../command/command.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import type { FlagValues } from "../../command/flags.ts";
import { printLine } from "../../command/lines.ts";
import { CONNECTION_FLAGS, resolveConnection } from "../../connection/connection-options.ts";
import type { Endpoint } from "../../connection/endpoint-client.ts";
import { DATA_DIR_FLAG } from "../../connection/member-on-this-host.ts";
import { ownCommand } from "../../connection/suggested-commands.ts";
import { ChangeExecutor } from "../../membership/change-executor.ts";
import { ownMethod } from "../../session/own-methods.ts";
import type { StatusReport } from "../../status/status-report.ts";
import { requireIntendedCluster } from "./membership.ts";

export const WITNESS_COMMAND: Definition = {
  description: `quorate cluster witness DIRECTORY|s3://BUCKET/PREFIX [flags]
    Give a cluster of 2 or 4 voting members a witness: one small record on shared storage, which votes as a tiebreaker.
    The storage must not depend on a member's machine. Every voter must be up, and must have the directory mounted at this
    path, or have the AWS_* variables for the bucket in its own environment. The voters test the storage first.
    The command also moves an existing witness, and replaces a record that was deleted or rolled back.

  quorate cluster witness --remove [flags]
    Remove the witness, unless that would cost the quorum.`,
  flags: [
    { name: "remove", type: "bool", help: "Remove the witness, and delete its record." },
    DATA_DIR_FLAG,
    ...CONNECTION_FLAGS,
  ],
  epilog:
    "Exit codes: 0 the cluster is as requested; 1 the change was rejected or not confirmed, and can be repeated; 2 invalid arguments.",
  run,
};

const SET = ownMethod("Witness/WitnessSet", WitnessSetRequest, WitnessResponse, { isWrite: true });
const REMOVE = ownMethod("Witness/WitnessRemove", WitnessRemoveRequest, WitnessResponse, { isWrite: true });

/** The storage test makes about 100 consecutive operations. */
const CHANGE_TIMEOUT_MS = 300_000;
/** Above this share of the election timeout for a write, a failover may take more than three election timeouts. */
const SLOW_WRITE = 0.25;

const ADVICE: readonly (readonly [RegExp, string])[] = [
  [/^etcdserver: (permission denied|user name (is empty|not found))/, "this requires --user with the role root"],
  [/cannot use the storage: .*AWS_/, "a member reads the AWS_* variables from its own environment, at its start"],
];

async function run(values: FlagValues, names: readonly string[]): Promise<number> {
  if (names.length !== (values.isTrue("remove") ? 0 : 1)) {
    throw new UsageError(
      `name one shared directory or s3://BUCKET/PREFIX, or give --remove; "${ownCommand()} cluster status" shows the witness`,
    );
  }
  const location = names[0] === undefined ? null : locationOf(names[0]);
  const connection = await resolveConnection(values);
  const executor = new ChangeExecutor(connection);
  const report = await executor.fetchStatus();
  await requireIntendedCluster(values, connection, report);

  if (location !== null) printLine(`... test ${location} from every voting member; Ctrl-C does not cancel the change`);
  const response = await change(executor.leaderEndpoint(report, CHANGE_TIMEOUT_MS), location);
  if (location !== null) printLine(storageText(response, report));
  printLine(outcomeText(response, location));
  response.warnings.forEach(printLine);
  const after = await executor.fetchStatus().catch(() => null);
  // Without a member's report, for example for lack of a certificate, the summary would understate the protection.
  const isComplete = after?.members.every(({ kind }) => kind === "reported") === true;
  const leadership = isComplete ? diagnose(after, Date.now()).leadership : "";
  if (leadership !== "") printLine(leadership);
  return 0;
}

function locationOf(typed: string): string {
  if (/^\w+$/.test(typed) && !exists(typed)) {
    throw new UsageError(`there is no directory ${typed}: give an absolute path, s3://BUCKET/PREFIX or --remove`);
  }
  try {
    return readDestination(typed, process.env);
  } catch (error) {
    const reason = (error as Error).message.replace("a backup destination", "it").replace(/; without backups[^;]*/, "");
    throw new UsageError(`invalid location: ${reason}`);
  }
}

/** Sets the witness, or removes it if `location` is null. Closes the endpoint. */
async function change(endpoint: Endpoint, location: string | null): Promise<WitnessResponse> {
  try {
    return await (location === null ? endpoint.call(REMOVE, {}) : endpoint.call(SET, { location }));
  } catch (cause) {
    const { message } = cause as Error;
    if (/^unknown (service|method)/.test(message)) {
      throw new CommandError(`${endpoint.text} runs etcd, which supports no witness; replace it with Quorate first`, {
        cause,
      });
    }
    const advice = ADVICE.find(([pattern]) => pattern.test(message))?.[1];
    throw new CommandError(advice === undefined ? message : `${message}; ${advice}`, { cause });
  } finally {
    endpoint.close();
  }
}

function storageText({ writeMs }: WitnessResponse, report: StatusReport): string {
  const electionMs = leaderOf(report)?.report?.electionTimeoutMs ?? Number.POSITIVE_INFINITY;
  const slow = writeMs > SLOW_WRITE * electionMs ? " That is slow: a failover needs three such operations." : "";
  return `The members share the storage, and its compare-and-swap excludes. A write takes ${writeMs} ms.${slow}`;
}

function outcomeText({ isChanged, previousLocation }: WitnessResponse, location: string | null): string {
  if (location === null)
    return isChanged ? `Removed the witness at ${previousLocation}.` : "The cluster has no witness.";
  if (!isChanged) return `The witness is already at ${location}.`;
  if (previousLocation === "") return `Added a witness at ${location}.`;
  if (previousLocation === location) return `Replaced the witness at ${location} with a new one.`;
  return `Moved the witness from ${previousLocation} to ${location}.`;
}
