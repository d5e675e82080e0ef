/** Modal dialogs, including confirmation dialogs and their results. */

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Member } from "../member/api-client.ts";
import { useAttempt } from "../page-hooks.ts";
import { Button, submitting } from "./controls.tsx";
import { Done, ErrorNotice } from "./notice.tsx";

interface DialogProps {
  readonly title: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

/** A modal dialog that traps keyboard focus and closes on Escape. */
export function Dialog({ title, onClose, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  // Use a layout effect: useEffect would run after the next paint, and until then keystrokes would go to the page
  // behind the dialog.
  useLayoutEffect(() => {
    const dialog = element.current;
    const opener = document.activeElement;
    dialog?.showModal();
    return () => {
      dialog?.close();
      // Restore the focus explicitly, because the browser does so only if the dialog is still in the DOM.
      if (opener instanceof HTMLElement) opener.focus();
    };
  }, []);
  const cancelled = (event: Event): void => {
    event.preventDefault();
    onClose();
  };
  return (
    <dialog ref={element} aria-label={title} onCancel={cancelled}>
      <header>
        <h2>{title}</h2>
        <Button text="✕" class="quiet" aria-label="Close" onClick={onClose} />
      </header>
      {children}
    </dialog>
  );
}

export interface ConfirmationProps {
  readonly title: string;
  /** The label of the confirm button, which names the action, as in "Delete the key". */
  readonly button: string;
  /** True if the action is destructive. Default false. */
  readonly isDangerous?: boolean;
  /** False disables the confirm button, while data is loading or input is missing. Default true. */
  readonly isReady?: boolean;
  /** A phrase for permission errors, such as "delete the key a". */
  readonly action?: string;
  /** Performs the action, and resolves with a description of the result. */
  readonly run: (member: Member) => Promise<string>;
  /** Called with a description of the result, or null if the dialog was cancelled. */
  readonly onClose: (done: string | null) => void;
  readonly children: ComponentChildren;
}

/** A dialog that explains an action and runs it once the user confirms. */
export function Confirmation(props: ConfirmationProps) {
  const { title, button, isDangerous = false, isReady = true, action, run, onClose, children } = props;
  const { attempt, isBusy, error } = useAttempt();
  const submit = submitting(() => attempt((member) => run(member).then(onClose)));
  return (
    <Dialog title={title} onClose={() => onClose(null)}>
      <form onSubmit={submit}>
        <div>{children}</div>
        <ErrorNotice error={error} action={action} />
        <div class="row">
          <Button text="Cancel" class="push" onClick={() => onClose(null)} />
          <button type="submit" class={isDangerous ? "danger" : "primary"} disabled={isBusy || !isReady}>
            {isBusy ? "Working …" : button}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/**
 * A hook that holds the state of a confirmation dialog: the action awaiting confirmation, and the notice that shows the
 * action's result. `closed` is called whenever the dialog closes.
 */
export function useConfirmation<Asked>(closed: () => void) {
  const [asked, ask] = useState<Asked | null>(null);
  const [text, setText] = useState<string | null>(null);
  const close = (outcome: string | null): void => {
    ask(null);
    setText(outcome);
    closed();
  };
  return { asked, ask, close, done: text !== null && <Done text={text} onDismiss={() => setText(null)} /> };
}
