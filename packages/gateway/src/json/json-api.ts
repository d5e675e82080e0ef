/** etcd's JSON API: POST /v3/kv/put and the other routes, each of which calls one gRPC method. */

import { assert } from "@quorate/platform";
import { type HttpExchange, type HttpRequest, StatusCode } from "@quorate/rpc";
import type { GatewayContext } from "../context.ts";
import { isWebSocketUpgrade, SocketExchange } from "../websocket/socket-exchange.ts";
import { JsonCall, reject } from "./json-call.ts";
import {
  binaryMetadataProblem,
  cleanPathOf,
  decodedPathOf,
  locationOf,
  routeOf,
  timeoutOf,
} from "./routes-and-headers.ts";
import { SharedResources } from "./shared-resources.ts";

const FORM = "application/x-www-form-urlencoded";
/** The maximum number of calls that are still running although their clients have disconnected. */
const HELD_SLOTS_MAX = 10_000;

export class JsonApi {
  readonly #shared: SharedResources;

  constructor(context: GatewayContext) {
    this.#shared = new SharedResources(context);
  }

  /** Handles one request. `path` excludes the query string, which the API does not use. */
  handle(exchange: HttpExchange, path: string): void {
    const route = routeOf(path);
    if (isWebSocketUpgrade(exchange.request)) return this.#handleWebSocket(exchange, path);
    if (route === undefined) return this.#handleUnknown(exchange, path);
    const { request } = exchange;
    if (methodOf(request) !== "POST") return reject(exchange, StatusCode.Unimplemented, "Method Not Allowed");
    const timeoutMs = timeoutOf(request);
    if (Number.isNaN(timeoutMs)) {
      return reject(
        exchange,
        StatusCode.InvalidArgument,
        `invalid grpc-timeout: ${request.header("grpc-timeout") ?? ""}`,
      );
    }
    const problem = binaryMetadataProblem(request);
    if (problem !== null) return reject(exchange, StatusCode.InvalidArgument, problem);
    if (this.#shared.heldSlots >= HELD_SLOTS_MAX) {
      return reject(exchange, StatusCode.Unavailable, "too many cancelled calls are still running");
    }
    const method = this.#shared.context.methods.get(route.path);
    assert(method !== undefined, "every route leads to a method");
    new JsonCall(exchange, route, method, timeoutMs, this.#shared).start();
  }

  #handleWebSocket(exchange: HttpExchange, path: string): void {
    const hasOneRequest = routeOf(decodedPathOf(path) ?? path)?.kind !== "bidi";
    const socket = SocketExchange.accept(exchange, hasOneRequest, this.#shared.context.timers);
    if (socket !== null) this.handle(socket, path);
  }

  /**
   * Handles a path without a route, which may be a non-canonical form of a known path. As in etcd, percent escapes are
   * decoded, and dot segments and duplicate slashes cause a redirect.
   */
  #handleUnknown(exchange: HttpExchange, path: string): void {
    const decoded = decodedPathOf(path);
    if (decoded === null) {
      exchange.respond(400, { "content-type": "text/plain; charset=utf-8" }, "400 Bad Request");
      return;
    }
    const clean = cleanPathOf(decoded);
    if (clean !== decoded) exchange.respond(307, { location: locationOf(clean, exchange.request.target) }, "");
    else if (routeOf(decoded) !== undefined) this.handle(exchange, decoded);
    else reject(exchange, StatusCode.NotFound, "Not Found");
  }
}

/** Returns the effective HTTP method. A form POST may override it with the X-HTTP-Method-Override header. */
function methodOf(request: HttpRequest): string {
  if (request.method !== "POST") return request.method;
  const override = request.header("x-http-method-override");
  if (override === undefined || override === "" || request.header("content-type") !== FORM) return request.method;
  return override.toUpperCase();
}
