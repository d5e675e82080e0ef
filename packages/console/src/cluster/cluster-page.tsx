/** The "Cluster" page: overall health, advice for each detected health problem, and the status of each member. */
import { Button } from "../components/controls.tsx";
import "./cluster.css";
import {
  adviseFor,
  backupsText,
  type ClusterReport,
  clearanceIn,
  diagnose,
  entriesBehind,
  type Finding,
  type Health,
  holdingsIn,
  holdingsText,
  isObserverMember,
  leaderOf,
  namedReportsOf,
  nameOf,
  type ObserverState,
  observersOf,
  type ReportedMember,
  type SelfReport,
} from "@quorate/health";
import { Command, clusterCommand, ctl, ownCommand, userOfCommands } from "../components/command.tsx";
import { useConfirmation } from "../components/dialog.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { isUnanswered } from "../member/api-client.ts";
import { shownText } from "../member/bytes.ts";
import { consoleUrlOf, isBehindLocalProxy } from "../member/local-proxy.ts";
import { OVERDUE_MS, useLive, usePage, useSession } from "../page-hooks.ts";
import type { PageProps } from "../routing.ts";
import { type Action, ActionDialog } from "./action-dialog.tsx";
import { MemberCard } from "./member-card.tsx";
import { ObserverList } from "./observer-list.tsx";
import { WitnessCard } from "./witness-card.tsx";

/**
 * The interval for polling the cluster status. It is short enough that the page shows a failure within two seconds,
 * including the time that the member needs to detect the failure.
 */
const EVERY_MS = 400;
/** The number of recent cluster status reports to keep. Together, these reports cover two seconds. */
const SEEN_MAX = 5;
/**
 * The minimum age difference between the latest cluster status report and the earlier report that it is compared with.
 */
const EARLIER_MS = 400;

export function ClusterPage(_: PageProps) {
  const { reports } = usePage();
  const session = useSession();
  const { lastUser } = session;
  const seenBy = (user: string | null) => (reports.value.user === user ? reports.value.seen : []);
  const { error, refresh } = useLive(async (member, signal) => {
    const report = shown(await member.read<ClusterReport>("cluster.json", signal));
    const seen = [...seenBy(lastUser).slice(1 - SEEN_MAX), { report, atMs: performance.now() }];
    reports.set({ user: lastUser, seen });
  }, EVERY_MS);
  const action = useConfirmation<Action>(refresh);
  const seen = seenBy(lastUser);
  const latest = seen.at(-1);
  if (latest === undefined) {
    return (
      <>
        <h1>Cluster</h1>
        <ErrorNotice error={error} />
      </>
    );
  }
  const { report, atMs } = latest;
  const { report: earlier } = seen.findLast((each) => atMs - each.atMs >= EARLIER_MS) ?? seen[0]!;
  const { health, leadership, findings } = diagnose(report, Date.now(), { earlier: seen[0]!.report });
  const clearance = clearanceIn(report);
  const onAction = clearance === "root" ? action.ask : null;
  const holders = holdingsText(holdingsIn(namedReportsOf(report.members)));
  const user = userOfCommands(session);
  const leader = leaderOf(report);
  const members = report.members.toSorted(byName);
  // The reports outlive this page, so the latest may be from an earlier visit.
  const isCurrent = error === null && performance.now() - atMs < EVERY_MS + OVERDUE_MS;
  return (
    <div class="stack">
      {isCurrent ? (
        <section class={`card verdict ${health}`} aria-live="polite">
          <h1>{HEADLINES[health]}</h1>
          {health !== "down" && <p>{`${leadership} ${backupsText(report.members)}`.trim()}</p>}
          {health !== "down" && holders !== "" && <p>{holders}</p>}
        </section>
      ) : error === null ? (
        <section class="card verdict" aria-live="polite">
          <h1>Checking the cluster …</h1>
          <p>Below is the last known state.</p>
        </section>
      ) : isUnanswered(error) && !isBehindLocalProxy() ? (
        <LostMember report={report} />
      ) : (
        <ErrorNotice error={error} />
      )}
      {isCurrent && <AtLearner report={report} />}
      {action.done}
      {cardsOf(findings.map((each) => adviseFor(clearance, each))).map((those) => (
        <FindingCard key={those[0]!.title} findings={those} members={members} user={user} onAction={onAction} />
      ))}
      <div class={`grid members ${isCurrent ? "" : "stale"}`}>
        {members.map((member) => (
          <MemberCard
            key={member.id}
            member={member}
            isLeader={member === leader && member.kind !== "silent"}
            asked={members.find(({ id }) => id === report.askedId)}
            behind={entriesBehind(member, report, earlier)}
            onAction={onAction}
          />
        ))}
      </div>
      {isCurrent && <WitnessCard report={{ ...report, members }} />}
      {isCurrent && <ObserverList observers={observersOf(report)} report={report} />}
      {action.asked !== null && (
        <ActionDialog
          action={action.asked}
          report={report}
          earlier={earlier}
          onAction={action.ask}
          onClose={action.close}
        />
      )}
    </div>
  );
}

const HEADLINES: Readonly<Record<Health, string>> = {
  healthy: "The cluster is healthy",
  degraded: "The cluster works, but needs your attention",
  unknown: "The cluster's health is unknown",
  down: "Nothing can be written",
};

/** Wraps names in Unicode bidi isolates, so that a right-to-left name does not reorder the surrounding sentence. */
function shown(report: ClusterReport): ClusterReport {
  const members = report.members.map((member) => {
    const problem = member.problem?.replace(/^\S+\/members\/report: /, "") ?? null;
    return {
      ...member,
      problem,
      name: isolated(member.name),
      report: member.report && withShownObservers(member.report),
    };
  });
  return { ...report, members, askedObservers: (report.askedObservers ?? []).map(withShownObservers) };
}

function withShownObservers({ observers, upstream, ...report }: SelfReport): SelfReport {
  const shownOf = <Told extends ObserverState>(told: Told): Told => ({
    ...told,
    name: isolated(told.name),
    clientUrls: told.clientUrls.map(isolated),
  });
  return {
    ...report,
    ...(observers && { observers: { ...observers, listed: observers.listed.map(shownOf) } }),
    ...(upstream && { upstream: shownOf(upstream) }),
  };
}

function isolated(text: string): string {
  const printable = shownText(text);
  return /^[ -~]*$/.test(printable) ? printable : `\u2068${printable}\u2069`;
}

/**
 * Groups findings (detected health problems) with the same advice into one card. All members store the same data, so
 * several members often have the same problem.
 */
function cardsOf(findings: readonly Finding[]): readonly (readonly Finding[])[] {
  return [
    ...Map.groupBy(
      findings,
      (each) => `${each.kind} ${each.advice} ${each.ownCommands} ${each.commands} ${each.clusterCommand}`,
    ).values(),
  ];
}

const BADGES = {
  down: ["bad", "Act now"],
  unknown: ["bad", "Act now"],
  degraded: ["warning", "Look into it"],
  note: ["accent", "Good to know"],
} as const;

interface FindingCardProps {
  /** The health problems shown on this card; never empty. */
  readonly findings: readonly Finding[];
  readonly members: readonly ReportedMember[];
  readonly user: string | null;
  /** Null if the reader may change nothing. */
  readonly onAction: ((action: Action) => void) | null;
}

function FindingCard({ findings, members, user, onAction }: FindingCardProps) {
  const { severity, advice = "", ownCommands = [], commands = [], clusterCommand: words } = findings[0]!;
  const [color, label] = BADGES[severity];
  const alarms = findings.flatMap(({ alarm = [] }) => alarm);
  const others = members.filter(
    ({ id }) => !alarms.some(({ type, memberId }) => type === "CORRUPT" && memberId === id),
  );
  const lines = commands.map((each) => ctl(others, each, user));
  // Show `member remove` and all following commands as one block, so that the user copies them together. Removing the
  // member clears its alarm. This advice then disappears, and the user could no longer copy the remaining commands.
  const removal = commands.findIndex((each) => each.startsWith("member remove"));
  const blocks = removal < 0 ? lines : [...lines.slice(0, removal), lines.slice(removal).join(" &&\n")];
  return (
    <section class="card finding">
      <header>
        <div>
          {findings.map(({ title }) => (
            <h2 key={title}>{title}</h2>
          ))}
        </div>
        <span class={`badge push ${color}`}>{label}</span>
      </header>
      {advice !== "" && <p>{advice}</p>}
      {ownCommands.map((each) => (
        <Command key={each} text={ownCommand(others, each, user)} />
      ))}
      {words !== undefined && <Command text={clusterCommand(others, words, user)} />}
      {words !== undefined && blocks.length > 0 && <p>Or by hand:</p>}
      {blocks.map((text) => (
        <Command key={text} text={text} />
      ))}
      {alarms.length > 0 && onAction !== null && (
        <Button
          text={`Disarm the ${alarms.length === 1 ? "alarm" : "alarms"} …`}
          onClick={() => onAction({ kind: "disarm", alarms })}
        />
      )}
    </section>
  );
}

/** Sorts members by name. Members that have no name yet come last. */
function byName(a: ReportedMember, b: ReportedMember): number {
  if (a.name === "" || b.name === "") return Number(a.name === "") - Number(b.name === "");
  return a.name.localeCompare(b.name, "en", { numeric: true });
}

/** Shown when the member that serves this page is unreachable. Links to the consoles of the other members. */
function LostMember({ report }: { report: ClusterReport }) {
  const asked = report.members.find(({ id }) => id === report.askedId);
  const kind = report.isSeenByObserver === true ? "observer" : "member";
  return (
    <section class="card verdict down" aria-live="polite">
      <h1>Lost the connection to this {kind}</h1>
      <p>
        {asked === undefined ? `The ${kind}` : nameOf(asked)} does not answer. The page keeps retrying, and shows below
        the last known state.
      </p>
      <OtherConsoles members={report.members.filter(({ id }) => id !== report.askedId)} />
    </section>
  );
}

/** Shown when a learner serves this page, because a learner cannot serve the data of the other pages. */
function AtLearner({ report }: { report: ClusterReport }) {
  const asked = report.members.find(({ id }) => id === report.askedId);
  if (asked?.isLearner !== true || isObserverMember(asked)) return null;
  return (
    <Notice kind="info">
      <p>This page comes from {nameOf(asked)}, a learner, which shows no keys, leases or users.</p>
      <OtherConsoles members={report.members.filter(({ isLearner }) => !isLearner)} />
    </Notice>
  );
}

/** Links to the consoles of those members that have one. */
function OtherConsoles({ members }: { members: readonly ReportedMember[] }) {
  const reporting = members.filter(({ kind }) => kind === "reported").toSorted(byName);
  const urls = reporting.flatMap((each) => each.clientUrls.slice(0, 1).map((url) => ({ name: nameOf(each), url })));
  if (urls.length === 0) return null;
  return (
    <p class="row">
      Continue at
      {urls.map(({ name, url }) => (
        <a key={url} href={consoleUrlOf(url)}>
          {name}
        </a>
      ))}
    </p>
  );
}
