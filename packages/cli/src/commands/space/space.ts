/** `quorate space`: shows what fills the database, and frees space. */
import { StoreError } from "@quorate/client";
import { CONFIRMATION_FLAGS } from "../../command/confirmation.ts";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { bytesOf } from "../../command/input-parsing.ts";
import { holdingLines, holdingsJson, NEEDS_OBSERVE } from "../../session/holdings-table.ts";
import type { Session } from "../../session/session.ts";
import type { CtlCommand } from "../../session/session-command.ts";
import { spaceHoldings, usageByPrefix, votersOf } from "../../space/member-usage.ts";
import { reportJson, reportText, voterText } from "../../space/usage-report.ts";
import { pastTimeOf } from "../../time/time-arguments.ts";
import { free } from "./free.ts";

const DESCRIPTION = `Shows what fills the quota: prefixes by their live bytes, history and growth. It drills down into the largest prefixes automatically.

  LIVE      the keys as they are now, which count against --quota-backend-bytes
  HISTORY   their earlier values and deletions, which count against --history-limit-bytes
  GROWTH    how the live bytes have changed since --since
  WRITTEN   all that was written since then

"space free PREFIX" deletes all keys that begin with PREFIX, compacts, disarms the NOSPACE alarm, and waits until writes work again.
"space free --history" does the same and deletes no key. Both show their plan and ask first, because the compaction removes ALL history
of all keys: "quorate undelete" cannot recover anything from it afterwards.

A second table shows each role's storage against its limit, and who holds the leases, which count as live bytes too.

With authentication on, "space" needs a role that may observe the cluster, and "space free" the role root.`;

const EXAMPLES = `# What fills the database?
quorate space

# What has grown under /registry/ since yesterday?
quorate space /registry/ --since yesterday

# Writes are rejected, and the keys under logs/ are not needed
quorate space free logs/

# Keep all keys, and give up their earlier values
quorate space free --history`;

const HOLDINGS_MAX = 20;

const FREE_FLAGS = [
  flag("history", "bool", "with free: delete no keys, and free the history alone", "false"),
  ...CONFIRMATION_FLAGS,
];

export const space: CtlCommand = {
  name: "space",
  operands: "[PREFIX] | free PREFIX | free --history",
  summary: "Shows which prefixes fill the quota, and frees space",
  description: DESCRIPTION,
  examples: EXAMPLES,
  choices: ["free"],
  flags: [
    flag("since", "string", "measure growth from this time, such as 02:00, yesterday or 1d", "1h"),
    ...FREE_FLAGS,
  ],
  async run(session, operands, dashAt) {
    const { values } = session;
    // `quorate space -- free` shows the prefix "free" instead of running the subcommand.
    const isFreeing = operands[0] === "free" && dashAt !== 0;
    const [prefix, ...more] = operands.slice(isFreeing ? 1 : 0);
    if (more.length > 0) throw new UsageError("space takes one prefix");
    const sinceMs = pastTimeOf("since", values.text("since"), Date.now());
    if (!isFreeing) {
      const misplaced = FREE_FLAGS.find(({ name }) => values.isSet(name));
      if (misplaced !== undefined) throw new UsageError(`--${misplaced.name} is for quorate space free`);
      return show(session, bytesOf(prefix ?? ""), sinceMs).catch((error) => showOwnIfDenied(session, error));
    }
    // Reject an empty prefix, because it might come from an unset shell variable.
    if (prefix === "") throw new UsageError("the prefix is empty, which would delete all keys");
    if ((prefix === undefined) !== values.isTrue("history")) {
      throw new UsageError("space free takes either a prefix to delete, or --history to delete no keys");
    }
    return free(session, prefix === undefined ? null : bytesOf(prefix), sinceMs).catch(explainRootOnly);
  },
};

/**
 * Rethrows `error`. A permission error is replaced with one that says that the command needs the root role, because the
 * usual hint to grant a key permission would not help.
 */
function explainRootOnly(error: unknown): never {
  if (!isDenial(error)) throw error;
  throw new CommandError("permission denied: quorate space free is for users with the role root");
}

/** Rethrows `error`. A user who may not observe is first shown what it holds itself. */
async function showOwnIfDenied(session: Session, error: unknown): Promise<never> {
  if (!isDenial(error)) throw error;

  const lines = session.printer.format === "simple" ? holdingLines(await spaceHoldings(session), HOLDINGS_MAX) : [];
  for (const line of lines) session.printLine(line);
  throw new CommandError(`permission denied: seeing the space of all users ${NEEDS_OBSERVE}`);
}

function isDenial(error: unknown): boolean {
  return error instanceof StoreError && error.code === "PERMISSION_DENIED";
}

async function show(session: Session, prefix: Uint8Array, sinceMs: number): Promise<void> {
  const report = await usageByPrefix(session, prefix, sinceMs);
  if (report === null) {
    const lines = (await votersOf(session)).map((voter) => `${voterText(voter)}\n`);
    session.io.err(lines.join(""));
    const problem = "no reachable member reports usage by prefix: they run etcd";
    throw new CommandError(`${problem}. "quorate space free" works with them all the same`, { code: EXIT.badFeature });
  }
  const holdings = prefix.length === 0 ? await spaceHoldings(session) : [];
  const lines = holdingLines(holdings, HOLDINGS_MAX);
  session.print({
    simple: () => [reportText(report, sinceMs), lines.length === 0 ? "" : `\n${lines.join("\n")}\n`],
    json: () =>
      JSON.stringify({ ...reportJson(report), ...(lines.length > 0 && { holdings: holdingsJson(holdings) }) }),
  });
  session.notice('\n"quorate space PREFIX" shows more detail, and "quorate space --help" says how to free space.');
}
