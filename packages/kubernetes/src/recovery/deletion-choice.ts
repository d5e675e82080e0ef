/**
 * Chooses which deletion of each key `undelete` undoes.
 *
 * A selected namespace or definition comes back as it was when its last deletion in the period began. Its objects then
 * come from that one moment, so that a revoked RoleBinding stays revoked, and two installations are not mixed:
 *
 *     namespace     ───────────────┤ deleted ┤     ────────────┤ deleted ┤
 *     RoleBinding   ──────┤ deleted                                              stays deleted
 *     old claim     ──────────────────┤ deleted                                  stays deleted
 *     Secret        ──────────────────┤ deleted    ───────────────┤ deleted      the second comes back
 *
 * For every other key, the plan undoes the last deletion in the period.
 */
import { type DeletedKey, type Deletion, type DeletionHistory, isDuring } from "./deletion-history.ts";
import { isRecord, type Selection } from "./selection.ts";
import { CLAIMS, containersOf, ENDPOINTS, isContainer, serviceOf, VOLUMES } from "./storage-keys.ts";

export interface Choice {
  /** The deletions to undo, by path. It has those of all volumes, because only a volume's value names its claim. */
  readonly chosen: Map<string, Deletion>;
  /** The keys that were deleted in the period, but not with their namespace or definition. Each reason is a clause. */
  readonly passedOver: { readonly key: DeletedKey; readonly reason: string }[];
}

export function chooseDeletions(history: DeletionHistory, selection: Selection): Choice {
  const choice: Choice = { chosen: new Map(), passedOver: [] };

  for (const [path, key] of history.keys) {
    if (isRecord(key.place) && !selection.has(key.place)) continue;

    const containers = containersOf(key.place).flatMap((each) => undoneAsWhole(each, history, selection) ?? []);
    const deletion =
      containers.length === 0
        ? lastSelected(key, history, selection)
        : key.deletions.find((each) => containers.some((container) => wasTakenAlong(each, container)));
    if (deletion !== undefined) {
      choice.chosen.set(path, deletion);
      continue;
    }

    const last = key.deletions.findLast(isInPeriod);
    const isMissed = last !== undefined && !last.hasController && key.now === "absent";
    if (isMissed && containers.length > 0) choice.passedOver.push({ key, reason: reasonAgainst(last, containers[0]!) });
  }
  return choice;
}

/**
 * Returns the revision before which no change can alter the plan, or 0. There is one if a single object or namespace
 * is selected, and its deletion is found.
 */
export function firstRelevantRevision({ chosen }: Choice, history: DeletionHistory, selection: Selection): number {
  const deletion = chosen.get(selection.target);
  if (deletion === undefined || !deletion.isSeenBeginning) return 0;
  if (isContainer(deletion.key.place) && !deletion.isMarked) return 0;

  return history.beginningOf(deletion);
}

/** Returns the deletion of the same key that precedes this one in the period. */
export function previousInPeriod(deletion: Deletion): Deletion | undefined {
  return deletion.key.deletions.findLast((each) => each.isInPeriod && each.firstRevision < deletion.firstRevision);
}

function undoneAsWhole(path: string, history: DeletionHistory, selection: Selection): Deletion | undefined {
  const deletion = history.deletionsAt(path).findLast(isInPeriod);
  if (deletion === undefined || !selection.has(deletion.key.place)) return undefined;

  // The API server marks a container before it empties it. A client of the store may delete keys in any order.
  const wasMadeByKubernetes = deletion.isMarked || deletion.isEndUndated === true;
  return wasMadeByKubernetes ? deletion : undefined;
}

function wasTakenAlong(part: Deletion, container: Deletion): boolean {
  // A claim that is being deleted serves its Pod for as long as that runs, and holds its data.
  const endedRevision = part.key.place.resource === CLAIMS ? part.lastRevision : part.firstRevision;
  return part.appearedRevision <= container.lastRevision && endedRevision >= container.firstRevision;
}

/** An object brings along what was deleted with it: its contents, what it owned, and a Service its Endpoints. */
function lastSelected(key: DeletedKey, history: DeletionHistory, selection: Selection): Deletion | undefined {
  const { place, deletions } = key;
  const largerPaths = containersOf(place);
  if (place.resource === ENDPOINTS) largerPaths.push(serviceOf(place));

  // A namespace may be stuck for hours, so that its objects were deleted before the period.
  const larger = largerPaths.flatMap((path) => history.deletionsAt(path)).filter(isInPeriod);
  const deletion = deletions.findLast((each) => each.isInPeriod || larger.some((whole) => isDuring(each, whole)));
  if (deletion === undefined || place.resource === VOLUMES) return deletion;

  const wholes = [deletion, ...larger].flatMap((each) => history.wholesOf(each));
  return wholes.some((whole) => selection.has(whole.key.place)) ? deletion : undefined;
}

function reasonAgainst(deletion: Deletion, container: Deletion): string {
  const { path } = container.key.place;
  if (deletion.firstRevision > container.lastRevision) {
    return `they were made and deleted after ${path} was made again. --since ${container.lastRevision + 1} selects them`;
  }

  const previous = previousInPeriod(container);
  if (previous !== undefined && deletion.firstRevision <= previous.lastRevision) {
    return `they belong to an earlier ${path}`;
  }
  return `they were deleted before ${path}. Once that is back, --until ${container.firstRevision - 1} selects them`;
}

function isInPeriod(deletion: Deletion): boolean {
  return deletion.isInPeriod;
}
