/** Asks before something is done that only a certain member can do. */
import { nameOf, type ReportedMember } from "@quorate/health";
import type { ComponentChildren } from "preact";
import { Command, ctl, userOfCommands } from "../components/command.tsx";
import { Confirmation, Dialog } from "../components/dialog.tsx";
import type { Member } from "../member/api-client.ts";
import { useSession } from "../page-hooks.ts";

interface MemberSpecificActionProps {
  readonly title: string;
  /** The member that can do it; undefined: there is none at the moment. */
  readonly at: ReportedMember | undefined;
  /** The member that this page talks to. */
  readonly askedId: string;
  /** Why that member cannot do it for another one. */
  readonly why: string;
  /** The command of `quorate ctl` that does the same. */
  readonly words: string;
  /** Something will be gone. Default false. */
  readonly isDangerous?: boolean;
  readonly run: (caller: Member) => Promise<string>;
  readonly onClose: (done: string | null) => void;
  readonly children: ComponentChildren;
}

/** A page can ask only its own member. If that is another one, this says how to get there, and which command does the same. */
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
          {/* An etcd member has no console. */}
          {at.kind === "reported" ? (
            <p>
              Continue <a href={`${url}/ui/`}>at the console of {nameOf(at)}</a>, or run:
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

/** Ids in requests to the API are decimal. */
export function decimalOf(id: string): string {
  return BigInt(`0x${id}`).toString();
}
