/**
 * The data directory in which a disaster recovery command creates a new cluster. The command is `quorate cluster
 * rescue` (from a surviving member's data) or `quorate cluster restore` (from a backup). The "local member" is the
 * member that uses this directory. It may keep running, because the command does not modify its files.
 *
 * 1. Read the available copies of the data (snapshots and data directories).
 * 2. Probe which members of the old cluster are running.
 * 3. Build a replacement for the local member's files in a scratch directory. Up to here, nothing has changed.
 * 4. Stage the replacement: move it to the path that the local member checks (staging.ts). The local
 *    member then restarts from it.
 * 5. Wait until the new cluster serves.
 *
 * The new cluster may keep other members of the old cluster too. They learn of the new cluster when they contact the
 * restarted local member (lineage.ts). lifecycle/src/disaster-recovery/new-cluster.ts states the invariants of the new
 * cluster.
 */

import { randomUUID } from "node:crypto";
import { readdirSync, rmSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { BackupSettings } from "@quorate/health";
import {
  buildFollower,
  discardFollower,
  type Files,
  isSwapUnfinished,
  layoutProblem,
  type Marker,
  type MemberPaths,
  markerPath,
  stage,
  stagedIn,
  takeRecoveryLocks,
  withdraw,
} from "@quorate/lifecycle";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { newCluster } from "@quorate/lifecycle/disaster-recovery/new-cluster";
import { goesOnWithout, type RecoveryPlan } from "@quorate/lifecycle/disaster-recovery/recovery-plan";
import { RefusedError } from "@quorate/lifecycle/disaster-recovery/refused-error";
import { buildMember } from "@quorate/lifecycle/disaster-recovery/restored-member";
import { probeAll, type RunningPeer } from "@quorate/lifecycle/disaster-recovery/surviving-members";
import { salvageIdentity, storedFork } from "@quorate/lifecycle/identity/member-identity";
import { applyCa, type CaPlan } from "@quorate/lifecycle/pki/recovered-ca";
import { type Bootstrap, fanOut, type Platform } from "@quorate/member";
import type { Loss, MemberFiles } from "@quorate/member/salvage";
import { type Member, parseUrl } from "@quorate/membership";
import { silentLog, sleep } from "@quorate/platform";
import { Wal } from "@quorate/wal";
import { savedSettings } from "../backups/settings-file.ts";
import { type Config, configOf } from "../config/config.ts";
import type { Settings } from "../config/settings.ts";
import { newDirectoryProblem } from "../config/unexpanded-paths.ts";
import { hasDatabase } from "../data-directory/database-directories.ts";
import { readCachedMemberList } from "../data-directory/member-list-cache.ts";
import { hasObserverState } from "../data-directory/observer-state-file.ts";
import { makeDurably, rejectEtcdData } from "../data-directory/open-data-directory.ts";
import { filesOf, quarantineDirectoryOf, requireSpaceToAdopt } from "../data-directory/staging-and-quarantine.ts";
import { readIdentities } from "../offline-tools/age-identities.ts";
import { isRunningIn } from "../offline-tools/defrag-and-migrate.ts";
import { type Copy, readDirectory, readSnapshot, readSnapshotWithCa } from "../offline-tools/recovery-source.ts";
import type { SalvagedCopy, SalvageSources } from "../offline-tools/salvage-directory.ts";
import { SnapshotFile } from "../offline-tools/snapshot-file.ts";
import { machinePlatform } from "../offline-tools/staging-directory.ts";
import type { PeerClient } from "../peers/peer-client.ts";
import { peerProbesOf } from "../peers/peer-probes.ts";
import { BuiltInCa, randomId } from "../pki/built-in-ca.ts";
import { ownCertificates } from "../pki/local-ca.ts";
import { storageMachine } from "../storage/storage-threads.ts";
import { removeAtExit } from "../system/cleanup-process.ts";
import { DirectoryLock } from "../system/directory-lock.ts";
import { NodeDisk } from "../system/disk.ts";
import { exists } from "../system/file-lookup.ts";
import { writePrivateFile } from "../system/private-file.ts";
import { type CaRecovery, planCaRecovery } from "./ca-recovery.ts";
import { type Callers, callersAt } from "./calling-observers.ts";
import { chownedTo, isRoot, type Owner, ownerFor, ownerProblem, removeEmptyDirectories } from "./file-ownership.ts";
import { OldWitnessAccess } from "./old-witness.ts";
import { commandClientOf, type PeerTlsFiles } from "./peer-port-client.ts";

export { reportsAtPeerPorts } from "./peer-port-client.ts";
export { requestSwitch, switchOutcomeIn, withdrawSwitch } from "./switch-request.ts";
export type { CachedMemberList, Copy, Loss, OldWitnessAccess, RunningPeer, SalvagedCopy };
export { isRunningIn, readCachedMemberList };

export interface RecoveryTargetOptions {
  /**
   * The flags of `quorate serve`, without dashes. They locate the data and, for an empty directory, define the new
   * member.
   */
  readonly settings: Settings;
  /**
   * The certificate files with which this command authenticates to https peer URLs. Null uses the certificates in the
   * data directory.
   */
  readonly tls: PeerTlsFiles | null;
  /** The paths of age identity files, which decrypt encrypted backups. Default: none. */
  readonly identityFiles?: readonly string[];
  /** If true, the directory may be an observer's, in which no cluster must be built. Default: false. */
  readonly allowsObserver?: boolean;
}

export interface CorruptDirectory {
  readonly path: string;
  readonly files: MemberFiles;
  /** Extracts the data that is still readable from the corrupt directory. Throws like `salvageCopy`. */
  readonly salvage: (sources: SalvageSources) => SalvagedCopy;
}

export type NewClusterPlan = RecoveryPlan<Copy>;

/**
 * How long to wait for a running member to switch to the replacement directory that this command has prepared. The
 * member checks for such a directory twice per second, and then gives its open calls one second to finish.
 */
const ADOPTION_TIMEOUT_MS = 20_000;
const RESPONSE_TIMEOUT_MS = 2000;
const POLL_INTERVAL_MS = 100;

export class RecoveryTarget {
  readonly config: Config;
  readonly #platform: Platform & Files;
  readonly #tls: PeerTlsFiles | null;
  readonly #client: PeerClient;
  readonly #scratch: string;
  /** The part of the scratch directory that holds data. Its name is unique, because it may be removed after exit. */
  readonly #work: string;
  readonly #identities: readonly string[];
  /** The snapshots that were read. One that was unpacked or decrypted exists only while it is open. */
  readonly #snapshots: SnapshotFile[] = [];
  readonly #owner: Owner;
  /** True if the data directory did not exist when this object was created. */
  readonly #isNew: boolean;
  #lock: DirectoryLock | null = null;
  #copyCount = 0;
  /** The certificate chains that {@link callersAt} has seen. */
  #chains: Callers["chains"];
  /**
   * Set while this command waits for the running member to switch to the replacement directory, so that `close` can
   * withdraw that directory. The value says which command built it: `cluster rescue` or `cluster restore`. Null at
   * other times.
   */
  #offered: "rescued" | "restored" | null = null;

  /**
   * Locks the data directory for a recovery. Rejects if it is unusable, or another recovery command is using it. Close
   * the result after use.
   */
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
    if (hasObserverState(dataDirectory) && options.allowsObserver !== true) {
      throw new RefusedError(
        `${dataDirectory} is an observer's, which follows a new cluster by itself and begins none: run this on the machine of a member, ` +
          "or with --address and another --data-dir. There this directory may be named as a copy",
      );
    }
    makeDurably(target.#scratch, target.#platform);
    // Give the newly created directories to the member's user right away. If this command is killed, the next recovery
    // command determines that user from the owner of these directories.
    if (target.#isNew && exists(target.#owner.directory)) chownedTo(target.#owner, target.#owner.directory);
    target.#lock = await DirectoryLock.acquire(target.#scratch);
    rmSync(`${target.#scratch}/work`, { recursive: true, force: true });
    // A database under construction needs named files, so it would survive a kill of this command in plaintext.
    if (target.#identities.length > 0) await removeAtExit(target.#work);
    return target;
  }

  private constructor({ settings, tls, identityFiles = [] }: RecoveryTargetOptions) {
    this.#platform = filesOf(machinePlatform(silentLog));
    this.#identities = readIdentities(identityFiles);
    this.config = configOf(settings, true);
    const directory = resolve(this.config.dataDirectory);
    // The scratch directory is on the data's own volume, which has enough space and allows an atomic rename into place.
    // Decrypted data never leaves the data directory, even if that has to be created first.
    const isInside = exists(directory) || this.#identities.length > 0;
    this.#scratch = isInside ? `${directory}/recovering` : `${directory}.recovering`;
    this.#work = `${this.#scratch}/work/${randomUUID()}`;
    this.#owner = ownerFor(directory);
    this.#isNew = !exists(directory);
    this.#tls = tls ?? ownCertificates(directory);
    this.#client = commandClientOf(this.#tls, this.#platform);
  }

  get hasMember(): boolean {
    return hasMemberData(this.config);
  }

  /** True while the member of a data directory replaces its files, or if it has crashed in doing so. Default: the local one. */
  isSwapUnfinished(dataDirectory: string = this.config.dataDirectory): boolean {
    return isSwapUnfinished(dataDirectory, this.#platform.disk);
  }

  /** The directories in aside/, the newest first. */
  get quarantines(): string[] {
    const aside = quarantineDirectoryOf(this.config.dataDirectory);
    return (exists(aside) ? readdirSync(aside).sort().reverse() : []).map((name) => `${aside}/${name}`);
  }

  /**
   * The user who will own the new files if this command runs as root. Null if the command runs as another user, who
   * then owns the files.
   */
  get owner(): Owner | null {
    return isRoot() ? this.#owner : null;
  }

  /**
   * Returns the backup settings that the local member or one of the data copies has recorded. Settings files take
   * precedence over the settings stored inside a copy's data.
   */
  backupSettingsOf(copies: readonly Copy[]): BackupSettings | undefined {
    const directories = [this.config.dataDirectory, ...copies.map(({ path }) => path)];
    return [...directories.map(savedSettings), ...copies.map(({ backups }) => backups)].find(Boolean);
  }

  /** Returns an unused path on the data's own volume. Anything created there is removed by {@link close}. */
  freePath(): string {
    const path = `${this.#work}/copy-${++this.#copyCount}`;
    makeDurably(dirname(path), this.#platform);
    return path;
  }

  /**
   * Reads the snapshot file or data directory at `path`, by default the local data directory. `walOfPath` defaults to
   * member/wal below `path`. Rejects with an Error that describes the problem with the files.
   */
  async read(path?: string, walOfPath?: string): Promise<Copy> {
    const paths = this.#pathsOf(path, walOfPath);
    if (!exists(paths.dataDirectory)) throw new RefusedError("there is no such file or directory");
    if (statSync(paths.dataDirectory).isDirectory()) return readDirectory(paths, this.freePath(), this.#platform);
    const source = await SnapshotFile.open(paths.dataDirectory, this.#identities, this.#scratch);
    this.#snapshots.push(source);
    return readSnapshotWithCa(source, this.#identities, this.#platform);
  }

  #pathsOf(dataDirectory?: string, walDirectory = `${dataDirectory}/member/wal`): MemberPaths {
    return dataDirectory === undefined ? this.config : { dataDirectory, walDirectory };
  }

  /** Reads the snapshot that the observer `owner` has sent from `endpoint`. Throws like {@link read}. */
  readObserver(endpoint: string, path: string, owner: Pick<CachedMemberList, "clusterId" | "memberId">): Copy {
    const copy = new SnapshotFile(path).use((source) => readSnapshot(source, this.#platform, owner));
    return { ...copy, path: endpoint, isObservers: true };
  }

  /** Returns the ID of the history that a copy belongs to, or else the local member; undefined if neither records it. */
  historyIdOf({ path, roster }: Copy): string | undefined {
    const { dataDirectory } = this.config;
    const idIn = (directory: string, ids: CachedMemberList | null): string | undefined =>
      ids === null ? undefined : salvageIdentity(directory, ids, this.#platform).history?.id;
    return idIn(path, roster) ?? idIn(dataDirectory, readCachedMemberList(dataDirectory));
  }

  /** Returns the nonce of a copy's history; undefined if it records none. */
  nonceOf({ path, roster }: Copy): string | undefined {
    return roster === null ? undefined : salvageIdentity(path, roster, this.#platform).nonce;
  }

  /** Returns the log position at which --force-new-cluster began a copy's history; undefined if it did not. */
  forkOf({ path, roster }: Copy): Copy["lastEntry"] | undefined {
    return roster === null ? undefined : storedFork(path, roster, this.#platform)?.fork.upTo;
  }

  /**
   * Verifies the data directory of a stopped member, by default the local one. Resolves with null if it is not a
   * Quorate data directory, or none of its data is corrupt. Throws like `readFiles`.
   */
  async findCorruption(path?: string): Promise<CorruptDirectory | null> {
    const paths = this.#pathsOf(path);
    if (!exists(paths.walDirectory) || !hasMemberData(paths)) return null;
    const { readFiles, salvageCopy } = await import("../offline-tools/salvage-directory.ts");
    const files = readFiles(paths);
    if (files.corruptions.every(({ severity }) => severity === "harmless")) return null;
    const salvage: CorruptDirectory["salvage"] = (sources) =>
      salvageCopy(paths, { ...sources, scratch: this.freePath(), files });
    return { path: paths.dataDirectory, files, salvage };
  }

  /**
   * Reads a data directory that has a database but no WAL, for example because its member ran with --wal-dir. Such a
   * directory is not enough to create a cluster from, but it can supply records that are unreadable in another, corrupt
   * directory. Resolves with null if `path` is anything else. Throws like `readFiles`.
   */
  async filesWithoutWal(path: string): Promise<MemberFiles | null> {
    if (!statSync(path).isDirectory() || exists(`${path}/member/wal`) || !hasDatabase(`${path}/member`)) return null;
    const { readFiles } = await import("../offline-tools/salvage-directory.ts");
    const walDirectory = this.freePath();
    makeDurably(walDirectory, this.#platform);
    return readFiles({ dataDirectory: path, walDirectory });
  }

  /**
   * Returns the access to the witness of the `old` cluster, or null if it has none. `newest` is the most recent data of
   * that cluster, if any was read.
   */
  witnessOf(old: CachedMemberList | null, newest: Copy | null): OldWitnessAccess | null {
    const found = newest?.witness ?? old?.witness;
    if (old === null || found === undefined) return null;
    const sequence = newest?.witness?.sequence ?? 0;
    const witness = { clusterId: old.clusterId, witnessId: found.id, location: found.location, sequence };
    return new OldWitnessAccess(witness, this.config.dataDirectory, this.#platform);
  }

  /** Probes all members, including the local one, and resolves with those that are running. */
  async findRunningMembers(old: CachedMemberList | null): Promise<RunningPeer[]> {
    const probes = peerProbesOf(this.#client, this.#platform.timers);
    return old === null ? [] : probeAll(old.members, old.clusterId, { probes, ownUrls: [] });
  }

  /**
   * Asks the members in the cached list whether they have formed a cluster without the local member. That can happen
   * through `cluster rescue` or `cluster restore`, or through --force-new-cluster, which keeps the cluster ID. Resolves
   * with a peer URL of that cluster, or with null if none is found.
   */
  async replacementClusterOf({ members, clusterId, memberId }: CachedMemberList): Promise<string | null> {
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

  /**
   * Locks the running members that the new cluster will keep, so that no other disaster recovery command uses them
   * concurrently. Resolves with null, or with the reason why this command must abort.
   */
  async lockMembers({ old, own, along }: NewClusterPlan, isRunning: boolean): Promise<string | null> {
    if (old === null) return null;
    const running = [...(isRunning ? [own] : []), ...along.filter(({ dataDirectory }) => dataDirectory === undefined)];
    return takeRecoveryLocks(running, ({ peerUrls }) =>
      this.#client.recoveryLock(peerUrls, old.clusterId, own.peerUrls[0]!, RESPONSE_TIMEOUT_MS),
    );
  }

  /** Chooses the new cluster's CA state, and changes nothing. Rejects with RefusedError if a backup's CA is incomplete. */
  planCa(plan: NewClusterPlan): Promise<CaRecovery> {
    const own = this.config.builtInCa !== null || this.#ca.exists ? this.#ca : null;
    return planCaRecovery(own, plan, this.#chains ?? [], this.#client.http);
  }

  get #ca(): BuiltInCa {
    return new BuiltInCa(`${this.config.dataDirectory}/authority`);
  }

  /** True if the local member has written this marker (lifecycle/src/directory/markers.ts). */
  hasMarker(marker: Marker): boolean {
    return exists(markerPath(this.config.dataDirectory, marker));
  }

  /** Listens on `peerUrl`, the URL of the stopped local member, for the members and observers that still dial it. */
  async callersAt(peerUrl: string, old: CachedMemberList | null): Promise<Callers> {
    const port = { clusterId: old?.clusterId, tls: this.#tls, ca: this.#ca };
    const callers = await callersAt(parseUrl(peerUrl), port, this.#platform.timers);
    this.#chains = callers.chains;
    return callers;
  }

  /**
   * Builds the data directory of the new cluster's first member. Resolves with a function that hands this directory to
   * the local member as the replacement for its files. Nothing changes until that function is called. If the member
   * `isRunning`, the function waits until it has switched to the new directory, and rejects with RefusedError if it
   * does not.
   */
  async build(plan: NewClusterPlan): Promise<(isRunning: boolean) => Promise<Bootstrap>> {
    const { by, old, along } = plan;
    const platform = this.#platform;
    // Look up whether the data has been through a --force-new-cluster. A member's directory records that. For a
    // snapshot or an observer's data, assume that it has the same history as the local data directory, and look there.
    const [source, ids] =
      plan.copy.roster === null || plan.copy.isObservers
        ? [this.config.dataDirectory, old]
        : [plan.copy.path, plan.copy.roster];
    const forced = ids === null ? undefined : storedFork(source, ids, platform);
    const { bootstrap, contents, successors } = newCluster({ ...plan, forced }, randomId, platform.clock.wallMs());
    const { clusterId } = bootstrap;
    const directory = `${this.#work}/member`;
    makeDurably(`${directory}/wal`, platform);
    await buildMember(directory, `${directory}/wal`, contents, bootstrap, { ...platform, storage: storageMachine() });
    const { ca } = await this.planCa(plan);

    return async (isRunning) => {
      const { dataDirectory } = this.config;
      const stopped = along.flatMap((member) =>
        member.dataDirectory === undefined ? [] : { member, there: member.dataDirectory },
      );
      const followers = new Map<string, string>();
      try {
        // Do everything that needs disk space before any member is handed its replacement directory. If the volume is
        // full, the recovery then fails without having changed anything.
        for (const { member, there } of stopped) {
          makeDurably(there, platform);
          const ids = { clusterId, memberId: successors.get(member)! };
          followers.set(there, buildFollower(there, ids, platform, platform));
        }
        requireSpaceToAdopt(this.config, directory);
        makeDurably(dataDirectory, platform);
        if (ca !== null) this.#provideCa(ca, plan.own.peerUrls[0]!);
        const kind = by === "rescue" ? "rescued" : "restored";
        if (this.#isNew) chownedTo(this.#owner, this.#owner.directory);
        stage(chownedTo(this.#owner, directory), dataDirectory, kind, platform);
        if (isRunning) await this.#untilAdopted(kind, old);
        for (const [there, follower] of followers)
          stage(chownedTo(ownerFor(there), follower), there, "following", platform);
      } finally {
        for (const { there } of stopped) discardFollower(there, platform);
      }
      return bootstrap;
    };
  }

  async #untilAdopted(kind: "rescued" | "restored", old: CachedMemberList | null): Promise<void> {
    const { dataDirectory } = this.config;
    this.#offered = kind;
    for (let waitedMs = 0; stagedIn(dataDirectory, this.#platform.disk) !== null; waitedMs += POLL_INTERVAL_MS) {
      if (waitedMs >= ADOPTION_TIMEOUT_MS && withdraw(dataDirectory, kind, this.#platform)) {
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

  /**
   * Fetches the new cluster's member list from the local member. Resolves with null if the local member does not yet
   * respond as a member of the new cluster. In the list, the members that are serving have client URLs.
   */
  async membersOf({ clusterId, memberId, members }: Bootstrap): Promise<readonly Member[] | null> {
    const list = await this.#client.members(members.find(({ id }) => id === memberId)!.peerUrls, RESPONSE_TIMEOUT_MS);
    return list.kind === "answered" && list.clusterId === clusterId ? list.members : null;
  }

  /**
   * Removes the scratch directory, and any replacement directory that a running member has not switched to. Safe to
   * call repeatedly.
   */
  close(): void {
    if (this.#lock === null) return;
    if (this.#offered !== null) withdraw(this.config.dataDirectory, this.#offered, this.#platform);
    rmSync(this.#scratch, { recursive: true, force: true });
    for (const snapshot of this.#snapshots) snapshot.close();
    if (this.#isNew) removeEmptyDirectories(this.#owner, this.config.dataDirectory);
    this.#lock.release();
    this.#lock = null;
  }

  #provideCa(plan: CaPlan, peerUrl: string): void {
    const ca = this.#ca;
    makeDurably(ca.directory, this.#platform);
    applyCa(ca, plan, this.#platform.clock);
    if (plan.source !== "own") ca.renew(parseUrl(peerUrl).host, this.#platform.clock);
    chownedTo(this.#owner, ca.directory);
  }
}

/**
 * True if the directory holds a member. A member that has lost its entire database still has its WAL and its `owner`
 * file.
 */
function hasMemberData({ dataDirectory, walDirectory }: MemberPaths): boolean {
  if (hasDatabase(`${dataDirectory}/member`)) return true;
  return exists(`${dataDirectory}/member/owner`) && Wal.exists({ disk: new NodeDisk(), directory: walDirectory });
}

/**
 * Allows a diverged member to rejoin. Such a member holds committed entries that its cluster has lost, and refuses to
 * start. This function writes a marker file which says that an operator has merged or discarded those entries. The
 * member may then move its files into quarantine and rejoin. Throws file system errors.
 */
export function markMerged(dataDirectory: string): void {
  writePrivateFile(markerPath(dataDirectory, "merged"), "");
}
