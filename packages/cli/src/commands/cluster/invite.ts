/**
 * `quorate cluster invite`: creates a join token for the cluster of this machine's member, and prints the command that
 * uses the token. A token admits either one new member, or any number of observers.
 */
import { type ClusterReport, newMemberFlags, unknownSettingsWarnings } from "@quorate/health";
import { invite, inviteObservers } from "@quorate/host/pki/local-ca";
import { MONTHS_OR_MINUTES, mayMeanMonths, parseDurationMs } from "@quorate/platform";
import { CommandError, UsageError } from "../../command/errors.ts";
import { type OptionValues, type Subcommand, textOf } from "../../command/option-parser.ts";
import {
  HOST_MEMBER_OPTIONS,
  hostMemberEndpoint,
  listMembersViaHostMember,
  signingDirectory,
} from "../../connection/member-on-this-host.ts";
import { ownCommand } from "../../connection/suggested-commands.ts";
import { reportAt } from "../../status/status-via-observer.ts";
import { durationOf } from "../../time/time-arguments.ts";
import { printLine } from "../../command/output.ts";
import { printWarning } from "../../command/output.ts";

export const INVITE_COMMAND: Subcommand = {
  usage: `quorate cluster invite [flags]
    Create a join token, and print the command with which one new machine joins the cluster. Run it on any member that was started with
    --address or --join.

  quorate cluster invite --observer [flags]
    Create a join token for any number of observers. It admits no voting member, and may be valid for up to a year.`,
  options: {
    for: { type: "string", value: "1h", help: "How long the join token is valid." },
    observer: { type: "boolean", help: "Create a token for observers instead of one voting member." },
    ...HOST_MEMBER_OPTIONS,
  },
  epilog: "Exit codes: 0 the command was printed; 1 this machine cannot create join tokens; 2 invalid arguments.",
  operands: "nowhere",
  run,
};

const MINUTE_MS = 60_000;
const HOUR_MS: number = 60 * MINUTE_MS;
const LONGEST_HOURS: number = 7 * 24;
/**
 * The maximum lifetime of a join token for observers. It is long because an autoscaled fleet of observers keeps the
 * token in its machine template.
 */
const OBSERVERS_LONGEST_HOURS: number = 365 * 24;

async function run(values: OptionValues): Promise<number> {
  const isForObservers = values.observer === true;
  const forMs = lifetimeOf(values, "for", isForObservers ? OBSERVERS_LONGEST_HOURS : LONGEST_HOURS);
  try {
    const directory = signingDirectory(values);
    const { address, members } = await listMembersViaHostMember(directory, values);
    const voters = members.filter(({ isLearner }) => !isLearner);
    const peerUrls = voters.flatMap(({ peerURLs }) => peerURLs);
    const token = (isForObservers ? inviteObservers : invite)(directory, peerUrls, Date.now() + forMs);
    const endpoint = hostMemberEndpoint(address, values);
    // Without a report, the warning below says that settings may be missing.
    const reported = (await reportAt<ClusterReport>(endpoint, true).catch(() => null))?.members ?? [];
    endpoint.close();
    for (const warning of unknownSettingsWarnings(reported)) printWarning(warning);
    const [where, role] = isForObservers ? ["any number of machines", " --observer"] : ["the new machine", ""];
    const flags = `--join ${token}${role}${newMemberFlags(reported, isForObservers)}`;
    printLine(`On ${where}, within ${lifetimeText(forMs)}:  ${ownCommand()} serve ${flags}`);
    return 0;
  } catch (error) {
    throw error instanceof UsageError ? error : new CommandError((error as Error).message, { cause: error });
  }
}

/**
 * Parses the duration in the option `name`, such as a join token's lifetime, into milliseconds. Default: one hour.
 * Throws {@link UsageError}.
 */
export function lifetimeOf(values: OptionValues, name: string, longestHours: number = LONGEST_HOURS): number {
  const text = textOf(values, name) ?? "1h";
  if (mayMeanMonths(text)) throw new UsageError(`--${name} is ${JSON.stringify(text)}: ${MONTHS_OR_MINUTES}`);
  const ms = parseDurationMs(text) ?? durationOf(text.trim().toLowerCase());
  if (ms !== null && ms >= 1000 && ms <= longestHours * HOUR_MS) return ms;
  throw new UsageError(`--${name} must be a duration from 1s to ${longestHours}h, not ${JSON.stringify(text)}`);
}

export function lifetimeText(ms: number): string {
  if (ms < 2 * MINUTE_MS) return `${Math.round(ms / 1000)} seconds`;
  const minutes = Math.round(ms / MINUTE_MS);
  if (minutes === 60) return "an hour";
  return minutes % 60 === 0 ? `${minutes / 60} hours` : `${minutes} minutes`;
}
