/**
 * Adapts links and commands to `quorate console`, the proxy that serves this page on the user's machine. That proxy
 * puts a secret at the start of every path, and reaches a particular member under `at/HOST:PORT/`
 * (cli/src/console/access-control.ts).
 */

/** The token that makes the proxy send a request as the user of its client certificate (cli/src/console/member-client.ts). */
export const CERTIFICATE_TOKEN = "certificate";

/** Returns the secret first segment of the page's path, or null if `quorate console` does not serve the page. */
function secretPath(): string | null {
  return /^\/console-[0-9a-f]{48}(?=\/)/.exec(globalThis.location?.pathname ?? "")?.[0] ?? null;
}

/** True if `quorate console` serves this page. */
export function isBehindLocalProxy(): boolean {
  return secretPath() !== null;
}

/** Returns the link to the console of the member with this client URL. */
export function consoleUrlOf(clientUrl: string): string {
  const path = secretPath();
  if (path === null) return `${clientUrl}/ui/`;
  return `${path}/at/${encodeURIComponent(clientUrl.replace(/^\w+:\/\//, ""))}/ui/`;
}
