/**
 * Checks that what a source file's comments promise is checked somewhere. A file that states an "Invariant" must call
 * `assert`. A comment with "Guarantees", which are claims that no assertion can check, must name a test.
 */
import { type Finding, findingAt, isTestFile, type Repository } from "./repository.ts";

/** The sources of the product. The simulator's oracles report a violation instead of asserting. */
const SHIPPED = /^packages\/(?!sim\/)[^/]+\/src\/.*\.tsx?$/;
/** Matches from the heading to the end of its comment. */
const GUARANTEES = /(?<=\* )Guarantees\b.*?\*\//gs;

export function* invariants(repository: Repository): Generator<Finding> {
  for (const path of repository.paths) {
    if (!SHIPPED.test(path) || isTestFile(path)) continue;
    const { code, comments } = repository.source(path);
    const stated = comments.search(/\bInvariants?\b/);
    if (stated >= 0 && !/\bassert\(/.test(code))
      yield findingAt(path, comments, stated, 'assert the invariant, or head it "Guarantees" and name its test');
    for (const { index, 0: text } of comments.matchAll(GUARANTEES))
      if (!text.includes(".test.ts")) yield findingAt(path, comments, index, "name the test of these guarantees");
  }
}
