/**
 * Packs the two npm packages under their published names. The sources always call them `quorate` and `@quorate/client`,
 * and a program keeps those imports with an npm alias.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { renamedSbom, SBOM_FILE } from "../build/sbom.js";
import type { Publication } from "./publication.ts";

const ROOT = join(import.meta.dirname, "..");
/** The fields of package.json that refer to files which only a checkout has. */
const OF_THE_CHECKOUT = ["scripts", "workspaces", "devDependencies", "allowScripts"] as const;

/**
 * Writes both tarballs to `out` under npm's file names, each with its SBOM beside it. `dist/` must be compiled. A package
 * whose name is not set is marked private, so that npm refuses to publish it under a name that is not ours.
 */
export function packNpmPackages(out: string, { npmName, npmClientName, repository }: Publication): void {
  const packages = [
    { source: ROOT, name: npmName, sbom: join("dist", SBOM_FILE) },
    { source: join(ROOT, "dist/client"), name: npmClientName, sbom: SBOM_FILE },
  ];
  for (const { source, name, sbom } of packages) {
    const copy = mkdtempSync(join(tmpdir(), "quorate-npm-"));
    try {
      for (const { path } of npmPack(source, "--dry-run").files) copyFile(join(source, path), join(copy, path));
      const manifest = JSON.parse(readFileSync(join(copy, "package.json"), "utf8"));
      for (const field of OF_THE_CHECKOUT) delete manifest[field];
      if (name === null) manifest.private = true;
      else manifest.name = name;
      if (repository !== null) manifest.repository = { type: "git", url: `git+${repository}.git` };
      writeFileSync(join(copy, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
      writeFileSync(join(copy, sbom), renamedSbom(readFileSync(join(copy, sbom), "utf8"), manifest.name));
      const { filename } = npmPack(copy, "--pack-destination", out);
      copyFile(join(copy, sbom), join(out, filename.replace(/tgz$/, "cdx.json")));
    } finally {
      rmSync(copy, { recursive: true, force: true });
    }
  }
}

interface Packed {
  readonly filename: string;
  readonly files: readonly { readonly path: string }[];
}

function npmPack(cwd: string, ...flags: readonly string[]): Packed {
  const args = ["pack", "--json", "--ignore-scripts", "--loglevel=error", ...flags];
  const output = execFileSync("npm", args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "inherit"] });
  // npm 11 prints an array, and npm 12 an object by package name.
  return Object.values<Packed>(JSON.parse(output))[0]!;
}

/** Keeps only the executable bit of the mode, because npm would pack the umask of the checkout. */
function copyFile(from: string, to: string): void {
  mkdirSync(dirname(to), { recursive: true });
  writeFileSync(to, readFileSync(from), { mode: statSync(from).mode & 0o100 ? 0o755 : 0o644 });
}
