/** Validates --leader-priority and --zone, which say where the leader should run and where this member runs. */
import type { MemberSettings } from "@quorate/member";
import { ConfigError, type SettingValues } from "./settings.ts";

const LEADER_PRIORITY_MAX = 1000;
/** Matches every value of a Kubernetes label, and no text that could distort a table or a log line. */
const ZONE_NAME = /^[A-Za-z0-9][\w.-]{0,62}$/;

/** Throws {@link ConfigError}. */
export function placementOf(values: SettingValues): Pick<MemberSettings, "leaderPriority" | "zone"> {
  const leaderPriority = values.number("leader-priority");
  const zone = values.text("zone");
  if (leaderPriority < 0 || leaderPriority > LEADER_PRIORITY_MAX) {
    throw new ConfigError(
      `--leader-priority must be from 0 to ${LEADER_PRIORITY_MAX} (set to ${values.text("leader-priority")})`,
    );
  }
  if (leaderPriority > 0 && values.boolean("observer")) {
    throw new ConfigError("--leader-priority cannot be used with --observer, because an observer never leads");
  }
  if (zone !== "" && !ZONE_NAME.test(zone)) {
    throw new ConfigError(
      `--zone takes up to 63 letters, digits, "-", "_" and ".", starting with a letter or digit (set to ${JSON.stringify(zone)})`,
    );
  }
  return { ...(leaderPriority === 0 ? {} : { leaderPriority }), ...(zone === "" ? {} : { zone }) };
}
