/** The "Keys" page: the key tree and the selected key's value, at present or at a past point in time. */

import { useState } from "preact/hooks";
import { Command, curl, userOfCommands } from "../components/command.tsx";
import { Button, Link, TextField } from "../components/controls.tsx";
import { Confirmation, useConfirmation } from "../components/dialog.tsx";
import { Empty, ErrorNotice, Notice } from "../components/notice.tsx";
import type { Member } from "../member/api-client.ts";
import { keyOfText, textOfKey } from "../member/bytes.ts";
import { isBehindLocalProxy } from "../member/local-proxy.ts";
import { usePage, useSession } from "../page-hooks.ts";
import { goTo, hrefOf, type PageProps } from "../routing.ts";
import { DeleteBelow } from "./delete-keys.tsx";
import { DeletionNotices } from "./deletion-notice.tsx";
import { draftOf } from "./drafts.ts";
import { ExportKeys } from "./export-keys.tsx";
import { KeyBrowser } from "./key-browser.tsx";
import { readKey } from "./key-calls.ts";
import { KeyView } from "./key-view.tsx";
import { BackToNow, ChooseTime, NoPastNotice, PastMark, usePast } from "./point-in-time-view.tsx";
import type { Deletion } from "./undo.ts";
import "./keys.css";

type Asked = { readonly what: "new" | "delete"; readonly prefix: string } | { readonly what: "time" };

/** How far in the past the time picker starts. */
const FIRST_OFFER_MS = 5 * 60_000;

export function KeysPage({ place, moment }: PageProps) {
  const { session, lastUser } = useSession();
  const { deletions } = usePage();
  const add = (deletion: Deletion): void => deletions.add(deletion, lastUser);
  return (
    <>
      <DeletionNotices />
      {/* Remount on each login, to read the keys again. Unsaved edits survive as drafts. */}
      <Keys key={session?.token} place={place} moment={moment} onDeleted={add} />
    </>
  );
}

function Keys({ place, moment, onDeleted }: PageProps & { readonly onDeleted: (deletion: Deletion) => void }) {
  const { session } = useSession();
  const [asked, setAsked] = useState<Asked | null>(null);
  const { member, drafts } = usePage();
  const areOld = member.areReadsStale.use();
  const text = textOfKey(keyOfText(place));
  const { value: found, error } = usePast(moment);
  /**
   * The past revision being viewed. It is null for the present, and undefined if the requested time or revision is
   * unavailable or still loading.
   */
  const past = found === null || found?.kind === "found" ? found : undefined;
  const hasKeys = past !== undefined && (error === null || past?.moment === moment);
  const close = (): void => setAsked(null);
  const exporting = useConfirmation<string>(close);
  const ownDrafts = drafts.of(session?.user ?? null);
  const otherDrafts = [...ownDrafts.keys()].filter((name) => name !== text || moment !== "");
  const write = (name: string): void => {
    if (!ownDrafts.has(name)) ownDrafts.set(name, draftOf(null));
    close();
    goTo("keys", name);
  };
  return (
    <div class={`keys-page ${text === "" || !hasKeys ? "" : "has-key"} ${hasKeys && past !== null ? "is-past" : ""}`}>
      {areOld && (
        <Notice kind="warning">
          The cluster is unavailable. This is one member's local data, which may be stale. Writes wait until the cluster
          recovers. <a href={hrefOf("cluster")}>View the cluster status</a>
        </Notice>
      )}
      {otherDrafts.length > 0 && (
        <Notice kind="info">
          <div class="row">
            Not saved yet:
            {otherDrafts.map((name) => (
              <Link key={name} class="mono key-name" to={hrefOf("keys", name)} text={name} />
            ))}
          </div>
        </Notice>
      )}
      <header class="row">
        <h1>Keys</h1>
        <Button
          text={moment === "" ? "Go back in time" : "Choose another time"}
          class="push"
          onClick={() => setAsked({ what: "time" })}
        />
        {hasKeys && <Button text="Export" onClick={() => exporting.ask("")} />}
        {moment === "" && <Button text="New key" onClick={() => setAsked({ what: "new", prefix: "" })} />}
        {!hasKeys && error !== null && <BackToNow openKey={text} />}
      </header>
      {exporting.done}
      {!hasKeys && <ErrorNotice error={error} action="look at the past" />}
      {found != null && found.kind !== "found" && error === null && <NoPastNotice past={found} openKey={text} />}
      {hasKeys && (
        <>
          {past !== null && <PastMark past={past} openKey={text} />}
          <KeyBrowser
            openKey={text}
            past={past}
            onNew={(prefix) => setAsked({ what: "new", prefix })}
            onExport={exporting.ask}
            onDelete={(prefix) => setAsked({ what: "delete", prefix })}
          />
          {text === "" ? (
            <NoKey isPast={past !== null} />
          ) : (
            <KeyView key={`${past?.revision} ${text}`} text={text} past={past} onDeleted={onDeleted} />
          )}
        </>
      )}
      {asked?.what === "time" && (
        <ChooseTime
          timeMs={past?.timeMs ?? Date.now() - FIRST_OFFER_MS}
          onClose={(chosen) => {
            close();
            if (chosen !== null) goTo("keys", text, chosen);
          }}
        />
      )}
      {asked?.what === "new" && moment === "" && <NewKey prefix={asked.prefix} onClose={close} onNamed={write} />}
      {asked?.what === "delete" && moment === "" && (
        <DeleteBelow prefix={asked.prefix} onDeleted={onDeleted} onClose={close} />
      )}
      {exporting.asked !== null && hasKeys && (
        <ExportKeys prefix={exporting.asked} past={past} onClose={exporting.close} />
      )}
    </div>
  );
}

/** The placeholder shown while no key is selected. */
function NoKey({ isPast }: { isPast: boolean }) {
  const user = userOfCommands(useSession());
  const url = new URL("../kv/NAME", location.href).href;
  const shown = isPast
    ? "the value that it had then, and what has become of it"
    : "its value and its history, and to change it";
  return (
    <section class="card key-view none">
      <Empty>Choose a key to see {shown}.</Empty>
      {/* The URL of `quorate console` holds its secret, which other users could read in curl's arguments. */}
      {!isPast && !isBehindLocalProxy() && (
        <>
          <p class="faint">From a shell, a file becomes a key’s value, and a key’s value a file:</p>
          <Command text={["-T FILE", "-o FILE"].map((flags) => curl(flags, url, user)).join("\n")} />
        </>
      )}
    </section>
  );
}

interface NewKeyProps {
  /** The initial text of the name field. */
  readonly prefix: string;
  readonly onClose: () => void;
  readonly onNamed: (text: string) => void;
}

/** The dialog that prompts for a new key's name. The value is then entered in the key view. */
function NewKey({ prefix, onClose, onNamed }: NewKeyProps) {
  const [name, setName] = useState(prefix);
  const run = async (member: Member): Promise<string> => {
    const key = keyOfText(name);
    const text = textOfKey(key);
    const { record } = await readKey(member, key);
    if (record !== null) throw new Error(`the key ${text} already exists`);
    return text;
  };
  return (
    <Confirmation
      title="New key"
      button="Write its value"
      isReady={name !== ""}
      action={`read the key ${name}`}
      run={run}
      onClose={(text) => (text === null ? onClose() : onNamed(text))}
    >
      <TextField label="Name" class="mono" value={name} onInput={setName} autofocus />
      <p class="faint">Bytes that are no text are written as \xff, a backslash as \\.</p>
    </Confirmation>
  );
}
