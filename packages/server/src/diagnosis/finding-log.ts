/**
 * Periodically diagnoses the cluster, as `quorate cluster status` does, and logs each finding (a diagnosed problem)
 * when it appears and when it is resolved.
 *
 *   every 30 s: check ── same findings as logged ──▶ nothing, except a daily reminder
 *                 └──── different ── 5 s ──▶ check again ── changes seen in both checks are logged
 *
 * The second check keeps brief problems, such as an election or a restart, out of the log output. A check is one
 * request to each peer. An observer checks only its own status: it cannot distinguish failed members from its own
 * network problems, and hundreds of observers would overload the members.
 */
import { type ClusterReport, diagnose, type Finding, ownObserverFindings, type SelfReport } from "@quorate/health";
import { type Clock, type Log, type LogFields, type Timer, type Timers, throwIfBroken } from "@quorate/platform";

const FIRST_MS = 15_000;
const EVERY_MS = 30_000;
const CONFIRM_MS = 5_000;
const REMINDER_MS = 86_400_000;

interface FindingLogDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
}

export class FindingLog {
  readonly #collect: () => Promise<ClusterReport | SelfReport>;
  readonly #deps: FindingLogDeps;
  /** The findings (diagnosed problems) that were logged and were still present at the last check. */
  readonly #active = new Map<string, { finding: Finding; loggedMs: number }>();
  /**
   * The keys of the findings (diagnosed problems) that appeared or disappeared in the last check, compared with
   * {@link #active}. A second check must confirm them before they are logged.
   */
  #unconfirmed: ReadonlySet<string> = new Set();
  #earlier: ClusterReport | null = null;
  /** The timer of the next check. Null before {@link start} and after {@link stop}. */
  #timer: Timer | null = null;

  constructor(collect: () => Promise<ClusterReport | SelfReport>, deps: FindingLogDeps) {
    this.#collect = collect;
    this.#deps = deps;
  }

  /** The findings (diagnosed problems) that were logged and are still present. */
  get findings(): readonly Finding[] {
    return [...this.#active.values()].map(({ finding }) => finding);
  }

  /**
   * Starts the periodic cluster diagnosis. A new member (`isNewMember`) also collects one cluster report immediately,
   * without logging. Collecting a report copies the other members' records of unmerged writes (writes lost in a
   * disaster recovery). The new member cannot wait for the first periodic check, because a member that it replaces
   * might be removed before then.
   */
  start(isNewMember = false): void {
    if (isNewMember) void this.#collect().catch(throwIfBroken);
    this.#diagnoseAfter(FIRST_MS);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #diagnoseAfter(delayMs: number): void {
    this.#timer = this.#deps.timers.after(delayMs, () => void this.#diagnose());
  }

  async #diagnose(): Promise<void> {
    const { log } = this.#deps;
    let findings: readonly Finding[] | null = null;
    try {
      findings = this.#findingsIn(await this.#collect());
    } catch (error) {
      // Peers' reports are not validated, and a malformed one must not crash this member.
      if (!(error instanceof TypeError)) throw error;
      log.warn("cannot diagnose the cluster", { error });
    }
    if (this.#timer === null) return;
    if (findings !== null) this.#compare(findings);
    this.#diagnoseAfter(findings !== null && this.#unconfirmed.size > 0 ? CONFIRM_MS : EVERY_MS);
  }

  #findingsIn(report: ClusterReport | SelfReport): readonly Finding[] {
    const nowMs = this.#deps.clock.wallMs();
    if (!("members" in report)) return ownObserverFindings(report, nowMs);
    const earlier = this.#earlier ?? report;
    this.#earlier = report;
    return diagnose(report, nowMs, { earlier }).findings;
  }

  #compare(findings: readonly Finding[]): void {
    const { clock, log } = this.#deps;
    const nowMs = clock.monotonicMs();
    const found = byKey(findings);
    const unconfirmed = new Set<string>();
    for (const [key, { finding }] of this.#active) {
      if (found.has(key)) continue;
      if (!this.#unconfirmed.has(key)) unconfirmed.add(key);
      else {
        this.#active.delete(key);
        log.info("a finding has ended", { kind: finding.kind, finding: finding.title });
      }
    }
    for (const [key, finding] of found) {
      const active = this.#active.get(key);
      if (active === undefined && !this.#unconfirmed.has(key)) unconfirmed.add(key);
      else if (active !== undefined && nowMs - active.loggedMs < REMINDER_MS) active.finding = finding;
      else {
        this.#active.set(key, { finding, loggedMs: nowMs });
        log[finding.severity === "note" ? "info" : "warn"]("the diagnosis has a finding", fieldsOf(finding));
      }
    }
    this.#unconfirmed = unconfirmed;
  }
}

/**
 * Indexes findings (diagnosed problems) by kind, severity and member. A finding's title is unsuitable as a key, because
 * the numbers in a title change between checks.
 */
function byKey(findings: readonly Finding[]): ReadonlyMap<string, Finding> {
  const found = new Map<string, Finding>();
  for (const finding of findings) {
    let key = `${finding.kind} ${finding.severity} ${finding.memberId ?? finding.alarm?.memberId ?? ""}`;
    while (found.has(key)) key += "+";
    found.set(key, finding);
  }
  return found;
}

function fieldsOf(finding: Finding): LogFields {
  const { kind, severity, title, advice = "", ownCommands = [], clusterCommand, commands = [] } = finding;
  const fixes = clusterCommand === undefined ? commands.map((words) => `ctl ${words}`) : [`cluster ${clusterCommand}`];
  return {
    kind,
    severity,
    finding: title,
    advice,
    commands: [...ownCommands, ...fixes].map((words) => `quorate ${words}`),
  };
}
