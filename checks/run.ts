/**
 * Checks the repository against rules that neither Biome nor the compiler enforces (`npm run check:repo`). Each rule is
 * a file in this directory, next to its test. Prints each violation as `path:line: advice`, and exits with 1 if there
 * is any.
 *
 *   node checks/run.ts [RULE…]     runs the named rules; without a name, all
 */
import { join } from "node:path";
import { constants } from "./constants.ts";
import { dependencies } from "./dependencies.ts";
import { references } from "./failure-catalog-ids.ts";
import { invariants } from "./invariants.ts";
import { layers } from "./layers.ts";
import { npmNames } from "./npm-names.ts";
import { packageImports } from "./package-imports.ts";
import { names } from "./path-references.ts";
import { realTime } from "./real-time.ts";
import { Repository, type Rule } from "./repository.ts";

const RULES: Readonly<Record<string, Rule>> = {
  references,
  names,
  constants,
  packageImports,
  layers,
  dependencies,
  invariants,
  npmNames,
  realTime,
};

const wanted = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(RULES);
const repository = Repository.read(join(import.meta.dirname, ".."));
for (const name of wanted) {
  const rule = Object.hasOwn(RULES, name) ? RULES[name] : undefined;
  if (rule === undefined) throw new Error(`unknown rule ${name}; there are ${Object.keys(RULES).join(", ")}`);
  for (const { path, line, advice } of rule(repository)) {
    console.error(`${path}:${line}: ${advice}`);
    process.exitCode = 1;
  }
}
