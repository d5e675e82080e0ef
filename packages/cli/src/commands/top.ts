/** `quorate top`: which clients, methods and prefixes keep the members busy. */

import { CommandError, UsageError } from "../command/errors.ts";
import { flag } from "../command/flags.ts";
import { NEEDS_OBSERVE } from "../session/holdings-table.ts";
import type { Session } from "../session/session.ts";
import type { CtlCommand } from "../session/session-command.ts";
import { pastTimeOf } from "../time/time-arguments.ts";
import { TrafficCollector, type TrafficReports } from "../top/traffic-collector.ts";
import { FIGURES, jsonOf, rowsThatFit, textOf, type View } from "../top/traffic-tables.ts";

const DESCRIPTION = `Shows which clients, methods and prefixes keep the members busy, the heaviest first.

Without --since it shows the last ten seconds, and in a terminal refreshes until Ctrl-C. The first table says who does what;
the others sum it by client, by method and by prefix.
  AT        the members or observers at which the calls came in
  TIME      how long the calls took, added up; waiting in a watch or for a lock does not count
  IN, OUT   bytes of requests, and of responses and events
  SCANNED   keys that range reads scanned
  CHANGES   keys that were put or deleted

The last table says who holds what now: storage, requests a second, watches and leases. TOTAL is the sum over the members. Requests and
watches are limited at each member, so USED is that of the member AT which it is largest.

Each member and observer keeps its own statistics, for two days or since it started. With authentication on, they need a role that may
observe the cluster. Other users see only what they hold themselves.`;

const EXAMPLES = `# Who keeps the cluster busy right now?
quorate top

# Who has read the most since yesterday?
quorate top --since yesterday --sort out

# The last hour, for a script
quorate top --since 1h --limit 20 -w json`;

const NOW_MS = 10_000;
const REFRESH_MS = 2000;
const ROWS_DEFAULT = 5;

export const topCommand: CtlCommand = {
  name: "top",
  summary: "Shows which clients, methods and prefixes keep the members busy",
  description: DESCRIPTION,
  examples: EXAMPLES,
  flags: [
    flag("since", "string", "sum up from this time on, such as 5m, 02:00 or yesterday, and print once"),
    {
      ...flag("sort", "string", `order by one column: ${Object.keys(FIGURES).join(", ")} (default: by all together)`),
      choices: Object.keys(FIGURES),
    },
    flag("limit", "int", `rows in each table (default: ${ROWS_DEFAULT}, or what fits the screen)`, "0"),
    flag("once", "bool", "print once, also at a terminal", "false"),
  ],
  async run(session, operands) {
    const { values, io } = session;
    if (operands.length > 0) throw new UsageError("top takes no operands; pass a time with --since");
    const options = { sort: sortOf(values.text("sort")), limit: Number(values.integer("limit")) };
    if (options.limit < 0) throw new UsageError("--limit takes a number of rows");
    const nowMs = Date.now();
    const sinceMs = values.isSet("since") ? pastTimeOf("since", values.text("since"), nowMs) : null;
    const cluster = await session.connect();
    const { printer } = session;
    const collector = new TrafficCollector(session);
    try {
      const isLive = io.isInteractive && sinceMs === null && !values.isTrue("once");
      if (isLive && printer.format === "simple") return await follow(session, collector, options);
      const lastMs = sinceMs === null ? NOW_MS : nowMs - sinceMs;
      const requestedMs = Date.now();
      const reports = await collector.collect(lastMs, cluster.timeoutMs);
      const columns = io.isInteractive ? process.stdout.columns || Infinity : Infinity;
      const view = { ...options, limit: options.limit || ROWS_DEFAULT, nowMs: requestedMs, lastMs, columns };
      printer.print({ simple: () => [textOf(reports, view)], json: () => jsonOf(reports, view) });
      checkPermitted(reports);
      checkComplete(reports);
    } finally {
      collector.close();
    }
  },
};

function sortOf(name: string): View["sort"] {
  if (name === "") return undefined;
  if (Object.hasOwn(FIGURES, name)) return FIGURES[name as keyof typeof FIGURES];
  throw new UsageError(`--sort takes ${Object.keys(FIGURES).join(", ")}, and not ${JSON.stringify(name)}`);
}

function checkPermitted({ isDenied }: TrafficReports): void {
  if (isDenied) throw new CommandError(`permission denied: seeing what all clients do ${NEEDS_OBSERVE}`);
}

/**
 * Fails the command if a member was unreachable, so that scripts notice that the totals are incomplete. Unreachable
 * observers are tolerated, because they may run on networks that this machine cannot reach.
 */
function checkComplete({ received, missing }: TrafficReports): void {
  const unreachable = missing
    .filter(({ hasNoStatistics, isObserver }) => !hasNoStatistics && !isObserver)
    .map(({ name }) => name);
  if (unreachable.length > 0) throw new CommandError(`the calls at ${unreachable.join(", ")} are missing`);
  if (received.length === 0) throw new CommandError("no member keeps traffic statistics");
}

/**
 * Refreshes the screen periodically. It changes no terminal mode, so Ctrl-C can safely terminate the process at any
 * time.
 */
async function follow(
  session: Session,
  collector: TrafficCollector,
  options: Pick<View, "limit" | "sort">,
): Promise<never> {
  const { out, progress } = session.io;
  for (;;) {
    const nowMs = Date.now();
    const reports = await collector.collect(NOW_MS, REFRESH_MS);
    const limit = options.limit || rowsThatFit(reports, (process.stdout.rows || 24) - 1);
    const text = textOf(reports, {
      ...options,
      limit,
      nowMs,
      lastMs: NOW_MS,
      columns: process.stdout.columns || Infinity,
    });
    if (!reports.isDenied) progress.write("\x1b[H\x1b[J");
    out(Buffer.from(text));
    checkPermitted(reports);
    await new Promise((resolve) => setTimeout(resolve, Math.max(0, nowMs + REFRESH_MS - Date.now())));
  }
}
