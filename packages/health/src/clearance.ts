/** How much of a health report its reader may see, and which of the suggested commands that reader may run. */
import type { Finding } from "./findings/finding.ts";
import type { ClusterReport, SelfReport } from "./report.ts";

/**
 * What a reader may do beyond its keys.
 * - "root": everything. With authentication off, that is every reader.
 * - "observe": see the load, the space, the backups, and the names of users and keys, but no value; and change nothing.
 * - "none": ask how the cluster is.
 */
export type Clearance = "none" | "observe" | "root";

const RANKS: Readonly<Record<Clearance, number>> = { none: 0, observe: 1, root: 2 };

/**
 * Serializes a health report as JSON, without what the reader may not see. That is every property named `forRoot`, at any
 * depth, for a reader who may not observe. The insecure settings say how to get around authentication, so only root gets
 * them.
 */
export function reportText(report: SelfReport | ClusterReport, clearance: Clearance): string {
  if (clearance === "root") return JSON.stringify(report);

  return JSON.stringify({ ...report, clearance }, (name, value) => {
    if (name === "forRoot" && clearance === "none") return undefined;
    return name === "security" && value !== undefined ? {} : value;
  });
}

/** Returns the clearance with which a report was read. Without any member's word, nothing is known to be denied. */
export function clearanceIn(report: ClusterReport): Clearance {
  const all = [report, ...report.members.map((member) => member.report), ...(report.askedObservers ?? [])];
  return all.find((each) => each?.clearance !== undefined)?.clearance ?? "root";
}

/** The commands that need no role. Most of them need a member's machine instead, and their advice says so. */
const FOR_EVERYONE = /^(cluster (status|help|up|start|rescue|restore|client|certificates)|ctl alarm list)\b/;
const FOR_OBSERVING = /^(top|backup list|space(?! free))\b/;

/** Returns what a command needs. `words` follow "quorate". A command that is not listed above needs root. */
function clearanceFor(words: string): Clearance {
  if (FOR_EVERYONE.test(words)) return "none";
  return FOR_OBSERVING.test(words) ? "observe" : "root";
}

/** Returns the finding without the commands that the reader may not run. Its advice says instead whom to ask to run them. */
export function adviseFor(clearance: Clearance, found: Finding): Finding {
  const isDenied = (words: string): boolean => RANKS[clearanceFor(words)] > RANKS[clearance];
  const { clusterCommand, brief, ...rest } = found;
  const { advice = "", ownCommands = [], commands = [] } = found;

  // A cluster command stands for the ctl commands, which are its steps by hand.
  const fixes = clusterCommand === undefined ? commands.map((words) => `ctl ${words}`) : [`cluster ${clusterCommand}`];
  const quoted = [...`${advice} ${brief?.advice}`.matchAll(/"quorate ([^"]+)"/g)].map(([, words]) => words!);
  const denied = [...new Set([...ownCommands, ...fixes, ...quoted])].filter(isDenied);
  if (denied.length === 0) return found;

  const needsRoot = denied.some((words) => clearanceFor(words) === "root");
  const who = needsRoot ? "a user with the role root" : "a user who may observe the cluster";
  const request = `Only ${who} may run ${denied.map((words) => `"quorate ${words}"`).join(" and ")}, so ask one.`;
  const withRequest = (text: string): string => `${text.replace(/:$/, ".")} ${request}`.trim();
  return {
    ...rest,
    advice: withRequest(advice),
    brief: brief && { ...brief, advice: withRequest(brief.advice) },
    ownCommands: ownCommands.filter((words) => !isDenied(words)),
    commands: commands.filter((words) => !isDenied(`ctl ${words}`)),
    ...(clusterCommand === undefined || isDenied(`cluster ${clusterCommand}`) ? {} : { clusterCommand }),
  };
}
