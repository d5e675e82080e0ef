/**
 * Reads what the API server's keys say about an object, so that most keys are ruled out without decoding their values.
 *
 *     /registry/ deployments         / shop / web      a built-in resource
 *     /registry/ services/specs      / shop / web      Services, and their Endpoints at services/endpoints
 *     /registry/ example.com/widgets / shop / first    a resource of a group, whose name always has a dot
 *     /registry/ persistentvolumes          / disk     not in a namespace
 *     └─ root ─┘ └────────────── path ───────────┘
 */
import { textOf } from "../decoding/values.ts";

export interface Place {
  /** The key without the root. */
  readonly path: string;
  readonly resource: string;
  /** Empty for an object that is not in a namespace. */
  readonly namespace: string;
  readonly name: string;
}

export const NAMESPACES = "namespaces";
export const NODES = "minions";
export const SERVICES = "services/specs";
export const ENDPOINTS = "services/endpoints";
export const VOLUMES = "persistentvolumes";
export const CLAIMS = "persistentvolumeclaims";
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
  const isGrouped = segments[0] === "services" || segments[0]!.includes(".");
  const resourceLength = isGrouped ? 2 : 1;

  const resource = segments.slice(0, resourceLength).join("/");
  const names = segments.slice(resourceLength);
  return { path, resource, namespace: names.length > 1 ? names[0]! : "", name: names.at(-1) ?? "" };
}

/** Returns the path of the Service that Endpoints belong to. */
export function serviceOf({ namespace, name }: Place): string {
  return `${SERVICES}/${namespace}/${name}`;
}

/** Returns the path of the StatefulSet that a Pod's name fits, and the Pod's number in that. */
export function statefulSetOf({ resource, namespace, name }: Place): { path: string; ordinal: number } | undefined {
  const match = resource === "pods" ? /^(.*)-(\d+)$/.exec(name) : null;
  return match === null ? undefined : { path: `statefulsets/${namespace}/${match[1]}`, ordinal: Number(match[2]) };
}

/** Returns the path of a resource's CustomResourceDefinition. For a built-in resource, nothing is stored there. */
export function definitionOf({ resource }: Place): string {
  return `${DEFINITIONS}/${resource.split("/").reverse().join(".")}`;
}

/** Returns the paths of the objects whose deletion takes this one along: its namespace and its definition. */
export function containersOf(place: Place): string[] {
  return [`${NAMESPACES}/${place.namespace}`, definitionOf(place)];
}

/** True for a namespace or a definition. */
export function isContainer({ resource }: Place): boolean {
  return resource === NAMESPACES || resource === DEFINITIONS;
}

export interface PlacedVersion<Version> {
  readonly place: Place;
  readonly version: Version;
  readonly isLastOfKey: boolean;
}

/** Yields each of `versions` with its place. They are sorted by key, and all begin with `root`. */
export function* placedVersions<Version extends { readonly key: Uint8Array }>(
  root: string,
  versions: Iterable<Version>,
): Generator<PlacedVersion<Version>> {
  let held: { place: Place; version: Version } | undefined;
  for (const version of versions) {
    const path = textOf(version.key).slice(root.length);
    const isSameKey = held?.place.path === path;
    if (held !== undefined) yield { ...held, isLastOfKey: !isSameKey };

    held = { place: isSameKey ? held!.place : placeOf(path), version };
  }
  if (held !== undefined) yield { ...held, isLastOfKey: true };
}
