/** The flags of the commands that handle Kubernetes' objects. They are apart from the code, which takes time to load. */

import { UsageError } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { type FlagValues, flag } from "../command/flags.ts";

export const ENCRYPTION_FLAG: Flag = flag(
  "encryption-provider-config",
  "string",
  "with -w yaml: the API server's EncryptionConfiguration, to decrypt Kubernetes' objects",
);

/** The flags with which `undelete` and `revert` work through an API server. */
export const KUBECTL_FLAGS: readonly Flag[] = [
  flag(
    "kubectl",
    "bool",
    "change Kubernetes' objects through their API server, with your kubectl and kubeconfig",
    "false",
  ),
  flag("kube-context", "string", "with --kubectl: the kubeconfig's context (default: the current one)"),
  flag("namespace", "string", "only this Kubernetes namespace and its objects"),
  flag(ENCRYPTION_FLAG.name, "string", "the API server's EncryptionConfiguration, to decrypt Kubernetes' objects"),
];

/** Throws CommandError if one of `names` is given without --kubectl. */
export function refuseWithoutKubectl(values: FlagValues, ...names: readonly string[]): void {
  if (values.isTrue("kubectl")) return;

  const given = names.find((name) => values.isSet(name));
  if (given !== undefined) throw new UsageError(`--${given} needs --kubectl`);
}
