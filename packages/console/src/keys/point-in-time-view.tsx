/**
 * Point-in-time browsing on the "Keys" page: the time picker, the banner for past revisions, and notices for
 * unavailable revisions.
 */

import { localTimeText } from "@quorate/platform/formats";
import { useState } from "preact/hooks";
import { Confirmation } from "../components/dialog.tsx";
import { Notice } from "../components/notice.tsx";
import type { Member } from "../member/api-client.ts";
import { type Live, useLiveInFrame } from "../page-hooks.ts";
import { hrefOf } from "../routing.ts";
import { historyCalls } from "./key-calls.ts";
import {
  FIRST_CHANGE,
  findKept,
  findPast,
  type Kept,
  momentOfTime,
  type NoPast,
  type Past,
  revisionOf,
  timeOf,
} from "./point-in-time.ts";
import { timeZoneName } from "./revision-metadata.ts";

/**
 * How often to check that the past revision being viewed still exists. Its contents never change, but a compaction can
 * remove it.
 */
const CHECK_EVERY_MS = 5000;

/**
 * A hook that resolves `moment` (a revision or a time from the URL) to a past revision. The value is null for the
 * present. The hook keeps returning the previous result until the new one arrives.
 */
export function usePast(moment: string): Live<Past | NoPast | null> {
  const isNow = moment === "";
  const live = useLiveInFrame(
    async (member, signal) => (isNow ? null : findPast(historyCalls(member, signal), moment, Date.now())),
    isNow ? Number.POSITIVE_INFINITY : CHECK_EVERY_MS,
    [moment],
  );
  return isNow ? { ...live, value: null, error: null } : live;
}

/** The banner shown while viewing a past revision. `openKey` is the key that stays selected in its links. */
export function PastMark({ past, openKey }: { past: Past; openKey: string }) {
  const { revision, timeMs, isExact, hasEarlier, hasLater } = past;
  return (
    <Notice kind="warning">
      <div class="row">
        <span>
          <strong>The keys as they were at {timeMs === null ? `revision ${revision}` : localTimeText(timeMs)}</strong>{" "}
          {timeMs === null ? "(time unknown)" : `(${timeZoneName()}), revision ${revision}`}. Read-only.
          {!isExact && " Some changes close to this time have no time, or one from a clock that differs."}
        </span>
        <span class="row push">
          {hasEarlier && <a href={hrefOf("keys", openKey, `${revision - 1}`)}>‹ Revision {revision - 1}</a>}
          {hasLater && <a href={hrefOf("keys", openKey, `${revision + 1}`)}>Revision {revision + 1} ›</a>}
          <BackToNow openKey={openKey} />
        </span>
      </div>
    </Notice>
  );
}

export function BackToNow({ openKey }: { openKey: string }) {
  return (
    <a class="back-to-now" href={hrefOf("keys", openKey)}>
      Back to now
    </a>
  );
}

export function NoPastNotice({ past, openKey }: { past: NoPast; openKey: string }) {
  const { oldest, firstTimed } = past.kept;
  const first = firstTimed !== null && firstTimed.revision <= FIRST_CHANGE ? firstTimed.revision : oldest;
  return (
    <Notice kind="warning">
      <div class="row">
        <span>
          <strong>{reasonOf(past)}</strong> {keptText(past.kept)}
        </span>
        <span class="row push">
          <a href={hrefOf("keys", openKey, `${first}`)}>Show the oldest keys</a>
          <BackToNow openKey={openKey} />
        </span>
      </div>
    </Notice>
  );
}

function reasonOf({ kind, moment }: NoPast): string {
  if (kind === "malformed") return "The address names neither a revision nor a time such as 2026-12-24T17:00:00Z.";
  const named = revisionOf(moment) === null ? localTimeText(timeOf(moment)!) : `Revision ${moment}`;
  if (kind === "future") return `${named} is yet to come.`;
  if (kind === "compacted") return `${named} is no longer kept: a compaction has removed it.`;
  return `No change is known to be older than ${named}.`;
}

function keptText({ oldest, firstTimed }: Kept): string {
  if (firstTimed === null) return `History is kept from revision ${oldest} on, but no times are known of it.`;
  const since = `${localTimeText(firstTimed.timeMs)} (${timeZoneName()}), revision ${firstTimed.revision}`;
  if (firstTimed.revision <= Math.max(oldest, FIRST_CHANGE)) return `History is kept since ${since}.`;
  return `History is kept from revision ${oldest} on, and its times are known since ${since}.`;
}

interface ChooseTimeProps {
  /** The initial value of the time field. */
  readonly timeMs: number;
  /** Called with the chosen point in time, or with null if the user chose none. */
  readonly onClose: (moment: string | null) => void;
}

export function ChooseTime({ timeMs, onClose }: ChooseTimeProps) {
  const [typed, setTyped] = useState(localTimeText(timeMs).replace(" ", "T"));
  const { value: kept } = useLiveInFrame(readKept, CHECK_EVERY_MS);
  // A time without a zone is parsed in the browser's time zone.
  const chosenMs = Date.parse(typed);
  return (
    <Confirmation
      title="The keys as they were"
      button="Show them"
      isReady={!Number.isNaN(chosenMs)}
      run={async () => momentOfTime(chosenMs)}
      onClose={onClose}
    >
      <div class="stack">
        <label>
          Time ({timeZoneName()})
          <input
            type="datetime-local"
            step="1"
            max="9999-12-30T00:00"
            autofocus
            defaultValue={typed}
            onInput={({ currentTarget }) => setTyped(currentTarget.value)}
          />
        </label>
        <p class="faint">
          Keys that have been deleted since are there too. Looking changes nothing. {kept != null && keptText(kept)}
        </p>
      </div>
    </Confirmation>
  );
}

async function readKept(member: Member, signal: AbortSignal): Promise<Kept | null> {
  const calls = historyCalls(member, signal);
  const bounds = await calls.bounds(1);
  return bounds === null ? null : findKept(calls, bounds);
}
