/**
 * Executes a plan through the API server, one step after the other.
 *
 * - A creation fails if the object exists. An update or deletion names the UID and resource version that it expects, and
 *   is repeated for a newer version only if that differs in nothing but its status.
 * - After a failure the other steps go on, unless they depend on the failed one. Nothing is deleted after a failed write.
 * - It may stop at any point. What is left then shows in the objects, from which the next plan is made.
 */
import { typeOfKind } from "../decoding/schema.ts";
import { fieldOf } from "../decoding/values.ts";
import { inlineOf } from "../decoding/yaml.ts";
import {
  type ApiResponse,
  type ApiServer,
  CONFLICT,
  droppedFieldsOf,
  isSuccess,
  type Method,
  messageOf,
  NOT_FOUND,
  TOO_MANY_REQUESTS,
} from "./api-server.ts";
import { awaitsManagers, managersToWrite, restoredManagers, UNDO_MANAGER } from "./managed-fields.ts";
import { type ApiObject, contentOf, isBeingDeleted, objectOf } from "./object-fields.ts";
import type { CreateStep, DeleteStep, FinishStep, Step, UpdateStep } from "./plan.ts";
import { rankOf, ruleOf } from "./resource-rules.ts";
import { definitionOf, VOLUMES } from "./storage-keys.ts";
import type { Store } from "./store-check.ts";

export interface Target {
  readonly api: ApiServer;
  readonly store: Pick<Store, "read">;
  /** Waits about half a second. */
  pause(): Promise<void>;
  /** Asked before each step. */
  isStopped(): boolean;
  /** Called for each step that was tried. `failure` is a clause, or null if the step is done. */
  settled(step: Step, failure: string | null): void;
  /** Called for an object that is written without these fields, because the API server does not know them. */
  dropped(step: Step, fields: readonly string[]): void;
}

type ObjectType = Pick<ApiObject, "apiVersion" | "kind">;

/** Where the API server serves a kind. */
interface Resource {
  readonly apiVersion: string;
  /** Its name in URLs. */
  readonly name: string;
}

/** How often a request is sent while controllers keep changing the object, or the API server asks to slow down. */
const ATTEMPTS_MAX = 10;
/** The number of pauses within which the API server must serve the kind of a new definition. */
const DISCOVERY_PAUSES_MAX = 120;

const CHANGED = "it has changed since the plan";
const AS_UNDO_MANAGER = `?fieldManager=${UNDO_MANAGER}`;
/** By default, the API server drops the fields that the request's version lacks. */
const REJECTING_UNKNOWN_FIELDS = "&fieldValidation=Strict";

/** One step cannot be done. The message is a clause. */
class StepFailure extends Error {
  readonly kind = "StepFailure";
}

/** Resolves when the steps are done or held back, or the target is stopped. Rejects like the target's functions. */
export async function executePlan(steps: readonly Step[], target: Target): Promise<void> {
  const execution = new Execution(steps, target);
  let hasFailed = false;
  let lastRank = Infinity;

  for (const [i, step] of steps.entries()) {
    const isHeldBack = step.action === "delete" ? hasFailed : rankOf(step.place) > lastRank;
    if (isHeldBack) continue;

    // The API server admits a write by a cache of the quotas, which learns of a deletion a moment later.
    const followsDeletion = step.action !== "delete" && steps[i - 1]?.action === "delete";
    if (followsDeletion) await target.pause();

    if (target.isStopped()) return;

    const failure = await execution.failureOf(step);
    target.settled(step, failure);
    if (failure === null || step.action === "delete") continue;

    hasFailed = true;
    if (isPrerequisite(step)) lastRank = rankOf(step.place);
  }
}

function isPrerequisite({ action, place }: Step): boolean {
  // The update of a volume lets its claim bind.
  const providesObject = action === "create" || (action === "update" && place.resource === VOLUMES);
  return providesObject && ruleOf(place).isPrerequisite === true;
}

class Execution {
  readonly #target: Target;
  readonly #plannedPaths: ReadonlySet<string>;
  /** By an object's API version and kind. Null if the kind is served in no version. */
  readonly #resources = new Map<string, Resource | null>();

  constructor(steps: readonly Step[], target: Target) {
    this.#target = target;
    this.#plannedPaths = new Set(steps.map(({ place }) => place.path));
  }

  async failureOf(step: Step): Promise<string | null> {
    try {
      if (step.action === "create") await this.#create(step);
      else if (step.action === "update") await this.#update(step);
      else if (step.action === "delete") await this.#delete(step);
      else await this.#finish(step);
      return null;
    } catch (error) {
      if (!(error instanceof StepFailure)) throw error;
      return error.message;
    }
  }

  async #create(step: CreateStep): Promise<void> {
    const response = await this.#write(step, step.object);
    if (response.code !== CONFLICT) return this.#restoreManagers(step, objectIn(response));
    if (fieldOf(response.body, "reason") !== "AlreadyExists") throw new StepFailure(messageOf(response));

    const present = await this.#readStored(step);
    const givesWay = present !== undefined && ruleOf(step.place).isPlaceholder?.(present);
    if (!givesWay) throw new StepFailure("it was created since the plan");

    return this.#update({ ...step, action: "update", present, definition: undefined });
  }

  async #update(step: UpdateStep): Promise<void> {
    const response = await this.#sendIfUnchanged(step, ({ metadata: { uid, resourceVersion, managedFields } }) => {
      const expected = { uid, resourceVersion, managedFields: managersToWrite(step.managers, managedFields) };
      const metadata = { ...step.object.metadata, ...expected };
      return this.#write(step, { ...step.object, metadata });
    });

    await this.#restoreManagers(step, objectIn(response));
  }

  async #delete(step: DeleteStep): Promise<void> {
    const url = await this.#urlOf(step);
    const response = await this.#sendIfUnchanged(step, ({ metadata: { uid, resourceVersion } }) => {
      // Without a policy, a Job would leave its Pods behind.
      const options = { propagationPolicy: "Background", preconditions: { uid, resourceVersion } };
      return this.#send("DELETE", url, { apiVersion: "v1", kind: "DeleteOptions", ...options });
    });

    if (!isSuccess(response) && response.code !== NOT_FOUND) throw new StepFailure(messageOf(response));
  }

  #finish(step: FinishStep): Promise<void> {
    return this.#restoreManagers(step, step.present);
  }

  /** Sends a write for the version that the plan has seen, and again for each newer one with the same content. */
  async #sendIfUnchanged(
    step: UpdateStep | DeleteStep,
    send: (expected: ApiObject) => Promise<ApiResponse>,
  ): Promise<ApiResponse> {
    let expected = step.present;
    for (let attempt = 1; ; attempt++) {
      const response = await send(expected);
      if (response.code !== CONFLICT || attempt === ATTEMPTS_MAX) return response;

      const stored = await this.#readStored(step);
      if (stored === undefined || !isAsPlanned(stored, step)) throw new StepFailure(CHANGED);
      expected = stored;
    }
  }

  /** Changes nothing but `managedFields`, and only of the object with the UID of `written`. */
  async #restoreManagers(step: CreateStep | UpdateStep | FinishStep, written: ApiObject): Promise<void> {
    const url = await this.#urlOf(step);
    let { metadata } = written;

    for (let attempt = 1; awaitsManagers(metadata.managedFields); attempt++) {
      const managedFields = restoredManagers(step.managers, metadata.managedFields!);
      const patch = { metadata: { resourceVersion: metadata.resourceVersion, managedFields } };
      const response = await this.#send("PATCH", url + AS_UNDO_MANAGER, patch);
      if (isSuccess(response)) return;

      if (response.code !== CONFLICT || attempt === ATTEMPTS_MAX) {
        throw new StepFailure(`it is written, but its managedFields are not restored: ${messageOf(response)}`);
      }

      metadata = objectIn(await this.#send("GET", url)).metadata;
      if (metadata.uid !== written.metadata.uid) throw new StepFailure(CHANGED);
    }
  }

  /** The store has the object in the form that the plan has seen, whereas the API server adds defaults. */
  async #readStored({ place }: Step): Promise<ApiObject | undefined> {
    const stored = await this.#target.store.read(place.path, 0);
    return stored && objectOf(stored.decoded);
  }

  /** Creates or replaces an object. The API server converts it from a served version to the one that it stores. */
  async #write(step: CreateStep | UpdateStep, object: ObjectType & { metadata: object }): Promise<ApiResponse> {
    const { apiVersion } = await this.#resourceOf(step);
    const isOtherVersion = apiVersion !== object.apiVersion;

    // The plan has chosen the version of a custom resource, whose fields may have another meaning in each.
    const isBuiltIn = typeOfKind(object.apiVersion, object.kind) !== null;
    if (isOtherVersion && !isBuiltIn) throw notServed(object);

    const mayLoseFields = isOtherVersion || step.isInOtherVersion === true;
    const query = mayLoseFields ? AS_UNDO_MANAGER + REJECTING_UNKNOWN_FIELDS : AS_UNDO_MANAGER;
    const body = { ...object, apiVersion };
    const response =
      step.action === "create"
        ? await this.#send("POST", (await this.#collectionOf(step)) + query, body)
        : await this.#send("PUT", (await this.#urlOf(step)) + query, body);

    // A refusal would keep an object out for a field that its definition has given up on purpose.
    const droppedFields = isSuccess(response) ? droppedFieldsOf(response) : [];
    if (droppedFields.length > 0) this.#target.dropped(step, droppedFields);
    return response;
  }

  async #urlOf(step: Step): Promise<string> {
    return `${await this.#collectionOf(step)}/${encodeURIComponent(step.place.name)}`;
  }

  async #collectionOf(step: Step): Promise<string> {
    const { apiVersion, name } = await this.#resourceOf(step);
    const { namespace } = step.place;

    const scope = namespace === "" ? "" : `/namespaces/${encodeURIComponent(namespace)}`;
    return `${pathOfVersion(apiVersion)}${scope}/${name}`;
  }

  async #resourceOf(step: Step): Promise<Resource> {
    const object = "object" in step ? step.object : step.present;

    const type = `${object.apiVersion} ${object.kind}`;
    if (!this.#resources.has(type)) {
      const isNewKind = this.#plannedPaths.has(definitionOf(step.place));
      const own = await this.#discover(object, isNewKind ? DISCOVERY_PAUSES_MAX : 0);
      this.#resources.set(type, own ?? (await this.#discoverOtherVersion(object)));
    }

    const resource = this.#resources.get(type);
    if (!resource) throw notServed(object);
    return resource;
  }

  async #discover({ apiVersion, kind }: ObjectType, pausesMax: number): Promise<Resource | null> {
    for (let pauseCount = 0; ; pauseCount++) {
      const resources = await this.#discoveryList<{ name: string; kind: string }>(
        pathOfVersion(apiVersion),
        "resources",
      );
      const resource = resources.find((each) => each.kind === kind && !each.name.includes("/"));
      if (resource !== undefined) return { apiVersion, name: resource.name };
      if (pauseCount === pausesMax) return null;
      if (this.#target.isStopped()) throw new StepFailure("the API server does not serve its kind yet");

      await this.#target.pause();
    }
  }

  /** Kubernetes stores a kind that has just become stable in its beta version, which it does not serve by default. */
  async #discoverOtherVersion({ apiVersion, kind }: ObjectType): Promise<Resource | null> {
    const [group] = apiVersion.split("/");
    const path = `/apis/${encodeURIComponent(group!)}`;

    // The API server lists its preferred version first.
    for (const { groupVersion } of await this.#discoveryList<{ groupVersion: string }>(path, "versions")) {
      const resource = await this.#discover({ apiVersion: groupVersion, kind }, 0);
      if (resource !== null) return resource;
    }
    return null;
  }

  /** Resolves with a list in a discovery document. It is empty if there is no such document. */
  async #discoveryList<Item>(path: string, field: string): Promise<Item[]> {
    const response = await this.#send("GET", path);
    if (!isSuccess(response) && response.code !== NOT_FOUND) throw new StepFailure(messageOf(response));

    return (fieldOf(response.body, field) ?? []) as Item[];
  }

  async #send(method: Method, path: string, body?: object): Promise<ApiResponse> {
    for (let attempt = 1; ; attempt++) {
      const response = await this.#target.api.request(method, path, body);
      if (response.code !== TOO_MANY_REQUESTS || attempt === ATTEMPTS_MAX) return response;

      await this.#target.pause();
    }
  }
}

function pathOfVersion(apiVersion: string): string {
  const root = apiVersion.includes("/") ? "/apis" : "/api";
  return [root, ...apiVersion.split("/").map(encodeURIComponent)].join("/");
}

function notServed({ apiVersion, kind }: ObjectType): StepFailure {
  return new StepFailure(`the API server does not serve the kind ${kind} in ${apiVersion}`);
}

/** Throws StepFailure if the response is an error. */
function objectIn(response: ApiResponse): ApiObject {
  if (!isSuccess(response)) throw new StepFailure(messageOf(response));
  return response.body as ApiObject;
}

function isAsPlanned(stored: ApiObject, { present, definition }: UpdateStep | DeleteStep): boolean {
  const isSameObject = stored.metadata.uid === present.metadata.uid && !isBeingDeleted(stored);
  return isSameObject && inlineOf(contentOf(stored, definition)) === inlineOf(contentOf(present, definition));
}
