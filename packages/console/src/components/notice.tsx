/** A sentence that the user should see: an error, a warning, what was done, or that there is nothing yet. */

import type { ComponentChildren } from "preact";
import { hasLoginExpired, isFromLearner, isUnanswered, NO_USER, refusalInWords } from "../member/api-client.ts";
import { usePage, useSession } from "../page-hooks.ts";
import { hrefOf, useRoute } from "../routing.ts";
import { Button } from "./controls.tsx";

export function Notice({ kind, children }: { kind: "error" | "warning" | "info"; children: ComponentChildren }) {
  return (
    <div class={`notice ${kind}`} role={kind === "error" ? "alert" : "status"}>
      {children}
    </div>
  );
}

interface ErrorNoticeProps {
  readonly error: Error | null;
  /** What has not worked, as in "change the key app/config", for a user who may not. */
  readonly action?: string | undefined;
}

/** Says why something has not worked; what loads goes on trying. */
export function ErrorNotice({ error, action }: ErrorNoticeProps) {
  const { member } = usePage();
  const { session } = useSession();
  const { page } = useRoute();
  if (error === null) return null;
  const told = action === undefined ? error : refusalInWords(error, session?.user ?? null, action);
  if (hasLoginExpired(told)) return <Notice kind="warning">Your login had expired. Try again.</Notice>;
  if (told.message === NO_USER) {
    return (
      <Notice kind="info">
        <div class="row">
          You must log in to see this.
          <Button text="Log in" class="primary" onClick={() => member.askToLogIn(true)} />
        </div>
      </Notice>
    );
  }
  const mayBeCluster = page !== "cluster" && page !== "" && (isUnanswered(told) || isFromLearner(told));
  return (
    <Notice kind="error">
      {sentenceOf(told.message)} {mayBeCluster && <a href={hrefOf("cluster")}>View the cluster status</a>}
    </Notice>
  );
}

function sentenceOf(text: string): string {
  const plain = text.replace(/^etcdserver: /, "").replace(/^context deadline exceeded$/, "the request timed out");
  return `${plain.charAt(0).toUpperCase()}${plain.slice(1)}.`;
}

/** Says what the user has just done, until it is dismissed. */
export function Done({ text, onDismiss }: { text: string; onDismiss: () => void }) {
  return (
    <Notice kind="info">
      <div class="row">
        <span>{text}</span>
        <Button text="✕" class="quiet push" aria-label="Dismiss" onClick={onDismiss} />
      </div>
    </Notice>
  );
}

export function Empty({ children }: { children: ComponentChildren }) {
  return <p class="empty">{children}</p>;
}
