/**
 * Defines the precedence of endpoint and certificate settings for `quorate ctl`, `exec` and `cluster`. A client file
 * bundles such settings, like a kubeconfig. The first source that has a setting wins:
 *
 *   the flag ─▶ the file in --client-file ─▶ the ETCDCTL_ environment variable ─▶ the file in QUORATE_CLIENT_FILE
 *
 * So a forgotten environment variable cannot redirect a command away from the cluster that the command line names.
 */
import { clientFileIn } from "@quorate/client/client-file";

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
