/** A key's version history: the time and author of each version, a diff of any two, and restoring an old version. */

import { localTimeText, sizeText } from "@quorate/platform/formats";
import { useEffect, useState } from "preact/hooks";
import { Button } from "../components/controls.tsx";
import { Table } from "../components/lists.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { CallError, type Member, readLines } from "../member/api-client.ts";
import { bytesOfBase64, pathOfKey, shownText, textOfKey } from "../member/bytes.ts";
import { usePage } from "../page-hooks.ts";
import { hrefOf } from "../routing.ts";
import { type KeyRecord, writeKey } from "./key-calls.ts";
import type { Past } from "./point-in-time.ts";
import { authorOf, type RevisionMetadata, timeZoneName } from "./revision-metadata.ts";
import { VersionDiff } from "./value/object-views.tsx";

interface HistoryViewProps {
  readonly keyBytes: Uint8Array;
  /** The key's current record; null if the key has been deleted. */
  readonly current: KeyRecord | null;
  /** The newest revision to include. */
  readonly revision: number;
  /** The past point in time being viewed, which is read-only; null for the present. */
  readonly past: Past | null;
  /**
   * Called after the user has tried to restore an old version of the key. Receives the key's new revision, or null if a
   * concurrent write prevented the restore.
   */
  readonly onChanged: (revision: number | null) => void;
}

export function HistoryView({ keyBytes, current, revision, past, onChanged }: HistoryViewProps) {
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
  const bringBack = async ({ value }: Version): Promise<void> => {
    try {
      const written = await writeKey(member, keyBytes, value, current?.modRevision ?? 0);
      setError(
        written !== null ? null : new Error("somebody else has just changed the key; look at its versions again"),
      );
      onChanged(written);
    } catch (reason) {
      setError(reason as Error);
    }
  };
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
                    past === null && <Button text="Restore" class="quiet" onClick={() => bringBack(each)} />
                  )}
                </td>
              </tr>
            );
          })}
        </Table>
      </div>
      <ErrorNotice error={error} action={`change the key ${text}`} />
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

/** One uncompacted version of a key. */
interface Version {
  readonly revision: number;
  /** The number of writes to the key since its creation; 0 if this version is a deletion. */
  readonly version: number;
  /** The key's value; empty if this version is a deletion. */
  readonly value: Uint8Array;
  readonly stamp: RevisionMetadata;
}

interface Versions {
  readonly versions: readonly Version[];
  /** The revision at which the next page starts; null if no older version remains. */
  readonly next: number | null;
}

/** A page of the history holds at most VERSIONS versions and at most BYTES bytes. */
const VERSIONS = 20;
const BYTES = 4 * 1024 * 1024;

interface JsonVersion extends RevisionMetadata {
  readonly type: "put" | "delete";
  readonly revision: number;
  readonly version?: number;
  readonly value?: string;
  readonly valueBase64?: string;
}

/** Reads one page of the key's history, from `revision` backward. */
async function readVersions(member: Member, key: Uint8Array, revision: number, signal: AbortSignal): Promise<Versions> {
  const path = `/kv/${pathOfKey(key)}?history&limit=${VERSIONS}&revision=${revision}`;
  const asked = member.readWithFallback((isSerializable, signal) => {
    return member.ask(isSerializable ? `${path}&serializable` : path, null, signal);
  }, signal);
  const response = await asked.catch((error) => {
    if (error instanceof CallError && error.status === 404) return null;
    throw error;
  });
  const versions: Version[] = [];
  if (response === null) return { versions, next: null };
  let bytes = 0;
  let isCut = false;
  await readLines(response, (line) => {
    const version = versionOf(JSON.parse(line) as JsonVersion);
    versions.push(version);
    bytes += version.value.length;
    isCut = bytes >= BYTES;
    return !isCut;
  });
  const hasMore = isCut || response.headers.has("link");
  return { versions, next: hasMore && versions.length > 0 ? versions.at(-1)!.revision - 1 : null };
}

function versionOf({ revision, version = 0, value = "", valueBase64, ...stamp }: JsonVersion): Version {
  const bytes = valueBase64 === undefined ? new TextEncoder().encode(value) : bytesOfBase64(valueBase64);
  return { revision, version, value: bytes, stamp };
}
