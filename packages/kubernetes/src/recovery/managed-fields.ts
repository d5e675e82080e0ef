/**
 * Gives an object's fields back to the managers that had them.
 *
 * `metadata.managedFields` records who owns each field. Server-side apply, which Helm 4 uses, fails on a field that
 * another manager owns, and removes only the fields that its own manager owns. The API server gives each field that a
 * request creates or changes to that request's manager, whatever the request's own list says. So an undo writes an object
 * as UNDO_MANAGER, and then replaces the list. As long as the list names UNDO_MANAGER, that second write is outstanding.
 *
 * An entry's fields are a tree. A node is owned if it is a leaf, or has the child ".":
 *
 *     { "f:data": { ".": {}, "f:colour": {} }, "f:metadata": { "f:labels": { "f:app": {} } } }
 */

export const UNDO_MANAGER = "quorate-undo";

export interface FieldTree {
  [name: string]: FieldTree;
}

export interface ManagedFields {
  readonly manager?: string;
  readonly operation?: string;
  readonly apiVersion?: string;
  readonly subresource?: string;
  readonly fieldsV1?: FieldTree;
}

/** Paths from the root of a tree, each as a JSON array. */
type Fields = ReadonlySet<string>;

/** Matches the paths of the fields that controllers add to the objects of others. */
const KEPT_BY_REVERT = /^\["f:metadata","f:(finalizers|ownerReferences)"/;

export function awaitsManagers(entries: readonly ManagedFields[] = []): boolean {
  return entries.some(isOfUndo);
}

/** True if the same managers own the same fields in both lists, apart from the status and what a revert keeps. */
export function haveSameManagers(a: readonly ManagedFields[] = [], b: readonly ManagedFields[] = []): boolean {
  return ownershipOf(a).join("\n") === ownershipOf(b).join("\n");
}

/** Returns each pair of a manager and a field, sorted. */
function ownershipOf(entries: readonly ManagedFields[]): string[] {
  const pairs = entries.filter(isRestorable).flatMap((entry) => {
    const fields = [...fieldsOf([entry])].filter((field) => !KEPT_BY_REVERT.test(field));
    return fields.map((field) => identityOf(entry) + field);
  });
  return pairs.sort();
}

/**
 * Returns the list to send with the write of an old version, which changes no status. `present` is the list of the
 * version that it replaces.
 */
export function managersToWrite(
  old: readonly ManagedFields[],
  present: readonly ManagedFields[] = [],
): ManagedFields[] {
  return orCleared([...old.filter(isRestorable), ...present.filter(isOfStatus)]);
}

/** Returns the list that replaces `present`, in which `old` own their fields again, except what others have written since. */
export function restoredManagers(old: readonly ManagedFields[], present: readonly ManagedFields[]): ManagedFields[] {
  const others = present.filter((entry) => !isOfUndo(entry));
  const written = fieldsOf(present.filter(isOfUndo));
  const taken = without(fieldsOf(others), written);

  const entries = new Map(others.map((entry) => [identityOf(entry), entry]));
  for (const entry of old.filter(isRestorable)) {
    const regained = without(fieldsOf([entry]), taken);
    if (regained.size === 0) continue;

    const newer = entries.get(identityOf(entry)) ?? { ...entry, fieldsV1: {} };
    const fieldsV1 = treeOf(new Set([...regained, ...fieldsOf([newer])]));
    entries.set(identityOf(entry), { ...newer, fieldsV1 });
  }
  return orCleared([...entries.values()]);
}

function isOfUndo({ manager }: ManagedFields): boolean {
  return manager === UNDO_MANAGER;
}

function isOfStatus({ subresource }: ManagedFields): boolean {
  return subresource === "status";
}

function isRestorable(entry: ManagedFields): boolean {
  return !isOfUndo(entry) && !isOfStatus(entry);
}

/** The API server ignores an empty list, and takes a list of one empty entry as the request to clear it. */
function orCleared(entries: ManagedFields[]): ManagedFields[] {
  return entries.length === 0 ? [{}] : entries;
}

/** A manager has one entry for what it applies, and one for each API version in which it updates. */
function identityOf({ manager, operation, apiVersion, subresource = "" }: ManagedFields): string {
  return JSON.stringify([manager, operation, subresource, operation === "Apply" ? "" : apiVersion]);
}

function without(fields: Fields, excluded: Fields): Fields {
  return new Set([...fields].filter((field) => !excluded.has(field)));
}

function fieldsOf(entries: readonly ManagedFields[]): Fields {
  return new Set(entries.flatMap(({ fieldsV1 = {} }) => [...ownedPaths(fieldsV1, [])]));
}

function* ownedPaths(tree: FieldTree, path: readonly string[]): Generator<string> {
  for (const [name, child] of Object.entries(tree)) {
    if (name === ".") yield JSON.stringify(path);
    else if (Object.keys(child).length === 0) yield JSON.stringify([...path, name]);
    else yield* ownedPaths(child, [...path, name]);
  }
}

function treeOf(fields: Fields): FieldTree {
  const root: FieldTree = {};
  const owned: FieldTree[] = [];
  for (const field of fields) owned.push((JSON.parse(field) as string[]).reduce(childOf, root));

  for (const node of owned) {
    const hasChildren = Object.keys(node).length > 0;
    if (hasChildren) node["."] = {};
  }
  return root;
}

/** Returns a node's child, which it adds if necessary. Stored names are untrusted, and one may be `__proto__`. */
function childOf(node: FieldTree, name: string): FieldTree {
  if (!Object.hasOwn(node, name)) Object.defineProperty(node, name, { value: {}, enumerable: true, writable: true });
  return node[name]!;
}
