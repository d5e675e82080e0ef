/** A key's version history: the time and author of each version, a diff of any two, and choosing one to restore. */

import { localTimeText, sizeText } from "@quorate/platform/formats";
import { useEffect, useState } from "preact/hooks";
import { Button } from "../components/controls.tsx";
import { Table } from "../components/lists.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { shownText, textOfKey } from "../member/bytes.ts";
import { usePage } from "../page-hooks.ts";
import { hrefOf } from "../routing.ts";
import type { KeyRecord } from "./key-calls.ts";
import type { Past } from "./point-in-time.ts";
import { authorOf, type RevisionMetadata, timeZoneName } from "./revision-metadata.ts";
import { VersionDiff } from "./value/object-views.tsx";
import { readVersions, type Version, type Versions } from "./versions.ts";

interface HistoryViewProps {
  readonly keyBytes: Uint8Array;
  /** The key's current record; null if the key has been deleted. */
  readonly current: KeyRecord | null;
  /** The newest revision to include. */
  readonly revision: number;
  /** The past point in time being viewed, which is read-only; null for the present. */
  readonly past: Past | null;
  /** Called with the version that the user wants back. Nothing has been written yet. */
  readonly onRestore: (version: Version) => void;
}

export function HistoryView({ keyBytes, current, revision, past, onRestore }: HistoryViewProps) {
  const { member } = usePage();
  const [kept, setVersions] = useState<Versions | null>(null);
  const [error, setError] = useState<Error | null>(null);
  const [[older, newer], choose] = useState<readonly [number | null, number | null]>([null, null]);
  const load = async (from: number, before: readonly Version[], signal: AbortSignal): Promise<void> => {
    try {
      const page = await readVersions(member, keyBytes, from, signal);
      setVersions({ ...page, versions: [...before, ...page.versions] });
      setError(null);
    } catch (reason) {
      if (!signal.aborted) setError(reason as Error);
    }
  };
  useEffect(() => {
    const controller = new AbortController();
    void load(revision, [], controller.signal);
    return () => controller.abort();
  }, [revision]);
  const text = textOfKey(keyBytes);
  if (kept === null) {
    return error === null ? (
      <p class="faint">Loading…</p>
    ) : (
      <ErrorNotice error={error} action={`read the key ${text}`} />
    );
  }
  const { versions, next } = kept;
  const then = past === null ? undefined : versions.find((each) => each.revision <= past.revision);
  const right = versions.find((each) => each.revision === newer) ?? versions[0];
  const left = versions.find((each) => each.revision === older) ?? versions[versions.indexOf(right!) + 1];
  if (right === undefined) return <p class="empty">No version of it is kept.</p>;
  return (
    <div class="stack">
      <div class="versions-kept">
        <Table class="versions" columns={["Compare", `When (${timeZoneName()})`, "By", ""]}>
          {versions.map((each) => {
            const { revision, version, value, stamp } = each;
            const isDeletion = version === 0;
            return (
              <tr key={revision} class={each === left || each === right ? "chosen" : ""}>
                <td class="compared">
                  <input
                    type="radio"
                    name="older"
                    aria-label={`Revision ${revision} on the left`}
                    checked={each === left}
                    onChange={() => choose([revision, right.revision])}
                  />
                  <input
                    type="radio"
                    name="newer"
                    aria-label={`Revision ${revision} on the right`}
                    checked={each === right}
                    onChange={() => choose([left?.revision ?? null, revision])}
                  />
                </td>
                <td class="version-time">
                  <a href={hrefOf("keys", text, `${revision}`)} title={`All keys as they were at revision ${revision}`}>
                    {stamp.time === undefined ? "unknown" : localTimeText(Date.parse(stamp.time))}
                  </a>
                  <small>
                    revision {revision}
                    {!isDeletion && `, version ${version}, ${sizeText(value.length)}`}
                    {isDeletion && (
                      <>
                        , <a href={hrefOf("keys", text, `${revision - 1}`)}>all keys just before</a>
                      </>
                    )}
                  </small>
                </td>
                <td class="version-author">
                  <Author stamp={stamp} />
                </td>
                <td class="version-state">
                  {each === then && <span class="badge warning">then</span>}{" "}
                  {isDeletion ? (
                    <span class="badge bad">deleted</span>
                  ) : revision === current?.modRevision ? (
                    <span class="badge good">current</span>
                  ) : (
                    past === null && <Button text="Restore" class="quiet" onClick={() => onRestore(each)} />
                  )}
                </td>
              </tr>
            );
          })}
        </Table>
      </div>
      <ErrorNotice error={error} action={`read the key ${text}`} />
      {next !== null && (
        <Button text="Show older versions" onClick={() => load(next, versions, new AbortController().signal)} />
      )}
      {left === undefined ? (
        <Notice kind="info">
          This is the only version that is still kept, so there is nothing to compare it with.
        </Notice>
      ) : (
        <VersionDiff
          keyBytes={keyBytes}
          left={{ value: left.value, modRevision: left.revision }}
          right={{ value: right.value, modRevision: right.revision }}
          leftTitle={titleOf(left)}
          rightTitle={titleOf(right)}
        />
      )}
    </div>
  );
}

function Author({ stamp }: { stamp: RevisionMetadata }) {
  const { user, note, details } = authorOf(stamp);
  return (
    <>
      {user === null ? <span class="faint">{note}</span> : <bdi>{shownText(user)}</bdi>}
      <small>{details}</small>
    </>
  );
}

function titleOf({ revision, version }: Version): string {
  return version === 0 ? `Revision ${revision}: deleted` : `Revision ${revision}`;
}
