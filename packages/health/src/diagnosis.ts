/**
 * Makes findings of a report: what is wrong with a cluster, or soon will be, and what to do about it. `quorate cluster status` and the
 * page at /ui/ show these same findings. Asks nobody; the result depends on the arguments alone.
 */
import {
  type Alarm,
  type ClusterReport,
  entriesBehind,
  leaderOf,
  nameOf,
  type ReportedMember,
  type SelfReport,
} from "./report.ts";

/** "unknown": so many members answer but refuse to tell anything that nobody can say whether writes work. */
export type Health = "healthy" | "degraded" | "unknown" | "down";

export type FindingKind =
  | "alarm"
  | "behind"
  | "certificate"
  | "database-damaged"
  | "database-nearly-full"
  | "different-data"
  | "disagreement"
  | "even-voters"
  | "foreign-endpoint"
  | "learner"
  | "membership-differs"
  | "no-answer"
  | "no-leader"
  | "no-quorum"
  | "not-admitted"
  | "silent-endpoint"
  | "slow"
  | "unreachable"
  | "version-skew";

export interface Finding {
  readonly kind: FindingKind;
  /** "note": nothing is wrong; worth knowing. "degraded": the cluster works, but less safely than it could. */
  readonly severity: "note" | "degraded" | "unknown" | "down";
  /** A sentence that says what is wrong. */
  readonly title: string;
  /** More sentences: what follows from it, and what to do. */
  readonly advice?: string;
  /** Commands of `quorate ctl` that help, in order, as in "defrag --cluster". Words in capitals are for the operator to fill in. */
  readonly commands?: readonly string[];
  /** A command of `quorate cluster` that helps, as in "replace m2". If there are `commands` too, they are the same by hand. */
  readonly clusterCommand?: string;
  /** The finding is about this alarm, which can be disarmed when the rest is done. */
  readonly alarm?: Alarm;
}

export interface Diagnosis {
  readonly health: Health;
  /** The most severe ones first. */
  readonly findings: readonly Finding[];
  readonly quorum: Quorum;
  /** Who leads, and how much the cluster survives, in a sentence. "" if no leader answers. */
  readonly leadership: string;
}

export interface Quorum {
  readonly voters: number;
  readonly needed: number;
  readonly reachable: number;
  /** How many more voters may fail; 0 without a quorum. */
  readonly survives: number;
}

export interface DiagnosisOptions {
  /** A report from a second or two before. Without it nobody can tell who is slow. */
  readonly earlier?: ClusterReport;
  /** What only who asks can know, such as that an address was wrong. */
  readonly others?: readonly Finding[];
}

const RANK = { down: 0, unknown: 1, degraded: 2, note: 3 } as const;
/** The share of the quota from which on etcd's documentation advises to act. */
const NEARLY_FULL = 0.8;
/** A smaller difference can come from writes of a busy cluster between two answers. */
export const FAR_BEHIND_ENTRIES = 1000;
/** Farther than the other side of the earth. */
const SLOW_ANSWER_MS = 500;
const DAY_MS = 86_400_000;
/** Certificates are often renewed a month before their end. */
const CERTIFICATE_WARNING_MS = 21 * DAY_MS;

export function diagnose(
  report: ClusterReport,
  nowMs: number,
  { earlier = report, others = [] }: DiagnosisOptions = {},
): Diagnosis {
  const { members } = report;
  const voters = members.filter(({ isLearner }) => !isLearner);
  const needed = Math.floor(voters.length / 2) + 1;
  const reachable = voters.filter(isReachable).length;
  const quorum = { voters: voters.length, needed, reachable, survives: Math.max(0, reachable - needed) };
  const findings = [
    ...aboutQuorum(members, quorum),
    ...aboutSilent(report, quorum),
    ...aboutLeader(members, quorum),
    ...aboutData(members),
    ...report.alarms.map((alarm) => aboutAlarm(alarm, report)),
    ...aboutDamage(members),
    ...others,
    ...aboutPace(report, earlier),
    ...aboutSpace(report),
    ...aboutCertificates(members, nowMs),
    ...aboutShape(members, voters.length),
  ].sort((a, b) => RANK[a.severity] - RANK[b.severity]);
  const gravest = findings[0]?.severity ?? "note";
  const leader = leaderOf(report);
  const leadership = leader === undefined || !isReachable(leader) ? "" : leadershipOf(leader, quorum);
  return { health: gravest === "note" ? "healthy" : gravest, findings, quorum, leadership };
}

function isReachable({ kind }: ReportedMember): boolean {
  return kind === "reported" || kind === "foreign";
}

function leadershipOf(leader: ReportedMember, { voters, survives }: Quorum): string {
  const led = voters === 1 ? "alone" : `${voters} voting members`;
  return `${nameOf(leader)} leads ${led}; the cluster survives ${failures(survives)}.`;
}

function failures(count: number): string {
  return count === 0 ? "no failure" : count === 1 ? "1 failure" : `${count} failures`;
}

/** `more`: the advice, the commands and the alarm. */
function finding(
  severity: Finding["severity"],
  kind: FindingKind,
  title: string,
  more: Pick<Finding, "advice" | "commands" | "clusterCommand" | "alarm"> = {},
): Finding {
  return { kind, severity, title, ...more };
}

function aboutQuorum(members: readonly ReportedMember[], { voters, needed, reachable }: Quorum): Finding[] {
  if (reachable >= needed) return [];
  const refusing = members.filter(({ isLearner, kind }) => !isLearner && kind === "refusing").length;
  if (reachable + refusing >= needed) {
    const unsure = "so nobody can say from here whether the cluster takes writes";
    const title = `Only ${reachable} of ${voters} voting members tell us how they are, ${unsure}.`;
    return [finding("unknown", "not-admitted", title)];
  }
  const missing = needed - reachable;
  const hears = members.some(({ report }) => report !== null && report.leader !== null);
  const advice =
    "Nothing can be written, and only serializable reads are answered, until " +
    `${missing} more ${missing === 1 ? "is" : "are"} back.${hears ? FOLLOWING : ""} ${RESCUE}`;
  const title = `Only ${reachable} of ${voters} voting members answer; ${needed} are needed.`;
  return [finding("down", "no-quorum", title, { advice, clusterCommand: "rescue" })];
}

const RESCUE =
  "Start the others again if you can: nothing is lost then. If they are gone for good, rescue the cluster on the machine of a " +
  "member that is left.";
const REPLACE = "Start it again, or replace it if its machine or its data is gone for good.";
const FOLLOWING =
  " Those that answer still follow a leader: either the others have failed just now, or they cannot be reached from here.";

function aboutSilent(report: ClusterReport, { needed, reachable, survives }: Quorum): Finding[] {
  const hasQuorum = reachable >= needed;
  const leader = leaderOf(report);
  const without = (member: ReportedMember): string => {
    if (!hasQuorum || member.isLearner) return "";
    if (member === leader) {
      return "The others follow it as their leader. If they cannot reach it either, writes wait until they have elected another.";
    }
    if (survives === 0) return "The cluster works without it, but survives no further failure.";
    return `The cluster works without it and survives ${survives} more ${survives === 1 ? "failure" : "failures"}.`;
  };
  return report.members
    .filter((member) => !isReachable(member))
    .map((member) => {
      const { isLearner, kind, clientUrls, peerUrls, problem } = member;
      const place = (clientUrls[0] ?? peerUrls[0] ?? "").replace(/^https?:\/\//, "");
      if (kind === "refusing") {
        const title = `${nameOf(member)} at ${place} answers, but tells us nothing: ${problem}.`;
        return finding(hasQuorum ? "degraded" : "unknown", "not-admitted", title);
      }
      const name = `${isLearner ? "The learner " : ""}${nameOf(member)}`;
      if (clientUrls.length > 0) {
        const title = `${name} at ${place} does not answer: ${problem}.`;
        // Without a majority no member can be replaced.
        if (!hasQuorum) return finding("degraded", "unreachable", title, { advice: "" });
        const advice = `${without(member)} ${REPLACE}`.trim();
        return finding("degraded", "unreachable", title, { advice, clusterCommand: replacement(member, report) });
      }
      const title = `${name} was added and has never started${isLearner ? "" : "; it counts as a voter that is down"}.`;
      const start =
        "Start it with --initial-cluster-state=existing and an empty data directory, unless it is joining by an invitation just now.";
      return finding("degraded", "unreachable", title, { advice: `${without(member)} ${start}`.trim() });
    });
}

/** What members have told of themselves, with their names. */
function toldBy(members: readonly ReportedMember[]): readonly (SelfReport & { readonly name: string })[] {
  return members.flatMap((member) => (member.report === null ? [] : { ...member.report, name: nameOf(member) }));
}

function aboutLeader(members: readonly ReportedMember[], { needed, reachable }: Quorum): Finding[] {
  const told = toldBy(members);
  const leaders = [...new Set(told.map(({ leader }) => leader))].filter((leader) => leader !== null);
  if (leaders.length === 0) {
    // Without a quorum there can be no leader, and there is a finding about that already.
    if (reachable < needed) return [];
    const advice =
      "Enough members answer, so an election should be under way; if this stays, the members cannot reach each other's peer " +
      "addresses.";
    return [finding("down", "no-leader", "There is no leader: nothing can be written.", { advice })];
  }
  const findings: Finding[] = [];
  const add = (kind: FindingKind, title: string, advice = ""): void =>
    void findings.push(finding("degraded", kind, title, { advice }));
  const leaderName = (id: string | null): string => {
    const leader = members.find((each) => each.id === id);
    return leader === undefined ? (id ?? "nobody") : nameOf(leader);
  };
  if (leaders.length > 1) {
    const views = told.map(({ name, leader }) => `${name} says ${leaderName(leader)}`).join(", ");
    add("disagreement", `Members disagree on who leads: ${views}.`);
  } else {
    for (const { name, leader } of told) {
      if (leader !== null) continue;
      const cause = "it cannot reach them, or an election has just ended";
      add("disagreement", `${name} knows no leader, while others do: ${cause}.`);
    }
  }
  for (const id of leaders) {
    if (members.some((member) => member.id === id)) continue;
    const cause = "the list is out of date; ask again";
    add("membership-differs", `Members follow ${id}, which is not in the list of members: ${cause}.`);
  }
  if (new Set(told.map(({ term }) => term)).size > 1) {
    const views = told.map(({ name, term }) => `${name} ${term}`).join(", ");
    add("disagreement", `Members are in different terms (${views}).`, "During an election that is normal; ask again.");
  }
  return findings;
}

/**
 * If members have applied the same entries and are at different revisions, the data of one of them is wrong. While they are
 * applying entries, they answer at different moments, and their revisions cannot be compared.
 */
function aboutData(members: readonly ReportedMember[]): Finding[] {
  const told = toldBy(members).filter(({ revision }) => revision !== undefined);
  const isSettled = new Set(told.map(({ appliedIndex }) => appliedIndex)).size === 1;
  if (!isSettled || new Set(told.map(({ revision }) => revision)).size === 1) return [];
  const views = told.map(({ name, revision }) => `${name} ${revision}`).join(", ");
  const title = `Members have applied the same entries and are at different revisions (${views}): the data of one of them is wrong.`;
  const advice = 'Compare their hashes, stop the member that differs, and replace it by "quorate cluster replace".';
  return [finding("down", "different-data", title, { advice, commands: [HASHES] })];
}

function aboutDamage(members: readonly ReportedMember[]): Finding[] {
  const advice =
    "Reads of what is damaged fail there. It mends itself once another member of Quorate has a whole database and the majority can " +
    'do without it; look at its disk. If the others are etcd, use "quorate cluster replace". If no member is whole, copy the keys ' +
    "out now, before any restart, and restore a backup.";
  return toldBy(members).flatMap(({ name, damage }) => {
    if (damage === undefined) return [];
    const title = `The database of ${name} is damaged${damage === "" ? "" : ` ${damage}`}.`;
    return finding("degraded", "database-damaged", title, { advice });
  });
}

const HASHES = "endpoint hashkv --cluster";
const DEFRAGMENT = "defrag --cluster";
const DISARM = "alarm disarm";

function aboutAlarm(alarm: Alarm, report: ClusterReport): Finding {
  const { memberId, type } = alarm;
  const member = report.members.find(({ id }) => id === memberId);
  const unlisted = memberId === "0" ? "a member that nobody can name" : `member ${memberId}`;
  const title = `Alarm ${type} at ${member === undefined ? unlisted : nameOf(member)}.`;
  if (type === "NOSPACE") {
    const advice =
      "Its database has reached the quota and the whole cluster refuses writes but deletes. Compact; only members of etcd's " +
      "need a defragmentation too. If you delete keys first, ask for the status again: the revision has changed. The alarm ends by " +
      "itself; at a member of etcd's, or after a restart with a larger --quota-backend-bytes, disarm it.";
    return finding("down", "alarm", title, { advice, commands: [compaction(report), DEFRAGMENT, DISARM], alarm });
  }
  if (type !== "CORRUPT") return finding("degraded", "alarm", title, { commands: ["alarm list"], alarm });
  const advice =
    "Its data differs from the others' and the cluster refuses every write. Compare the members' hashes and replace " +
    "the member that differs. By hand: remove it, add it anew, and start it with an empty directory and " +
    "--initial-cluster-state=existing. Then disarm the alarm.";
  const removal = `member remove ${member?.id ?? "ID"}`;
  const urls = asWord(member?.peerUrls.join(), "URL");
  const addition = `member add ${asWord(member?.name, "NAME")} --learner --peer-urls=${urls}`;
  const commands = [HASHES, removal, addition, DISARM];
  // The alarm of a member that was replaced already stays for a moment, and with etcd until it is disarmed.
  if (member === undefined && memberId !== "0") return finding("down", "alarm", title, { advice, commands, alarm });
  const clusterCommand = replacement(member, report);
  return finding("down", "alarm", title, {
    advice,
    commands,
    clusterCommand,
    alarm,
  });
}

/** Names the member by its id if its name is not one word, could be a flag, or is another's too. */
function replacement(member: ReportedMember | undefined, { members }: ClusterReport): string {
  if (member === undefined) return "replace NAME";
  const { id, name } = member;
  const isClear = !name.startsWith("-") && members.every((each) => each.id === id || each.name !== name);
  return `replace ${isClear ? asWord(name, id) : id}`;
}

/** Removes the history up to the revision that the report tells, and waits until it is gone: a defragmentation may follow. */
function compaction({ revision }: ClusterReport): string {
  return `compact --physical ${revision}`;
}

/** The text, if a shell takes it as one word as it is; `otherwise` is for the operator to fill in. */
function asWord(text = "", otherwise: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : otherwise;
}

function aboutPace(report: ClusterReport, earlier: ClusterReport): Finding[] {
  if (earlier === report) return [];
  return report.members.flatMap((member) => {
    const before = earlier.members.find(({ id }) => id === member.id);
    if (before === undefined || !isReachable(member)) return [];
    const lag = entriesBehind(before, earlier) ?? 0;
    if (lag >= FAR_BEHIND_ENTRIES && entriesBehind(member, report, earlier) !== 0) {
      const was = `${nameOf(member)} was ${lag.toLocaleString("en-US")} entries behind the leader and has not caught up with that`;
      const causes = "its disk, its processor or its network is too slow, or it has just come back";
      return finding("degraded", "behind", `${was}: ${causes}.`);
    }
    if (Math.min(member.roundTripMs ?? 0, before.roundTripMs ?? 0) < SLOW_ANSWER_MS) return [];
    const advice = "If it stays so, its disk, its processor or its network is too slow.";
    return finding("degraded", "slow", `${nameOf(member)} answers slowly.`, { advice });
  });
}

function aboutSpace(report: ClusterReport): Finding[] {
  // The finding about the alarm says the same.
  if (report.alarms.some(({ type }) => type === "NOSPACE")) return [];
  return toldBy(report.members).flatMap(({ name, databaseBytes, databaseBytesInUse, quotaBytes }) => {
    if (quotaBytes === 0 || databaseBytes < NEARLY_FULL * quotaBytes) return [];
    const percentOf = (bytes: number): number => Math.round((100 * bytes) / quotaBytes);
    const has = `The database of ${name} has ${percentOf(databaseBytes)} % of its quota`;
    if (databaseBytesInUse >= NEARLY_FULL * quotaBytes) {
      const advice = "Compact old revisions, and defragment members of etcd's; or raise --quota-backend-bytes.";
      const commands = [compaction(report), DEFRAGMENT];
      const title = `${has}; at 100 % the cluster refuses writes.`;
      return finding("degraded", "database-nearly-full", title, { advice, commands });
    }
    const advice =
      "Quorate counts what is in use; a member of etcd's refuses writes at 100 %, and defragmenting gives the rest back.";
    const title = `${has}, ${percentOf(databaseBytesInUse)} % in use.`;
    return finding("note", "database-nearly-full", title, { advice, commands: [DEFRAGMENT] });
  });
}

const AUDIENCES = { clients: "clients", members: "other members" } as const;

/** Certificates are mostly renewed together, so there is one finding about all that have expired, and one about all that will soon. */
function aboutCertificates(members: readonly ReportedMember[], nowMs: number): Finding[] {
  const ending = toldBy(members)
    .flatMap(({ name, certificates }) => certificates.map((each) => ({ ...each, name })))
    .filter(({ untilMs }) => endsSoon(untilMs, nowMs))
    .sort((a, b) => a.untilMs - b.untilMs);
  const renewal = "Put the new files in place of the old ones. They are read within a second, without a restart.";
  return [true, false].flatMap((haveExpired) => {
    const those = ending.filter(({ untilMs }) => untilMs <= nowMs === haveExpired);
    const [first, second] = those;
    if (first === undefined) return [];
    const when = remainingText(first.untilMs, nowMs);
    if (second === undefined) {
      const which = `The certificate that ${first.name} shows to ${AUDIENCES[first.shownTo]}`;
      const title = `${which} ${haveExpired ? "has expired" : `expires ${when}`}.`;
      return finding("degraded", "certificate", title, { advice: renewal });
    }
    const title = `${those.length} certificates ${haveExpired ? "have expired" : `expire soon, the first ${when}`}.`;
    const shown = (["clients", "members"] as const).map((audience) => {
      const names = those.filter(({ shownTo }) => shownTo === audience).map(({ name }) => name);
      return names.length === 0 ? "" : `Shown to ${AUDIENCES[audience]}: ${names.join(", ")}. `;
    });
    return finding("degraded", "certificate", title, { advice: shown.join("") + renewal });
  });
}

/** Whether it is time to renew a certificate that ends then, or has ended. */
export function endsSoon(untilMs: number, nowMs: number): boolean {
  return untilMs - nowMs < CERTIFICATE_WARNING_MS;
}

/** "in 12 days". `untilMs` lies ahead. */
export function remainingText(untilMs: number, nowMs: number): string {
  const days = Math.floor((untilMs - nowMs) / DAY_MS);
  if (days === 0) return "within a day";
  return days === 1 ? "in 1 day" : `in ${days.toLocaleString("en-US")} days`;
}

function aboutShape(members: readonly ReportedMember[], voters: number): Finding[] {
  const findings = members
    .filter((member) => member.isLearner && isReachable(member))
    .map((member) => {
      const title = `${nameOf(member)} is a learner: it stores everything and has no vote.`;
      const advice = "Once it has caught up, promote it. One that came by an invitation gets its vote by itself.";
      return finding("note", "learner", title, { advice, commands: [`member promote ${member.id}`] });
    });
  if (voters > 0 && voters % 2 === 0) {
    const survived = failures(Math.ceil(voters / 2) - 1);
    const title = `${voters} voting members survive ${survived}, the same as ${voters - 1}: use an odd number.`;
    findings.push(finding("note", "even-voters", title));
  }
  const versions = members.flatMap(({ id, name, report, etcdVersion }) => {
    const version = report?.version ?? (etcdVersion === null ? null : `etcd ${etcdVersion}`);
    return version === null ? [] : { name: nameOf({ id, name }), version };
  });
  if (new Set(versions.map(({ version }) => version)).size > 1) {
    const views = versions.map(({ name, version }) => `${name} ${version}`).join(", ");
    const advice = "Finish the upgrade: the cluster acts as its oldest member.";
    findings.push(finding("note", "version-skew", `Members run different versions (${views}).`, { advice }));
  }
  return findings;
}
