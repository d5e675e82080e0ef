/** What `undelete` and `revert` intend to do through the API server, and what they leave out. */
import { withoutUnknownFields } from "../decoding/decode-object.ts";
import { inlineOf } from "../decoding/yaml.ts";
import type { Deletion } from "./deletion-history.ts";
import type { ManagedFields } from "./managed-fields.ts";
import { type ApiObject, servedVersionOf } from "./object-fields.ts";
import type { Place } from "./storage-keys.ts";

export interface CreateStep {
  readonly action: "create";
  readonly place: Place;
  /** It has nothing that the API server sets. */
  readonly object: ApiObject;
  /** The `managedFields` to restore after the object is created. */
  readonly managers: readonly ManagedFields[];
  /** True if `object` has another API version than it was stored in. Default: false. */
  readonly isInOtherVersion?: boolean;
  readonly deletion: Deletion;
}

/** A step for an object that exists. */
interface PresentStep {
  readonly place: Place;
  /** The stored version that the plan has seen. */
  readonly present: ApiObject;
  /** That of a custom resource, which tells whether its status is data. */
  readonly definition: ApiObject | undefined;
}

export interface UpdateStep extends PresentStep, Pick<CreateStep, "object" | "managers" | "isInOtherVersion"> {
  readonly action: "update";
}

export interface DeleteStep extends PresentStep {
  readonly action: "delete";
}

/** An earlier run has written the object, and was stopped before it had restored the managers. */
export interface FinishStep extends Pick<PresentStep, "place" | "present">, Pick<CreateStep, "managers"> {
  readonly action: "finish";
}

export type Step = CreateStep | UpdateStep | DeleteStep | FinishStep;

export const NOT_SERVED =
  "their definition does not serve the version in which they are stored, and they cannot be converted. Serve it again";

export class Plan {
  /** In the order of execution. */
  steps: Step[] = [];
  /** The paths of what is left out, by the reason, which is a clause about several objects. */
  readonly leftOut: Map<string, string[]> = new Map();
  /** The deletions of the values that could not be decrypted. They are in `leftOut` too. */
  readonly encrypted: Deletion[] = [];
  /** What the user should know about single objects, by path. */
  readonly notes: [path: string, text: string][] = [];
  /** False if something is missing from `steps` that no controller makes again and that could still come back. */
  isComplete = true;
  /** No change before this revision can alter the plan. 0 if any may. */
  firstRelevantRevision = 0;

  leaveOut({ path }: Place, reason: string): void {
    const paths = this.leftOut.get(reason) ?? [];
    paths.push(path);
    this.leftOut.set(reason, paths);
  }

  /** Like `leaveOut`, but the plan is then incomplete. */
  miss(place: Place, reason: string): void {
    this.leaveOut(place, reason);
    this.isComplete = false;
  }

  note({ path }: Place, text: string): void {
    this.notes.push([path, text]);
  }

  /** Like `note`, but the plan is then incomplete. */
  lack(place: Place, text: string): void {
    this.note(place, text);
    this.isComplete = false;
  }

  /** Returns the paths of the objects that only one of the plans writes, or that they treat differently. */
  differencesFrom(other: Pick<Plan, "steps">): string[] {
    const actionsOf = ({ steps }: Pick<Plan, "steps">): Map<string, string> =>
      new Map(steps.map(({ place, action }) => [place.path, action]));
    const own = actionsOf(this);
    const others = actionsOf(other);

    return [...new Set([...own.keys(), ...others.keys()])].filter((path) => own.get(path) !== others.get(path));
  }

  /** Adds an update, or records why it is impossible. */
  update(step: Omit<UpdateStep, "action">): void {
    const obstacle = obstacleTo(step);
    if (obstacle === null) this.steps.push({ action: "update", ...step });
    else this.miss(step.place, obstacle);
  }
}

/** Returns why an update cannot be written, as a clause about several objects, or null. */
export function obstacleTo({ object, present, definition }: Omit<UpdateStep, "action">): string | null {
  const hasUnknownFields = [object, present].some((each) => inlineOf(withoutUnknownFields(each)) !== inlineOf(each));
  if (hasUnknownFields) return "they have fields that this release does not know";

  return servedVersionOf(object, definition) === null ? NOT_SERVED : null;
}
