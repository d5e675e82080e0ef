/** Runs a rule on a repository made of the given files, and returns its findings as `path:line: advice`. */
import { Repository, type Rule } from "./repository.ts";

export function found(rule: Rule, files: Readonly<Record<string, string>>): string[] {
  const repository = new Repository(new Map(Object.entries(files)));
  return [...rule(repository)].map(({ path, line, advice }) => `${path}:${line}: ${advice}`);
}
