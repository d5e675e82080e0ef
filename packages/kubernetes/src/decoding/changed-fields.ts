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

/** A field or an item of the compared values. */
interface Part {
  /** What it adds to the path. */
  readonly step: string;
  readonly before: unknown;
  readonly after: unknown;
  readonly owners: readonly Owner[];
}

/** An entry `k:` or `v:` of a manager's tree, which selects one item of a list. */
interface Selector {
  /** The fields that identify the item, or the item itself. */
  readonly item: unknown;
  readonly owners: readonly Owner[];
}

/** These change with every write. */
const IGNORED: readonly string[] = [".metadata.resourceVersion", ".metadata.managedFields"];
/** Stands for a selector in a list that has none, whose items are paired by their names. */
const BY_NAME: KubernetesObject = { name: "" };

/** Returns the fields that differ, in the order of the object. */
export function changedFields(before: KubernetesObject, after: KubernetesObject): ChangedField[] {
  return [...changesAt("", before, after, ownersOf(after))];
}

function ownersOf(object: KubernetesObject): Owner[] {
  const entries = fieldOf(object.metadata, "managedFields");
  if (!Array.isArray(entries)) return [];

  return entries.flatMap((entry): Owner[] => {
    const manager = fieldOf(entry, "manager");
    const tree = fieldOf(entry, "fieldsV1");
    const ownsAny = isMap(tree) && Object.keys(tree).length > 0;
    return typeof manager === "string" && ownsAny ? [{ manager: wordOf(manager), tree }] : [];
  });
}

function* changesAt(path: string, before: unknown, after: unknown, owners: readonly Owner[]): Generator<ChangedField> {
  if (before === after || IGNORED.includes(path)) return;

  let hasChangedParts = false;
  for (const part of partsOf(before, after, owners)) {
    for (const change of changesAt(path + part.step, part.before, part.after, part.owners)) {
      hasChangedParts = true;
      yield change;
    }
  }
  if (hasChangedParts) return;

  // Two maps are equal if all their fields are.
  const areEqual = (isMap(before) && isMap(after)) || inlineOf(before) === inlineOf(after);
  if (areEqual) return;

  const change = { path: path.replace(/^\./, ""), before, after };
  const manager = managersOf(before, after, owners).join(", ");
  yield manager === "" ? change : { ...change, manager };
}

/** Returns who has written a value that has changed as a whole. */
function managersOf(before: unknown, after: unknown, owners: readonly Owner[]): string[] {
  if (after === undefined) return [];

  // An owner with a tree below a list owns some of its items, which says nothing about their order.
  const isReordered = Array.isArray(before) && Array.isArray(after) && !isAtomic(owners);
  if (isReordered) return [];

  return distinct(owners.map(({ manager }) => manager));
}

/** Pairs the fields or items of two values. Returns none if the values are compared as a whole. */
function partsOf(before: unknown, after: unknown, owners: readonly Owner[]): Part[] {
  if (Array.isArray(before) && Array.isArray(after)) {
    return itemsByKey(before, after, owners) ?? itemsByIndex(before, after, owners);
  }

  // A map that was added or removed is compared with an empty one, because its fields may have different owners.
  const old = before === undefined ? {} : before;
  const now = after === undefined ? {} : after;
  if (!isMap(old) || !isMap(now)) return [];

  const names = distinct([...Object.keys(now), ...Object.keys(old)]);
  return names.map((name) => ({
    step: /^[\w$-]+$/.test(name) ? `.${name}` : `[${inlineOf(name)}]`,
    before: fieldOf(old, name),
    after: fieldOf(now, name),
    owners: isAtomic(owners) ? owners : owners.flatMap((owner) => ownerAt(owner, `f:${name}`)),
  }));
}

/** Pairs the items by the fields that identify them. Returns null if nothing tells them apart. */
function itemsByKey(before: readonly unknown[], after: readonly unknown[], owners: readonly Owner[]): Part[] | null {
  const selectors = owners.flatMap(selectorsOf);
  const hasKeys = selectors.length > 0 || [...before, ...after].every((item) => fieldOf(item, "name") !== undefined);
  if (!hasKeys) return null;

  const sample = selectors.length > 0 ? selectors[0]!.item : BY_NAME;
  const old = new Map(before.map((item) => [stepOf(item, sample), item]));
  const now = new Map(after.map((item) => [stepOf(item, sample), item]));
  const hasDuplicates = old.size < before.length || now.size < after.length;
  if (hasDuplicates) return null;

  const ownersByStep = new Map<string, Owner[]>();
  for (const selector of selectors) {
    const step = stepOf(selector.item, sample);
    ownersByStep.set(step, [...(ownersByStep.get(step) ?? []), ...selector.owners]);
  }

  const steps = distinct([...now.keys(), ...old.keys()]);
  return steps.map((step) => ({
    step,
    before: old.get(step),
    after: now.get(step),
    owners: isAtomic(owners) ? owners : (ownersByStep.get(step) ?? []),
  }));
}

/** Pairs the maps of two lists of one length by their positions. Returns none for other lists. */
function itemsByIndex(before: readonly unknown[], after: readonly unknown[], owners: readonly Owner[]): Part[] {
  if (before.length !== after.length || !after.every(isMap)) return [];

  const ownersOfAll = isAtomic(owners) ? owners : [];
  return after.map((item, i) => ({ step: `[${i}]`, before: before[i], after: item, owners: ownersOfAll }));
}

function selectorsOf(owner: Owner): Selector[] {
  const names = Object.keys(owner.tree).filter((name) => /^[kv]:/.test(name));
  return names.map((name) => ({
    item: nullOnError(() => parseJson(name.slice("k:".length))),
    owners: ownerAt(owner, name),
  }));
}

/** Names an item by the fields that the selector `sample` has, as in `[name=web]`, or else by its value. */
function stepOf(item: unknown, sample: unknown): string {
  if (!isMap(sample)) return `[${wordOf(item)}]`;

  const keys = Object.keys(sample).map((name) => `${wordOf(name)}=${wordOf(fieldOf(item, name))}`);
  return `[${keys.join(",")}]`;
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

function distinct(texts: readonly string[]): string[] {
  return [...new Set(texts)];
}
