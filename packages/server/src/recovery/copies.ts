/**
 * Reads a copy of a cluster's data, to see how far it goes and to begin a new cluster with it: a snapshot file, or the data directory of
 * a member, ours or etcd's. The original is only read.
 *
 *   directory ─▶ copied into a scratch folder ─▶ every entry of its log is applied ─▶ snapshot file
 *
 * Entries that the member did not know to be committed are applied, too: a log learns of a commit only with later entries, so the newest
 * acknowledged writes are among them. With them may come a few whose clients were never answered.
 */
import { cpSync, existsSync, readdirSync, rmSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { NoTokens } from "@quorate/auth";
import type { LogEnd } from "@quorate/health";
import { AppliedState, Member, type PeerNetwork, type World } from "@quorate/member";
import { BboltStorage } from "@quorate/mvcc";
import { EMPTY_HARD_STATE } from "@quorate/raft";
import { Wal } from "@quorate/wal";
import { assert, throwIfBroken } from "@quorate/world";
import { sleep } from "../bootstrap/discovery-world.ts";
import { type Config, memberOptionsOf } from "../config/config.ts";
import { RefusedError } from "../offline/errors.ts";
import { importEtcd } from "../offline/import-etcd.ts";
import { SnapshotSource } from "../offline/snapshot-source.ts";
import { closeDatabase } from "../offline/stopped-member.ts";
import { configOfDirectory } from "../offline/unfinished-member.ts";
import { type OpenedMember, openDataDirectory } from "../opening/data-directory.ts";
import { storedLineage } from "./lineage.ts";
import { type Roster, rosterOf } from "./roster.ts";

export interface Copy {
  /** As it was given. */
  readonly path: string;
  /** All of its contents. */
  readonly snapshotPath: string;
  /** Null for a snapshot, which does not say whose it is. */
  readonly roster: Roster | null;
  /** The members that it knows of, those removed included. */
  readonly memberIds: readonly bigint[];
  /** The cluster that the last rescue or restore of this data has made, in which terms and indexes began anew; null: none has. */
  readonly foundedAs: string | null;
  readonly lastEntry: LogEnd;
  readonly revision: number;
  readonly isAuthEnabled: boolean;
  /** The date of its files, which a plain copy does not keep, in milliseconds since 1970. */
  readonly writtenMs: number;
}

interface CopyPlace {
  readonly path: string;
  /** Default: member/wal below `path`. */
  readonly walDirectory?: string | undefined;
  /** Does not exist. It has the copy's snapshot afterwards, and is the caller's to remove. */
  readonly scratch: string;
}

/** A member without a majority writes nothing, except for a moment after it has lost it. */
const COPY_ATTEMPTS = 5;
const PAUSE_MS = 500;

/** Rejects with RefusedError, or with the error that says what is wrong with the files. */
export async function readCopy(place: CopyPlace, world: World): Promise<Copy> {
  const { path, scratch } = place;
  if (!existsSync(path)) throw new RefusedError("there is no such file or directory");
  if (!statSync(path).isDirectory()) return readSnapshot(path, world);
  const walDirectory = place.walDirectory ?? `${path}/member/wal`;
  if (!existsSync(walDirectory)) {
    const isMembers = existsSync(`${path}/member`);
    throw new RefusedError(
      isMembers ? "it has no log in member/wal" : "it is no data directory: there is no member/ in it",
    );
  }
  const segments = readdirSync(walDirectory).filter((name) => name.endsWith(".wal"));
  const writtenMs = Math.max(0, ...segments.map((name) => statSync(join(walDirectory, name)).mtimeMs));
  if (Wal.exists({ disk: world.disk, directory: walDirectory })) await copyAtRest(path, walDirectory, scratch, world);
  else await importEtcd({ from: path, fromWalDirectory: walDirectory, to: scratch, log: world.log });
  const contents = await applyAll(configOfDirectory(scratch), world).catch((error: Error) => {
    throwIfBroken(error);
    throw new RefusedError(error.message.replaceAll(scratch, path), { cause: error });
  });
  return { path, writtenMs, ...contents };
}

function readSnapshot(path: string, { clock, log }: World): Copy {
  const source = new SnapshotSource(path);
  try {
    // The database file of an etcd has none.
    if (source.hasDigest) source.checkDigest();
    const options = { ...configOfDirectory(path), clusterId: 0n, clock, log };
    const state = AppliedState.open(new BboltStorage(path, source), options);
    const { appliedTerm: term, appliedIndex: index } = state.backend;
    const known = { ...knownOf(state), lastEntry: { term, index } };
    return { path, snapshotPath: path, roster: null, writtenMs: statSync(path).mtimeMs, ...known };
  } finally {
    source.close();
  }
}

/** The member may run. A copy counts if no file has changed while it was made. */
async function copyAtRest(path: string, walDirectory: string, to: string, { timers }: World): Promise<void> {
  const databases = (): string[] => readdirSync(`${path}/member`).filter((name) => /^db(\.|$)/.test(name));
  const isWanted = (file: string): boolean => !basename(file).startsWith("lock");
  const fingerprint = (): string =>
    [walDirectory, ...databases().map((name) => `${path}/member/${name}`)]
      .flatMap((directory) => readdirSync(directory).map((name) => join(directory, name)))
      .filter(isWanted)
      .map((file) => `${file} ${statSync(file, { throwIfNoEntry: false })?.mtimeMs}`)
      .join();
  const options = { recursive: true, dereference: true, filter: isWanted };
  for (let attempt = 1; attempt <= COPY_ATTEMPTS; attempt++) {
    const before = fingerprint();
    for (const name of databases()) cpSync(`${path}/member/${name}`, `${to}/member/${name}`, options);
    cpSync(walDirectory, `${to}/member/wal`, options);
    if (fingerprint() === before) return;
    rmSync(to, { recursive: true });
    await sleep(timers, PAUSE_MS);
  }
  throw new RefusedError("its member keeps writing to it: stop that first");
}

async function applyAll(config: Config, world: World): Promise<Omit<Copy, "path" | "writtenMs">> {
  const open = (): Promise<OpenedMember> =>
    openDataDirectory({ ...config, isSynced: false }, world, () => {
      throw new RefusedError("it has no entries: its member had not got the data yet");
    });
  const lastEntry = await commitAll(await open());
  const { parts, locks } = await open();
  const snapshotPath = `${config.dataDirectory}/snapshot.db`;
  try {
    const member = await new Promise<Member>((resolve, reject) => {
      const look = (): void => {
        if (opened.consensus.appliedIndex === lastEntry.index) opened.state.whenFlushed(() => resolve(opened));
        else world.timers.after(1, look);
      };
      const owner = { failed: reject, flush: nothing, ready: nothing, removed: nothing, resting: nothing };
      const credentials = { tokens: new NoTokens(), passwords: { hash: nothing, verify: nothing, dropUser: nothing } };
      const outward = { network: () => NO_NETWORK, askVersions: nothing };
      const opened = new Member(parts, memberOptionsOf(config, world, credentials), outward, owner);
      // It is not started: without timers it stands for no election, and lets no lease end.
      opened.consensus.begin();
      look();
    });
    const { state } = member;
    const known = { roster: rosterOf(member), ...knownOf(state) };
    await settled((done) => state.backend.storage.writeSnapshot(snapshotPath, done));
    await settled((done) => member.stop(done));
    return { snapshotPath, lastEntry, ...known };
  } finally {
    for (const lock of locks) lock.release();
  }
}

/** Has the log say that all of it is committed, closes the member, and resolves with the log's end. */
async function commitAll({ parts: { raft, wal, logStorage, state }, locks }: OpenedMember): Promise<Copy["lastEntry"]> {
  try {
    const last = raft.lastEntryId;
    const saved = logStorage.initialState().hardState ?? EMPTY_HARD_STATE;
    assert(last.index >= saved.commit, "a log has what it says is committed");
    await settled((done) => wal.save([], { ...saved, commit: last.index }, done));
    return last;
  } finally {
    wal.close();
    await closeDatabase(state.backend.storage);
    for (const lock of locks) lock.release();
  }
}

function knownOf(
  state: Pick<AppliedState, "auth" | "backend" | "membership" | "store">,
): Pick<Copy, "memberIds" | "foundedAs" | "revision" | "isAuthEnabled"> {
  const { membership, store } = state;
  const memberIds = [...membership.members().map(({ id }) => id), ...membership.removedIds()];
  return {
    memberIds,
    foundedAs: storedLineage(state)?.clusterId ?? null,
    revision: store.revision,
    isAuthEnabled: state.auth.isEnabled,
  };
}

function settled(begin: (done: (error: Error | null) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => begin((error) => (error === null ? resolve() : reject(error))));
}

function nothing(): void {}

const NO_NETWORK: PeerNetwork = {
  send: nothing,
  flush: nothing,
  addPeer: nothing,
  addRemote: nothing,
  removePeer: nothing,
  activeSinceMs: () => null,
  stop: nothing,
};
