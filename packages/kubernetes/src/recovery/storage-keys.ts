/**
 * Reads what the API server's keys say about an object, so that most keys are ruled out without decoding their values.
 *
 *     /registry/ deployments         / shop / web      a built-in resource
 *     /registry/ services/specs      / shop / web      Services, and their Endpoints at services/endpoints
 *     /registry/ example.com/widgets / shop / first    a resource of a group, whose name always has a dot
 *     /registry/ persistentvolumes          / disk     not in a namespace
 *     └─ root ─┘ └────────────── path ───────────┘
 */

export interface Place {
  /** The key without the root. */
  readonly path: string;
  readonly resource: string;
  /** Empty for an object that is not in a namespace. */
  readonly namespace: string;
  readonly name: string;
}

export const SERVICES = "services/specs";
export const VOLUMES = "persistentvolumes";
export const DEFINITIONS = "apiextensions.k8s.io/customresourcedefinitions";

/**
 * Returns the API server's --etcd-prefix with a closing slash, given a key or a prefix: all up to "/registry", or else
 * the first segment. Returns null if there is no such segment.
 */
export function rootOf(key: string): string | null {
  const root = /^(?:.*?\/registry|\/[^/]+)(?=\/|$)/.exec(key)?.[0];
  return root === undefined ? null : `${root}/`;
}

export function placeOf(path: string): Place {
  const segments = path.split("/");
  const resource = segments.splice(0, segments[0] === "services" || segments[0]!.includes(".") ? 2 : 1).join("/");
  return { path, resource, namespace: segments.length > 1 ? segments[0]! : "", name: segments.at(-1) ?? "" };
}

/** Returns the path of a resource's CustomResourceDefinition. For a built-in resource, nothing is stored there. */
export function definitionOf({ resource }: Place): string {
  return `${DEFINITIONS}/${resource.split("/").reverse().join(".")}`;
}

/** Returns the paths of the objects whose deletion takes this one along: its namespace and its definition. */
export function containersOf(place: Place): string[] {
  return [`namespaces/${place.namespace}`, definitionOf(place)];
}
