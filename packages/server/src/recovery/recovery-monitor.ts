/**
 * Watches a running member for events that require a recovery:
 * - twice per second it updates the cached member list, and checks whether a disaster recovery command (`cluster
 *   rescue` or `cluster restore`) has prepared a replacement for the member's files;
 * - when a peer rejects a Raft stream, it checks whether such a command has replaced the cluster (lineage.ts);
 * - if the database is corrupt, it asks the peers whether one can supply an intact database (database-repair.ts).
 */

import { existsSync } from "node:fs";
import { type Interruption, markerPath, RepairMonitor } from "@quorate/lifecycle";
import { cachedMemberListOf, encodeCachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { LineageInquiry } from "@quorate/lifecycle/disaster-recovery/lineage";
import { hasLiveLeader } from "@quorate/lifecycle/disaster-recovery/staged-rescue";
import type { Member } from "@quorate/member";
import { VERSIONS } from "@quorate/membership";
import { type Intervals, type Log, throwIfBroken } from "@quorate/platform";
import { fingerprintOf } from "../data-directory/directory-location.ts";
import { writeCachedMemberList } from "../data-directory/member-list-cache.ts";
import { stagedIn, withdraw } from "../data-directory/staging-and-quarantine.ts";
import { type PeerClient, supersessionIn } from "../peers/peer-client.ts";

const POLL_INTERVAL_MS = 500;

interface RecoveryMonitorOptions {
  readonly member: Member;
  readonly client: Pick<PeerClient, "databaseOffer" | "supersession">;
  readonly dataDirectory: string;
  readonly log: Log;
  /** Called when the member must be interrupted for a recovery or repair, possibly more than once. */
  readonly replaced: (interruption: Interruption) => void;
}

export class RecoveryMonitor {
  readonly repairs: RepairMonitor;
  readonly #options: RecoveryMonitorOptions;
  readonly #inquiry: LineageInquiry;
  #writtenMemberList = "";

  constructor(options: RecoveryMonitorOptions) {
    this.#options = options;
    this.#inquiry = new LineageInquiry(options);
    const { member, client, replaced } = options;
    const versions = { serverVersion: VERSIONS.etcd, minClusterVersion: VERSIONS.minCluster };
    const local = { memberId: member.id, clusterId: member.state.membership.clusterId, ...versions, peerUrls: [] };
    this.repairs = new RepairMonitor({
      member,
      askForOffer: ({ peerUrls }, leastIndex) => client.databaseOffer(peerUrls, local, leastIndex),
      offered: () => replaced({ kind: "repairOffered" }),
    });
  }

  start(intervals: Intervals): void {
    intervals.every(POLL_INTERVAL_MS, () => {
      this.saveMemberList();
      this.checkForStagedDirectory();
      void this.repairs.check();
    });
  }

  /**
   * Handles a peer's rejection of a Raft stream, which may mean that a disaster recovery has replaced this cluster with
   * a new one. See {@link LineageInquiry.rejectedBy}.
   */
  streamRejected(by: bigint, supersession: string): void {
    this.#inquiry.rejectedBy(by, supersessionIn(supersession));
  }

  /**
   * When this member learns that a disaster recovery has replaced its cluster, it sends its last Raft log position to
   * the new cluster. Resolves when that request has succeeded or failed. See {@link LineageInquiry.reported}.
   */
  reported(): Promise<void> {
    return this.#inquiry.reported();
  }

  /**
   * Asks each disconnected peer whether a disaster recovery has replaced this cluster with a new one. See
   * {@link LineageInquiry.askOthers}.
   */
  askOthers(): Promise<void> {
    return this.#inquiry.askOthers();
  }

  saveMemberList(): void {
    const { member, dataDirectory, log } = this.#options;
    const list = cachedMemberListOf(member);
    const encoded = encodeCachedMemberList(list);
    if (encoded === this.#writtenMemberList) return;
    this.#writtenMemberList = encoded;
    try {
      const witness = list.witness && { ...list.witness, usedFrom: fingerprintOf(dataDirectory) };
      writeCachedMemberList(dataDirectory, witness ? encodeCachedMemberList({ ...list, witness }) : encoded);
    } catch (error) {
      throwIfBroken(error);
      log.warn("cannot write the cached member list", { error });
    }
  }

  /**
   * Interrupts the member if a disaster recovery command (`cluster rescue` or `cluster restore`) has prepared a
   * directory to replace its files.
   */
  checkForStagedDirectory(): void {
    const { member, dataDirectory, log, replaced } = this.#options;
    if (existsSync(markerPath(dataDirectory, "switchRequested"))) return replaced({ kind: "staged" });
    const kind = stagedIn(dataDirectory);
    if (kind === null) return;
    if (kind !== "rescued" || !hasLiveLeader(member)) return replaced({ kind: "staged" });
    // `cluster rescue` prepared its data while the cluster had no quorum, but the cluster has a leader again. It may
    // since have acknowledged writes that the prepared data lacks, so cancel the rescue.
    if (withdraw(dataDirectory, kind)) log.warn("the rescue is called off, because the cluster has a leader again");
  }
}
