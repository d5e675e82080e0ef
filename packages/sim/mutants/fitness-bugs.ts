/** Bugs in the judgment of a member's fitness, in what follows from it, and in the activity of peer links. */
import type { Edit, KnownBug, Mutant } from "./mutant.ts";

const ACTIVITY = "member/src/peers/link-activity.ts";
const FITNESS = "member/src/fitness/fitness.ts";
const JUDGMENT = "member/src/fitness/judgment.ts";
const SLOW_LEADER = "member/src/fitness/slow-leader.ts";
const REDIRECTION = "member/src/interceptors/redirection.ts";

function grayMutant(name: string, fault: string, ...edits: readonly Edit[]): Mutant {
  return { id: `gray-${name}`, fault, losesData: false, needsGray: true, edits };
}

export const FITNESS_BUGS: readonly KnownBug[] = [
  {
    id: "link-never-rechecked",
    fault: "A link stays inactive after a failed snapshot, although its streams work and the peer has caught up.",
    losesData: false,
    edits: [{ file: ACTIVITY, find: "return this.activate();", put: "return false;" }],
  },
  {
    id: "link-active-without-snapshot",
    fault: "A peer whose snapshots fail counts as connected, because its streams work.",
    losesData: false,
    edits: [{ file: ACTIVITY, find: "if (member.needsSnapshot(this.#id)) return false;", put: "" }],
  },
  grayMutant("never-redirects", "An unfit member keeps its clients.", {
    file: FITNESS,
    find: 'verdict === "unfit" && this.#options.grayFailover',
    put: "false",
  }),
  grayMutant("refusal-after-proposing", "A member that becomes unfit also refuses the writes that it has proposed.", {
    file: REDIRECTION,
    find: "if (isResumed(method, call)) this.#streams.add(call);",
    put: "this.#streams.add(call);",
  }),
  grayMutant("watches-kept", "An unfit member leaves its watches open.", {
    file: REDIRECTION,
    find: "return isGoClient(call) || isOwnClient(call) || isPatroni(call);",
    put: "return false;",
  }),
  grayMutant("keep-alives-kept", "An unfit member leaves a keep-alive stream open although its renewals hang.", {
    file: REDIRECTION,
    find: 'return method === "keep-alive" && isGoClient(call);',
    put: "return false;",
  }),
  grayMutant("impaired-at-once", "One wait of an election timeout makes a member impaired.", {
    file: JUDGMENT,
    find: "IMPAIRED_TIMEOUTS * this.#timeoutMs",
    put: "0",
  }),
  grayMutant("no-probation", "An unfit member takes clients again as soon as no wait is long.", {
    file: JUDGMENT,
    find: "this.#hasPassedProbation(evidence, nowMs)",
    put: "!isWaitingLong",
  }),
  grayMutant("never-readmitted", "An impaired member never becomes fit again.", {
    file: JUDGMENT,
    find: "this.#hasPassedProbation(evidence, nowMs)",
    put: "false",
  }),
  grayMutant("silence-is-no-evidence", "A member that hears no peer never counts itself as unfit.", {
    file: FITNESS,
    find: "link.isSilent(nowMs)",
    put: "false",
  }),
  grayMutant("slow-leader-stays", "The followers never depose a slow leader.", {
    file: FITNESS,
    find: "this.#deposeIfAgreed(nowMs);",
    put: "{}",
  }),
  grayMutant("deposed-leader-preferred", "A sick member with the highest priority gets the leadership back.", {
    file: "member/src/leader/preferred-leader.ts",
    find: "if (this.#deps.fitness.distrusts(id)) return false;",
    put: "",
  }),
  grayMutant("leader-suspected-at-once", "Followers suspect their leader without any long wait for it.", {
    file: SLOW_LEADER,
    find: "SUSPECT_TIMEOUTS * this.#timeoutMs",
    put: "0",
  }),
  grayMutant("fitness-not-reported", "A member's status report lacks its fitness.", {
    file: "member/src/services/maintenance/health-report.ts",
    find: "member.fitness.report",
    put: "undefined",
  }),
];
