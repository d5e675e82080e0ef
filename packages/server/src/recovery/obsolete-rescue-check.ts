/** Looks for the members of the old cluster before a staged rescue is adopted (lifecycle/src/disaster-recovery/staged-rescue.ts). */
import { isRescueObsolete } from "@quorate/lifecycle/disaster-recovery/staged-rescue";
import { lookForAll } from "@quorate/lifecycle/disaster-recovery/survivors";
import type { Platform } from "@quorate/member";
import { peerProbesOf } from "../bootstrap/peer-probes.ts";
import type { Config } from "../config/config.ts";
import { readRoster } from "../data-directory/member-list-cache.ts";
import { withdraw } from "../data-directory/staging-and-quarantine.ts";
import { clientOf } from "./member-rejoin.ts";

/** Withdraws the rescued successor if the old cluster has a majority again. */
export async function callOffIfObsolete(config: Config, world: Platform): Promise<void> {
  const roster = readRoster(config.dataDirectory);
  if (roster === null) return;
  const around = { probes: peerProbesOf(clientOf(config, world), world.timers), ownUrls: config.advertisePeerUrls };
  const found = await lookForAll(roster.members, roster.clusterId, around);
  const members = roster.members.map(({ id, isLearner }) => {
    const sighting = found.find(({ member }) => member.id === id);
    return { isLearner, answers: sighting !== undefined, hasLeader: typeof sighting?.report?.leader === "string" };
  });
  if (isRescueObsolete(members) && withdraw(config.dataDirectory, "rescued")) {
    world.log.warn("the rescue that was prepared here is called off, because most members run again");
  }
}
