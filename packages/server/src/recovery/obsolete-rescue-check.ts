/**
 * `quorate cluster rescue` (recovery from quorum loss) prepares a new directory that is to replace this member's files.
 * By the time the member is about to switch to it, the old cluster may have regained its quorum. This file probes the
 * old cluster's members first, and cancels the rescue in that case (lifecycle/src/disaster-recovery/staged-rescue.ts).
 */

import type { Config } from "@quorate/host/config/config";
import { readCachedMemberListOrThrow } from "@quorate/host/data-directory/member-list-cache";
import { filesOf } from "@quorate/host/data-directory/staging-and-quarantine";
import { peerProbesOf } from "@quorate/host/peers/peer-probes";
import { clientOf } from "@quorate/host/recovery/peer-port-client";
import { withdraw } from "@quorate/lifecycle";
import { isRescueObsolete } from "@quorate/lifecycle/disaster-recovery/staged-rescue";
import { probeAll } from "@quorate/lifecycle/disaster-recovery/surviving-members";
import type { Platform } from "@quorate/member";

/**
 * Cancels a pending `quorate cluster rescue` (recovery from quorum loss) if the old cluster has regained its quorum.
 * The replacement directory that the command has prepared is discarded. Rejects with the system's error if the list of
 * the members to ask cannot be read, because a rescue beside a live cluster makes a second one.
 */
export async function cancelRescueIfObsolete(config: Config, platform: Platform): Promise<void> {
  const cached = readCachedMemberListOrThrow(config.dataDirectory);
  if (cached === null) return;
  const deps = { probes: peerProbesOf(clientOf(config, platform), platform.timers), ownUrls: config.advertisePeerUrls };
  const found = await probeAll(cached.members, cached.clusterId, deps);
  if (isRescueObsolete(cached.members, found) && withdraw(config.dataDirectory, "rescued", filesOf(platform))) {
    platform.log.warn("the rescue that was prepared here is called off, because most members run again");
  }
}
