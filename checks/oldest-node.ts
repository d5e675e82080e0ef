/** Finds built-ins that the type checker accepts but Node 20 lacks, in code that is shipped to run on Node. */
import { type Finding, findingAt, isTestFile, type Repository } from "./repository.ts";

const SHIPPED = /^packages\/(?!console\/|sim\/)[^/]+\/src\//;
const MISSING = /\b(?:(?:Map|Object)\.groupBy|Promise\.withResolvers)\b/g;

export function* oldestNode(repository: Repository): Generator<Finding> {
  for (const path of repository.endingIn(".ts")) {
    if (!SHIPPED.test(path) || isTestFile(path)) continue;
    const text = repository.text(path) ?? "";
    for (const match of text.matchAll(MISSING)) yield findingAt(path, text, match.index, `Node 20 has no ${match[0]}`);
  }
}
