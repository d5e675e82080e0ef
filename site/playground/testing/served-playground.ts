/** Builds the playground, perhaps with an injected bug, and serves it under a path prefix. */

import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { extname, join, relative } from "node:path";
import type { Plugin } from "esbuild";
import { type Edit, patchedFiles } from "../../../packages/sim/mutants/mutant.ts";
import { buildPlayground } from "../build.ts";

const PACKAGES = join(import.meta.dirname, "../../../packages");
const PREFIX = "/prefix/playground/";
const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
  ".txt": "text/plain",
};

export interface ServedPlayground {
  readonly url: string;
  readonly files: ReadonlyMap<string, Buffer>;
}

/** The server runs until the process exits. */
export async function servePlayground(edits: readonly Edit[] = []): Promise<ServedPlayground> {
  const files = await filesOf(edits);
  const server = createServer(({ url = "" }, response) => {
    const name = url.replace(PREFIX, "") || "index.html";
    response.setHeader("connection", "close");
    if (files.has(name)) response.writeHead(200, { "content-type": TYPES[extname(name)] }).end(files.get(name));
    else response.writeHead(name === "/favicon.ico" ? 204 : 404).end();
  });
  server.on("connection", (socket) => socket.unref());
  await once(server.listen(0, "127.0.0.1"), "listening");
  server.unref();
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${PREFIX}`, files };
}

async function filesOf(edits: readonly Edit[]): Promise<Map<string, Buffer>> {
  const directory = mkdtempSync(join(tmpdir(), "quorate-playground-"));
  try {
    await buildPlayground(directory, edits.length === 0 ? [] : [mutation(edits)]);
    return new Map(readdirSync(directory).map((name) => [name, readFileSync(join(directory, name))]));
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function mutation(edits: readonly Edit[]): Plugin {
  const patched = patchedFiles({ edits }, (file) => readFileSync(join(PACKAGES, file), "utf8"));
  return {
    name: "mutation",
    setup: (build) =>
      build.onLoad({ filter: /\.ts$/ }, ({ path }) => {
        const contents = patched.get(relative(PACKAGES, path));
        return contents === undefined ? undefined : { contents, loader: "ts" };
      }),
  };
}
