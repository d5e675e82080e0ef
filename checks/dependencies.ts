/**
 * Compares each package.json in packages/ with the imports of its files: every `@quorate/` package that they import must be
 * declared, and every declared one imported, as must the npm packages that a running member would load.
 */
import { importsOf, packageOf } from "./imports.ts";
import { type Finding, findingAt, type Repository } from "./repository.ts";

interface Manifest {
  readonly dependencies?: Readonly<Record<string, string>>;
  readonly devDependencies?: Readonly<Record<string, string>>;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
}

export function* dependencies(repository: Repository): Generator<Finding> {
  for (const path of repository.endingIn("/package.json")) {
    // The site is no workspace, so npm would fetch a `@quorate/` package that it declared.
    if (path === "site/package.json") continue;
    const directory = path.slice(0, -"package.json".length);
    const text = repository.text(path) ?? "";
    const { dependencies, devDependencies, optionalDependencies }: Manifest = JSON.parse(text);
    const declared = { ...dependencies, ...devDependencies, ...optionalDependencies };
    const imported = new Set<string>();
    for (const source of [".ts", ".tsx", ".js"].flatMap((ending) => [...repository.endingIn(ending)])) {
      if (!source.startsWith(directory)) continue;
      for (const one of importsOf(repository, source)) {
        const name = packageOf(one);
        if (name === undefined || imported.has(name)) continue;
        imported.add(name);
        if (!name.startsWith("@quorate/") || name in declared) continue;
        yield findingAt(source, repository.text(source) ?? "", one.index, `declare ${name} in ${path}`);
      }
    }
    for (const name of Object.keys(declared)) {
      // Tools for building and testing may be run instead of imported.
      if (imported.has(name) || (!name.startsWith("@quorate/") && name in (devDependencies ?? {}))) continue;
      yield findingAt(path, text, text.indexOf(`"${name}"`), `remove ${name}, which no file in ${directory} imports`);
    }
  }
}
