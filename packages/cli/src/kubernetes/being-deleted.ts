/**
 * Keeps plain `quorate undelete` from putting back Kubernetes objects that are being deleted. The last value of such an
 * object has a deletionTimestamp, so the controllers would delete it again. What was in its namespace, or of its
 * definition, stays deleted with it: it would be an orphan, and `undelete -w yaml` would take it for one that is back.
 */
import { isBeingDeleted, objectOf } from "@quorate/kubernetes/recovery/object-fields";
import { containersOf, placeOf, rootOf, SERVICES } from "@quorate/kubernetes/recovery/storage-keys";
import type { Session } from "../ctl/session.ts";
import type { Row } from "../history/external-sort.ts";
import { counted, type Output } from "../history/output-format.ts";
import { type Plan, withRefusals } from "../history/undelete-plan.ts";
import { decoderOf } from "./object-decoder.ts";

export async function refuseBeingDeleted(session: Session, plan: Plan, output: Output): Promise<Plan> {
  const decode = await decoderOf(session);
  const marked = new Set<string>();
  let encryptedCount = 0;
  for (const { key, value, tag } of plan.keys) {
    if (tag !== "put-back") continue;
    const decoded = decode(key, value);
    if (decoded.kind === "encrypted") encryptedCount++;
    if (isBeingDeleted(objectOf(decoded))) marked.add(Buffer.from(key).toString());
  }
  if (encryptedCount > 0)
    output.notice(`${counted(encryptedCount, "encrypted value")} could not be checked for a deletionTimestamp`);
  const isRefused = (row: Row): boolean => {
    const key = Buffer.from(row.key).toString();
    const root = rootOf(key) ?? "";
    const place = placeOf(key.slice(root.length));
    // An IPAddress that is back without its Service would keep that from getting its cluster IP again.
    const parent = place.resource === "ipaddresses" && objectOf(decode(row.key, row.value))?.spec?.parentRef;
    const whole = parent ? placeOf(`${SERVICES}/${parent.namespace}/${parent.name}`) : place;
    return [whole.path, ...containersOf(whole)].some((path) => marked.has(root + path));
  };
  return marked.size === 0 ? plan : withRefusals(plan, isRefused);
}
