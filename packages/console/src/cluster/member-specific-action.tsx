/** A confirmation dialog for an action that must be sent to a specific member. */
import { nameOf, type ReportedMember } from "@quorate/health";
import { Command, ctl, userOfCommands } from "../components/command.tsx";
import { Confirmation, type ConfirmationProps, Dialog } from "../components/dialog.tsx";
import { consoleUrlOf } from "../member/local-proxy.ts";
import { useSession } from "../page-hooks.ts";

interface MemberSpecificActionProps extends Omit<ConfirmationProps, "button"> {
  /** The member that can perform the action; undefined if there currently is none. */
  readonly at: ReportedMember | undefined;
  /** The ID of the member that serves this page. */
  readonly askedId: string;
  /** Explains why the member that serves this page cannot perform the action. */
  readonly why: string;
  /** The arguments of the equivalent `quorate ctl` command. */
  readonly words: string;
}

/**
 * The confirmation dialog for an action that must run on a specific member. The page can call only the member that
 * serves it. If the action needs another member, the dialog links to that member's console and shows the equivalent
 * command.
 */
export function MemberSpecificAction({ at, askedId, why, words, ...confirmation }: MemberSpecificActionProps) {
  const { title, onClose, children } = confirmation;
  const user = userOfCommands(useSession());
  if (at?.id === askedId) return <Confirmation {...confirmation} button={title} />;
  const url = at?.clientUrls[0];
  return (
    <Dialog title={title} onClose={() => onClose(null)}>
      {children}
      <p>{why}</p>
      {at !== undefined && url !== undefined && (
        <>
          {/* Link to the console only for a Quorate member, because an etcd member has no console. */}
          {at.kind === "reported" ? (
            <p>
              Continue <a href={consoleUrlOf(url)}>at the console of {nameOf(at)}</a>, or run:
            </p>
          ) : (
            <p>Run this instead:</p>
          )}
          <Command text={ctl([at], words, user)} />
        </>
      )}
    </Dialog>
  );
}

/** Converts a hexadecimal ID to the decimal form that API requests use. */
export function decimalOf(id: string): string {
  return BigInt(`0x${id}`).toString();
}
