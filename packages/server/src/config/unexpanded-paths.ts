/** Recognises paths that were written for a shell or a template, and have arrived as they were written. */
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";

/** `$NAME` and `${NAME}`. The name is in the first or the second group. */
export const VARIABLE: RegExp = /\$(?:([A-Za-z_]\w*)|\{([A-Za-z_]\w*)\})/g;

/** `${...}`, `$(NAME)` of Kubernetes and make, `%NAME%` of Windows, specifiers of systemd, backquotes, and `{{ }}` of templates. */
const PLACEHOLDER = /\$[A-Za-z_{(]|%[A-Za-z_]\w*%|(?:^|\/)%[A-Za-z](?![A-Za-z\d])|`|\{\{/;

/** What in `path` nothing has expanded, as a noun for a message; null if there is no such thing. */
export function unexpandedIn(path: string): string | null {
  if (path.startsWith("~")) return 'a "~" that no shell has expanded';
  return PLACEHOLDER.test(path) ? "a variable or a command that nothing has expanded" : null;
}

/**
 * Why a new data or WAL directory should not get this path; null if it may. Such a path is never expanded, and an existing directory
 * is always accepted, also as a parent: a member may have its data under the literal name, and must not start empty at the expanded one.
 */
export function newDirectoryProblem(flag: string, path: string): string | null {
  if (unexpandedIn(path) === null) return null;
  let existing = path;
  while (!existsSync(existing) && dirname(existing) !== existing) existing = dirname(existing);
  const unexpanded = unexpandedIn(existing === "." ? path : path.slice(existing.length));
  if (unexpanded === null) return null;
  return `--${flag} ${JSON.stringify(path)} has ${unexpanded}: write the path out, or create the directory first if that is its name`;
}

/** A warning about an existing directory with such a name; null if the path has none. */
export function literalDirectoryNotice(flag: string, path: string): string | null {
  const unexpanded = unexpandedIn(path);
  if (unexpanded === null) return null;
  return `--${flag} has ${unexpanded}, so it names the directory ${JSON.stringify(resolve(path))}`;
}
