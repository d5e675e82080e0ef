/** Notices for the user: errors, warnings, results and empty states. */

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
  /** The failed action, such as "change the key app/config", for permission errors. */
  readonly action?: string | undefined;
}

/**
 * Displays an error, if there is one. It does not retry anything, because the hooks that load data retry on their own.
 */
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

/** Shows the result of the user's last action until it is dismissed. */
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

/** Stands in for the cards of something that does not exist. */
export function EmptyCard({ children }: { children: ComponentChildren }) {
  return (
    <section class="card">
      <Empty>{children}</Empty>
    </section>
  );
}
