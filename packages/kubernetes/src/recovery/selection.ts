/** Which objects the user asks for, and which other keys a plan has to read for them. */
import { textOf } from "../decoding/values.ts";
import type { Version } from "./deletion-history.ts";
import { NAMESPACES, NODES, type Place, placeOf, SERVICES } from "./storage-keys.ts";

/** Records of the running cluster. They are most of its history, and their writers make them again. */
const RECORDS: ReadonlySet<string> = new Set([
  "events",
  "leases",
  "masterleases",
  "peerserverleases",
  "ranges",
  "ipaddresses",
  NODES,
  "csinodes",
  "volumeattachments",
  "csistoragecapacities",
  "certificatesigningrequests",
]);

export function isRecord({ resource }: Place): boolean {
  return RECORDS.has(resource);
}

export class Selection {
  readonly root: string;
  /** Its path has no closing slash. */
  readonly #prefix: Place;
  readonly #namespace: string;
  /** The only namespace whose objects may be selected; empty for all. */
  readonly #scope: string;

  /** `prefix` is a key under `root`, or its first whole segments. An empty `namespace` selects all objects. */
  constructor(root: string, prefix: string, namespace: string) {
    const path = prefix.slice(root.length);
    this.root = root;
    this.#prefix = placeOf(path.replace(/\/$/, ""));
    this.#namespace = namespace;
    this.#scope = namespace || placeOf(path).namespace;
  }

  /** If one object or one namespace is selected, this is its path. Otherwise no object has this path. */
  get target(): string {
    const isWholeNamespace = this.#namespace !== "" && this.#prefix.path === "";
    return isWholeNamespace ? `${NAMESPACES}/${this.#namespace}` : this.#prefix.path;
  }

  /** True unless it has all objects of the cluster, or all of one resource. */
  get isNarrow(): boolean {
    return this.#namespace !== "" || this.#prefix.name !== "";
  }

  /** Returns the same selection, except that a namespace which is selected by its key includes its objects. */
  withContents(): Selection {
    const { resource, namespace, name } = this.#prefix;
    const isNamespaceKey = resource === NAMESPACES && namespace === "" && name !== "" && this.has(this.#prefix);
    return isNamespaceKey ? new Selection(this.root, this.root, name) : this;
  }

  has(place: Place): boolean {
    const prefix = this.#prefix;
    if (isRecord(place) && place.resource !== prefix.resource) return false;

    const isNamespaceItself = place.path === `${NAMESPACES}/${this.#namespace}`;
    const isInNamespace = this.#namespace === "" || place.namespace === this.#namespace || isNamespaceItself;
    const isUnderPrefix = prefix.path === "" || `${place.path}/`.startsWith(`${prefix.path}/`);
    return isInNamespace && isUnderPrefix;
  }

  hasKey(key: Uint8Array): boolean {
    return this.has(this.#placeOf(key));
  }

  /**
   * Returns a function that tells whether a plan needs a version of a key: for the object itself, or as an owner, a
   * volume or a Service. It must get the versions of each key in order.
   */
  newVersionFilter(): (version: Pick<Version, "key" | "createRevision">) => boolean {
    const nodes = new Map<string, number>();

    return ({ key, createRevision }) => {
      const place = this.#placeOf(key);
      if (this.has(place)) return true;

      // A Node changes all the time, and as an owner only its UID matters.
      if (place.resource === NODES) {
        const isKnown = nodes.get(place.name) === createRevision;
        nodes.set(place.name, createRevision);
        return !isKnown;
      }
      if (isRecord(place)) return false;

      const isInScope = this.#scope === "" || place.namespace === "" || place.namespace === this.#scope;
      return isInScope || place.resource === SERVICES;
    };
  }

  #placeOf(key: Uint8Array): Place {
    return placeOf(textOf(key).slice(this.root.length));
  }
}
