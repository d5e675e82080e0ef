/** `quorate cluster revoke`: parses the flags. revocation.ts does the work. */

import type { Definition } from "../../command/command.ts";
import { DRY_RUN_FLAG } from "../../command/confirmation.ts";
import { UsageError } from "../../command/errors.ts";
import type { Flag, FlagValues } from "../../command/flags.ts";
import { connectionFlagsWith } from "../../connection/connection-options.ts";
import { DATA_DIR_FLAG } from "../../connection/member-on-this-host.ts";

const KINDS: readonly string[] = ["client", "observer", "member", "token"];

const REVOKE_FLAGS: readonly Flag[] = [
  {
    name: "kind",
    type: "string",
    placeholder: "KIND",
    help: "What NAME is: client, observer, member or token. A client's name or an observer's address then need not be on record.",
    choices: KINDS,
  },
  DRY_RUN_FLAG,
  { name: "yes", type: "bool", short: "y", help: "Do not ask before revoking the certificate that this command uses." },
  DATA_DIR_FLAG,
  ...connectionFlagsWith({
    placeholder: "URLS",
    help: "Voters to connect to, separated by commas. Default: $ETCDCTL_ENDPOINTS, or the member on this machine.",
  }),
];

export const REVOKE_COMMAND: Definition = {
  description: `quorate cluster revoke NAME [flags]
    Revoke a credential of the built-in CA on all members and observers, and close its connections. This cannot be undone. NAME is:

      a client's name             all certificates issued for that name so far; "cluster client NAME" issues a valid one again
      a client file               that one certificate
      an observer                 its name or address
      a join token                its text, or a file that holds it; - reads standard input
      a removed member            its address
      an ID or a serial number    as "cluster certificates" lists it

    Run it on the machine of a voter, or anywhere with a --client-file, which must be root's if authentication is enabled.`,
  flags: REVOKE_FLAGS,
  epilog:
    "Exit codes: 0 it is revoked; 1 it is not, or some member or observer cannot enforce it; 2 invalid arguments, or an unreadable file.",
  run,
};

async function run(values: FlagValues, names: readonly string[]): Promise<number> {
  if (names.length !== 1) throw new UsageError("give one name, file, address, ID or join token");
  // An empty value probably comes from an unset shell variable, and the default might be another cluster.
  const empty = ["data-dir", "client-file", "endpoints"].find((each) => values.given(each) === "");
  if (empty !== undefined) throw new UsageError(`--${empty} has no value`);
  const kind = values.given("kind");
  if (kind !== undefined && !KINDS.includes(kind))
    throw new UsageError(`--kind must be client, observer, member or token, not ${JSON.stringify(kind)}`);
  // Imported lazily: these modules load much of the server, and shell completion imports this file.
  const { subjectOf } = await import("../../certificates/revocation-subject.ts");
  const { revoke } = await import("../../certificates/revocation.ts");
  return revoke(subjectOf(names[0]!, kind ?? ""), values);
}
