/**
 * Builds shell commands for the operator to copy. The commands get a CA flag if the members use TLS, and a user flag if
 * authentication is enabled. Words in capitals are placeholders that the operator must fill in.
 */
import { hasOwnCa, isLocalCommand, type ReportedMember, shellQuote } from "@quorate/health";
import type { LoginState } from "../member/api-client.ts";
import { CERTIFICATE_TOKEN } from "../member/local-proxy.ts";

/**
 * Builds a `quorate ctl` command. Its endpoints are one address for each of `members`. Learners are left out, because
 * they reject commands. `words` are the arguments, such as "compact 42". `user` comes from {@link userOfCommands}.
 */
export function ctl(members: readonly ReportedMember[], words: string, user: string | null): string {
  return `quorate ctl ${accessFlags(members, user)} ${words}`;
}

/** Builds a top-level `quorate` command, such as "top --since 5m". The parameters are the same as for {@link ctl}. */
export function ownCommand(members: readonly ReportedMember[], words: string, user: string | null): string {
  return `quorate ${words} ${accessFlags(members, user)}`;
}

function accessFlags(members: readonly ReportedMember[], user: string | null): string {
  const urls = members.flatMap(({ clientUrls, isLearner }) => (isLearner ? [] : clientUrls.slice(0, 1)));
  // Omit --cacert if the cluster uses Quorate's built-in CA. On a member's machine, the command then finds both the CA
  // and a client certificate automatically. With --cacert alone it would have no client certificate, and be rejected.
  const caFlag = urls.some(isSecure) && !hasOwnCa(members) ? " --cacert=CA-FILE" : "";
  const caller = user === null ? "" : ` --user=${shellQuote(user)}`;
  const endpoints = urls.length === 0 ? "ENDPOINTS" : urls.map(shellQuote).join(",");
  return `--endpoints=${endpoints}${caFlag}${caller}`;
}

/**
 * Builds a `quorate cluster` command, such as "replace m2". The command is meant to run on a member's machine, where it
 * finds the cluster's certificates. One that works on local files, such as `cluster rescue`, gets no endpoints.
 */
export function clusterCommand(members: readonly ReportedMember[], words: string, user: string | null): string {
  if (isLocalCommand(words)) return `quorate cluster ${words}`;
  const urls = members.flatMap(({ clientUrls, isLearner, kind }) =>
    isLearner || kind === "silent" ? [] : clientUrls.slice(0, 1),
  );
  const caller = user === null ? "" : ` --user=${shellQuote(user)} --password=PASSWORD`;
  return `quorate cluster ${words} --endpoints=${urls.map(shellQuote).join(",")}${caller}`;
}

/** Builds a curl command. `flags` are curl's own flags, such as "-T FILE". */
export function curl(flags: string, url: string, user: string | null): string {
  const caFlag = isSecure(url) ? " --cacert CA-FILE" : "";
  const caller = user === null ? "" : ` -u ${shellQuote(user)}`;
  return `curl${caFlag}${caller} ${flags} ${url}`;
}

/**
 * Returns the user name for commands, or null if authentication is disabled or a certificate identifies the user. Both
 * `quorate ctl` and curl prompt for the password.
 */
export function userOfCommands({ isAuthenticationOn, lastUser, session }: LoginState): string | null {
  return isAuthenticationOn === true && session?.token !== CERTIFICATE_TOKEN ? (lastUser ?? "USER") : null;
}

function isSecure(url: string): boolean {
  return url.startsWith("https:");
}

/**
 * Displays a shell command that one click selects. Lines wrap only between words, so that flags are not split at their
 * hyphens.
 */
export function Command({ text }: { text: string }) {
  const parts = text.split(/(\s)/);
  return (
    <pre class="command">
      <code>{parts.map((part, i) => (i % 2 === 0 ? <span key={`${i}`}>{part}</span> : part))}</code>
    </pre>
  );
}
