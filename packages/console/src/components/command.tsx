/**
 * Commands for a shell that reach members as this page does: with the authority that vouches for them where they have TLS, and with
 * the user where the cluster asks for one. Words in capitals are for the operator to fill in.
 */
import { hasOwnCa, type ReportedMember } from "@quorate/health";
import type { LoginState } from "../member/api-client.ts";

/**
 * `members`: whom to ask, at one address of each; learners refuse commands. `words`: as in "compact 42". `user`: from
 * {@link userOfCommands}.
 */
export function ctl(members: readonly ReportedMember[], words: string, user: string | null): string {
  return `quorate ctl ${accessFlags(members, user)} ${words}`;
}

/** A command of `quorate` itself, as in "top --since 5m". The arguments are those of {@link ctl}. */
export function ownCommand(members: readonly ReportedMember[], words: string, user: string | null): string {
  return `quorate ${words} ${accessFlags(members, user)}`;
}

function accessFlags(members: readonly ReportedMember[], user: string | null): string {
  const urls = members.flatMap(({ clientUrls, isLearner }) => (isLearner ? [] : clientUrls.slice(0, 1)));
  // With a built-in CA the command finds the certificates on a member's machine, and a CA without a certificate would be rejected.
  const caFlag = urls.some(isSecure) && !hasOwnCa(members) ? " --cacert=CA-FILE" : "";
  const caller = user === null ? "" : ` --user=${quoted(user)}`;
  return `--endpoints=${urls.map(quoted).join(",")}${caFlag}${caller}`;
}

/**
 * A command of `quorate cluster`, as in "replace m2", for the machine of a member: there it finds the cluster's own certificates. A
 * rescue works on the files of that machine, and asks nobody.
 */
export function clusterCommand(members: readonly ReportedMember[], words: string, user: string | null): string {
  if (words === "rescue") return "quorate cluster rescue";
  const urls = members.flatMap(({ clientUrls, isLearner, kind }) =>
    isLearner || kind === "silent" ? [] : clientUrls.slice(0, 1),
  );
  const caller = user === null ? "" : ` --user=${quoted(user)} --password=PASSWORD`;
  return `quorate cluster ${words} --endpoints=${urls.map(quoted).join(",")}${caller}`;
}

/** `flags`: curl's own, as in "-T FILE". */
export function curl(flags: string, url: string, user: string | null): string {
  const caFlag = isSecure(url) ? " --cacert CA-FILE" : "";
  const caller = user === null ? "" : ` -u ${quoted(user)}`;
  return `curl${caFlag}${caller} ${flags} ${url}`;
}

/** In whose name commands are run; null: the cluster asks for no user. Both tools ask for the password. */
export function userOfCommands({ isAuthenticationOn, lastUser }: LoginState): string | null {
  return isAuthenticationOn === true ? (lastUser ?? "USER") : null;
}

function isSecure(url: string): boolean {
  return url.startsWith("https:");
}

/** The text as one word of a shell's command. */
function quoted(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** A command for a shell, which one click selects as a whole. Lines end between its words, so that no flag is torn at its hyphens. */
export function Command({ text }: { text: string }) {
  const parts = text.split(/(\s)/);
  return (
    <pre class="command">
      <code>{parts.map((part, i) => (i % 2 === 0 ? <span key={`${i}`}>{part}</span> : part))}</code>
    </pre>
  );
}
