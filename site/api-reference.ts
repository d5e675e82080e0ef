/** Generates the client's API reference from its types and their comments, with TypeDoc. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { Application, Converter, type TypeDocOptions } from "typedoc";
import type { PluginOptions } from "typedoc-plugin-markdown";
import type { Section } from "./navigation.ts";
import type { Pages } from "./pages.ts";

/** The entry points' directories in the site, by TypeDoc's names for them. */
const MODULES: Readonly<Record<string, string>> = { index: "client", recipes: "recipes" };

export const API_SECTION: Section = {
  title: "Client API",
  entries: [
    { title: "@quorate/client", path: "api/client/index.md", below: [] },
    { title: "Store: put, get, watch", path: "api/client/interfaces/Store.md", below: [] },
    { title: "@quorate/client/recipes", path: "api/recipes/index.md", below: [] },
  ],
};

/** Writes the pages into `api` below `directory`, and returns them. */
export async function writeApiReference(directory: string): Promise<Pages> {
  const options: TypeDocOptions & PluginOptions = {
    name: "Client API",
    entryPoints: ["index.ts", "recipes/index.ts"].map((path) =>
      join(import.meta.dirname, "../packages/client/src", path),
    ),
    tsconfig: join(import.meta.dirname, "tsconfig.api.json"),
    plugin: ["typedoc-plugin-markdown"],
    out: join(directory, "api"),
    entryFileName: "index",
    readme: "none",
    logLevel: "Warn",
    // `npm run check` checks the types, with the repository's version of TypeScript.
    skipErrorChecking: true,
    excludeExternals: true,
    excludeInternal: true,
    disableSources: true,
    sort: ["source-order"],
    hidePageHeader: true,
    indexFormat: "table",
    useFirstParagraphOfCommentAsSummary: true,
    useCodeBlocks: true,
    expandParameters: true,
    expandObjects: true,
    groupOrder: ["Functions", "Variables", "Interfaces", "*"],
    sanitizeComments: true,
    parametersFormat: "table",
    interfacePropertiesFormat: "table",
    classPropertiesFormat: "table",
    typeDeclarationFormat: "table",
    tableColumnSettings: { hideInherited: true, hideModifiers: true, hideOverrides: true },
  };
  const typedoc = await Application.bootstrapWithPlugins(options);
  typedoc.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const module of project.children ?? []) module.name = MODULES[module.name]!;
  });
  const project = await typedoc.convert();
  if (project !== undefined) await typedoc.generateOutputs(project);
  if (project === undefined || typedoc.logger.hasErrors()) throw new Error("TypeDoc failed; its errors are above");
  const paths = globSync("api/**/*.md", { cwd: directory }).sort();
  return new Map(paths.map((path) => [path, readFileSync(join(directory, path), "utf8")]));
}
