/**
 * Filters and shortens a member's log output for `quorate cluster up`. Log lines are JSON in etcd's format; anything
 * else, such as a stack trace, is shown unchanged.
 *
 * Each event is shown once for the whole cluster: every member logs an election, but only the new leader's line is
 * shown.
 */
import { parseLogLine, ReadableWarnings } from "@quorate/host/log/readable-log";

/**
 * What a removed member logs. Its advice applies only to members that were started by hand: `cluster up` moves the data
 * out of the way itself, and prints its own message.
 */
const REMOVED = /^(this member was removed from its cluster|data-dir used by this member must be removed)/;
const UNSTORED_CHANGES = /^the last changes (are not|may not be) backed up/;
const LEADER_CHANGE =
  /^raft\.node: ([0-9a-f]+) (?:elected leader|changed leader from [0-9a-f]+ to) ([0-9a-f]+)(?: at term (\d+))?/;
const LEADER_LOSS = /^raft\.node: [0-9a-f]+ lost leader [0-9a-f]+(?: at term (\d+))?/;

export class MemberLogFilter {
  readonly #warnings = new ReadableWarnings();
  #memberId: string | null = null;

  /**
   * The member's ID in hexadecimal, so that the member's name can replace the ID in other members' log output. Null
   * until a log line has contained the ID.
   */
  get memberId(): string | null {
    return this.#memberId;
  }

  /** Returns the text to show for `line`, or null to hide it. `nowMs` must never decrease. */
  read(line: string, nowMs: number): string | null {
    const entry = parseLogLine(line);
    if (entry === null) return line.trim() === "" ? null : line;
    const { level, msg } = entry;
    const id = entry["local-member-id"];
    if (typeof id === "string" && id !== "") this.#memberId = id;
    if (level === "info" || level === "debug") return eventOf(msg);
    return REMOVED.test(msg) ? null : this.#warnings.textOf(entry, nowMs);
  }
}

/** True for a stopping member's warning that its data directory may have the only copy of some changes. */
export function isAboutUnstoredChanges(line: string): boolean {
  return UNSTORED_CHANGES.test(parseLogLine(line)?.msg ?? "");
}

function eventOf(message: string): string | null {
  const change = LEADER_CHANGE.exec(message);
  if (change !== null) {
    const [, self, leader, term] = change;
    return self === leader ? `is the leader${termText(term)}` : null;
  }
  const loss = LEADER_LOSS.exec(message);
  if (loss !== null) return `has lost its leader${termText(loss[1])}`;
  return null;
}

function termText(term: string | undefined): string {
  return term === undefined ? "" : ` of term ${term}`;
}
