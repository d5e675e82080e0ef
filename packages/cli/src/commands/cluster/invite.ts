/**
 * `quorate cluster invite`: creates a join token for the cluster of this machine's member, and prints the command that
 * uses the token. A token admits either one new member, or any number of observers.
 */
import { type ClusterReport, newMemberFlags, unknownSettingsWarnings } from "@quorate/health";
import { invite, inviteObservers } from "@quorate/host/pki/local-ca";
import type { Definition } from "../../command/command.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import type { FlagValues } from "../../command/flags.ts";
import { printLine, printWarning } from "../../command/lines.ts";
import {
  clientFileRoutes,
  endpointAt,
  HOST_MEMBER_FLAGS,
  listMembersViaHostMember,
  signingDirectory,
} from "../../connection/member-on-this-host.ts";
import { ownCommand } from "../../connection/suggested-commands.ts";
import { reportAt } from "../../status/status-via-observer.ts";
import { LONGEST_HOURS, lifetimeOf, lifetimeText } from "../../time/lifetime.ts";

export const INVITE_COMMAND: Definition = {
  description: `quorate cluster invite [flags]
    Create a join token, and print the command with which one new machine joins the cluster. Run it on any member that was started with
    --address or --join.

  quorate cluster invite --observer [flags]
    Create a join token for any number of observers. It admits no voting member, and may be valid for up to a year.`,
  flags: [
    { name: "for", type: "string", placeholder: "1h", help: "How long the join token is valid." },
    { name: "observer", type: "bool", help: "Create a token for observers instead of one voting member." },
    ...HOST_MEMBER_FLAGS,
  ],
  epilog: "Exit codes: 0 the command was printed; 1 this machine cannot create join tokens; 2 invalid arguments.",
  operandPlace: "nowhere",
  run,
};

/**
 * The maximum lifetime of a join token for observers. It is long because an autoscaled fleet of observers keeps the
 * token in its machine template.
 */
const OBSERVERS_LONGEST_HOURS: number = 365 * 24;

async function run(values: FlagValues): Promise<number> {
  const isForObservers = values.isTrue("observer");
  const forMs = lifetimeOf(values, "for", isForObservers ? OBSERVERS_LONGEST_HOURS : LONGEST_HOURS);
  try {
    const directory = signingDirectory(values);
    const { route, members } = await listMembersViaHostMember(directory, values, clientFileRoutes(values));
    const voters = members.filter(({ isLearner }) => !isLearner);
    const peerUrls = voters.flatMap(({ peerURLs }) => peerURLs);
    const token = (isForObservers ? inviteObservers : invite)(directory, peerUrls, Date.now() + forMs);
    const endpoint = endpointAt(route);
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
