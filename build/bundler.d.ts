import type { BuildOptions, BuildResult } from "esbuild";

export class Bundler {
  readonly packages: Set<string>;
  readonly build: (options: BuildOptions) => Promise<BuildResult<{ metafile: true }>>;
}
