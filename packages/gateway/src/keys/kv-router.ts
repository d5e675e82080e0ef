/**
 * Routes requests under /kv/, which exposes keys as plain URLs, by HTTP method and query parameters:
 *
 *   GET, HEAD   the value; at an older revision with ?revision=N                     get-value.ts
 *               ?list, ?list&values   the keys under a prefix, paginated             list.ts
 *               ?history              all retained versions of a key                 history.ts
 *               ?watch                a stream of changes (Server-Sent Events)       sse-watch.ts
 *               ?wait                 the next change (long polling)                 long-poll.ts
 *   PUT         stores the body as the value                                         put-and-delete.ts
 *   DELETE      deletes the key                                                      put-and-delete.ts
 */
import type { HttpExchange } from "@quorate/rpc";
import { type GatewayContext, turnsOf } from "../context.ts";
import { BasicAuthServices } from "./basic-auth.ts";
import { BadRequest, type Problem, respondWithProblem } from "./error-responses.ts";
import { handleGet, VALUE_PARAMETERS } from "./get-value.ts";
import { handleHistory } from "./history.ts";
import { KeyRequest } from "./key-request.ts";
import { handleList } from "./list.ts";
import { handleWait } from "./long-poll.ts";
import { remove, WRITE_PARAMETERS, write } from "./put-and-delete.ts";
import { checkParameters } from "./query-parameters.ts";
import { handleWatch } from "./sse-watch.ts";
import type { ViewContext } from "./streaming-reads.ts";

export class KeyUrls {
  readonly #context: ViewContext;

  constructor(context: GatewayContext) {
    this.#context = {
      ...context,
      services: new BasicAuthServices(context.services, context.random),
      turns: turnsOf(context),
    };
  }

  /** Handles a request whose path is "/kv" or starts with "/kv/". */
  handle(exchange: HttpExchange): void {
    if (!exchange.request.target.startsWith("/kv/")) return respondWithProblem(exchange, NO_SLASH);
    try {
      this.#route(new KeyRequest(exchange, this.#context.anonymousReader));
    } catch (error) {
      if (error instanceof BadRequest) respondWithProblem(exchange, error.problem);
      else if (error instanceof URIError) respondWithProblem(exchange, { status: 400, error: error.message });
      else throw error;
    }
  }

  #route(request: KeyRequest): void {
    const { exchange, parameters } = request;
    const view = VIEWS.find(([name]) => parameters.has(name))?.[1];
    switch (exchange.request.method) {
      case "GET":
      case "HEAD":
        if (view !== undefined) return view(this.#context, request);
        checkParameters(parameters, VALUE_PARAMETERS);
        checkKey(request);
        return handleGet(this.#context, request);
      case "PUT":
        checkParameters(parameters, WRITE_PARAMETERS);
        checkKey(request);
        return write(this.#context, request);
      case "DELETE":
        checkParameters(parameters, []);
        checkKey(request);
        return remove(this.#context, request);
      default:
        return respondWithProblem(exchange, notAllowed(exchange.request.method));
    }
  }
}

const NO_SLASH: Problem = {
  status: 404,
  error: "there is nothing at /kv",
  hint: "keys are below /kv/, and curl 'HOST/kv/?list' lists them",
};

function checkKey({ key }: KeyRequest): void {
  if (key.length === 0) throw new BadRequest("the URL names no key", "a key follows /kv/, as in /kv/app/config");
}

function notAllowed(method: string): Problem {
  const error = `${method} is not used here`;
  const hint = method === "POST" ? "to store a value: curl -T FILE, or curl -X PUT -d VALUE" : "use GET, PUT or DELETE";
  return { status: 405, error, hint, headers: { allow: "GET, HEAD, PUT, DELETE" } };
}

/** A handler for a GET that returns something other than the key's value. A query parameter selects it. */
type View = (context: ViewContext, request: KeyRequest) => void;

const VIEWS: readonly (readonly [string, View])[] = [
  ["list", handleList],
  ["history", handleHistory],
  ["watch", handleWatch],
  ["wait", handleWait],
];
