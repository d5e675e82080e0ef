/** Which moment `export` and `revert` ask for, and what they get. */
import type { Moment } from "@quorate/backups/catalog/archive";
import { UsageError } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import type { KeyRange } from "../command/input-parsing.ts";
import type { Version } from "../history/external-sort.ts";
import type { HistoryReader } from "../history/history-reader.ts";
import type { Output } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { momentOf } from "../time/time-arguments.ts";

export interface StateRequest {
  readonly session: Session;
  /** Null if no member answers, which needs --from. */
  readonly reader: HistoryReader | null;
  readonly output: Output;
  readonly range: KeyRange;
  /** Null means now, or the last revision of the file that --from names. */
  readonly moment: Moment | null;
  /** The flag that takes the moment, for messages. */
  readonly flagName: "at" | "to";
}

export interface PastState {
  readonly revision: number;
  /** Printable sentences that say which moment it is, and where it was read. */
  readonly notes: readonly string[];
  /** Resolves with the reasons why this may not be the past of the reader's cluster (doubts.ts). Needs a reader. */
  doubts(): Promise<string[]>;
  /** Returns the keys in ascending order. May be called again, until `close`. */
  keys(): Iterable<Version>;
  close(): void;
}

/** Parses the moment's flag; null if it is not given. Throws CommandError. */
export function typedMoment(values: FlagValues, flagName: StateRequest["flagName"]): Moment | null {
  if (values.isSet("from") && values.text("from") === "") throw new UsageError("--from is empty");
  if (!values.isSet(flagName)) return null;

  const moment = momentOf(values.text(flagName), Date.now(), flagName);
  const isLatest = moment.revision === undefined && moment.timeMs === undefined;
  if (isLatest && !namesBackups(values))
    throw new UsageError(`--${flagName} latest means the end of the backups, and needs --from`);
  return moment;
}

export function namesBackups(values: FlagValues): boolean {
  return values.isSet("from") && values.text("from") !== "none";
}
