/** Says which RPC method an HTTP request stands for, without serving it. The audit log names requests this way. */
import { NO_BYTES } from "@quorate/platform";
import type { HttpRequest } from "@quorate/rpc";
import { decodedPathOf, routeOf } from "./json/routes-and-headers.ts";
import { bytesOf, credentialsOf, spanBelow, watchedSpan } from "./keys/key-request.ts";

export interface Operation {
  /** The gRPC path of the method. */
  readonly path: string;
  /** The keys that the URL names. Undefined for the JSON API, and for a malformed URL. */
  readonly keys?: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } | undefined;
  /** The user name of basic auth. */
  readonly loginName?: string | undefined;
}

const RANGE = "/etcdserverpb.KV/Range";
const single = (key: Buffer): Operation["keys"] => ({ key, rangeEnd: NO_BYTES });

/** The query parameters that select a view of a GET, in the order in which keys/kv-router.ts looks for them. */
const VIEWS: readonly (readonly [string, string, (key: Buffer) => Operation["keys"]])[] = [
  ["list", RANGE, spanBelow],
  ["history", "/quorate.History/Versions", single],
  ["watch", "/etcdserverpb.Watch/Watch", watchedSpan],
  ["wait", "/etcdserverpb.Watch/Watch", watchedSpan],
];
const METHODS: ReadonlyMap<string, string> = new Map([
  ["GET", RANGE],
  ["HEAD", RANGE],
  ["PUT", "/etcdserverpb.KV/Put"],
  ["DELETE", "/etcdserverpb.KV/DeleteRange"],
]);

/** Returns the operation of a request to the JSON API or under /kv/, and null for any other request. */
export function operationOf(request: HttpRequest): Operation | null {
  const { method, target } = request;
  const question = target.indexOf("?");
  const urlPath = question < 0 ? target : target.slice(0, question);
  if (method === "OPTIONS") return null;
  if (!urlPath.startsWith("/kv/")) {
    const route = routeOf(urlPath) ?? routeOf(decodedPathOf(urlPath) ?? "");
    return route === undefined ? null : { path: route.path };
  }
  const plainPath = METHODS.get(method);
  if (plainPath === undefined) return null;
  const parameters = new URLSearchParams(question < 0 ? "" : target.slice(question + 1));
  const view = plainPath === RANGE ? VIEWS.find(([name]) => parameters.has(name)) : undefined;
  const [, path, keysOf] = view ?? ["", plainPath, single];
  const loginName = credentialsOf(request.header("authorization") ?? "")?.name;
  try {
    return { path, keys: keysOf(bytesOf(urlPath.slice("/kv/".length))), loginName };
  } catch (error) {
    if (error instanceof URIError) return { path, loginName };
    throw error;
  }
}
