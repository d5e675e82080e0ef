/** The detail view of one key: its metadata, value, history and actions. */

import { sizeText } from "@quorate/platform/formats";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { Button, Fact, focusIfLost, Link } from "../components/controls.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { countText, ttlText } from "../components/number-format.ts";
import { readLease } from "../leases/lease-calls.ts";
import { keyOfText } from "../member/bytes.ts";
import { useFollowed, useLive, usePage, useSession } from "../page-hooks.ts";
import { hrefOf } from "../routing.ts";
import { DeleteKey } from "./delete-keys.tsx";
import { type Draft, draftOf, restoringDraftOf } from "./drafts.ts";
import { EditKey } from "./edit-key.tsx";
import { HistoryView } from "./history.tsx";
import { type KeyRecord, readKey, readModRevision } from "./key-calls.ts";
import type { Past } from "./point-in-time.ts";
import type { Deletion } from "./undo.ts";
import { ObjectFact, StoredValue } from "./value/object-views.tsx";
import { KIND_NAMES, readValue } from "./value/value.ts";

interface Seen {
  /** The key's record at the point in time being viewed. */
  readonly record: KeyRecord | null;
  /** The key's record at `revision`, when the view last found it changed. */
  readonly current: KeyRecord | null;
  readonly revision: number;
}

interface KeyViewProps {
  readonly text: string;
  readonly past: Past | null;
  readonly onDeleted: (deletion: Deletion) => void;
}

/**
 * Shows a key at `past`, or its current state if `past` is null. The key and the revision must not change while the
 * component is mounted.
 */
export function KeyView({ text, past, onDeleted }: KeyViewProps) {
  const { session } = useSession();
  const drafts = usePage().drafts.of(session?.user ?? null);
  const [, redraw] = useState({});
  const [tab, setTab] = useState<"value" | "history">("value");
  const [isDeleting, setDeleting] = useState(false);
  const key = keyOfText(text);
  const seen = useRef<Seen | null>(null);
  const { value, error, refresh } = useFollowed(
    async (member, signal) => {
      const known = seen.current;
      if (known !== null && (await readModRevision(member, key, signal)) === known.current?.modRevision) return known;

      const { record: current, revision } = await readKey(member, key, signal);
      const record = past === null ? current : (await readKey(member, key, signal, past.revision)).record;
      seen.current = { record, current, revision };
      return seen.current;
    },
    [text],
  );
  /** The last version of the key that this view has seen. It stays on display after the key is deleted. */
  const last = useRef<KeyRecord | null>(null);
  /** The mod revision of the key when this view first loaded it, to detect later changes. */
  const first = useRef<number | null>(null);
  if (value?.record != null) last.current = value.record;
  first.current ??= value?.record?.modRevision ?? null;

  const setDraft = (draft: Draft | null): void => {
    if (draft === null) drafts.delete(text);
    else drafts.set(text, draft);
    redraw({});
  };
  /** Ends a draft that is saved, unless the user has gone on typing. The key is then not marked as just changed. */
  const saved = (savedDraft: Draft, revision: number): void => {
    if (drafts.get(text) === savedDraft) setDraft(null);
    first.current = revision;
    refresh();
  };
  const fileName = text.split("/").at(-1) || "value";
  const draft = past === null ? drafts.get(text) : undefined;
  const record = value?.record ?? null;
  const element = useRef<HTMLElement>(null);
  const wasEditing = useRef(false);
  const isEditing = draft !== undefined;
  useEffect(() => {
    if (wasEditing.current && !isEditing) focusIfLost(element.current?.querySelector("button"));
    wasEditing.current = isEditing;
  }, [isEditing]);
  // The question ends with its key, so that it does not return if the key does.
  useEffect(() => {
    if (record === null) setDeleting(false);
  }, [record]);
  const shown = record ?? last.current;
  const history = value !== undefined && (
    <HistoryView
      keyBytes={key}
      current={value.current}
      revision={value.revision}
      past={past}
      onRestore={(version) => setDraft(restoringDraftOf(value.current, version))}
    />
  );
  return (
    <section ref={element} class="card key-view" aria-label="The open key">
      <a class="key-back" href={hrefOf("keys", "", past?.moment)}>
        ‹ All keys
      </a>
      <header>
        <h2 class="mono key-name">
          <bdi>{text}</bdi>
        </h2>
        {record !== null && draft === undefined && past === null && (
          <div class="row push">
            <Button text="Edit" class="primary" onClick={() => setDraft(draftOf(record))} />
            <Button text="Delete" class="danger" onClick={() => setDeleting(true)} />
          </div>
        )}
      </header>
      <ErrorNotice error={error} action={`read the key ${text}`} />
      {value === undefined && error === null && <p class="faint">Loading…</p>}
      {record !== null && (
        <Facts keyBytes={key} record={record} hasJustChanged={record.modRevision !== first.current}>
          {past !== null && <Since text={text} record={record} current={value!.current} />}
        </Facts>
      )}
      {value !== undefined && record === null && past !== null && (
        <p class="faint">There was no key of this name then.</p>
      )}
      {value !== undefined && record === null && past === null && draft === undefined && (
        <Missing wasThere={last.current !== null} onCreate={() => setDraft(draftOf(null))} />
      )}
      {draft !== undefined && value !== undefined ? (
        <EditKey
          keyBytes={key}
          fileName={fileName}
          draft={draft}
          current={record}
          onChange={setDraft}
          onSaved={saved}
          onOutdated={refresh}
        />
      ) : shown === null ? (
        // Hide the history of a key that the user has just created and that has not been read back yet.
        first.current === null && history
      ) : (
        <>
          <div class="key-tabs" role="tablist">
            {(["value", "history"] as const).map((each) => (
              <button
                key={each}
                type="button"
                role="tab"
                aria-selected={tab === each}
                tabIndex={tab === each ? 0 : -1}
                onClick={() => setTab(each)}
                onKeyDown={(event) => {
                  if (event.key !== "ArrowLeft" && event.key !== "ArrowRight") return;
                  setTab(each === "value" ? "history" : "value");
                  const { previousElementSibling, nextElementSibling } = event.currentTarget;
                  ((previousElementSibling ?? nextElementSibling) as HTMLElement).focus();
                }}
              >
                {each === "value" ? "Value" : "History"}
              </button>
            ))}
          </div>
          {tab === "value" ? <StoredValue keyBytes={key} stored={shown} fileName={fileName} /> : history}
        </>
      )}
      {isDeleting && record !== null && (
        <DeleteKey text={text} record={record} onDeleted={onDeleted} onClose={() => setDeleting(false)} />
      )}
    </section>
  );
}

interface FactsProps {
  readonly keyBytes: Uint8Array;
  readonly record: KeyRecord;
  readonly hasJustChanged: boolean;
  /** Additional name-value rows to display after the key's metadata. */
  readonly children: ComponentChildren;
}

function Facts({ keyBytes, record, hasJustChanged, children }: FactsProps) {
  const { value, modRevision, createRevision, version, lease } = record;
  const { kind } = readValue(value);
  return (
    <dl class="facts key-facts">
      <Fact name="Value">
        {KIND_NAMES[kind]}, {sizeText(value.length)}
      </Fact>
      <ObjectFact keyBytes={keyBytes} stored={record} />
      <Fact name="Revision">
        {modRevision} {hasJustChanged && <span class="badge accent">just changed</span>}
      </Fact>
      <Fact name="Version">
        {countText(version)}, created at revision {createRevision}
      </Fact>
      {lease !== null && (
        <Fact name="Lease">
          <LeaseFact id={lease} />
        </Fact>
      )}
      {children}
    </dl>
  );
}

/** Shows whether a past version has since been changed or deleted. */
function Since({ text, record, current }: { text: string; record: KeyRecord; current: KeyRecord | null }) {
  if (current?.modRevision === record.modRevision) return <Fact name="Since then">unchanged</Fact>;
  return (
    <Fact name="Since then">
      {current === null ? <span class="badge bad">deleted</span> : <span class="badge accent">changed</span>}{" "}
      <a href={hrefOf("keys", text)}>See it now</a>, where its history can bring this version back
    </Fact>
  );
}

function Missing({ wasThere, onCreate }: { wasThere: boolean; onCreate: () => void }) {
  if (wasThere) {
    return <Notice kind="warning">This key has just been deleted. Its history can bring it back.</Notice>;
  }
  return (
    <div class="row">
      <span class="faint">There is no key of this name.</span>
      <Button text="Create it" class="push" onClick={onCreate} />
    </div>
  );
}

/** The lease that a key is attached to, with the time that it has left. */
function LeaseFact({ id }: { id: string }) {
  const { value, error } = useLive((member, signal) => readLease(member, id, signal, false), 1000, [id]);
  return (
    <>
      <Link class="mono" to={hrefOf("leases", id)} text={id} />
      {value === null && " has expired or was revoked"}
      {value != null && error === null && `, which expires in ${ttlText(value.secondsLeft)} if nobody renews it`}
    </>
  );
}
