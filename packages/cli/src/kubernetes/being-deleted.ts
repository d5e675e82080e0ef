/**
 * Keeps plain `quorate undelete` from putting back Kubernetes objects that are being deleted. The last value of such an
 * object has a deletionTimestamp, so the controllers would delete it again. What was in its namespace, or of its
 * definition, stays deleted with it: it would be an orphan, and `undelete --kubectl` would take it for one that is back.
 */
import { textOf } from "@quorate/kubernetes/decoding/values";
import { isBeingDeleted, objectOf } from "@quorate/kubernetes/recovery/object-fields";
import { CLAIMS, containersOf, placeOf, rootOf, SERVICES } from "@quorate/kubernetes/recovery/storage-keys";
import { acceptsDoubts } from "../desired-state/doubts.ts";
import { type Plan, withRefusals } from "../desired-state/undelete-plan.ts";
import type { Row } from "../history/external-sort.ts";
import type { HistoryReader } from "../history/history-reader.ts";
import { type Decoder, decoderOf } from "../object-decoding/object-decoder.ts";
import type { Session } from "../session/session.ts";
import { errorKindOf } from "../session/session-command.ts";

export async function refuseBeingDeleted(session: Session, reader: HistoryReader | null, plan: Plan): Promise<Plan> {
  const decode = await decoderOf(session);
  const marked = new Set<string>();
  const containers = new Set<string>();
  let hasEncrypted = false;
  let mayReadContainers = true;

  for (const row of plan.keys) {
    if (row.tag !== "put-back") continue;

    const decoded = decode(row.key, row.value);
    if (decoded.kind === "other") continue;
    if (decoded.kind === "encrypted") hasEncrypted = true;

    const [own, namespace, definition] = wholesOf(row, decode);
    containers.add(namespace!).add(definition!);

    // A claim holds back its namespace, because a StatefulSet without its claim would make an empty one.
    const isClaim = own!.includes(`/${CLAIMS}/`);
    if (isBeingDeleted(objectOf(decoded))) marked.add(isClaim ? namespace! : textOf(row.key));
  }

  try {
    // A namespace or definition that is stuck in its deletion still exists, and so is not in the plan.
    for await (const batch of reader?.read(containers, (key) => [{ key: Buffer.from(key), revision: 0 }]) ?? []) {
      for (const [key, [now]] of batch) {
        if (now && isBeingDeleted(objectOf(decode(now.key, now.value)))) marked.add(key);
      }
    }
  } catch (error) {
    if (errorKindOf(error) !== "PermissionDenied") throw error;
    mayReadContainers = false;
  }

  const holdsBack = (hasEncrypted || !mayReadContainers) && !acceptsDoubts(session.values);
  if (marked.size === 0 && !holdsBack) return plan;

  return withRefusals(plan, (row) => {
    if (wholesOf(row, decode).some((key) => marked.has(key))) return "being-deleted";

    const { kind } = decode(row.key, row.value);
    const isUnchecked = kind === "encrypted" || (kind !== "other" && !mayReadContainers);
    return holdsBack && isUnchecked ? "unchecked" : "put-back";
  });
}

/** Returns the keys whose deletion takes this one along: first the object's, then its namespace's and definition's. */
function wholesOf({ key, value }: Pick<Row, "key" | "value">, decode: Decoder): string[] {
  const root = rootOf(textOf(key)) ?? "";
  const place = placeOf(textOf(key).slice(root.length));
  // An IPAddress that is back without its Service would keep that from getting its cluster IP again.
  const parent = place.resource === "ipaddresses" && objectOf(decode(key, value))?.spec?.parentRef;
  const whole = parent ? placeOf(`${SERVICES}/${parent.namespace}/${parent.name}`) : place;
  return [whole.path, ...containersOf(whole)].map((path) => root + path);
}
