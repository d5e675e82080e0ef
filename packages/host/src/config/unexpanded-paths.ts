/** Detects paths that still contain shell or template placeholders because nothing expanded them. */
import { existsSync } from "node:fs";
import { dirname, resolve } from "node:path";

/** Matches `$NAME` and `${NAME}`. The name is in the first or the second group. */
export const VARIABLE: RegExp = /\$(?:([A-Za-z_]\w*)|\{([A-Za-z_]\w*)\})/g;

/**
 * Matches `${...}`, `$(NAME)` (Kubernetes, make), `%NAME%` (Windows), systemd specifiers, backquotes, and `{{ }}`
 * (templates).
 */
const PLACEHOLDER = /\$[A-Za-z_{(]|%[A-Za-z_]\w*%|(?:^|\/)%[A-Za-z](?![A-Za-z\d])|`|\{\{/;

/** Describes the unexpanded placeholder in `path` for an error message, or returns null if there is none. */
export function unexpandedIn(path: string): string | null {
  if (path.startsWith("~")) return 'a "~" that no shell has expanded';
  return PLACEHOLDER.test(path) ? "a variable or a command that nothing has expanded" : null;
}

/**
 * Returns an error message if a new data or WAL directory would be created at a path with an unexpanded placeholder,
 * such as `$HOME`. Returns null if the path is acceptable. Quorate never expands these paths. A placeholder in the name
 * of an existing directory is accepted, even in a parent directory. A member may have its data under that literal name,
 * and must not start empty at the expanded path.
 */
export function newDirectoryProblem(flag: string, path: string): string | null {
  if (unexpandedIn(path) === null) return null;
  let existing = path;
  // A directory that cannot be seen counts as new, which can only refuse the path.
  while (!existsSync(existing) && dirname(existing) !== existing) existing = dirname(existing);
  const unexpanded = unexpandedIn(existing === "." ? path : path.slice(existing.length));
  if (unexpanded === null) return null;
  return `--${flag} ${JSON.stringify(path)} has ${unexpanded}: write the path out, or create the directory first if that is its name`;
}

/** Returns a warning if the path of an existing directory contains an unexpanded placeholder, otherwise null. */
export function literalDirectoryNotice(flag: string, path: string): string | null {
  const unexpanded = unexpandedIn(path);
  if (unexpanded === null) return null;
  return `--${flag} has ${unexpanded}, so it names the directory ${JSON.stringify(resolve(path))}`;
}
