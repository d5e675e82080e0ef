/** A confirmation dialog for an action that must be sent to a specific member. */
import { nameOf, type ReportedMember } from "@quorate/health";
import type { ComponentChildren } from "preact";
import { Command, ctl, userOfCommands } from "../components/command.tsx";
import { Confirmation, Dialog } from "../components/dialog.tsx";
import type { Member } from "../member/api-client.ts";
import { consoleUrlOf } from "../member/local-proxy.ts";
import { useSession } from "../page-hooks.ts";

interface MemberSpecificActionProps {
  readonly title: string;
  /** The member that can perform the action; undefined if there currently is none. */
  readonly at: ReportedMember | undefined;
  /** The ID of the member that serves this page. */
  readonly askedId: string;
  /** Explains why the member that serves this page cannot perform the action. */
  readonly why: string;
  /** The arguments of the equivalent `quorate ctl` command. */
  readonly words: string;
  /** True if the action is destructive. Default false. */
  readonly isDangerous?: boolean;
  readonly run: (caller: Member) => Promise<string>;
  readonly onClose: (done: string | null) => void;
  readonly children: ComponentChildren;
}

/**
 * The confirmation dialog for an action that must run on a specific member. The page can call only the member that
 * serves it. If the action needs another member, the dialog links to that member's console and shows the equivalent
 * command.
 */
export function MemberSpecificAction({
  title,
  at,
  askedId,
  why,
  words,
  isDangerous = false,
  run,
  onClose,
  children,
}: MemberSpecificActionProps) {
  const user = userOfCommands(useSession());
  if (at?.id === askedId) {
    return (
      <Confirmation title={title} button={title} isDangerous={isDangerous} run={run} onClose={onClose}>
        {children}
      </Confirmation>
    );
  }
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
