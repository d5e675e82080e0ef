/**
 * Does for a member with a damaged database what its server does (lifecycle/src/supervisor, recovery/watch.ts), with the
 * product's own Mending. The server goes on in the same process; here the process ends, and the next one mends before it opens.
 *
 *   damage is found ── mayStopToMend ──▶ clean stop ──┐
 *   the member halts, or cannot be opened ────────────┴─▶ Mending ──▶ open
 *
 * It is also the oracle that only rot is taken for damage, and that a damaged database is whole again once all is well.
 */
import {
  type DatabaseOffer,
  type DatabaseOutcome,
  type DatabaseWish,
  type Giver,
  isDatabaseDamage,
  isMendingUnfinished,
  LogOfMember,
  MemberHalted,
  Mending,
  mayStopToMend,
} from "@quorate/member";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import { StorageDamagedError, StorageFailedError } from "@quorate/mvcc";
import type { Actor, Awaited } from "../actor.ts";
import type { Cluster } from "./cluster.ts";
import { hasRottenDatabase, peerUrlOf, type SimNode } from "./node.ts";
import type { SimProcess } from "./process.ts";

/** A giver's answer. The snapshot has been read, and is null if none was asked for. */
type Answer = DatabaseOffer & { readonly snapshot?: { readonly bytes: Uint8Array; readonly index: number } };

const LOOK_EVERY_MS = 500;
const ANSWER_MS = 1000;
const TRANSFER_MS = 15_000;
const UNREACHABLE = { kind: "unreachable", message: "no answer" } as const;

export class Mender implements Actor {
  readonly #cluster: Cluster;
  /** The members whose next process begins with a mending, and whether they could run without it. */
  readonly #due = new Map<SimNode, { readonly canRun: boolean }>();
  /** Stands for the file `damaged`, by which a start recalls what an earlier run has found. */
  readonly #recalled = new Map<SimNode, string>();
  readonly #seeking = new WeakSet<SimProcess>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  opening(node: SimNode): void {
    this.#cluster.serviceManager.excuse(node, (error) => this.#endsByRot(node, error));
    if (!hasRottenDatabase(node)) {
      this.#recalled.delete(node);
      this.#due.delete(node);
    }
    if (this.#due.has(node) || isMendingUnfinished(node.disk, MEMBER_DIRECTORY)) node.prepare = () => this.#mend(node);
  }

  started(node: SimNode): void {
    const { damage } = node.member.state;
    // Another hook may have read the database already.
    if (damage.text !== null) this.#expectRot(node, damage.text);
    const recalled = this.#recalled.get(node);
    if (recalled !== undefined && hasRottenDatabase(node)) damage.recall(recalled);
    // Where the disk fails while a rotten manifest is replaced, the member reports the damage after the file is gone.
    let hasRenewed = false;
    const found = damage.found.bind(damage);
    damage.found = (error) => {
      const { world } = this.#cluster;
      if (damage.text === null) {
        if (!hasRenewed || !error.path.endsWith("/manifest")) this.#expectRot(node, error.message);
        world.trace.line(node.name, () => `finds damage: ${error.message}`);
        world.count("damagesFound");
        world.coverage.reach("damage is found");
      }
      found(error);
      this.#recalled.set(node, damage.text!);
    };
    const { databases } = node.machine;
    node.calls.watch((call, path) => {
      // Apart from its writer, a storage replaces its manifest only when it cannot read it.
      if (call !== "rename" || path !== `${databases.directoryOf(node.machine.storage)}/manifest.new`) return;
      if (databases.workAt(path) !== null) return;
      this.#expectRot(node, "writes its manifest anew");
      hasRenewed = true;
      this.#cluster.world.count("manifestsRenewed");
    });
  }

  ran(node: SimNode): void {
    if (node.member.state.damage.text === null || this.#seeking.has(node.process)) return;
    this.#seeking.add(node.process);
    node.process.after(LOOK_EVERY_MS, () => this.#seek(node));
  }

  /** Reads the rotten databases through, as an operator's check of hashes does, and waits until they are mended. */
  awaitedToServe(): Awaited | null {
    for (const node of this.#cluster.served().filter(hasRottenDatabase)) {
      try {
        node.machine.storage.scanRecords(0, 0, { visit: () => true });
      } catch (error) {
        if (!(error instanceof StorageDamagedError)) throw error;
      }
    }
    return this.awaitedToRest();
  }

  awaitedToRest(): Awaited | null {
    const damaged = this.#cluster.served().find((node) => node.member.state.damage.text !== null);
    if (damaged === undefined) return null;
    const detail = `${damaged.name}: ${damaged.member.state.damage.text}`;
    return { oracle: "liveness", rule: "a damaged database is mended once all is well", detail };
  }

  #expectRot(node: SimNode, detail: string): void {
    if (hasRottenDatabase(node)) return;
    throw this.#cluster.world.verdict.broken("nothing-lost", "only rot damages a database", `${node.name}: ${detail}`);
  }

  /** Whether the error is one by which a member with rot may end. If the member cannot run as it is, a mending becomes due. */
  #endsByRot(node: SimNode, error: unknown): boolean {
    if (!hasRottenDatabase(node)) return false;
    if (node.state === "opening" ? isDatabaseDamage(error) : error instanceof MemberHalted) {
      this.#cluster.world.count(node.state === "opening" ? "startsRefusedForRot" : "halts");
      this.#due.set(node, { canRun: false });
      this.#cluster.serviceManager.startLater(node, 1);
      return true;
    }
    // A commit that removes a compacted record has to read it.
    return error instanceof StorageFailedError && /is damaged/.test(error.message);
  }

  /** Asks the others whether one of them could give its database, and stops the member if it may. */
  #seek(node: SimNode): void {
    const { id: memberId, member, process } = node;
    const { damage, membership, backend } = member.state;
    const answers: { id: bigint; offer: DatabaseOffer }[] = [];
    process.after(ANSWER_MS, () => this.#seeking.delete(process));
    for (const other of this.#cluster.served()) {
      if (other === node || membership.member(other.id) === undefined) continue;
      this.#ask(node, other, { memberId, leastIndex: backend.flushedIndex, form: null }, (offer) => {
        answers.push({ id: other.id, offer });
        const connected = answers.filter(({ id }) => this.#cluster.network.isConnected(memberId, id));
        const voters = membership.voters().map(({ id }) => id);
        if (node.state !== "up" || damage.text === null || !mayStopToMend(memberId, voters, connected)) return;
        this.#cluster.world.trace.line(node.name, () => "wants a whole database from another member");
        this.#due.set(node, { canRun: true });
        this.#cluster.serviceManager.stop(node, 0);
      });
    }
  }

  async #mend(node: SimNode): Promise<void> {
    const { machine, process, disk } = node;
    const { world, durability } = this.#cluster;
    const due = this.#due.get(node);
    this.#due.delete(node);
    const machineWorld = machine.worldOf({ clock: process, timers: process });
    const log = new LogOfMember(machine.settings.walDirectory, machineWorld);
    const mending = new Mending({
      memberDirectory: MEMBER_DIRECTORY,
      log,
      world: machineWorld,
      databasesAt: (directory) => machine.databases.setAt(directory, (run) => process.storageDone(run)),
    });
    const isFetched = (): boolean => disk.exists(`${MEMBER_DIRECTORY}/mended`);
    if (due !== undefined && !isFetched()) {
      const givers = this.#cluster.live().flatMap((other) => (other === node ? [] : [this.#giver(node, other, log)]));
      await mending.fetch(givers, { ...due, waitsOn: false, isCalledOff: () => false });
    }
    if (isFetched()) durability.mends(node.id);
    const isMended = await mending.finish();
    log.close();
    if (due === undefined && !isMended) return;
    world.trace.line(node.name, () => (isMended ? "has the database of another member" : "gets no other database"));
    if (isMended) world.count("mendings");
  }

  #giver(node: SimNode, other: SimNode, { identity }: LogOfMember): Giver {
    const ask = (leastIndex: number, form: DatabaseWish["form"]): Promise<Answer> =>
      new Promise((resolve) => {
        const isStranger = other.state === "up" && other.member.state.membership.clusterId !== identity.clusterId;
        if (isStranger) resolve({ kind: "failed", message: "cluster ID mismatch" });
        else this.#ask(node, other, { memberId: node.id, leastIndex, form }, resolve);
      });
    return {
      peerUrls: [peerUrlOf(other.name)],
      offer: (leastIndex) => ask(leastIndex, null),
      give: async (leastIndex, path) => {
        const { snapshot, kind } = await ask(leastIndex, this.#cluster.network.snapshotForm());
        if (snapshot === undefined) throw new Error(`the transfer ends as ${kind}`);
        const file = node.disk.open(path, "create");
        file.write(snapshot.bytes, 0, snapshot.bytes.length, 0);
        file.close();
        return snapshot.index;
      },
    };
  }

  /** `done` is called once, in an event of the asking process. */
  #ask(from: SimNode, to: SimNode, wish: DatabaseWish, done: (answer: Answer) => void): void {
    const { network, world } = this.#cluster;
    const { process } = from;
    const isOpen = (): boolean => to.state === "up" && !network.isCut(from.id, to.id) && !network.isCut(to.id, from.id);
    let isOver = false;
    const answerAfter = (delayMs: number, answer: Answer): void => {
      process.after(delayMs, () => {
        if (isOver) return;
        isOver = true;
        done(answer);
      });
    };
    answerAfter(wish.form === null ? ANSWER_MS : TRANSFER_MS, UNREACHABLE);
    if (!isOpen()) return;
    const arrive = (): void =>
      to.requests!.database(wish, (outcome) => {
        const answer = answerOf(to, outcome);
        answerAfter(network.pace.delayMs, isOpen() ? answer : UNREACHABLE);
      });
    world.time.after(network.pace.delayMs, arrive, to.process);
  }
}

function answerOf(giver: SimNode, outcome: DatabaseOutcome): Answer {
  if (outcome.kind !== "given") return outcome;
  if (outcome.snapshot === null) return { kind: "offered" };
  const { path, message } = outcome.snapshot;
  const bytes = giver.disk.contents(path);
  outcome.snapshot.release();
  return { kind: "offered", snapshot: { bytes, index: message.snapshot!.metadata.index } };
}
