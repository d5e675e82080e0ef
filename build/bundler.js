/**
 * Runs esbuild, and records which npm packages end up in its outputs. Every bundle of a release is built through this
 * class, so that the license notices (notices.js) and the SBOM (sbom.js) cannot miss a package.
 */
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

const ROOT = fileURLToPath(new URL("../", import.meta.url));

export class Bundler {
  /** The absolute directories of the packages that have code in a bundle. */
  packages = new Set();

  /**
   * Takes the options of esbuild's `build`, and returns its result, which always has a `metafile`. A bundle names its
   * modules relative to `absWorkingDir`. That defaults to the repository's root, because npm also builds from a workspace.
   */
  build = async ({ absWorkingDir = ROOT, ...options }) => {
    const result = await build({ ...options, absWorkingDir, metafile: true });
    const inputs = Object.values(result.metafile.outputs).flatMap((output) => Object.entries(output.inputs));
    for (const [path, { bytesInOutput }] of inputs) {
      const directory = /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0];
      if (directory === undefined || bytesInOutput === 0) continue;
      this.packages.add(resolve(absWorkingDir, directory));
    }
    return result;
  };
}
