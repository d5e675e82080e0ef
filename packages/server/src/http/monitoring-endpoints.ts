/**
 * Serves the monitoring endpoints /version, /health, /livez, /readyz, /metrics and /debug/, with etcd's bodies, status
 * codes and order of checks. Responses are plain values; the listener owns the sockets. The member's state is read
 * through {@link Condition}.
 *
 * The access rules of {@link Access} are checked first.
 */
import { FILES_GONE } from "@quorate/health";
import type { Access } from "@quorate/host/http/browser-access";
import { Compression, type HttpResponse, json, type Respond, text } from "@quorate/host/http/responses";
import { type MemberStatus, versionBody } from "@quorate/member";
import type { HttpRequest } from "@quorate/rpc";
import type { DebugRoutes } from "./debug-routes.ts";

type CheckName =
  "data_corruption" | "serializable_read" | "linearizable_read" | "non_learner" | "rollout" | "certificate_registry";
/** Resolves with the reason why this pod must pause its StatefulSet's rollout, or with null. */
type RolloutCheck = () => Promise<string | null>;

const LIVEZ_CHECKS: readonly CheckName[] = ["serializable_read"];
const READYZ_CHECKS: readonly CheckName[] = [
  "data_corruption",
  "serializable_read",
  "linearizable_read",
  "non_learner",
];

export class Endpoints {
  readonly #condition: MemberStatus;
  readonly #access: Access;
  readonly #debug: DebugRoutes | null;
  readonly #rollout: RolloutCheck | null;
  readonly #hasLostRegistry: () => boolean;
  readonly #readyzChecks: readonly CheckName[];
  readonly #compression = new Compression();

  constructor(
    condition: MemberStatus,
    access: Access,
    debug: DebugRoutes | null = null,
    rollout: RolloutCheck | null = null,
    hasLostRegistry: () => boolean = () => false,
  ) {
    this.#condition = condition;
    this.#access = access;
    this.#debug = debug;
    this.#rollout = rollout;
    this.#hasLostRegistry = hasLostRegistry;
    this.#readyzChecks = rollout === null ? READYZ_CHECKS : [...READYZ_CHECKS, "rollout"];
  }

  /**
   * Handles a request and calls `respond` exactly once, immediately or after a read. `metricsOnly` is true on
   * --listen-metrics-urls, which have no access rules and fewer paths. HEAD is handled like GET, and the caller omits
   * the body.
   */
  handle(request: HttpRequest, metricsOnly: boolean, respond: Respond): void {
    const encodings = request.method === "HEAD" ? "" : (request.header("accept-encoding") ?? "");
    this.#handle(request, metricsOnly, (response) => {
      this.#compression.respond(encodings, response, respond);
    });
  }

  #handle(request: HttpRequest, metricsOnly: boolean, respond: Respond): void {
    if (metricsOnly) {
      this.#route(request, metricsOnly, respond);
      return;
    }
    const rejection = this.#access.rejectionFor(request);
    if (rejection !== null) return respond(rejection);
    const cors = this.#access.corsHeaders(request.header("origin") ?? "");
    const withCors: Respond = (response) => respond({ ...response, headers: { ...cors, ...response.headers } });
    if (request.method === "OPTIONS") withCors({ status: 200, headers: {}, body: "" });
    else this.#route(request, metricsOnly, withCors);
  }

  #route(request: HttpRequest, metricsOnly: boolean, respond: Respond): void {
    const question = request.target.indexOf("?");
    const path = question < 0 ? request.target : request.target.slice(0, question);
    const query = new URLSearchParams(question < 0 ? "" : request.target.slice(question + 1));
    const debug = !metricsOnly && this.#debug?.knows(path) === true ? this.#debug : null;
    if (debug === null && !isKnown(path, metricsOnly)) {
      // Clients that concatenate a base URL and a path often send two slashes, so redirect them.
      const location = request.target.replace(/^\/+/, "/");
      const isElsewhere = path.startsWith("//") && isKnown(path.replace(/^\/+/, "/"), metricsOnly);
      respond(isElsewhere ? { status: 307, headers: { location }, body: "" } : text(404, "404 page not found\n"));
      return;
    }
    if (request.method !== "GET" && request.method !== "HEAD") {
      const answer = text(405, "Method Not Allowed\n");
      respond({ ...answer, headers: { ...answer.headers, allow: "GET" } });
      return;
    }
    if (debug !== null) debug.handle(path, query, respond);
    else if (path === "/version") respond(json(200, versionBody(this.#condition)));
    else if (path === "/metrics") respond(metrics(this.#condition.metricsText()));
    else if (path === "/health") this.#health(query, respond);
    else if (path.startsWith("/livez"))
      this.#checks("livez", LIVEZ_CHECKS, path.slice("/livez".length), query, respond);
    else {
      // The check is listed only while it fails, so that a healthy member's response has etcd's lines.
      const lost: CheckName[] = this.#hasLostRegistry() ? ["certificate_registry"] : [];
      this.#checks("readyz", [...this.#readyzChecks, ...lost], path.slice("/readyz".length), query, respond);
    }
  }

  /** Checks for alarms, then for a leader, then whether a key can be read, and responds with the first failure. */
  #health(query: URLSearchParams, respond: Respond): void {
    const finish = (reason: string): void => {
      this.#condition.checked("health", "", reason === "");
      if (reason === "") respond(json(200, '{"health":"true","reason":""}'));
      else respond(json(503, `${JSON.stringify({ health: "false", reason })}\n`));
    };
    const excluded = new Set(query.getAll("exclude"));
    const alarm = this.#condition.alarms().find((each) => !excluded.has(each));
    if (alarm !== undefined) return finish(`ALARM ${alarm}`);

    const finishRead = (problem: string | null): void => finish(problem === null ? "" : `RANGE ERROR:${problem}`);
    if (query.get("serializable") === "true") return this.#probeLiveness(finishRead);

    this.#condition.hasLeader((isKnown) =>
      isKnown ? this.#condition.probeRead(false, finishRead) : finish("RAFT NO LEADER"),
    );
  }

  /**
   * A failure asks for a restart. A member whose files are gone never does: its process may have the only copy of the
   * data, and it cannot know whether the other members still have theirs.
   */
  #probeLiveness(done: (problem: string | null) => void): void {
    this.#condition.probeRead(true, (problem) => done(problem === FILES_GONE ? null : problem));
  }

  #checks(
    kind: "livez" | "readyz",
    names: readonly CheckName[],
    rest: string,
    query: URLSearchParams,
    respond: Respond,
  ): void {
    const only = rest.replace(/^\//, "");
    const excluded = new Set(query.getAll("exclude"));
    const wanted = only === "" ? names.filter((name) => !excluded.has(name)) : names.filter((name) => name === only);
    if (only !== "" && wanted.length === 0) {
      respond(text(404, "404 page not found\n"));
      return;
    }
    const lines: string[] = [];
    let isOk = true;
    const next = (i: number): void => {
      const name = wanted[i];
      if (name === undefined) {
        if (!isOk) respond(text(503, `${lines.join("")}\n`));
        else respond(text(200, `${query.has("verbose") ? lines.join("") : ""}ok\n`));
        return;
      }
      this.#check(kind, name, (problem) => {
        this.#condition.checked(kind, name, problem === null);
        lines.push(problem === null ? `[+]${name} ok\n` : `[-]${name} failed: ${problem}\n`);
        isOk &&= problem === null;
        next(i + 1);
      });
    };
    next(0);
  }

  #check(kind: "livez" | "readyz", name: CheckName, done: (problem: string | null) => void): void {
    switch (name) {
      case "data_corruption":
        return done(this.#condition.alarms().includes("CORRUPT") ? "alarm activated: CORRUPT" : null);
      case "non_learner":
        return done(this.#condition.isLearner() ? "not supported for learner" : null);
      case "serializable_read":
        return kind === "livez" ? this.#probeLiveness(done) : this.#condition.probeRead(true, done);
      case "linearizable_read":
        return this.#condition.probeRead(false, done);
      case "rollout":
        return void this.#rollout!().then(done);
      case "certificate_registry":
        return done("the certificate registry is lost, so no client certificate is admitted");
      default:
        return name satisfies never;
    }
  }
}

function isKnown(path: string, metricsOnly: boolean): boolean {
  if (path === "/version") return !metricsOnly;
  return path === "/health" || path === "/metrics" || /^\/(livez|readyz)(\/|$)/.test(path);
}

function metrics(body: string): HttpResponse {
  return { status: 200, headers: { "content-type": "text/plain; version=0.0.4; charset=utf-8" }, body };
}
