/**
 * Defines the precedence of endpoint and certificate settings for `quorate ctl`, `exec` and `cluster`. A client file
 * bundles such settings, like a kubeconfig. The first source that has a setting wins:
 *
 *   the flag ─▶ the file in --client-file ─▶ the ETCDCTL_ environment variable ─▶ the file in QUORATE_CLIENT_FILE
 *
 * So a forgotten environment variable cannot redirect a command away from the cluster that the command line names.
 */
import { clientFileIn } from "@quorate/client/client-file";
import { readEndpoints } from "@quorate/client/cluster";
import { nullOnError } from "@quorate/platform";
import { printable } from "@quorate/platform/terminal-text";

const OVERRIDDEN_BY_CLIENT_FILE: readonly string[] = [
  "ETCDCTL_ENDPOINTS",
  "ETCDCTL_CACERT",
  "ETCDCTL_CERT",
  "ETCDCTL_KEY",
];

export interface ClientFileChoice {
  /** The path or contents of the client file (a kubeconfig-like credentials file); undefined if there is none. */
  readonly given: string | undefined;
  /**
   * The environment, without the variables that are overridden by the client file (a kubeconfig-like credentials file).
   */
  readonly environment: NodeJS.ProcessEnv;
}

/** Selects the client file (a kubeconfig-like credentials file). `flag` is the value of --client-file. */
export function chooseClientFile(flag: string | undefined, environment: NodeJS.ProcessEnv): ClientFileChoice {
  if (flag === undefined) return { given: clientFileIn(environment), environment };
  const others = Object.entries(environment).filter(([name]) => !OVERRIDDEN_BY_CLIENT_FILE.includes(name));
  return { given: flag, environment: Object.fromEntries(others) };
}

/**
 * Returns a warning line if ETCDCTL_ENDPOINTS leads to an address that is not among `fileEndpoints`, the URLs in the chosen
 * client file. Otherwise returns null. The line quotes neither variable, because either may hold a secret.
 */
export function endpointConflictWarning(
  { environment }: ClientFileChoice,
  fileEndpoints: readonly string[],
): string | null {
  const used = environment.ETCDCTL_ENDPOINTS;
  if (!used) return null;

  const listed = addressesOf(fileEndpoints);
  const isAmongListed = nullOnError(() => addressesOf(used))?.every((address) => listed.includes(address));
  if (isAmongListed) return null;

  const effect = printable(`this command does not go to ${fileEndpoints.join()}`);
  return `Warning: ETCDCTL_ENDPOINTS overrides the endpoints of QUORATE_CLIENT_FILE: ${effect}. Unset one of them, or use --client-file.\n`;
}

/** Returns `text` with `$NAME` in place of the value of each variable for a TLS file. CI systems put keys into those. */
export function withoutTlsVariables(text: string, environment: NodeJS.ProcessEnv = process.env): string {
  const names = ["ETCDCTL_KEY", "ETCDCTL_CACERT", "ETCDCTL_CERT"].filter((name) => environment[name]);
  return names.reduce((before, name) => before.replaceAll(environment[name]!, () => `$${name}`), text);
}

function addressesOf(endpoints: string | readonly string[]): string[] {
  return readEndpoints(endpoints).map(({ host, port, path }) => path ?? `${host}:${port}`);
}

const AT_LOOPBACK = /^https?:\/\/(127\.[\d.]+|\[::1\]|localhost):/;

/**
 * Returns `url` with https if it and the client file are of a cluster at loopback addresses. Such a member advertises
 * plaintext, where the file's holder would be nobody.
 */
export function asInClientFile(url: string, fileEndpoints: readonly string[] = []): string {
  const isSecureLoopback = (endpoint: string): boolean => endpoint.startsWith("https:") && AT_LOOPBACK.test(endpoint);
  return AT_LOOPBACK.test(url) && fileEndpoints.some(isSecureLoopback) ? url.replace(/^http:/, "https:") : url;
}
