/**
 * Keeps `import` and `revert` away from an API server's keys. A write that bypasses it skips finalizers and validation, and
 * one malformed value fails every list of its kind. A name is no evidence, because other programs use /registry/ too.
 */
import { methods } from "@quorate/client/cluster";
import { formatOf } from "@quorate/kubernetes/decoding/formats";
import { asBuffer, latin1Text } from "@quorate/platform/bytes";
import { CommandError } from "../command/errors.ts";
import type { Version } from "../history/external-sort.ts";
import type { HistoryReader } from "../history/history-reader.ts";
import { displayText } from "../session/output-format.ts";
import { errorKindOf } from "../session/session-command.ts";

const SLASH = 0x2f;
/** Every API server creates this object under its --etcd-prefix, and refuses to delete it. */
const MARKER = "namespaces/kube-system";

/** Throws CommandError if an API server has written this value. Hot path. */
export function refuseKubernetesObject(version: Version | undefined): void {
  if (version !== undefined && isKubernetesObject(version)) throw refusalOf(version.key);
}

export function isKubernetesObject({ key, value }: Version): boolean {
  if (key[0] !== SLASH) return false;

  const format = formatOf(value);
  if (format === null) return false;
  if (format === "protobuf" || format === "encrypted") return true;

  const bytes = asBuffer(value);
  const hasMetadata = ["apiVersion", "creationTimestamp", "uid"].every((field) => bytes.includes(field));
  const name = latin1Text(key);
  return hasMetadata && (name.includes("/registry/") || name.endsWith(`/${MARKER}`));
}

/**
 * Rejects with CommandError if `prefix` lies inside an API server's, even if it has no keys. For a user who may not read
 * the marker, only the values under the prefix can tell.
 */
export async function refuseKubernetesPrefix({ cluster }: HistoryReader, prefix: Uint8Array): Promise<void> {
  if (prefix[0] !== SLASH) return;

  for (let at = 0; at >= 0; at = prefix.indexOf(SLASH, at + 1)) {
    const root = prefix.subarray(0, at + 1);
    try {
      const { kvs } = await cluster.call(methods.range, { key: Buffer.concat([root, Buffer.from(MARKER)]) });
      if (kvs.some(isKubernetesObject)) throw refusalOf(root);
    } catch (error) {
      if (errorKindOf(error) !== "PermissionDenied") throw error;
    }
  }
}

function refusalOf(key: Uint8Array): CommandError {
  const cause = new Error(
    'use kubectl, or "quorate revert" or "quorate undelete" with --kubectl (docs/guides/undelete-kubernetes.md)',
  );
  const message = `${displayText(key)} belongs to Kubernetes, whose objects must be changed through its API server`;
  return new CommandError(message, { cause });
}
