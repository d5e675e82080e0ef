/**
 * An observer has only what the members have given it. So when its files are damaged, or of another history than its cluster's, it
 * moves them aside and begins again with a new id, and no operator is needed.
 *
 * The last files are kept, because after a restore they may have writes that the cluster lacks. Those before them are deleted, and
 * an observer that is damaged again and again waits longer each time: neither its disk nor the members are worn out.
 */
import { existsSync, readdirSync, rmSync, statSync } from "node:fs";
import type { World } from "@quorate/member";
import { sleep } from "../bootstrap/discovery-world.ts";
import { holdDatabase } from "../opening/database-directories.ts";
import { setAside } from "../recovery/directories.ts";
import type { Place } from "../recovery/successors.ts";
import type { Obsolete } from "../recovery/watch.ts";

const SUFFIX = /-observer-[a-z]+$/;
/** Damage so soon after the last is a sign of a bad disk. */
const AGAIN_MS = 5 * 60_000;
const PAUSE_MS_MAX = 60_000;

/** Leaves the directory without a member. Rejects with DirectoryLockError or the system's error. */
export async function beginAnew(
  place: Place,
  { reason, why }: Omit<Obsolete, "kind">,
  world: Pick<World, "clock" | "disk" | "log" | "timers">,
): Promise<void> {
  const { clock, timers, log } = world;
  log.warn("this observer begins anew, and gets its data from the members", { why });
  const aside = `${place.dataDirectory}/aside`;
  const earlier = (existsSync(aside) ? readdirSync(aside) : []).filter((name) => SUFFIX.test(name));
  const lastMs = Math.max(0, ...earlier.map((name) => statSync(`${aside}/${name}`).mtimeMs));
  const hasData = holdDatabase(`${place.dataDirectory}/member`);
  await setAside(place, `observer-${reason}`, world);
  for (const name of hasData ? earlier : []) rmSync(`${aside}/${name}`, { recursive: true, force: true });
  const sinceMs = clock.wallMs() - lastMs;
  if (reason === "damaged" && sinceMs < AGAIN_MS) await sleep(timers, Math.min(Math.max(0, 2 * sinceMs), PAUSE_MS_MAX));
}
