/**
 * Lets a member diagnose its cluster now and then, as `quorate cluster status` does, and logs each finding when it appears and when it
 * ends.
 *
 *   every 30 s: look ── the same findings as logged ──▶ nothing, but a reminder once a day
 *                 └──── others ── 5 s ──▶ look again ── what both looks agree on is logged
 *
 * So an election or a restart leaves no line. A look is one request to each other member. An observer
 * looks only at its own report: it cannot tell members that are down from its own broken network, and hundreds would ask.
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
  /** Those that were logged and have not ended, as they were last seen. */
  readonly #active = new Map<string, { finding: Finding; loggedMs: number }>();
  /** The keys in which the last look differed from {@link #active}. */
  #unconfirmed: ReadonlySet<string> = new Set();
  #earlier: ClusterReport | null = null;
  /** Null before the start and after the end. */
  #timer: Timer | null = null;

  constructor(collect: () => Promise<ClusterReport | SelfReport>, deps: FindingLogDeps) {
    this.#collect = collect;
    this.#deps = deps;
  }

  /** The findings that were logged and have not ended. */
  get findings(): readonly Finding[] {
    return [...this.#active.values()].map(({ finding }) => finding);
  }

  /** `isNewMember`: it looks once at once, without logging, because the member that it replaces may be removed before the first look. */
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
      // Another member's report is taken as it comes. One that makes no sense must not end this member.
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

/** The figures in a title change from look to look, so a finding is known by what it is about. */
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
