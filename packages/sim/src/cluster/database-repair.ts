/** Runs the production database repair (member/src/startup/database-repair.ts) over the simulated network. */
import {
  type DatabaseOffer,
  type DatabaseOutcome,
  DatabaseRepair,
  type DatabaseRequest,
  type Donor,
  OfflineWal,
} from "@quorate/member";
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import type { SimRun } from "../engine/simulation-run.ts";
import type { Durability } from "../oracles/durability.ts";
import type { SimNetwork } from "./network.ts";
import { peerUrlOf, type Repairs, type SimNode } from "./node.ts";

/**
 * The response of a member that was asked for a copy of its database, to repair a corrupt one. Includes the database
 * snapshot if one was requested.
 */
type DonorResponse = DatabaseOffer & { readonly snapshot?: { readonly bytes: Uint8Array; readonly index: number } };

interface RepairedCluster {
  readonly sim: SimRun;
  readonly network: SimNetwork;
  readonly durability: Durability;
  live(): SimNode[];
}

const RESPONSE_TIMEOUT_MS = 1000;
const TRANSFER_MS = 15_000;
const UNREACHABLE = { kind: "unreachable", message: "no response" } as const;

export class SimRepairs implements Repairs {
  readonly #cluster: RepairedCluster;

  constructor(cluster: RepairedCluster) {
    this.#cluster = cluster;
  }

  offer(node: SimNode, from: bigint, leastIndex: number): Promise<DatabaseOffer> {
    const other = this.#cluster.live().find(({ id }) => id === from);
    if (other === undefined) return Promise.resolve(UNREACHABLE);
    return new Promise((resolve) => this.#ask(node, other, { memberId: node.id, leastIndex, form: null }, resolve));
  }

  async repair(node: SimNode, fetch: { readonly canRun: boolean } | null): Promise<boolean> {
    const { machine, process, disk } = node;
    const { sim, durability } = this.#cluster;
    const platform = machine.platformOf({ clock: process, timers: process });
    const log = new OfflineWal(machine.settings.walDirectory, platform);
    const repair = new DatabaseRepair({
      memberDirectory: MEMBER_DIRECTORY,
      wal: log,
      platform,
      databasesAt: (directory) => machine.databases.setAt(directory, (run) => process.storageDone(run)),
    });
    let isFetched = true;
    if (fetch !== null) {
      const donors = this.#cluster.live().flatMap((other) => (other === node ? [] : [this.#donor(node, other, log)]));
      isFetched = await repair.fetch(donors, { ...fetch, waitsForPeers: false, isCanceled: () => false });
    }
    if (process.isEnded) return false;
    if (disk.exists(`${MEMBER_DIRECTORY}/mended`)) durability.beforeRepair(node.id);
    const isRepaired = isFetched && (await repair.finish());
    log.close();
    sim.trace.line(node.name, () => (isRepaired ? "has the database of another member" : "gets no other database"));
    sim.count(isRepaired ? "mendings" : "repairsDeclined");
    return isRepaired;
  }

  #donor(node: SimNode, other: SimNode, { identity }: OfflineWal): Donor {
    const ask = (leastIndex: number, form: DatabaseRequest["form"]): Promise<DonorResponse> =>
      new Promise((resolve) => {
        const isForeign = other.state === "up" && other.member.state.membership.clusterId !== identity.clusterId;
        if (isForeign) resolve({ kind: "failed", message: "cluster ID mismatch" });
        else this.#ask(node, other, { memberId: node.id, leastIndex, form }, resolve);
      });
    return {
      peerUrls: [peerUrlOf(other.name)],
      offer: (leastIndex) => ask(leastIndex, null),
      download: async (leastIndex, path) => {
        const { snapshot, kind } = await ask(leastIndex, this.#cluster.network.snapshotForm());
        if (snapshot === undefined) throw new Error(`the transfer ends as ${kind}`);
        const file = node.disk.open(path, "create");
        file.write(snapshot.bytes, 0, snapshot.bytes.length, 0);
        file.close();
        return snapshot.index;
      },
    };
  }

  /**
   * Sends a database request to a donor (a member with an intact database). `done` is called once, in an event of the
   * requesting process.
   */
  #ask(from: SimNode, to: SimNode, request: DatabaseRequest, done: (answer: DonorResponse) => void): void {
    const { network, sim } = this.#cluster;
    const { process } = from;
    const isOpen = (): boolean => to.state === "up" && !network.isCut(from.id, to.id) && !network.isCut(to.id, from.id);
    let isOver = false;
    const answerAfter = (delayMs: number, answer: DonorResponse): void => {
      process.after(delayMs, () => {
        if (isOver) return;
        isOver = true;
        sim.time.wantMicrotasks();
        done(answer);
      });
    };
    answerAfter(request.form === null ? RESPONSE_TIMEOUT_MS : TRANSFER_MS, UNREACHABLE);
    if (!isOpen()) return;
    const arrive = (): void =>
      to.requests!.database(request, (outcome) => {
        const answer = answerOf(to, outcome);
        answerAfter(network.conditions.delayMs, isOpen() ? answer : UNREACHABLE);
      });
    sim.time.after(network.conditions.delayMs, arrive, to.process);
  }
}

function answerOf(donor: SimNode, outcome: DatabaseOutcome): DonorResponse {
  if (outcome.kind !== "given") return outcome;
  if (outcome.snapshot === null) return { kind: "offered" };
  const { path, message } = outcome.snapshot;
  const bytes = donor.disk.contents(path);
  outcome.snapshot.release();
  return { kind: "offered", snapshot: { bytes, index: message.snapshot!.metadata.index } };
}
