/**
 * A rescue may have been prepared long before its member is started. If the others have returned meanwhile, they have gone on, and the
 * new cluster would end them and lack their writes.
 */
import { hasMajority } from "@quorate/health";
import type { World } from "@quorate/member";
import { lookFor } from "../bootstrap/survivors.ts";
import type { Config } from "../config/config.ts";
import { withdraw } from "../opening/directories.ts";
import { readRoster } from "../opening/roster.ts";
import { clientOf } from "./comeback.ts";

/** Withdraws the rescued successor if the old cluster has a majority again. */
export async function callOffIfObsolete(config: Config, world: World): Promise<void> {
  const roster = readRoster(config.dataDirectory);
  if (roster === null) return;
  const around = { client: clientOf(config, world), timers: world.timers, ownUrls: config.advertisePeerUrls };
  const found = await Promise.all(roster.members.map((member) => lookFor(member, roster.clusterId, around)));
  const seats = roster.members.map((member, i) => ({ ...member, answers: found[i] !== null }));
  const isLed = found.some((each) => typeof each?.report?.leader === "string");
  if ((isLed || hasMajority(seats)) && withdraw(config.dataDirectory, "rescued")) {
    world.log.warn("the rescue that was prepared here is called off, because most members run again");
  }
}
