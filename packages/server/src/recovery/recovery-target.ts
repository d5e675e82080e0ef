/**
 * The data directory in which `quorate cluster rescue` and `restore` begin a new cluster. The member in it may run meanwhile: nothing of
 * its own is touched here. It finds its successor (staging-and-quarantine.ts) and starts again as that, and the members that are taken along hear of
 * it when they call (lineage.ts).
 *
 *   read copies ─▶ look for the members ─▶ build ─▶ offer ─▶ until the new cluster serves
 *   └──────────── nothing has changed ─────────────┘
 *
 * lifecycle/src/disaster-recovery/new-cluster.ts has the invariants of the new cluster.
 */

import { existsSync, rmSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { BackupSettings } from "@quorate/health";
import { type MemberPaths, markerPath, takeRecoveryLocks } from "@quorate/lifecycle";
import type { Roster } from "@quorate/lifecycle/directory/roster";
import { type NewClusterOptions, newCluster, type OldMember } from "@quorate/lifecycle/disaster-recovery/new-cluster";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { goesOnWithout } from "@quorate/lifecycle/disaster-recovery/rescue-copy";
import { buildMember } from "@quorate/lifecycle/disaster-recovery/restored-member";
import { lookForAll, type Sighting } from "@quorate/lifecycle/disaster-recovery/survivors";
import { storedFork } from "@quorate/lifecycle/identity/member-identity";
import { type CaSource, caSourceFor } from "@quorate/lifecycle/pki/recovered-ca";
import { type Bootstrap, fanOut, type Platform } from "@quorate/member";
import type { MemberFiles } from "@quorate/member/salvage";
import { type Member, parseUrl } from "@quorate/membership";
import { silentLog, sleep } from "@quorate/platform";
import { Wal } from "@quorate/wal";
import { savedSettings } from "../backups/settings-file.ts";
import { callerAt } from "../bootstrap/lost-disk-detection.ts";
import { peerProbesOf } from "../bootstrap/peer-probes.ts";
import { type Config, configOf } from "../config/config.ts";
import type { Settings } from "../config/settings.ts";
import { newDirectoryProblem } from "../config/unexpanded-paths.ts";
import { hasDatabase } from "../data-directory/database-directories.ts";
import { readCachedMemberList } from "../data-directory/member-list-cache.ts";
import { hasObserverState } from "../data-directory/observer-state-file.ts";
import { makeDurably, rejectEtcdData } from "../data-directory/open-data-directory.ts";
import {
  buildFollower,
  discardFollower,
  layoutProblem,
  requireSpaceToAdopt,
  stage,
  stagedIn,
  withdraw,
} from "../data-directory/staging-and-quarantine.ts";
import { isRunningIn } from "../offline-tools/defrag-and-migrate.ts";
import { type Copy, readCopy } from "../offline-tools/recovery-source.ts";
import type { Loss, SalvagedCopy, SalvageSources } from "../offline-tools/salvage-directory.ts";
import { machinePlatform } from "../offline-tools/staging-directory.ts";
import type { PeerClient } from "../peers/peer-client.ts";
import { BuiltInCa, randomId } from "../pki/built-in-ca.ts";
import { ownCertificates } from "../pki/local-ca.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { DirectoryLock } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { writePrivateFile } from "../system/private-file.ts";
import { chownedTo, isRoot, type Owner, ownerFor, ownerProblem, removeEmptyParents } from "./file-ownership.ts";
import { clientOf } from "./member-rejoin.ts";

export { requestSwitch, switchOutcomeIn, withdrawSwitch } from "./cluster-switch.ts";
export type { Copy, Loss, Roster, SalvagedCopy, Sighting };
export { isRunningIn, readCachedMemberList };

export interface RecoveryTargetOptions {
  /** Flags of `quorate serve` without their dashes, which say where the data is and, for an empty directory, who its member will be. */
  readonly settings: Settings;
  /** The files of the certificate that this command shows at https peer URLs. Null: the certificates in the data directory. */
  readonly tls: { readonly caFile: string; readonly certFile: string; readonly keyFile: string } | null;
}

export interface CorruptDirectory {
  readonly path: string;
  readonly files: MemberFiles;
  /** Fails as `salvageCopy` does. */
  readonly salvage: (sources: SalvageSources) => SalvagedCopy;
}

export interface NewClusterPlan extends NewClusterOptions {
  readonly copy: Copy;
  /** Other copies that were read, of which one may have the key of the authority. */
  readonly others: readonly Copy[];
  /** Other members of `old`. One with a `dataDirectory` is on this machine and does not run, so its directory is made ready here. */
  readonly along: readonly (OldMember & { readonly dataDirectory?: string })[];
}

/** A member looks for a successor twice a second, and gives its calls a second to end. */
const ADOPTION_TIMEOUT_MS = 20_000;
const RESPONSE_TIMEOUT_MS = 2000;
const POLL_INTERVAL_MS = 100;

export class RecoveryTarget {
  readonly config: Config;
  readonly #platform: Platform = machinePlatform(silentLog);
  readonly #client: PeerClient;
  readonly #scratch: string;
  readonly #owner: Owner;
  /** The data directory did not exist when the site was opened. */
  readonly #isNew: boolean;
  #lock: DirectoryLock | null = null;
  #copyCount = 0;
  /** The successor that a running member has yet to take. */
  #offered: "rescued" | "restored" | null = null;

  /** Rejects with the reason if the directory cannot be used, or another such command works in it. Close it after use. */
  static async open(options: RecoveryTargetOptions): Promise<RecoveryTarget> {
    const target = new RecoveryTarget(options);
    rejectEtcdData(target.config, target.#platform.disk);
    const { dataDirectory, walDirectory } = target.config;
    const problem =
      newDirectoryProblem("data-dir", dataDirectory) ??
      newDirectoryProblem("wal-dir", walDirectory) ??
      layoutProblem(target.config, target.#platform) ??
      ownerProblem(target.#owner);
    if (problem !== null) throw new RefusedError(problem);
    if (hasObserverState(dataDirectory)) {
      throw new RefusedError(
        `${dataDirectory} is an observer's, which follows a new cluster by itself and begins none: run this on the machine of a member, ` +
          "or with --address and another --data-dir. There this directory may be named as a copy",
      );
    }
    makeDurably(target.#scratch, target.#platform);
    // If this command is killed, the next one takes the owner from the directories that this one has made.
    if (target.#isNew && existsSync(target.#owner.directory)) chownedTo(target.#owner, target.#owner.directory);
    target.#lock = await DirectoryLock.acquire(target.#scratch);
    rmSync(`${target.#scratch}/work`, { recursive: true, force: true });
    return target;
  }

  private constructor({ settings, tls }: RecoveryTargetOptions) {
    this.config = configOf(settings, true);
    const directory = resolve(this.config.dataDirectory);
    // On the data's own disk, which has room, and from which a directory can be renamed into place.
    this.#scratch = existsSync(directory) ? `${directory}/recovering` : `${directory}.recovering`;
    this.#owner = ownerFor(directory);
    this.#isNew = !existsSync(directory);
    const files = tls ?? ownCertificates(directory);
    const peerTls = {
      "peer-trusted-ca-file": files?.caFile,
      "peer-cert-file": files?.certFile,
      "peer-key-file": files?.keyFile,
    };
    const shown = Object.entries(peerTls).filter((each): each is [string, string] => each[1] !== undefined);
    const listening: [string, string][] = files === null ? [] : [["listen-peer-urls", "https://localhost:2380"]];
    this.#client = clientOf(configOf(new Map([...shown, ...listening]), true), this.#platform);
  }

  get hasMember(): boolean {
    return hasMemberData(this.config);
  }

  /** Who gets the files that this command makes, if it runs as root; null for any other user, who keeps them. */
  get owner(): Owner | null {
    return isRoot() ? this.#owner : null;
  }

  /** The backup settings that a copy or the member here has recorded, the most recent kind of record first. */
  backupSettingsOf(copies: readonly Copy[]): BackupSettings | undefined {
    const directories = [this.config.dataDirectory, ...copies.map(({ path }) => path)];
    return [...directories.map(savedSettings), ...copies.map(({ backups }) => backups)].find(
      (each) => each !== undefined,
    );
  }

  /** A path on the data's own disk at which nothing is yet. Whatever is put there goes when the site is closed. */
  freePath(): string {
    const path = `${this.#scratch}/work/copy-${++this.#copyCount}`;
    makeDurably(dirname(path), this.#platform);
    return path;
  }

  /** Default: the directory here. `walOfPath` defaults to its member/wal. Rejects with an Error that says what is wrong with the copy. */
  read(path?: string, walOfPath?: string): Promise<Copy> {
    const { dataDirectory, walDirectory } = this.config;
    const scratch = this.freePath();
    return readCopy(
      path === undefined ? { path: dataDirectory, walDirectory, scratch } : { path, walDirectory: walOfPath, scratch },
      this.#platform,
    );
  }

  /**
   * Verifies a data directory whose member does not run; default: the one here. Resolves with null if it is no directory of Quorate, or
   * if no data in it is corrupt. Fails as `filesOf` does.
   */
  async findCorruption(path?: string): Promise<CorruptDirectory | null> {
    const paths = path === undefined ? this.config : { dataDirectory: path, walDirectory: `${path}/member/wal` };
    if (!existsSync(paths.walDirectory) || !hasMemberData(paths)) return null;
    const { filesOf, salvageCopy } = await import("../offline-tools/salvage-directory.ts");
    const files = filesOf(paths);
    if (files.corruptions.every(({ severity }) => severity === "harmless")) return null;
    const salvage: CorruptDirectory["salvage"] = (sources) =>
      salvageCopy(paths, { ...sources, scratch: this.freePath(), files }, this.#platform);
    return { path: paths.dataDirectory, files, salvage };
  }

  /**
   * The files of a data directory that has a database and no WAL, such as one of a member with --wal-dir; null for anything else. No
   * cluster can begin with them, but a salvage can take records from them. Fails as `filesOf` does.
   */
  async filesWithoutWal(path: string): Promise<MemberFiles | null> {
    if (!statSync(path).isDirectory() || existsSync(`${path}/member/wal`) || !hasDatabase(`${path}/member`))
      return null;
    const { filesOf } = await import("../offline-tools/salvage-directory.ts");
    const walDirectory = this.freePath();
    makeDurably(walDirectory, this.#platform);
    return filesOf({ dataDirectory: path, walDirectory });
  }

  /** The members that run, the one here included. */
  findRunningMembers({ members, clusterId }: Roster): Promise<Sighting[]> {
    return lookForAll(members, clusterId, { probes: peerProbesOf(this.#client, this.#platform.timers), ownUrls: [] });
  }

  /**
   * The peer URL at which a cluster answers that goes on without the member here: by a rescue or a restore, or with the old id, as after
   * --force-new-cluster. Null if none does.
   */
  async replacementClusterOf({ members, clusterId, memberId }: Roster): Promise<string | null> {
    const client = this.#client;
    const goesOn = async ({ id, peerUrls }: Member): Promise<boolean> => {
      const [news, list, told] = await Promise.all([
        client.supersession(peerUrls, clusterId, memberId, RESPONSE_TIMEOUT_MS),
        client.members(peerUrls, RESPONSE_TIMEOUT_MS),
        client.report({ id, peerUrls }, clusterId, RESPONSE_TIMEOUT_MS),
      ]);
      return goesOnWithout(memberId, {
        isSuperseded: news.kind === "answered",
        hasLeader: told.kind === "reported" && told.report.leader !== null,
        members: list.kind === "answered" ? list.members : null,
      });
    };
    const { answers } = await fanOut(members, goesOn);
    return members.find((each) => answers.get(each))?.peerUrls[0] ?? null;
  }

  /** Takes the recovery locks of the running members of the new cluster. Resolves with null, or with why the command must not go on. */
  async lockMembers({ old, own, along }: NewClusterPlan, isRunning: boolean): Promise<string | null> {
    if (old === null) return null;
    const running = [...(isRunning ? [own] : []), ...along.filter(({ dataDirectory }) => dataDirectory === undefined)];
    return takeRecoveryLocks(running, ({ peerUrls }) =>
      this.#client.recoveryLock(peerUrls, old.clusterId, own.peerUrls[0]!, RESPONSE_TIMEOUT_MS),
    );
  }

  /** Whether the new cluster gets an authority that no client knows. A voter that is taken along would hand the old one's key over. */
  createsCa(plan: NewClusterPlan): boolean {
    const ca = this.#keylessCa();
    return ca !== null && this.#caSource(ca, plan).kind === "create";
  }

  /** The member here has been shown to lack entries that it had confirmed, and does not start. */
  get isRolledBack(): boolean {
    return existsSync(markerPath(this.config.dataDirectory, "rolledBack"));
  }

  /** The member here holds committed entries that its cluster has lost, and does not start. */
  get isDiverged(): boolean {
    return existsSync(markerPath(this.config.dataDirectory, "diverged"));
  }

  /** The member here has heard of such a cluster. */
  get isSuperseded(): boolean {
    return existsSync(markerPath(this.config.dataDirectory, "superseded"));
  }

  /** Listens in place of a member that does not run, for members that have joined while it was away. See `callerAt`. */
  callerAt(peerUrl: string): Promise<string | null> {
    return callerAt(parseUrl(peerUrl), this.#platform.timers);
  }

  /**
   * Builds the new cluster's first member. Nothing has changed before the call that it resolves with puts that in place. If the member
   * here `isRunning`, the call waits until it has taken its successor, and rejects with RefusedError if it does not.
   */
  async build(plan: NewClusterPlan): Promise<(isRunning: boolean) => Promise<Bootstrap>> {
    const { by, old, along } = plan;
    const platform = this.#platform;
    // A snapshot has no identity file. It counts as a copy of the history here.
    const [source, ids] =
      plan.copy.roster === null ? [this.config.dataDirectory, old] : [plan.copy.path, plan.copy.roster];
    const forced = ids === null ? undefined : storedFork(source, ids, platform);
    const { bootstrap, contents, successors } = newCluster({ ...plan, forced }, randomId, platform.clock.wallMs());
    const { clusterId } = bootstrap;
    const directory = `${this.#scratch}/work/member`;
    makeDurably(`${directory}/wal`, platform);
    await buildMember(directory, `${directory}/wal`, contents, bootstrap, { ...platform, storage: storageMachine() });
    platform.disk.syncDirectory(directory);

    return async (isRunning) => {
      const { dataDirectory } = this.config;
      const stopped = along.flatMap((member) =>
        member.dataDirectory === undefined ? [] : { member, there: member.dataDirectory },
      );
      const followers = new Map<string, string>();
      try {
        // Whatever needs space comes before the first directory is staged, so that a full volume changes nothing.
        for (const { member, there } of stopped) {
          makeDurably(there, platform);
          followers.set(there, buildFollower(there, { clusterId, memberId: successors.get(member)! }, platform));
        }
        requireSpaceToAdopt(this.config, directory);
        makeDurably(dataDirectory, platform);
        this.#provideCa(plan);
        const kind = by === "rescue" ? "rescued" : "restored";
        if (this.#isNew) chownedTo(this.#owner, this.#owner.directory);
        stage(chownedTo(this.#owner, directory), dataDirectory, kind, platform);
        if (isRunning) await this.#untilAdopted(kind, old);
        for (const [there, follower] of followers)
          stage(chownedTo(ownerFor(there), follower), there, "following", platform);
      } finally {
        for (const { there } of stopped) discardFollower(there);
      }
      return bootstrap;
    };
  }

  async #untilAdopted(kind: "rescued" | "restored", old: Roster | null): Promise<void> {
    const { dataDirectory } = this.config;
    this.#offered = kind;
    for (let waitedMs = 0; stagedIn(dataDirectory) !== null; waitedMs += POLL_INTERVAL_MS) {
      if (waitedMs >= ADOPTION_TIMEOUT_MS && withdraw(dataDirectory, kind)) {
        throw new RefusedError(
          "the member here has not adopted the new data, and keeps running unchanged: stop it, and try again",
        );
      }
      await sleep(this.#platform.timers, POLL_INTERVAL_MS);
    }
    this.#offered = null;
    if (old !== null && readCachedMemberList(dataDirectory)?.clusterId === old.clusterId) {
      throw new RefusedError("the cluster has a leader again, so its member here has called the rescue off");
    }
  }

  /** The members of the new cluster, as the one here lists them; those that serve have client URLs. Null: it does not answer yet. */
  async membersOf({ clusterId, memberId, members }: Bootstrap): Promise<readonly Member[] | null> {
    const list = await this.#client.members(members.find(({ id }) => id === memberId)!.peerUrls, RESPONSE_TIMEOUT_MS);
    return list.kind === "answered" && list.clusterId === clusterId ? list.members : null;
  }

  /** Removes the scratch folder, and a successor that a running member has not taken. May be called again. */
  close(): void {
    if (this.#lock === null) return;
    if (this.#offered !== null) withdraw(this.config.dataDirectory, this.#offered);
    rmSync(this.#scratch, { recursive: true, force: true });
    if (this.#isNew) removeEmptyParents(this.#owner, this.config.dataDirectory);
    this.#lock.release();
    this.#lock = null;
  }

  /** Null if the member here has no authority, or has its key. */
  #keylessCa(): BuiltInCa | null {
    const ca = new BuiltInCa(`${this.config.dataDirectory}/authority`);
    return (this.config.builtInCa !== null || ca.exists) && !ca.hasKey ? ca : null;
  }

  /** A new machine, or a learner's, takes the authority that came with a copy, so that clients' certificates stay good, or makes one. */
  #provideCa(plan: NewClusterPlan): void {
    const ca = this.#keylessCa();
    if (ca === null) return;
    makeDurably(ca.directory, this.#platform);
    const source = this.#caSource(ca, plan);
    if (source.kind === "copy") ca.adopt(source.from);
    else if (source.kind === "create") ca.create(this.#platform.clock);
    ca.renew(parseUrl(plan.own.peerUrls[0]!).host, this.#platform.clock);
    chownedTo(this.#owner, ca.directory);
  }

  #caSource(own: BuiltInCa, { copy, others, old, along }: NewClusterPlan): CaSource<BuiltInCa> {
    const copies = [copy, ...others].map(({ path }) => new BuiltInCa(`${path}/authority`));
    const isVoterAlong = old?.members.some(({ id, isLearner }) => !isLearner && along.some((each) => each.id === id));
    return caSourceFor(own, copies, isVoterAlong === true);
  }
}

/** A member whose database is lost altogether still has its log, and the note of whose database it was. */
function hasMemberData({ dataDirectory, walDirectory }: MemberPaths): boolean {
  if (hasDatabase(`${dataDirectory}/member`)) return true;
  return existsSync(`${dataDirectory}/member/owner`) && Wal.exists({ disk: new NodeDisk(), directory: walDirectory });
}

/** Lets a diverged member quarantine its files and rejoin. Throws the system's error. */
export function markMerged(dataDirectory: string): void {
  writePrivateFile(markerPath(dataDirectory, "merged"), "");
}
