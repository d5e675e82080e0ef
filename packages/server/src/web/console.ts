/**
 * Serves the web console under /ui/: its static files, the cluster report for its first page, the user in the client
 * certificate of `quorate console`, and a login route that also works on a learner, which rejects etcd's Authenticate
 * call.
 */

import { createHash } from "node:crypto";
import { extname, join } from "node:path";
import { promisify } from "node:util";
import { certificateUserOf, type Services } from "@quorate/gateway";
import { acceptsGzip } from "@quorate/host/http/responses";
import type { ClusterReportSources } from "@quorate/host/peers/cluster-report";
import type { Clock, Timer, Timers } from "@quorate/platform";
import type { HeaderFields, HttpExchange } from "@quorate/rpc";
import { clusterReportHandler } from "./cluster-report.ts";
import type { FrontEnd } from "./http-router.ts";

const REPORT_PATH = "/ui/cluster.json";
const USER_PATH = "/ui/certificate-user.json";
const LOGIN_PATH = "/ui/log-in";

/** Returns the handler for /ui/. `login` accepts the same requests as /v3/auth/authenticate. */
export function consoleFrontEnd(
  sources: ClusterReportSources,
  services: Services,
  login: FrontEnd,
  { clock, timers }: { readonly clock: Clock; readonly timers: Timers },
): FrontEnd {
  const files = new ConsoleFiles(timers);
  const report = clusterReportHandler(sources, services, clock);
  return (exchange, path) => {
    const { method } = exchange.request;
    if (path === REPORT_PATH && (method === "GET" || method === "HEAD")) report(exchange);
    else if (path === LOGIN_PATH) login(exchange, path);
    else if (path === USER_PATH && method === "GET") {
      const headers = { ...SAFETY, "content-type": "application/json", "cache-control": "no-store" };
      exchange.respond(200, headers, JSON.stringify({ user: certificateUserOf(exchange.connection) }));
    } else files.handle(exchange, path);
  };
}

const IS_SOURCE = import.meta.filename.endsWith(".ts");
const DIRECTORY = join(import.meta.dirname, IS_SOURCE ? "../../../../dist/console" : "console");
/** How long the console's files stay cached in memory after the last request. */
const KEPT_MS = 60_000;

const TYPES: Readonly<Record<string, string>> = {
  ".css": "text/css; charset=utf-8",
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript; charset=utf-8",
  ".svg": "image/svg+xml",
};

/**
 * The Content Security Policy: the page may run only its own scripts, connect only to its own member, and not be
 * framed.
 */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join("; ");
const SAFETY: HeaderFields = {
  "content-security-policy": POLICY,
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
};
const PLAIN: HeaderFields = { "content-type": "text/plain; charset=utf-8", ...SAFETY };

type ConsoleFile = Readonly<Record<"plain" | "compressed", Buffer>>;

/**
 * Serves the console's static files, which `npm run build` writes to dist/console/ as NAME.gz.
 *
 * Browsers revalidate each file by its ETag on every use, so after an upgrade nobody sees a stale page or script. The
 * files are cached in memory while the console is in use.
 */
export class ConsoleFiles {
  readonly #timers: Timers;
  readonly #directory: string;
  /** The cached files by name, or null if they are not in memory. */
  #files: Promise<ReadonlyMap<string, ConsoleFile>> | null = null;
  #evictionTimer: Timer | null = null;

  constructor(timers: Timers, directory: string = DIRECTORY) {
    this.#timers = timers;
    this.#directory = directory;
  }

  /** Serves a file or a redirect. `path` is "/" or a path under /ui. */
  handle(exchange: HttpExchange, path: string): void {
    const { method } = exchange.request;
    if (method !== "GET" && method !== "HEAD") {
      exchange.respond(405, { ...PLAIN, allow: "GET, HEAD" }, "Method Not Allowed\n");
    } else if (path === "/" || path === "/ui") {
      // The redirect is relative, because a proxy may mount this server under a path prefix.
      exchange.respond(302, { ...SAFETY, location: "ui/", "cache-control": "no-cache", vary: "accept" }, "");
    } else void this.#send(exchange, path.slice("/ui/".length) || "index.html");
  }

  async #send(exchange: HttpExchange, name: string): Promise<void> {
    const files = await this.#read();
    const file = files.get(`${name}.gz`);
    const type = TYPES[extname(name)];
    if (files.size === 0) exchange.respond(503, PLAIN, "the console has not been built yet: run `npm run build`\n");
    else if (file === undefined || type === undefined) exchange.respond(404, PLAIN, "404 page not found\n");
    else {
      const isCompressed = acceptsGzip(exchange.request.header("accept-encoding") ?? "");
      const body = isCompressed ? file.compressed : file.plain;
      const etag = `"${createHash("sha256").update(body).digest("base64url").slice(0, 22)}"`;
      const headers = { ...SAFETY, etag, "cache-control": "no-cache", vary: "accept-encoding" };
      if (exchange.request.header("if-none-match")?.includes(etag) === true) exchange.respond(304, headers, "");
      else {
        const coding = isCompressed ? { "content-encoding": "gzip" } : {};
        exchange.respond(200, { ...headers, ...coding, "content-type": type }, body);
      }
    }
  }

  /** Returns the cached files, loading them if needed. The map is empty if the console has not been built. */
  #read(): Promise<ReadonlyMap<string, ConsoleFile>> {
    this.#files ??= readAll(this.#directory);
    this.#evictionTimer?.cancel();
    this.#evictionTimer = this.#timers.after(KEPT_MS, () => {
      this.#files = null;
    });
    return this.#files;
  }
}

async function readAll(directory: string): Promise<ReadonlyMap<string, ConsoleFile>> {
  // Load node:fs/promises only when it is needed. A static import of it would also load node:readline at every startup.
  const { readdir, readFile } = process.getBuiltinModule("node:fs/promises");
  const gunzip = promisify(process.getBuiltinModule("node:zlib").gunzip);
  try {
    const files = new Map<string, ConsoleFile>();
    for (const name of (await readdir(directory)).filter((each) => each.endsWith(".gz"))) {
      const compressed = await readFile(join(directory, name));
      files.set(name, { compressed, plain: await gunzip(compressed) });
    }
    return files;
  } catch {
    // The console is optional, and a member serves clients without it.
    return new Map();
  }
}
