/** A store's history of Kubernetes' objects, and the plans that are made from it. */
import assert from "node:assert/strict";
import { decodeObject } from "../../decoding/decode-object.ts";
import type { Version } from "../deletion-history.ts";
import type { ApiObject } from "../object-fields.ts";
import type { Plan } from "../plan.ts";
import { planRecovery } from "../recovery-plan.ts";
import { planRevert, type Refusal, type StateVersion } from "../revert-plan.ts";
import { Selection } from "../selection.ts";
import { placeOf } from "../storage-keys.ts";

export const MARK = { deletionTimestamp: "2026-12-24T18:00:00Z" };
export const CLAIM = "persistentvolumeclaims/shop/data";
export const VOLUME = "persistentvolumes/disk";
export const DEFINITION = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";

export interface PlanView
  extends Pick<Plan, "steps" | "leftOut" | "encrypted" | "isComplete" | "firstRelevantRevision"> {
  readonly paths: string[];
  /** Each step as its action and path. */
  readonly actions: string[];
  /** All notes. */
  readonly said: string;
  /** Returns the object that is written. */
  at(path: string): ApiObject;
  /** Returns why it is left out, or "". */
  why(path: string): string;
}

/** An object's UID is its path, unless another is given. */
export class Store {
  tag: Version["tag"] = "inside";
  stamp: Version["stamp"] = { timeMs: 1 };
  decodedCount = 0;
  readonly #versions: Version[] = [];
  readonly #createRevisions = new Map<string, number>();

  get revision(): number {
    return this.#versions.length + 1;
  }

  put(path: string, fields: object = {}, metadata: object = {}): this {
    const { resource, name } = placeOf(path);
    const object = {
      apiVersion: "example.com/v1",
      kind: resource,
      metadata: { name, uid: path, ...metadata },
      ...fields,
    };
    return this.write(path, JSON.stringify(object));
  }

  remove(...paths: string[]): this {
    for (const path of paths) this.write(path, "");
    return this;
  }

  /** An empty text removes the key. */
  write(path: string, text: string): this {
    const modRevision = this.revision + 1;
    const createRevision = text === "" ? 0 : this.#createRevisions.get(path) || modRevision;
    this.#createRevisions.set(path, createRevision);

    const key = Buffer.from(`/registry/${path}`);
    this.#versions.push({
      key,
      value: Buffer.from(text),
      modRevision,
      createRevision,
      tag: this.tag,
      stamp: this.stamp,
    });
    return this;
  }

  /** Plans `undelete`. */
  plan(prefix = "", namespace = ""): PlanView {
    const selection = new Selection("/registry/", `/registry/${prefix}`, namespace);
    const versions = this.#versions.filter(selection.newVersionFilter()).sort(byKey);

    const plan = planRecovery(selection, versions, (key, value, revision) => {
      this.decodedCount++;
      return decodeObject(key, value, revision);
    });
    return viewOf(plan);
  }

  revert(revision: number, prefix = "namespaces/shop"): PlanView {
    const plan = this.revertOrRefusal(revision, prefix);
    return "why" in plan ? assert.fail(plan.why) : viewOf(plan);
  }

  revertOrRefusal(revision: number, prefix: string): Plan | Refusal {
    const selection = new Selection("/registry/", `/registry/${prefix}`, "").withContents();
    const stateAt = (moment: number, tag: StateVersion["tag"]): StateVersion[] => {
      const known = this.#versions.filter(({ modRevision }) => modRevision <= moment);
      const last = new Map(known.map((version) => [`${version.key}`, version]));
      const existing = [...last.values()].filter(({ createRevision }) => createRevision !== 0);
      return existing.filter(selection.newVersionFilter()).map((version) => ({ ...version, tag }));
    };

    const versions = [...stateAt(revision, "past"), ...stateAt(this.revision, "present")];
    return planRevert(selection, versions.sort(byKey), decodeObject);
  }
}

export function ownedBy(path: string, controller = true, kind = "Owner"): { ownerReferences: object[] } {
  return { ownerReferences: [{ kind, name: placeOf(path).name, uid: path, controller }] };
}

export function volume(policy: string, phase: string, claimName = "data"): object {
  const claimRef = { namespace: "shop", name: claimName, uid: `persistentvolumeclaims/shop/${claimName}` };
  return { spec: { claimRef, persistentVolumeReclaimPolicy: policy }, status: { phase } };
}

function byKey(a: Pick<Version, "key">, b: Pick<Version, "key">): number {
  return Buffer.compare(a.key, b.key);
}

function viewOf(plan: Plan): PlanView {
  const { steps, leftOut, notes } = plan;
  return {
    ...plan,
    paths: steps.map(({ place }) => place.path),
    actions: steps.map(({ action, place }) => `${action} ${place.path}`),
    said: notes.map((note) => note.join(": ")).join("\n"),
    at: (path) => steps.filter((step) => "object" in step).find(({ place }) => place.path === path)!.object,
    why: (path) => [...leftOut].find(([, paths]) => paths.includes(path))?.[0] ?? "",
  };
}
