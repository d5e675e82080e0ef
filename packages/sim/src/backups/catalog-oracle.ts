/**
 * Executes a command's plans with the real readers, and compares the results with the writes of the cluster that was meant.
 *
 * An error is excused only by a caveat that is about that error: wrong writes by a doubt about the history, and missing
 * writes also by something that could not be seen. Where nothing is wrong, a refusal or a warning is a violation too.
 */
import { isAfter, type Moment } from "@quorate/backups/catalog/archive";
import { caveatLines, refusalLines } from "@quorate/backups/catalog/explanations";
import type { History } from "@quorate/backups/catalog/history";
import { newerThan } from "@quorate/backups/catalog/newer-states";
import type { Caveat, Refusal } from "@quorate/backups/catalog/outcomes";
import { caveatsOfReading, planPeriod, planReading } from "@quorate/backups/catalog/reading-plan";
import { planRestore } from "@quorate/backups/catalog/restore-plan";
import { backupOf } from "@quorate/backups/format/backup-names";
import { UnusableFileError } from "@quorate/backups/reading/backup-files";
import { ContradictionError, visitRevisions } from "@quorate/backups/reading/past-revisions";
import { type PastStore, storeAt } from "@quorate/backups/reading/past-store";
import type { Prng } from "../engine/prng.ts";
import { textOf } from "../oracles/revision-ledger.ts";
import { bytesOf } from "../recovery/continuous-backups.ts";
import { keysOf, openSnapshot } from "../recovery/snapshot-file.ts";
import type { ClusterData, StoredFile } from "./backup-member.ts";
import type { Command } from "./command.ts";
import type { World } from "./world.ts";
import { liveAt, revisionOf, type Write } from "./writes.ts";

const FORKS = ["clusterCloned", "restoreRehearsed", "clusterRolledBack", "clusterWiped"];
const DAMAGE = ["fileLost", "fileCorrupted", "markersLost"];
const EXPIRY = ["backupsExpired", "backupsReleased"];

export class CatalogOracle {
  readonly #world: World;
  readonly #command: Command;

  constructor(world: World, command: Command) {
    this.#world = world;
    this.#command = command;
  }

  async check(rng: Prng): Promise<void> {
    this.#checkNewerStates();
    await this.#checkRestore().catch((error) => this.#checkError(error));

    const { catalog, name } = this.#command;
    const canReadHistory = catalog.cluster === null || catalog.cluster.revision !== undefined;
    if (canReadHistory && name === undefined) await this.#checkReading(rng).catch((error) => this.#checkError(error));
  }

  /** A store is "stale" if it has true writes, but a file has later ones from before the moment. */
  judge(store: Pick<PastStore, "revision" | "write">): "right" | "stale" | "wrong" {
    const { data, moment } = this.#command;
    const { revision } = store;
    const keys = textOfKeys(keysOf(openSnapshot(bytesOf((sink) => store.write(sink))).store));
    const clusters = [data, ...data.replaced];
    const isTrue = clusters.some(
      ({ writes }) => revision <= revisionOf(writes) && keys === textOfKeys(liveAt(writes, revision)),
    );
    if (!isTrue) return "wrong";

    // Once a clock is wrong, a time does not stand for one revision.
    if (moment.timeMs !== undefined && this.#world.hasSeen("clockSet")) return "right";

    const wanted = this.#wantedRevision;
    if (revision > wanted) return "wrong";

    const begun = clusters.flatMap(existingFiles).filter(({ afterRevision }) => afterRevision < wanted);
    return revision < Math.min(wanted, endOf(begun)) ? "stale" : "right";
  }

  async #checkRestore(): Promise<void> {
    const { catalog, moment, name, destination, data } = this.#command;
    const plan = planRestore(catalog, moment, name);
    const store = plan.kind === "plan" ? await storeAt(plan, destination) : plan;
    if (store.kind === "refusal") return this.#checkRefusal(store, this.#isRestorable);

    const { caveats, revision, backup } = store;
    const verdict = this.judge(store);
    const detail = `revision ${revision} from ${backup.name}. ${caveatLines(caveats).join(" ")}`;
    this.#world.sim.count(`${verdict}Restores`);

    const isInDoubt = caveats.some((caveat) => this.#doubtsHistory(caveat, backup.clusterId));
    if (verdict === "wrong" && !isInDoubt) this.#fail("a restore has the writes of the history that was meant", detail);

    const missed = [data, ...data.replaced].flatMap(existingFiles).filter((file) => file.revision > revision);
    const isExplained = isInDoubt || caveats.some((caveat) => this.#pointsTo(caveat, missed));
    if (verdict === "stale" && !isExplained)
      this.#fail("a restore has all stored writes, or says where they may be", detail);

    if (backup.clusterId === data.clusterId) this.#checkWarnings(caveats);
  }

  async #checkReading(rng: Prng): Promise<void> {
    const { catalog, destination, data } = this.#command;
    const lastRevision = revisionOf(data.writes);
    const firstRevision = data.firstRevision + 1 + rng.below(lastRevision - data.firstRevision + 1);
    const whole = planReading(catalog);
    const period = { since: {}, until: {}, firstRevision, lastRevision };
    const plan = whole.kind === "plan" ? planPeriod(whole, period, lastRevision) : whole;
    if (plan.kind === "refusal")
      return this.#checkRefusal(plan, plan.cause.kind !== "too-many" && existingFiles(data).length > 0);

    const found = new Map<number, string>();
    const read = await visitRevisions(plan, { lastRevision }, destination, ({ key, value, modRevision }, stamp) => {
      // The deletions at the end of a gap have no stamp, and only stand for the true ones.
      if (stamp !== undefined) found.set(modRevision, `${textOf(key)}=${textOf(value)}`);
    });
    const caveats = caveatsOfReading(plan, read.files[0]!, read.gaps.length > 0);
    this.#world.sim.count("periodsRead");
    this.#checkWarnings(caveats);
    if (caveats.some((caveat) => this.#doubtsHistory(caveat, data.clusterId))) return;

    const expected = new Map(data.writes.map((write) => [write.revision, textOfKeys([write])]));
    for (const [revision, text] of found) {
      if (text !== expected.get(revision))
        this.#fail("a reading has only true writes", `${text} at revision ${revision}`);
    }
    for (let revision = read.compactRevision + 1; revision <= read.revision; revision++) {
      const isInGap = read.gaps.some(({ after, until }) => after < revision && revision <= until);
      if (!isInGap && !found.has(revision)) this.#fail("a reading names its gaps", `revision ${revision}`);
    }
    if (this.#isAllWell && read.revision < endOf(existingFiles(data))) {
      this.#fail("a reading reaches the last stored write", `it ends at revision ${read.revision}`);
    }
  }

  /** Plans the recovery of a copy that lacks only the last stored write. */
  #checkNewerStates(): void {
    const { catalog, data, name } = this.#command;
    // An increment is no state if its backup cannot be found.
    const mayHaveOrphans = this.#world.hasSeen("fileLost", "markersLost", "clockSet");
    const files = existingFiles(data).filter((file) => !mayHaveOrphans || backupOf(file.name) !== null);
    const revision = endOf(files) - 1;
    if (revision < 1) return;

    const newest = files.filter((file) => file.revision > revision);
    const { states, unseen } = newerThan(catalog, revision, name);
    const isNamed = states.some(({ history }) => this.#hasAny(history, newest));
    if (!isNamed && !unseen.some((each) => this.#pointsTo(each, newest))) {
      this.#fail("a recovery names the newest stored state", newest[0]!.name);
    }
  }

  #checkRefusal(refusal: Refusal, isPossible: boolean): void {
    const detail = refusalLines(refusal).join(" ");
    this.#world.sim.count("plansRefused");

    const namesSource = refusal.cause.kind === "unseen" && refusal.caveats.some(({ kind }) => kind === "unreadable");
    if (this.#command.isUnreadable && !namesSource) this.#fail("an unreadable source is named", detail);
    if (isPossible && this.#isAllWell) this.#fail("nothing is refused without a reason", detail);
  }

  #checkWarnings(caveats: readonly Caveat[]): void {
    if (!this.#isAllWell) return;

    const needless = caveats.filter((caveat) => !this.#isDue(caveat));
    if (needless.length > 0) this.#fail("no warning is given without a reason", caveatLines(needless).join(" "));
    this.#world.sim.count("plansWithoutDoubt");
  }

  #checkError(error: unknown): void {
    if (error instanceof UnusableFileError && this.#command.destination.files.get(error.file.name) === null) return;
    if (error instanceof ContradictionError && !this.#recordsKnow && this.#world.hasSeen(...FORKS)) return;
    throw error;
  }

  /** True if a caveat has its reason even though all is well. */
  #isDue({ kind }: Caveat): boolean {
    const world = this.#world;
    const { site, moment, name } = this.#command;
    switch (kind) {
      case "ends-early":
        return moment.timeMs !== undefined;
      case "bridged":
        return true;
      case "others":
        return name !== undefined || world.hasSeen(...FORKS, "clusterRestored");
      case "maybe-copy":
        return site !== "running";
      case "assumed":
        return site !== "running" && world.hasSeen(...EXPIRY);
      default:
        return false;
    }
  }

  /** True if a caveat says, and may say, that the chosen history of the cluster `clusterId` is perhaps another. */
  #doubtsHistory(caveat: Caveat, clusterId: string): boolean {
    const { data } = this.#command;
    // A restore keeps no records of the cluster that it replaces.
    if (caveat.kind === "replaced")
      return this.#world.hasSeen(...FORKS) && data.replaced.some((each) => each.clusterId === clusterId);
    if (this.#recordsKnow) return false;
    if (caveat.kind !== "others") return caveat.kind === "assumed" || caveat.kind === "maybe-copy";

    const visible = data.stored.filter(({ name }) => this.#command.catalog.archive.find(name) !== undefined);
    return caveat.histories.some((history) => this.#hasAny(history, visible.slice(-1)));
  }

  /** True if a caveat leads the operator to one of these files. */
  #pointsTo(caveat: Caveat, files: readonly StoredFile[]): boolean {
    const { data, moment, destination, isUnreadable, name } = this.#command;
    switch (caveat.kind) {
      case "unreadable":
        return isUnreadable;
      case "newer":
      case "attempted":
        return (
          files.some(({ revision }) => revision <= caveat.revision) ||
          files.some((file) => !destination.files.has(file.name))
        );
      case "elsewhere":
      case "silent":
        return files.some((file) => !destination.files.has(file.name));
      case "replaced":
        return !existingFiles(data).some((file) => destination.files.has(file.name) && isBackupBy(file, moment));
      case "orphan":
        return files.some((file) => file.name === caveat.name);
      case "others":
        // A name stands for its series, whatever the records say.
        return (
          (name !== undefined || !this.#recordsKnow || this.#world.hasSeen("writesDisowned")) &&
          caveat.histories.some((history) => this.#hasAny(history, files))
        );
      default:
        return false;
    }
  }

  #hasAny({ backups }: History, files: readonly StoredFile[]): boolean {
    const { archive } = this.#command.catalog;
    return backups.some((backup) => {
      const parts = [backup, ...archive.incrementsAfter(backup)].filter(
        ({ revision }) => revision <= backup.end.revision,
      );
      return parts.some((part) => files.some(({ name }) => name === part.name));
    });
  }

  get #wantedRevision(): number {
    const { data, moment } = this.#command;
    const writes = [data, ...data.replaced].flatMap((each) => each.writes);
    const earlier = writes.filter(({ timeMs }) => timeMs <= (moment.timeMs ?? Infinity));
    return moment.revision ?? Math.max(1, endOf(earlier));
  }

  /** True if a file of the cluster has the moment, or if its newest stored write is wanted. */
  get #isRestorable(): boolean {
    const { data, moment, name } = this.#command;
    const files = existingFiles(data);
    if (moment.revision === undefined && moment.timeMs === undefined) return files.length > 0;
    if (name !== undefined && this.#wantedRevision >= backupOf(name)!.revision) return false;

    // To place a time, the write after it is needed too.
    const first = this.#wantedRevision;
    const last = moment.revision ?? first + 1;
    const hasBase = files.some((file) => backupOf(file.name) !== null && file.revision < first);
    return (
      hasBase &&
      !this.#world.hasSeen(...EXPIRY) &&
      files.some((file) => file.afterRevision < first && last <= file.revision)
    );
  }

  /** True if the cluster has begun a timeline that none of the command's records has. It may then be a clone's. */
  get #hasMissedTimeline(): boolean {
    const { catalog, data } = this.#command;
    const { members, saved } = catalog.cluster!;
    const known = [...members.map(({ report }) => report), ...saved].flatMap(({ timelines = [] }) => timelines);
    const last = data.stored.flatMap(({ name }) => catalog.archive.find(name) ?? []).at(-1);
    return !known.some(({ id }) => id === last?.origin?.timeline);
  }

  get #recordsKnow(): boolean {
    return (
      this.#command.site === "running" && !this.#world.features.hasOldRelease && !this.#world.hasSeen("markersLost")
    );
  }

  /** True if all files are sound and in sight, and either there is one history or a running cluster knows its own. */
  get #isAllWell(): boolean {
    const world = this.#world;
    const { site, isUnreadable, name, data } = this.#command;
    if (isUnreadable || world.features.hasLocalDirectories || world.features.hasOldRelease) return false;
    if (world.hasSeen(...DAMAGE, "clockSet", "clusterWiped", "writesDisowned")) return false;
    if (site === "stopped" && this.#hasMissedTimeline) return false;
    // A marker names only the last two clusters that were replaced.
    if (site === "new machine" && data.replaced.length > 2) return false;

    return (site === "running" && name === undefined) || !world.hasSeen(...FORKS);
  }

  #fail(rule: string, detail: string): never {
    throw this.#world.sim.verdict.violate(
      "right-backup",
      rule,
      `${this.#command.site}, ${this.#command.name ?? "no name"}, ${JSON.stringify(this.#command.moment)}: ${detail}`,
    );
  }
}

function existingFiles({ stored }: ClusterData): StoredFile[] {
  return stored.filter(({ name, destination }) => destination.files.has(name));
}

function isBackupBy({ name }: StoredFile, moment: Moment): boolean {
  const backup = backupOf(name);
  return backup !== null && !isAfter(backup, moment);
}

function endOf(all: readonly { readonly revision: number }[]): number {
  return Math.max(0, ...all.map(({ revision }) => revision));
}

function textOfKeys(keys: readonly Pick<Write, "key" | "value">[]): string {
  return keys
    .map(({ key, value }) => `${key}=${value}`)
    .sort()
    .join(" ");
}
