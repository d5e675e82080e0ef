/** The flags that allow stale reads. */
import { type Bound, parseMaxAge, parseMinRevision } from "@quorate/api";
import { methods } from "@quorate/client/cluster";
import { CommandError, EXIT, UsageError } from "../../command/errors.ts";
import type { Flag } from "../../command/flags.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import type { Session } from "../../session/session.ts";

/** Reads --consistency. Throws CommandError. */
export function isLinearizable(values: FlagValues): boolean {
  const consistency = values.text("consistency");
  if (consistency === "l" || consistency === "s") return consistency === "l";
  throw new CommandError(`unknown consistency flag "${consistency}"`, { code: EXIT.badFeature });
}

/** The bounded-staleness flags of `get` and `watch`. etcdctl does not have them. */
export const BOUND_FLAGS: readonly Flag[] = [
  flag("max-age", "string", "Bounded staleness: read the member's local data if it is at most this old, such as 2s"),
  flag("min-revision", "string", "Read the member's local data if it has reached this revision"),
].map((each) => ({ ...each, isAdded: true }));

/** Parses the staleness bound. Returns undefined if neither flag is given. Throws CommandError. */
export function boundOf(values: FlagValues): Bound | undefined {
  if (!values.isSet("max-age") && !values.isSet("min-revision")) return undefined;
  const read = (name: string, parse: (text: string) => number | string, unset: number): number => {
    const parsed = values.isSet(name) ? parse(values.text(name)) : unset;
    if (typeof parsed === "string") throw new UsageError(`--${name} ${parsed}`);
    return parsed;
  };
  return {
    maxAgeMs: read("max-age", parseMaxAge, Number.POSITIVE_INFINITY),
    minRevision: read("min-revision", parseMinRevision, 0),
  };
}

/**
 * Finds a member whose data is as fresh as `bound` requires, and returns that member's revision. Call it before opening
 * a stream. Rejects with StoreError.
 */
export async function revisionWithin(session: Session, bound: Bound, key: Uint8Array): Promise<number> {
  const { header } = await session.call(methods.range, { key, countOnly: true, serializable: true }, { bound });
  return header!.revision;
}
