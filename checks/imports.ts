/** Finds a TypeScript file's imports, which Biome has formatted: type-only and dynamic ones, re-exports and `require` too. */
import type { Repository } from "./repository.ts";

export interface Import {
  /** Where the import begins in the file. */
  readonly index: number;
  /** The module specifier. A computed specifier could be any Node module, so it is `node:*`. */
  readonly from: string;
  /** The names in `import { … }`, or undefined if the import takes the whole module. */
  readonly names: readonly string[] | undefined;
}

const IMPORT =
  /^(?:import|export) (?:type )?(?:\{(?<names>[^}]*)\}|[^{"';]*?(?:\{[^}]*\})?) from "(?<from>[^"]+)"|^import "(?<alone>[^"]+)"|\b(?:import|require)\((?:\s*["`](?<called>[^"`]+)|(?<computed>[^)]))/gm;

export function importsOf(repository: Repository, path: string): Import[] {
  return [...repository.source(path).code.matchAll(IMPORT)].map(({ index, groups = {} }) => ({
    index,
    from: groups.from ?? groups.alone ?? groups.called ?? (groups.computed === undefined ? "" : "node:*"),
    names: groups.names
      ?.split(",")
      .map((name) => name.trim().replace(/^type | as \w+$/g, ""))
      .filter((name) => name !== ""),
  }));
}

/** The package an import comes from, `@quorate/api` for `@quorate/api/wire`; undefined for files and Node's modules. */
export function packageOf({ from }: Import): string | undefined {
  return /^(?![.#]|node:)(?:@[^/]+\/)?[^/]+/.exec(from)?.[0];
}
