/**
 * Finds the script of an embedded member's thread. The thread always runs the package's own files, which load each other
 * by their names. If the program was bundled, they are in one of two other places:
 *
 * - in its `node_modules`, where Next.js with webpack deploys them too
 * - among the bundle's assets, under other names, as with Turbopack. They are then copied to a temporary directory
 *
 * tests/platforms/next.test.ts builds both.
 */
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { packageFiles } from "./package-files.ts";

const SCRIPT = import.meta.url.endsWith(".ts") ? "member-worker.ts" : "member-worker.js";
/** These workers import other packages. Without them, a member unpacks self-contained ones (system/worker-scripts.ts). */
const HASHED_WORKER = /-worker-\w+\.js$/;

export interface MemberScript {
  readonly path: string;
  /** The temporary directory, which the caller removes when the thread has exited; null if there is none. */
  readonly copy: string | null;
}

/** Throws an Error for the user if the package's files were not deployed, or cannot be copied. */
export function memberScript(): MemberScript {
  const own = `${dirname(fileURLToPath(import.meta.url))}/${SCRIPT}`;
  // A file that cannot be seen cannot be run either, so the next place is tried.
  if (existsSync(own)) return { path: own, copy: null };
  const files = Object.entries(packageFiles());
  const assets = files.filter(([name]) => !HASHED_WORKER.test(name));
  // The tracer evaluates the argument of `readdirSync`, and deploys that directory. The hashes in the names tell whether
  // it holds this build.
  const installed = join(process.cwd(), "node_modules/quorate/dist");
  const names = existsSync(installed) ? readdirSync(installed) : [];
  if (files.every(([name]) => names.includes(name.split("/")[0]!)))
    return { path: `${installed}/${SCRIPT}`, copy: null };
  if (!assets.every(([, { href }]) => href.startsWith("file:") && existsSync(fileURLToPath(href))))
    throw new Error(
      'the files of the package "quorate" were not deployed: install it beside the bundle, and mark it as external',
    );
  const copy = mkdtempSync(join(tmpdir(), "quorate-package-"));
  try {
    mkdirSync(join(copy, "dist/console"), { recursive: true });
    writeFileSync(join(copy, "package.json"), '{"type":"module"}');
    for (const [name, { href }] of assets) copyFileSync(fileURLToPath(href), join(copy, "dist", name));
  } catch (error) {
    rmSync(copy, { recursive: true, force: true });
    throw error;
  }
  return { path: join(copy, "dist", SCRIPT), copy };
}
