/** The catalog's rules, each on a small listing. past-store.test.ts executes plans, and the simulator combines faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { BackupsReport } from "@quorate/health";
import { type Backup, backupName, backupOf, EMPTY_STORE } from "../format/backup-names.ts";
import { incrementName } from "../format/increment-names.ts";
import { listingOf } from "../testing/listing.ts";
import type { Moment } from "./archive.ts";
import { type Catalog, catalogOf } from "./catalog.ts";
import { abandonedHistory, isStillAbandoned } from "./empty-start.ts";
import { refusalLines } from "./explanations.ts";
import { headOf } from "./history.ts";
import { caveatsOfUsing, chooseHistory } from "./history-choice.ts";
import { newerThan } from "./newer-states.ts";
import type { OwnCluster } from "./own-cluster.ts";
import { checkedOrigin } from "./ownership.ts";
import { caveatsOfReading, mayBeUnseen, planPeriod, planReading, planReadingFrom } from "./reading-plan.ts";
import { judgeEnd, planRestore } from "./restore-plan.ts";

const A = "aaaaaaaa";
const B = "bbbbbbbb";
const C = "cccccccc";
const RESTORED = 1e9 + 9;
const DENIED = { place: "s3://b", problem: "access is denied", remedy: "log in" };

const timeOf = (hour: number) => Date.UTC(2026, 0, 1, hour);
const hoursOf = (backups: readonly Backup[]) => backups.map(({ timeMs }) => (timeMs - timeOf(0)) / 3_600_000);

/** A backup whose revision is its hour, unless `more` says otherwise. */
function at(hour: number, series: string, more: Partial<Backup> = {}): Backup {
  const name = backupName({ timeMs: timeOf(hour), revision: hour, clusterId: "c1", ...more });
  return { ...backupOf(name)!, series, ...more, timeMs: timeOf(hour) };
}

function originOf(timeline: string, ancestors: Record<string, number> = {}, ...replaces: string[]) {
  return { timeline, replaces, ancestors: Object.entries(ancestors).map(([id, revision]) => ({ id, revision })) };
}

/** A running cluster, whose last backup is `last`. */
function running(last: Backup, more: Partial<BackupsReport> = {}): OwnCluster {
  const policy = { everyMs: 1, keep: { allMs: 1, thinned: [] }, isInherited: false };
  const series = [{ id: last.series, lastTimeMs: last.timeMs, lastRevision: last.revision, ...policy }];
  const timelines = last.origin && [{ id: last.origin.timeline, revision: last.revision, isOpen: true }];
  const usual = { place: "/b", everyMs: 1, watchedMs: 1, isReady: true };
  const report = { ...usual, series, timelines, last: { ...last, ageMs: 0 }, ...more };
  return {
    clusterId: last.clusterId,
    replaces: last.origin?.replaces ?? [],
    members: [{ name: "m1", report }],
    silent: [],
    saved: [],
    isSharedByAll: (place) => place !== "/b",
  };
}

function stopped(last: Backup): OwnCluster {
  const cluster = running(last);
  return { ...cluster, members: [], saved: [cluster.members[0]!.report] };
}

function catalog(backups: readonly Backup[], cluster: OwnCluster | null = null): Catalog {
  return catalogOf({ sources: [listingOf("/b", backups)], cluster });
}

/** Returns the hours of the chosen backups and the kinds of the caveats, or the kind of the refusal. */
function chosen(from: Catalog, moment: Moment = {}, named?: Backup): string {
  const choice = chooseHistory(from, moment, named?.name);
  if (choice.kind === "refusal") return choice.cause.kind;

  const caveats = caveatsOfUsing(choice, headOf(choice.history));
  return [...hoursOf(choice.history.backups), ...caveats.map(({ kind }) => kind)].join(" ");
}

const PRODUCTION = at(2, A, { origin: originOf(A) });

test("a cluster's own backups come before the later ones of a rehearsal, which need a name", () => {
  const staging = at(3, B, { clusterId: "c2", revision: RESTORED, origin: originOf(B) });
  const both = [PRODUCTION, staging];
  assert.equal(chosen(catalog(both, running(PRODUCTION))), "2");
  assert.equal(chosen(catalog(both, stopped(PRODUCTION))), "2");
  assert.equal(chosen(catalog(both, running(PRODUCTION)), {}, staging), "3");
  assert.equal(chosen(catalog(both)), "ambiguous");
  assert.equal(chosen(catalog([staging], running(PRODUCTION))), "absent");
});

test("a moment before a restore means the cluster that was replaced", () => {
  const restored = at(5, B, { clusterId: "c2", revision: RESTORED, origin: originOf(B, {}, "c1") });
  const both = catalog([PRODUCTION, restored], running(restored));
  assert.equal(chosen(both), "5");
  assert.equal(chosen(both, { timeMs: timeOf(3) }), "2 replaced");
  assert.equal(chosen(catalog([PRODUCTION, restored], stopped(PRODUCTION))), "ambiguous");
});

test("only a cluster's records tell the clone of a quiet cluster from a reboot, until the original backs up again", () => {
  const clone = at(3, B, { origin: originOf(B, { [A]: 2 }) });
  assert.equal(chosen(catalog([PRODUCTION, clone], running(PRODUCTION))), "2");
  assert.equal(chosen(catalog([PRODUCTION, clone], running(clone))), "2 3");
  assert.equal(chosen(catalog([PRODUCTION, clone])), "2 3 maybe-copy");
  assert.equal(chosen(catalog([PRODUCTION, clone]), {}, PRODUCTION), "2");
  assert.equal(chosen(catalog([PRODUCTION, clone, at(4, A, { revision: 2, origin: originOf(A) })])), "ambiguous");
});

test("a rollback shows in the records, whatever the clock says and however far the revision has got", () => {
  const undone = at(4, A, { origin: originOf(A) });
  for (const hour of [1, 3, 9]) {
    const after = at(hour, A, { revision: 20, origin: originOf(B, { [A]: 2 }) });
    assert.equal(chosen(catalog([PRODUCTION, undone, after], running(after, { series: [] }))), `2 ${hour}`);
    assert.equal(chosen(catalog([PRODUCTION, undone, after])), "ambiguous");
  }
});

test("a member that was down while its cluster restarted still finds the cluster's newest backup", () => {
  const later = at(5, A, { origin: originOf(B, { [A]: 4 }) });
  assert.equal(chosen(catalog([PRODUCTION, later], stopped(PRODUCTION))), "2 5");
});

test("a cluster that began empty finds what it has left, and does not restore its own emptiness unasked", () => {
  const empty = at(3, B, { revision: 1, origin: originOf(B, { [EMPTY_STORE.id]: 1 }) });
  const both = catalog([PRODUCTION, empty], running(empty));
  const abandoned = abandonedHistory(both)!;
  assert.deepEqual(abandoned, { name: PRODUCTION.name, revision: 2, hasSameId: true, isOnly: true });
  assert.equal(chosen(catalog([PRODUCTION, empty], running(empty, { abandoned }))), "ambiguous");
  assert.equal(isStillAbandoned(abandoned, [PRODUCTION, at(4, A)]), false);
  assert.equal(abandonedHistory(catalog([PRODUCTION], running(PRODUCTION))), null);
});

test("without origins, a cluster has its own series and what preceded its markers, but never a clone's backups", () => {
  const listed = [at(1, ""), at(2, A), at(3, B), at(4, ""), at(5, A), at(6, A)];
  assert.equal(chosen(catalog(listed, running(at(5, A)))), "1 2 5 assumed");
  assert.equal(chosen(catalog([at(1, A), at(2, B)], running(at(9, A)))), "1 assumed");
});

test("backups that were copied without markers are used, except those that the members list as a clone's", () => {
  const cluster = running(at(1, A));
  const members = [{ ...cluster.members[0]!, listed: [{ ...at(3, B), isOwn: false }] }];
  const copied = [1, 2, 3, 4].map((hour) => at(hour, ""));
  assert.equal(chosen(catalog(copied, { ...cluster, members })), "1 2 4 assumed");
});

test("without origins, backups with undone writes are left out, but none for a backup with a wrong date", () => {
  const undone = at(4, A, { revision: 12 });
  const after = at(6, A);
  const { series } = running(at(6, A, { revision: 12 })).members[0]!.report;
  assert.equal(chosen(catalog([at(3, A), undone, after], running(after, { series: series! }))), "3 6 assumed");
  assert.equal(chosen(catalog([at(3, A), undone, after], running(undone, { series: series! }))), "3 4 assumed");
});

test("without origins or a cluster, a history goes back across reboots, but not across a restore, a reset or a clone", () => {
  const endingWith = (last: Backup) => chosen(catalog([at(1, A), at(2, B), last]));
  assert.equal(endingWith(at(3, C)), "1 2 3 maybe-copy assumed");
  assert.equal(endingWith(at(3, C, { revision: RESTORED })), "3 maybe-copy");
  assert.equal(endingWith(at(3, C, { revision: RESTORED, clusterId: "c2" })), "3 maybe-copy");
  assert.equal(endingWith(at(3, C, { revision: 1 })), "ambiguous");
  assert.equal(endingWith(at(3, C, { clusterId: "c2" })), "ambiguous");
  assert.equal(endingWith(at(3, A)), "ambiguous");
});

test("a source that cannot be listed is not an empty one", () => {
  assert.equal(chosen(catalog([])), "absent");

  const denied = catalogOf({ sources: [DENIED], cluster: running(PRODUCTION, { place: DENIED.place }) });
  const plan = planReading(denied);
  assert.ok(plan.kind === "refusal" && plan.cause.kind === "unseen");
  assert.match(refusalLines(plan).join("\n"), /s3:\/\/b cannot be read: access is denied\. To read them, log in\./);
  assert.equal(newerThan(denied, 2).unseen[0]?.kind, "unreadable");
});

test("the end of one machine's directory does not pass for the end of the backups", () => {
  const last = at(7, A, { origin: originOf(A) });
  const here = catalog([PRODUCTION], running(last, { held: { newest: last.name, hasIncrements: true } }));
  const plan = planRestore(here, {});
  assert.ok(plan.kind === "plan");

  const verdict = judgeEnd(plan, plan.bases[0]!, PRODUCTION, null);
  assert.ok(!Array.isArray(verdict));
  assert.match(
    refusalLines(verdict).join("\n"),
    /up to revision 7 or beyond, and the rest is in \/b on the machine of m1\./,
  );
});

test("nor does it if the members are stopped, and the records show a later backup of the same revision", () => {
  const cluster = { ...stopped(at(7, A, { revision: 2, origin: originOf(A) })), silent: ["m2"] };
  const plan = planRestore(catalog([PRODUCTION], cluster), {});
  assert.ok(plan.kind === "plan" && plan.isEndUnseen);
});

test("a member that has stopped before it heard of the first backup goes by the cluster ID", () => {
  const saved = [{ timelines: [{ ...EMPTY_STORE, isOpen: false }] }];
  assert.equal(chosen(catalog([PRODUCTION], { ...stopped(PRODUCTION), saved })), "2 assumed");
});

test("a recovery from an older copy learns how far the increments go", () => {
  const link = { chain: C, sequence: 0 };
  const name = incrementName({ ...link, clusterId: "c1", timeMs: timeOf(3), afterRevision: 2, revision: 22 }, false);
  const sources = [listingOf("/b", [{ ...PRODUCTION, link }], [{ name }])];

  for (const cluster of [stopped(PRODUCTION), null]) {
    const endsAfter = (revision: number) =>
      newerThan(catalogOf({ sources, cluster }), revision, PRODUCTION.name).states.map(
        (each) => each.history.end.revision,
      );
    assert.deepEqual([endsAfter(2), endsAfter(22)], [[22], []]);
  }
});

test("the limit of 12 backups for a period counts only those without increments", () => {
  const planOf = (link: Backup["link"]) => {
    const whole = planReading(catalog(Array.from({ length: 13 }, (_, i) => at(i + 1, A, { link }))));
    assert.ok(whole.kind === "plan");
    const plan = planPeriod(whole, { since: {}, until: {}, firstRevision: 2, lastRevision: 99 }, 99);
    return plan.kind === "plan" ? plan.backups.length : plan.cause.kind;
  };
  assert.equal(planOf(undefined), "too-many");
  assert.equal(planOf({ chain: C, sequence: 0 }), 13);
});

test("a named file of a continuous backup does not pass for all, if its destination cannot be listed", () => {
  const unlisted = catalogOf({ sources: [DENIED], cluster: null });
  const plan = planReadingFrom(unlisted, { place: DENIED.place, name: PRODUCTION.name });
  assert.ok(plan.kind === "plan");
  assert.deepEqual([mayBeUnseen(plan, true), mayBeUnseen(plan, false)], [true, false]);
});

test("a gap in increments may be filled on the machine of a member that is down", () => {
  const last = { ...PRODUCTION, link: { chain: C, sequence: 0 } };
  const mayBeElsewhere = (silent: string[]) => {
    const whole = planReading(catalog([last], { ...running(last), silent }));
    assert.ok(whole.kind === "plan");
    const plan = planPeriod(whole, { since: {}, until: {}, firstRevision: 3, lastRevision: 9 }, 9);
    return plan.kind === "plan" && mayBeUnseen(plan, true);
  };
  assert.deepEqual([mayBeElsewhere(["m2"]), mayBeElsewhere([])], [true, false]);
});

test("a chain on another machine after a period is lacked only by a reading that goes on to now", () => {
  const second = at(5, A, { origin: originOf(A) });
  const remote = at(9, A, { origin: originOf(A) });
  const cluster = running(remote, { held: { newest: remote.name, hasIncrements: true } });
  let plan = planReading(catalog([PRODUCTION, second], cluster));

  // A command narrows its plan once more when it begins to read.
  for (let pass = 0; pass < 2; pass++) {
    assert.ok(plan.kind === "plan");
    plan = planPeriod(plan, { since: {}, until: {}, firstRevision: 3, lastRevision: 4 }, 20);
    assert.partialDeepStrictEqual(plan, { mayLackFiles: false, mayLackLaterFiles: true });
  }
});

test("a chain on another machine may cover a period although a full backup here is newer than its start", () => {
  const local = [5, 21].map((hour) => at(hour, A, { origin: originOf(A) }));
  for (const hasIncrements of [true, false]) {
    const whole = planReading(catalog(local, running(local[1]!, { held: { newest: PRODUCTION.name, hasIncrements } })));
    assert.ok(whole.kind === "plan");
    const plan = planPeriod(whole, { since: {}, until: {}, firstRevision: 8, lastRevision: 10 }, 20);
    assert.partialDeepStrictEqual(plan, { mayLackFiles: hasIncrements });
  }
});

test("a plan that is narrowed to full backups still knows that a silent member may have increments", () => {
  const chain = at(9, A, { origin: originOf(A), link: { chain: C, sequence: 0 } });
  const backups = [PRODUCTION, at(5, A, { origin: originOf(A) }), chain];
  let plan = planReading(catalog(backups, { ...running(chain), silent: ["m2"] }));
  for (let pass = 0; pass < 2; pass++) {
    assert.ok(plan.kind === "plan");
    plan = planPeriod(plan, { since: {}, until: {}, firstRevision: 3, lastRevision: 4 }, 20);
    assert.partialDeepStrictEqual(plan, { mayLackFiles: true });
  }
});

test("an incomplete reading names the backups that it has left out for lack of markers", () => {
  const last = at(5, A, { origin: originOf(A, { [EMPTY_STORE.id]: 1 }) });
  const plan = planReading(catalog([at(2, ""), last], running(last)));
  assert.ok(plan.kind === "plan");
  const kinds = (hasGaps: boolean) => caveatsOfReading(plan, plan.backups[0]!, hasGaps).map(({ kind }) => kind);
  assert.deepEqual([kinds(true), kinds(false)], [["others"], []]);
});

test("a fork whose common backups have expired is not taken for a wipe", () => {
  const original = at(4, A, { origin: originOf(A, { [EMPTY_STORE.id]: 1 }) });
  const clone = at(5, B, { revision: 3, origin: originOf(B, { [A]: 2, [EMPTY_STORE.id]: 1 }) });
  assert.equal(chosen(catalog([original, clone], running(clone))), "5");
});

test("a timeline still counts if its cluster has changed the series because of an undone backup", () => {
  const origin = originOf(B, { [A]: 2 });
  const last = at(6, B, { origin });
  const listed = [PRODUCTION, at(4, A, { origin: originOf(A) }), at(5, A, { revision: 3, origin }), last];
  assert.equal(chosen(catalog(listed, running(last))), "2 5 6");
});

test("an assumed backup here does not hide the cluster's backup on another machine from a recovery", () => {
  const last = at(7, A, { origin: originOf(A) });
  const here = catalog(
    [at(1, "", { revision: 9 })],
    running(last, { held: { newest: last.name, hasIncrements: false } }),
  );
  assert.equal(newerThan(here, 6).unseen.at(-1)?.kind, "elsewhere");
  assert.deepEqual(newerThan(here, 7).unseen, []);
});

test("a named backup without markers may be the cluster's, whose end is on another machine", () => {
  const unmarked = at(3, "");
  const plan = planRestore(
    catalog([PRODUCTION, unmarked], running(at(7, A, { origin: originOf(A) }))),
    {},
    unmarked.name,
  );
  assert.ok(plan.kind === "plan" && plan.isEndUnseen);
});

test("a moment before the first backup of a replaced cluster is sought in that backup", () => {
  const restored = at(5, B, { clusterId: "c2", revision: RESTORED, origin: originOf(B, {}, "c1") });
  assert.equal(chosen(catalog([PRODUCTION, restored], running(restored)), { timeMs: timeOf(1) }), "2 replaced");
});

test("an older backup without markers does not stand in for the members' last one", () => {
  const here = catalog([at(1, "", { revision: 9 })], running(at(7, A)));
  assert.deepEqual(here.unseen, [{ kind: "newer", revision: 7, holder: null }]);
});

test("a timeline proves nothing once its writer has found a backup of a clone with its memory", () => {
  const listed = [PRODUCTION, at(4, A, { origin: originOf(A) })];
  const records = running(PRODUCTION).members[0]!.report.series!;
  const last = at(6, B, { origin: checkedOrigin(originOf(A), records, listed, true) });
  const series = [...records, ...running(last).members[0]!.report.series!];
  assert.equal(chosen(catalog([...listed, last], running(last, { series }))), "2 6 assumed");
});

test("an earlier timeline is assumed only if all its backups fit", () => {
  const wiped = [1, 4].map((hour) => at(hour, A, { origin: originOf(A) }));
  const later = at(6, B, { revision: 1, origin: originOf(B, { [C]: 1 }) });
  assert.equal(chosen(catalog([...wiped, later]), {}, later), "6");
});

const SUCCESSOR = at(9, B, {
  clusterId: "c2",
  revision: RESTORED,
  origin: { ...originOf(B, {}, "c1"), recoveredMs: timeOf(5) },
});

test("an empty start finds the cluster that ran last, whatever its ID, and picks none of several", () => {
  const empty = at(10, C, { revision: 1, origin: originOf(C, { [EMPTY_STORE.id]: 1 }) });
  const abandoned = abandonedHistory(catalog([PRODUCTION, SUCCESSOR], running(empty)));
  assert.deepEqual(abandoned, { name: SUCCESSOR.name, revision: RESTORED, hasSameId: false, isOnly: true });

  const rehearsed = { ...SUCCESSOR, origin: originOf(B) };
  assert.equal(abandonedHistory(catalog([PRODUCTION, rehearsed], running(empty)))?.isOnly, false);
});

test("a time after a restore never means the replaced cluster, even if the first backups since have expired", () => {
  for (const cluster of [running(SUCCESSOR), null]) {
    assert.match(chosen(catalog([PRODUCTION, SUCCESSOR], cluster), { timeMs: timeOf(6) }), /^9/);
  }
  assert.equal(chosen(catalog([PRODUCTION], stopped(SUCCESSOR))), "absent");
});

test("after a restore over an empty start, an earlier moment needs a name, whatever the ID of the lost cluster", () => {
  const empty = at(4, C, { revision: 1, origin: originOf(C, { [EMPTY_STORE.id]: 1 }) });
  const cluster = running(SUCCESSOR, { earlierSeries: [C] });
  assert.equal(chosen(catalog([empty, SUCCESSOR], cluster), { timeMs: timeOf(4) }), "4 replaced");

  for (const lost of [PRODUCTION, at(2, A, { clusterId: "c3", origin: originOf(A) })]) {
    const all = catalog([lost, empty, SUCCESSOR], cluster);
    for (const hour of [3, 4]) assert.equal(chosen(all, { timeMs: timeOf(hour) }), "ambiguous");
    assert.equal(chosen(all, { revision: 2 }), "ambiguous");
    assert.equal(chosen(all, { timeMs: timeOf(3) }, lost), "2");
    assert.equal(chosen(all), "9");
  }
});

test("the restored cluster does not pass for the lost one, even if the empty one's clock was ahead", () => {
  const empty = at(12, C, { revision: 1, origin: originOf(C, { [EMPTY_STORE.id]: 1 }) });
  const cluster = running(SUCCESSOR, { earlierSeries: [C] });

  const outcome = chooseHistory(catalog([PRODUCTION, empty, SUCCESSOR], cluster), { timeMs: timeOf(3) });
  assert.ok(outcome.kind === "refusal" && outcome.cause.kind === "ambiguous");
  assert.deepEqual(hoursOf(outcome.cause.histories.map(headOf)), [2, 12]);
});

test("a copy does not pass for a lost cluster once the replaced cluster's first backups have expired", () => {
  const replaced = at(4, A, { origin: originOf(A, { [EMPTY_STORE.id]: 1 }) });
  const copy = at(3, C, { origin: originOf(C, { [A]: 2, [EMPTY_STORE.id]: 1 }) });
  const all = catalog([copy, replaced, SUCCESSOR], running(SUCCESSOR, { earlierSeries: [A] }));
  for (const hour of [3, 4]) assert.equal(chosen(all, { timeMs: timeOf(hour) }), "4 replaced");
});

test("a second restore takes neither a copy of the replaced cluster, nor one machine's part for all of it", () => {
  const moment = { timeMs: timeOf(4) };
  const copy = at(3, C, { origin: originOf(C, { [A]: 2 }) });
  const cluster = running(SUCCESSOR, { earlierSeries: [A], heldEarlier: [at(4, A).name] });
  const all = catalog([PRODUCTION, copy, SUCCESSOR], cluster);
  assert.equal(chosen(all, moment), "2 replaced");

  const plan = planRestore(all, moment);
  assert.ok(plan.kind === "plan" && plan.isEndUnseen);
});
