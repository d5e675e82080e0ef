/**
 * A test fixture for data recovery: a single member on a simulated disk. A test corrupts the member's files, recovers
 * the data, and compares the result with the contents that the fixture has recorded.
 */
import * as messages from "@quorate/api/messages";
import { BboltStorage, RecordSpan, RecordView, StorageVersionError } from "@quorate/mvcc";
import { NO_BYTES, silentLog } from "@quorate/platform";
import type { SeededRandom } from "@quorate/platform/simulated";
import { WalVersionError } from "@quorate/wal";
import { readLog } from "@quorate/wal/log-reading";
import type { SimDisk } from "@quorate/wal/testing";
import { removeTree } from "../../startup/database-set.ts";
import { AppliedState } from "../../state-machine/applied-state.ts";
import { FakeCall } from "../../testing/fake-call.ts";
import type { MachineSettings } from "../../testing/simulated-machine.ts";
import { MEMBER_DIRECTORY, SimulatedMember } from "../../testing/simulated-member.ts";
import { type MemberFiles, readMemberFiles } from "../member-files.ts";
import { type Salvage, type SalvageOptions, salvage } from "../salvage.ts";

export interface Contents {
  readonly keys: Map<
    string,
    { value: string; lease: bigint; modRevision: number; createRevision: number; version: number }
  >;
  readonly leases: bigint[];
  /** The auth state. `grants` has one string "<user> <password>: <roles>" for each user that has a role. */
  readonly auth: { readonly isEnabled: boolean; readonly grants: string[] };
}

const SCRATCH = "/scratch";
const bytesOf = (text: string): Buffer => Buffer.from(text);

export class SalvageFixture {
  readonly simulated: SimulatedMember;
  /** The member's contents when it stopped or was killed. */
  expected!: Contents;
  /**
   * For each key, the revision of its last put or delete. If the key was deleted because its lease was revoked, the
   * list also has the revision of the put that attached the lease.
   */
  readonly changedAt: Map<string, number[]> = new Map();
  /** The Raft index of each key's last change. */
  readonly changedByEntry: Map<string, number> = new Map();
  readonly backupPaths: string[] = [];
  readonly #sent = new Set<string>();
  /** The mod revision of each live key, as of the last call. */
  #last: Map<string, number> = new Map();
  #token: string | null = null;
  #lastRevision = 0;
  #flushedIndex = 0;

  private constructor(simulated: SimulatedMember) {
    this.simulated = simulated;
  }

  /**
   * Starts a member with small WAL segments, so that a few hundred writes are enough to make it delete old segments.
   * With a small `fileBytes`, it also rewrites database files and the manifest (the database's journal of commits).
   */
  static async start(
    seed: number,
    settings: Partial<MachineSettings> = {},
    fileBytes: number = 2 ** 27,
  ): Promise<SalvageFixture> {
    return new SalvageFixture(await SimulatedMember.serving({ seed, segmentBytes: 32 * 1024, settings, fileBytes }));
  }

  get disk(): SimDisk {
    return this.simulated.disk;
  }

  put(key: string, value: string, lease: bigint = 0n): void {
    this.#sent.add(`${key}=${value}`);
    this.call("KV/Put", messages.PutRequest, { key: bytesOf(key), value: bytesOf(value), lease });
  }

  /** Sends a request as root and runs the member until it is idle. The request may be rejected. */
  call<Request extends object>(
    method: string,
    type: messages.MessageType<Request>,
    request: messages.Init<Request>,
  ): Uint8Array {
    const path = `/etcdserverpb.${method}`;
    const call = this.simulated.send(
      path,
      type,
      request,
      new FakeCall(path, this.#token === null ? {} : { token: this.#token }),
    );
    this.simulated.settle();
    this.#noteChanges(method === "Lease/LeaseRevoke");
    return call.messages[0] ?? NO_BYTES;
  }

  /** Advances time until the database has committed. */
  flush(): void {
    this.simulated.advance(1100);
    this.#noteChanges();
  }

  randomStep(random: SeededRandom, compacts: boolean): void {
    const anyKey = (): string => `key/${random.below(random.below(2) === 0 ? 15 : 120)}`;
    const [key, lease] = [anyKey(), BigInt(1 + random.below(5))];
    const value = `${"what all values share ".repeat(random.below(6))}${Array.from({ length: random.below(60) }, () => random.below(1e6))}`;
    const { revision } = this.simulated.member.state.store;
    const choice = random.below(100);
    if (choice < 45) this.put(key, value, choice < 8 ? lease : 0n);
    else if (choice < 55)
      this.call("KV/DeleteRange", messages.DeleteRangeRequest, {
        key: bytesOf(key),
        rangeEnd: bytesOf(choice < 47 ? `${key}9` : ""),
      });
    else if (choice < 75) this.#txn([key, anyKey(), anyKey()], value, choice % 3 === 0);
    else if (choice < 80) this.call("Lease/LeaseGrant", messages.LeaseGrantRequest, { ID: lease, TTL: 100_000 });
    else if (choice < 82) this.call("Lease/LeaseRevoke", messages.LeaseRevokeRequest, { ID: lease });
    else if (choice < 83)
      this.call("Auth/UserRevokeRole", messages.AuthUserRevokeRoleRequest, { name: "app", role: "reader" });
    else if (choice < 86 && compacts)
      this.call("KV/Compact", messages.CompactionRequest, { revision: Math.max(1, revision - random.below(20)) });
    else if (choice < 87 && compacts) this.call("Maintenance/Defragment", messages.DefragmentRequest, {});
    else if (choice > 92) this.flush();
  }

  enableAuth(): void {
    this.call("Auth/RoleAdd", messages.AuthRoleAddRequest, { name: "reader" });
    for (const [name, role] of [
      ["root", "root"],
      ["app", "reader"],
    ] as const) {
      this.call("Auth/UserAdd", messages.AuthUserAddRequest, { name, password: "old" });
      this.call("Auth/UserGrantRole", messages.AuthUserGrantRoleRequest, { user: name, role });
    }
    this.call("Auth/AuthEnable", messages.AuthEnableRequest, {});
    this.#logIn();
  }

  backUp(): void {
    this.flush();
    const path = `/backup-${this.backupPaths.length}.db`;
    this.simulated.storage.writeSnapshot(path, () => this.backupPaths.push(path));
    this.simulated.settle();
  }

  /** Restarts the member. The shutdown saves the key index to a file (the checkpoint). */
  async restart(): Promise<void> {
    this.simulated.stop();
    await this.simulated.boot();
    if (this.#token !== null) this.#logIn();
  }

  end(by: "stop" | "kill"): void {
    const { state } = this.simulated.member.state;
    this.expected = contentsOf(state);
    if (by === "stop") this.simulated.stop();
    else this.simulated.kill();
    this.#flushedIndex = state.backend.flushedIndex;
  }

  wasSent(key: string, value: string): boolean {
    return this.#sent.has(`${key}=${value}`);
  }

  /** Returns the paths of the member's files. */
  paths(): string[] {
    return this.disk.paths().filter((path) => path.startsWith(MEMBER_DIRECTORY));
  }

  /**
   * True if corrupting the file at `position` would cut entries off the end of the WAL while the database has not yet
   * flushed all entries. That is the case in or after the last batch of the active WAL segment.
   */
  isInUnflushedEnd(path: string, position: number): boolean {
    if (!path.endsWith(".wal")) return false;
    const { walDirectory } = this.simulated.settings;
    const { lastIndex } = readLog(this.disk, walDirectory);
    const cut = (bytes: Uint8Array): Uint8Array | null =>
      position === Infinity ? null : bytes.fill(0, position & ~511, (position | 511) + 1);
    return (
      lastIndex > this.#flushedIndex &&
      this.with(path, cut, () => readLog(this.disk, walDirectory).lastIndex < lastIndex)
    );
  }

  /** Runs `work` while the file has the contents that `corrupt` returns; null removes the file. */
  with<Result>(path: string, corrupt: (bytes: Uint8Array) => Uint8Array | null, work: () => Result): Result {
    const original = this.disk.contents(path);
    this.#write(path, corrupt(new Uint8Array(original)));
    try {
      return work();
    } finally {
      this.#write(path, original);
    }
  }

  /** Copies the member's files as a crash would leave them. Returns `directory`. */
  copyTo(directory: string): string {
    for (const path of this.paths()) {
      const to = path.replace(MEMBER_DIRECTORY, directory);
      for (const parent of [directory, to.slice(0, to.lastIndexOf("/"))])
        if (!this.disk.exists(parent)) this.disk.makeDirectory(parent);
      this.#write(to, this.disk.contents(path));
    }
    return directory;
  }

  read(memberDirectory: string = MEMBER_DIRECTORY): MemberFiles {
    const walDirectory = this.simulated.settings.walDirectory.replace(MEMBER_DIRECTORY, memberDirectory);
    return readMemberFiles(this.disk, { memberDirectory, walDirectory });
  }

  /**
   * Recovers the data from the member's files. Throws if the recovery modifies one of those files or leaves a file
   * open.
   */
  salvage(
    backupPaths: readonly string[] = this.backupPaths,
    others: Partial<Pick<SalvageOptions, "files" | "donors">> = {},
  ): Salvage & { readonly contents: Contents } {
    const { disk } = this;
    removeTree(disk, SCRATCH);
    disk.makeDirectory(SCRATCH);
    const snapshotPath = `${SCRATCH}/snapshot.db`;
    const clock = this.simulated.platform;
    disk.onCall = (call, path) =>
      path.startsWith(MEMBER_DIRECTORY) && /write|truncate|rename|remove/i.test(call)
        ? new Error(`${call} ${path}`)
        : null;
    const { open } = disk;
    const openPaths: string[] = [];
    disk.open = (path, mode) => {
      const file = open.call(disk, path, mode);
      const close = file.close.bind(file);
      openPaths.push(path);
      file.close = () => {
        openPaths.splice(openPaths.indexOf(path), 1);
        close();
      };
      return file;
    };
    try {
      const memberIds = [this.simulated.identity.memberId.toString(16)];
      const options = {
        disk,
        clock,
        files: this.read(),
        backupPaths,
        memberIds,
        scratchDirectory: SCRATCH,
        snapshotPath,
        ...others,
      };
      const result = salvage({ ...options, newRootPasswordHash: () => bytesOf("new") });
      if (openPaths.length > 0) throw new Error(`left open: ${openPaths}`);
      const storage = new BboltStorage(snapshotPath, disk.open(snapshotPath, "read"));
      const state = AppliedState.open(storage, { ...this.simulated.settings, clusterId: 0n, clock, log: silentLog });
      return { ...result, contents: contentsOf(state) };
    } finally {
      disk.open = open;
      disk.onCall = null;
    }
  }

  /**
   * Recovers the data from the member's files. Returns null if the injected corruption happens to make a file's format
   * version look like a later release's, because recovery rejects such files.
   */
  salvageUnlessNewer(): ReturnType<SalvageFixture["salvage"]> | null {
    try {
      return this.salvage();
    } catch (error) {
      if (error instanceof StorageVersionError || error instanceof WalVersionError) return null;
      throw error;
    }
  }

  #txn([compared, written, deleted]: readonly [string, string, string], value: string, fails: boolean): void {
    const modRevision = (this.#last.get(compared) ?? 0) + (fails ? 1 : 0);
    for (const key of [compared, written]) this.#sent.add(`${key}=${value}`);
    const putOf = (key: string): object => ({ requestPut: { key: bytesOf(key), value: bytesOf(value) } });
    this.call("KV/Txn", messages.TxnRequest, {
      compare: [{ key: bytesOf(compared), target: 2, modRevision }],
      success: [putOf(compared), putOf(written), { requestDeleteRange: { key: bytesOf(deleted) } }],
      failure: value.length % 2 === 0 ? [] : [putOf(written)],
    });
  }

  #logIn(): void {
    this.#token = null;
    const answer = this.call("Auth/Authenticate", messages.AuthenticateRequest, { name: "root", password: "old" });
    this.#token = messages.AuthenticateResponse.decode(answer, 0, answer.length).token;
  }

  #noteChanges(isRevocation = false): void {
    const { state } = this.simulated.member.state;
    if (state.store.revision === this.#lastRevision) return;
    this.#lastRevision = state.store.revision;
    const keys = modRevisionsOf(state);
    for (const key of new Set([...keys.keys(), ...this.#last.keys()])) {
      if (keys.get(key) === this.#last.get(key)) continue;
      this.changedAt.set(key, [state.store.revision, ...(isRevocation ? this.changedAt.get(key)! : [])]);
      this.changedByEntry.set(key, state.backend.appliedIndex);
    }
    this.#last = keys;
  }

  #write(path: string, bytes: Uint8Array | null): void {
    if (this.disk.exists(path)) this.disk.remove(path);
    if (bytes === null) return;
    const file = this.disk.open(path, "create");
    file.write(bytes, 0, bytes.length, 0);
    file.close();
  }
}

function modRevisionsOf({ store: { index } }: AppliedState): Map<string, number> {
  const revisions = new Map<string, number>();
  index.walk(NO_BYTES, null, {
    visit: (slot) => {
      const key = Buffer.allocUnsafe(index.keyLength(slot));
      index.copyKey(slot, key, 0);
      if (index.isLive(slot)) revisions.set(key.toString(), index.main(index.newest(slot)));
      return true;
    },
  });
  return revisions;
}

function contentsOf({ store, lessor, auth }: AppliedState): Contents {
  const keys: Contents["keys"] = new Map();
  const [span, view, { index }] = [new RecordSpan(), new RecordView(), store];
  index.walk(NO_BYTES, null, {
    visit: (slot) => {
      if (!index.isLive(slot)) return true;
      store.read(index.newest(slot), span);
      view.parse(span.buffer, span.start, span.end, 0, 0);
      const { lease, modRevision, createRevision, version } = view;
      keys.set(`${Buffer.from(view.copyKey())}`, {
        value: `${Buffer.from(view.copyValue())}`,
        lease,
        modRevision,
        createRevision,
        version,
      });
      return true;
    },
  });
  const users = [...auth.users()].filter((user) => auth.rolesOf(user)!.length > 0);
  const grants = users.map((user) => `${user} ${Buffer.from(auth.passwordHashOf(user)!)}: ${auth.rolesOf(user)}`);
  return { keys, leases: lessor.leases().sort(), auth: { isEnabled: auth.isEnabled, grants } };
}
