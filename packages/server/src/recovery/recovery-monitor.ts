/**
 * Watches a running member for events that require a recovery:
 * - twice per second it updates the cached member list, and checks whether a disaster recovery command (`cluster
 *   rescue` or `cluster restore`) has prepared a replacement for the member's files;
 * - if the database is corrupt, it asks the peers whether one can supply an intact database (database-repair.ts).
 */

import { fingerprintOf } from "@quorate/host/data-directory/directory-location";
import { writeCachedMemberList } from "@quorate/host/data-directory/member-list-cache";
import { filesOf } from "@quorate/host/data-directory/staging-and-quarantine";
import type { PeerClient } from "@quorate/host/peers/peer-client";
import { NodeDisk } from "@quorate/host/system/disk";
import { type Interruption, markerPath, RepairMonitor, type StagedKind, stagedIn, withdraw } from "@quorate/lifecycle";
import { cachedMemberListOf, encodeCachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { hasLiveLeader } from "@quorate/lifecycle/disaster-recovery/staged-rescue";
import type { Member } from "@quorate/member";
import { VERSIONS } from "@quorate/membership";
import { type Disk, type Intervals, type Log, throwIfBroken, type Warning, warningOnce } from "@quorate/platform";

const POLL_INTERVAL_MS = 500;

interface RecoveryMonitorOptions {
  readonly member: Member;
  readonly client: Pick<PeerClient, "databaseOffer">;
  readonly dataDirectory: string;
  readonly log: Log;
  /** Called when the member must be interrupted for a recovery or repair, possibly more than once. */
  readonly replaced: (interruption: Interruption) => void;
}

export class RecoveryMonitor {
  readonly repairs: RepairMonitor;
  readonly #options: RecoveryMonitorOptions;
  readonly #warnOfLookup: Warning;
  #writtenMemberList = "";

  constructor(options: RecoveryMonitorOptions) {
    this.#options = options;
    this.#warnOfLookup = warningOnce(
      options.log,
      "cannot look for a rescue, a restore or a request to rejoin; retrying",
    );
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
    const disk = new NodeDisk();
    const kind = this.#pendingRequest(disk);
    if (kind === null) return;
    if (kind !== "rescued" || !hasLiveLeader(member)) return replaced({ kind: "staged" });
    // `cluster rescue` prepared its data while the cluster had no quorum, but the cluster has a leader again. It may
    // since have acknowledged writes that the prepared data lacks, so cancel the rescue.
    if (withdraw(dataDirectory, kind, filesOf({ clock: member.options.clock, disk, log })))
      log.warn("the rescue is called off, because the cluster has a leader again");
  }

  /** Returns null also if the directory cannot be read: a request stays there until a later poll finds it. */
  #pendingRequest(disk: Disk): StagedKind | "switchRequested" | null {
    const { dataDirectory } = this.#options;
    try {
      const isSwitchRequested = disk.exists(markerPath(dataDirectory, "switchRequested"));
      const request = isSwitchRequested ? "switchRequested" : stagedIn(dataDirectory, disk);
      this.#warnOfLookup(null);
      return request;
    } catch (error) {
      this.#warnOfLookup(error);
      return null;
    }
  }
}
