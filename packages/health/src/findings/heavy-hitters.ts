/**
 * Findings about heavy hitters: clients that overload a member. The member itself detects them
 * (member/src/traffic/heavy-hitters.ts).
 */
import type { HeavyHitter, ReportedMember } from "../report.ts";
import { type Finding, finding, namedReportsOf, RECENT_LOAD, suspendCommand } from "./finding.ts";

/**
 * Two pieces of message text for each way in which a client can overload a member. `does` describes what the client
 * does per second, such as "reads 50 MB". `remedy` says what the client should do instead.
 */
type Excess = readonly [does: (amount: number, inFlight: number) => string, remedy: string];
const EXCESSES: Readonly<Record<HeavyHitter["excess"], Excess>> = {
  queue: [
    (writes, inFlight) =>
      `keeps ${inFlight.toLocaleString("en-US")} writes in flight, and makes ${writes.toLocaleString("en-US")}`,
    "send fewer writes at once",
  ],
  reads: [(bytes) => `reads ${Math.round(bytes / 1e6)} MB`, "read once and then watch for changes"],
  writes: [(bytes) => `writes ${Math.round(bytes / 1e6)} MB`, "write less, before the database is full"],
  scans: [(keys) => `scans ${Math.round(keys / 1e6)} million keys`, "request narrower ranges, and less often"],
  calls: [
    (calls) => `makes ${calls.toLocaleString("en-US")} calls`,
    "pause between its calls, or watch instead of polling",
  ],
};

/**
 * Returns the findings about clients that overload a member. Their severity is "note", because the cluster's safety is
 * not affected and the load may be intended.
 */
export function heavyHitterFindings(members: readonly ReportedMember[]): Finding[] {
  return namedReportsOf(members).flatMap(({ id: memberId, name, greedyClients = [] }) =>
    greedyClients
      // Skip unknown kinds of overload, which a later release may report.
      .filter(({ excess }) => Object.hasOwn(EXCESSES, excess))
      .map(({ excess, perSecond, inFlight = 0, forRoot }) => {
        const [does, remedy] = EXCESSES[excess];
        const title = `${whoOf(forRoot)} is overloading ${name}: it ${does(perSecond, inFlight)} a second${whatOf(forRoot)}.`;
        const suspend = suspendCommand({ kind: "user", name: forRoot?.user ?? "" });
        const step =
          suspend === undefined
            ? `Stop that program, or make it ${remedy}`
            : `Make it ${remedy}, give its user's role a limit of requests, or run "quorate ${suspend}"`;
        const advice = `Other clients wait meanwhile. ${step}.`;
        return finding("greedy-client", title, { advice, memberId, ownCommands: [RECENT_LOAD] });
      }),
  );
}

function whoOf(client: HeavyHitter["forRoot"]): string {
  if (client === undefined) return "A client";
  const { user, address, program } = client;
  if (address === "") return `The user "${user}"`;
  return `The client${program && ` "${program}"`}${user && ` of user "${user}"`} at ${address}`;
}

function whatOf(client: HeavyHitter["forRoot"]): string {
  if (client === undefined || client.method === "") return "";
  return `, mostly by ${client.method}${client.prefix && ` of "${client.prefix}"`}`;
}
