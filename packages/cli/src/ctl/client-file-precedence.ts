/**
 * Decides for `quorate ctl`, `exec` and `cluster` alike where addresses and certificates come from. The first that has a setting counts:
 *
 *   its own flag ─▶ the file of --client-file ─▶ its ETCDCTL_ variable ─▶ the file of QUORATE_CLIENT_FILE
 *
 * So a variable that was forgotten in a shell does not lead a command away from the cluster that is typed.
 */
import { clientFileIn } from "@quorate/client/client-file";

const OVERRIDDEN_BY_CLIENT_FILE: readonly string[] = [
  "ETCDCTL_ENDPOINTS",
  "ETCDCTL_CACERT",
  "ETCDCTL_CERT",
  "ETCDCTL_KEY",
];

export interface ClientFileChoice {
  /** A path, or the contents; undefined: there is no client file. */
  readonly given: string | undefined;
  /** The variables that count. */
  readonly environment: NodeJS.ProcessEnv;
}

/** `flag`: the value of --client-file. */
export function chooseClientFile(flag: string | undefined, environment: NodeJS.ProcessEnv): ClientFileChoice {
  if (flag === undefined) return { given: clientFileIn(environment), environment };
  const others = Object.entries(environment).filter(([name]) => !OVERRIDDEN_BY_CLIENT_FILE.includes(name));
  return { given: flag, environment: Object.fromEntries(others) };
}
