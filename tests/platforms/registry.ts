/**
 * An npm registry on loopback, which stands between the package managers of a test and the real registry. The names
 * `quorate` and `@quorate/*` are not ours there, so it never passes them on. It is also the managers' HTTP proxy, and
 * refuses every other host, so that one that ignores the registry's setting fails instead of fetching them.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server } from "node:http";
import type { AddressInfo } from "node:net";

const NOT_OURS = /^\/(quorate|@quorate)(\/|$)/i;
/** The scope of the packages that a test adds. Nothing in it is passed on either. */
export const TEST_SCOPE = "@example";

interface Answer {
  readonly status: number;
  readonly type: string;
  readonly body: string | Buffer;
}

const NOT_FOUND: Answer = { status: 404, type: "application/json", body: "{}" };

export class Registry {
  /** The paths that were requested under `quorate` or `@quorate/*`. */
  readonly refused: string[] = [];
  readonly #upstream: string = execFileSync("npm", ["config", "get", "registry"]).toString().trim().replace(/\/$/, "");
  readonly #added: Map<string, Answer> = new Map();
  readonly #fetched: Map<string, Promise<Answer>> = new Map();
  readonly #server: Server = createServer(async (request, response) => {
    const { status, type, body } = await this.#answer(request);
    response.writeHead(status, { "content-type": type }).end(body);
  }).on("connect", (_, socket) => socket.on("error", () => {}).end("HTTP/1.1 403 Forbidden\r\n\r\n"));

  static async start(): Promise<Registry> {
    const registry = new Registry();
    await once(registry.#server.listen(0, "127.0.0.1"), "listening");
    return registry;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** The environment variables that send npm, pnpm, both Yarns and Bun here. */
  get environment(): Record<string, string> {
    const registries = [
      "npm_config_registry",
      "pnpm_config_registry",
      "YARN_NPM_REGISTRY_SERVER",
      "BUN_CONFIG_REGISTRY",
    ];
    const proxies = ["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY", "YARN_HTTPS_PROXY"];
    return {
      ...Object.fromEntries([...registries, ...proxies].map((name) => [name, this.url])),
      no_proxy: "127.0.0.1",
      NO_PROXY: "127.0.0.1",
      YARN_UNSAFE_HTTP_WHITELIST: "127.0.0.1",
    };
  }

  /** Serves a package whose name is in {@link TEST_SCOPE}. */
  add(tarballPath: string): void {
    const manifest = JSON.parse(execFileSync("tar", ["-xzOf", tarballPath, "package/package.json"]).toString());
    const { name, version } = manifest;
    const body = readFileSync(tarballPath);
    const path = `/${name}/-/${name.split("/")[1]}-${version}.tgz`;
    const dist = {
      tarball: this.url + path,
      shasum: createHash("sha1").update(body).digest("hex"),
      integrity: `sha512-${createHash("sha512").update(body).digest("base64")}`,
    };
    // pnpm and Yarn hold back versions that have just been published.
    const time = { [version]: new Date(0).toISOString() };
    const about = { name, "dist-tags": { latest: version }, versions: { [version]: { ...manifest, dist } }, time };
    this.#added.set(`/${name}`, { status: 200, type: "application/json", body: JSON.stringify(about) });
    this.#added.set(path, { status: 200, type: "application/octet-stream", body });
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  async #answer({ method, url = "", headers }: IncomingMessage): Promise<Answer> {
    const target = new URL(url, this.url);
    const path = decodeURIComponent(target.pathname).replace(/^\/+/, "/");
    if (NOT_OURS.test(path)) this.refused.push(path);
    // An audit posts the names of all installed packages.
    if (NOT_OURS.test(path) || method !== "GET" || target.origin !== this.url) return NOT_FOUND;
    if (path.startsWith(`/${TEST_SCOPE}/`)) return this.#added.get(path) ?? NOT_FOUND;
    const accept = headers.accept ?? "*/*";
    const key = `${path} ${accept}`;
    if (!this.#fetched.has(key)) this.#fetched.set(key, this.#fetch(target.pathname, accept));
    return this.#fetched.get(key)!.catch((error: Error) => {
      this.#fetched.delete(key);
      return { status: 502, type: "text/plain", body: error.message };
    });
  }

  async #fetch(path: string, accept: string): Promise<Answer> {
    const response = await fetch(this.#upstream + path, { headers: { accept } });
    const type = response.headers.get("content-type") ?? "application/octet-stream";
    const bytes = Buffer.from(await response.arrayBuffer());
    const body = path.endsWith(".tgz") ? bytes : bytes.toString().replaceAll(this.#upstream, this.url);
    return { status: response.status, type, body };
  }
}
