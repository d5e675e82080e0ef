/**
 * Compares two versions of an object field by field, and finds who wrote each change.
 *
 * The API server records the owners of fields in `metadata.managedFields`, and a manager that changes a field becomes its only
 * owner. Each manager has a tree of the fields that it owns, whose names also say what identifies a list's items:
 *
 *     { "f:spec": { "f:containers": { 'k:{"name":"web"}': { "f:image": {} } } }, "f:finalizers": { 'v:"a"': {} } }
 */
import { nullOnError } from "@quorate/platform/assert";
import { parseJson } from "./json.ts";
import { fieldOf, isMap, type KubernetesObject } from "./values.ts";
import { inlineOf } from "./yaml.ts";

export interface ChangedField {
  /** Such as `spec.containers[name=web].image` or `metadata.labels["app.kubernetes.io/name"]`. No control characters. */
  readonly path: string;
  /** Undefined if the field was added. */
  readonly before: unknown;
  /** Undefined if the field was removed. */
  readonly after: unknown;
  /** The field managers of the new value, joined by commas. Kubernetes records none for a removed field. */
  readonly manager?: string;
}

/** A manager, and its tree of fields from the compared value down. */
interface Owner {
  readonly manager: string;
  readonly tree: KubernetesObject;
}

/** These change with every write. */
const IGNORED: readonly string[] = [".metadata.resourceVersion", ".metadata.managedFields"];

/** Returns the fields that differ, in the order of the object. */
export function changedFields(before: KubernetesObject, after: KubernetesObject): ChangedField[] {
  const entries = fieldOf(after.metadata, "managedFields");
  const owners = (Array.isArray(entries) ? entries : []).flatMap((entry): Owner[] => {
    const [manager, tree] = [fieldOf(entry, "manager"), fieldOf(entry, "fieldsV1")];
    const ownsAny = isMap(tree) && Object.keys(tree).length > 0;
    return typeof manager === "string" && ownsAny ? [{ manager: wordOf(manager), tree }] : [];
  });
  return [...changesAt("", before, after, owners)];
}

function* changesAt(path: string, before: unknown, after: unknown, owners: readonly Owner[]): Generator<ChangedField> {
  if (before === after || IGNORED.includes(path)) return;
  let hasParts = false;
  for (const part of partsOf(before, after, owners)) {
    for (const change of changesAt(path + part.step, part.before, part.after, part.owners)) {
      hasParts = true;
      yield change;
    }
  }
  if (hasParts || (isMap(before) && isMap(after)) || inlineOf(before) === inlineOf(after)) return;
  // An owner with a tree below a list owns some of its items, which says nothing about their order.
  const isReordered = Array.isArray(before) && Array.isArray(after) && !isAtomic(owners);
  const manager = after === undefined || isReordered ? "" : [...new Set(owners.map((each) => each.manager))].join(", ");
  yield { path: path.replace(/^\./, ""), before, after, ...(manager === "" ? {} : { manager }) };
}

interface Part {
  readonly step: string;
  readonly before: unknown;
  readonly after: unknown;
  readonly owners: readonly Owner[];
}

/** Pairs the fields or items of two values. Returns none if the values are compared as a whole. */
function partsOf(before: unknown, after: unknown, owners: readonly Owner[]): Part[] {
  if (Array.isArray(before) && Array.isArray(after)) return itemsOf(before, after, owners);
  // A map that was added or removed is compared with an empty one, because its fields may have different owners.
  const [old = {}, now = {}] = [before, after];
  if (!isMap(old) || !isMap(now)) return [];
  return [...new Set([...Object.keys(now), ...Object.keys(old)])].map((name) => ({
    step: /^[\w$-]+$/.test(name) ? `.${name}` : `[${inlineOf(name)}]`,
    before: fieldOf(old, name),
    after: fieldOf(now, name),
    owners: isAtomic(owners) ? owners : owners.flatMap((owner) => ownerAt(owner, `f:${name}`)),
  }));
}

function itemsOf(before: readonly unknown[], after: readonly unknown[], owners: readonly Owner[]): Part[] {
  const selectors = owners.flatMap((owner) =>
    Object.keys(owner.tree)
      .filter((name) => /^[kv]:/.test(name))
      .map((name) => ({ item: nullOnError(() => parseJson(name.slice(2))), owners: ownerAt(owner, name) })),
  );
  const sample = selectors.length > 0 ? selectors[0]!.item : { name: "" };
  const stepOf = (item: unknown): string => {
    if (!isMap(sample)) return `[${wordOf(item)}]`;
    return `[${Object.keys(sample).map((name) => `${wordOf(name)}=${wordOf(fieldOf(item, name))}`)}]`;
  };
  const [old, now] = [before, after].map((items) => new Map(items.map((item) => [stepOf(item), item])));
  const hasKeys = selectors.length > 0 || [...before, ...after].every((item) => fieldOf(item, "name") !== undefined);
  if (!hasKeys || old!.size < before.length || now!.size < after.length) {
    if (before.length !== after.length || !after.every(isMap)) return [];
    const whole = isAtomic(owners) ? owners : [];
    return after.map((item, i) => ({ step: `[${i}]`, before: before[i], after: item, owners: whole }));
  }
  const owned = new Map<string, Owner[]>();
  for (const each of selectors) owned.set(stepOf(each.item), [...(owned.get(stepOf(each.item)) ?? []), ...each.owners]);
  return [...new Set([...now!.keys(), ...old!.keys()])].map((step) => ({
    step,
    before: old!.get(step),
    after: now!.get(step),
    owners: isAtomic(owners) ? owners : (owned.get(step) ?? []),
  }));
}

/** True if the owners own the value as a whole, and so everything in it. */
function isAtomic(owners: readonly Owner[]): boolean {
  return owners.every(({ tree }) => Object.keys(tree).length === 0);
}

function ownerAt({ manager, tree }: Owner, name: string): Owner[] {
  const inner = fieldOf(tree, name);
  return isMap(inner) ? [{ manager, tree: inner }] : [];
}

function wordOf(value: unknown): string {
  return typeof value === "string" && /^[\w./:-]+$/.test(value) ? value : inlineOf(value);
}
