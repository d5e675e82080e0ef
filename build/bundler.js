/**
 * Runs esbuild, and records which npm packages end up in its outputs. Every bundle of a release is built through this
 * class, so that the license notices (notices.js) and the SBOM (sbom.js) cannot miss a package.
 */
import { resolve } from "node:path";
import { build } from "esbuild";

export class Bundler {
  /** The absolute directories of the packages that have code in a bundle. */
  packages = new Set();

  /** Takes the options of esbuild's `build`, and returns its result, which always has a `metafile`. */
  build = async (options) => {
    const result = await build({ ...options, metafile: true });
    const inputs = Object.values(result.metafile.outputs).flatMap((output) => Object.entries(output.inputs));
    for (const [path, { bytesInOutput }] of inputs) {
      const directory = /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0];
      if (directory === undefined || bytesInOutput === 0) continue;
      this.packages.add(resolve(options.absWorkingDir ?? ".", directory));
    }
    return result;
  };
}
