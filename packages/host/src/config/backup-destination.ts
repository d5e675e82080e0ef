/**
 * Parses a backup destination from a flag, an environment variable or a file. No shell may have processed the text, so
 * `~` and variables are expanded here if their meaning is clear. Text such as "backup@nas:" is rejected: it is a valid
 * relative path, but was not meant as a local directory.
 *
 * Do not pass a result to these functions a second time. Errors omit the text, which may contain a password.
 */
import { existsSync } from "node:fs";
import { homedir, userInfo } from "node:os";
import { resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { type DestinationAddress, isAbsolutePlace, kindOf } from "./destination-kinds.ts";
import { unexpandedIn, VARIABLE } from "./unexpanded-paths.ts";

/** A mistake that any path can have. The message does not speak of backups, so it suits other flags too. */
export class PathError extends Error {}

const MOUNT = "mount it and name the mount point, or use s3://BUCKET/PREFIX";
const LITERAL = "; a directory with exactly that name is written as ./NAME or as a file:// URL";

/** Patterns of text that is not meant as a directory, each with the error message that says what to write instead. */
const NOT_DIRECTORIES: readonly (readonly [RegExp, string])[] = [
  [/^s3(?::|\/\/)|^arn:/i, "a bucket is written s3://BUCKET/PREFIX"],
  [
    /^[a-z][a-z\d+.-]*:\/\//i,
    "the only URLs are s3://BUCKET/PREFIX and file:///PATH; an S3 server goes into AWS_ENDPOINT_URL",
  ],
  [/:\/\/|,\s*[/~]/, "there can be only one destination"],
  [/^[^/]*\.(?:amazonaws|googleapis|cloudflarestorage)\.com(?:\/|$)/i, "a bucket is written s3://BUCKET/PREFIX"],
  [/^[a-z]:[\\/]|^\\\\/i, `this is a path of Windows: ${MOUNT}`],
  [/^[^/]*[:@]/, `this names another machine, as for scp, NFS or rclone: ${MOUNT}${LITERAL}`],
  [/^-/, `this looks like a flag, so the destination seems to be missing${LITERAL}`],
  [
    /^(?:none|off|no|false|true|null|undefined|<nil>|<no value>)$/i,
    `this is no path; without backups, leave the setting out${LITERAL}`,
  ],
];

/** Patterns of mistakes in any path, each with its error message. */
const NOT_PATHS: readonly (readonly [RegExp, string])[] = [
  [/\s#/, "a comment needs a line of its own"],
  [/^["'\u2018\u201c]|["'\u2019\u201d]$/, "a quote is not closed"],
  [/\p{Cc}/u, "it has a line break or another control character"],
];

/**
 * Returns an absolute path or s3://BUCKET/PREFIX. Whitespace and quotes around `typed` are removed. `~`, `$NAME` and
 * `${NAME}` are expanded from `environment`. A file:// URL is used literally.
 *
 * @throws Error with a message for the user.
 */
export function readDestination(typed: string, environment: NodeJS.ProcessEnv): string {
  const written = bare(typed);
  if (/^file:/i.test(written)) return pathOfUrl(written);
  const text = withHome(withVariables(written, environment), environment).replace(/^s3:\/\//i, "s3://");
  const unexpanded = unexpandedIn(text);
  if (unexpanded !== null) {
    throw new PathError(
      `it has ${unexpanded}; only ~, $NAME and \${NAME} are expanded here, and nothing in a file:// URL`,
    );
  }
  if (kindOf(text).isOnFileSystem) {
    const problem = NOT_DIRECTORIES.find(([pattern]) => pattern.test(text))?.[1];
    if (problem !== undefined) throw new Error(problem);

    const mistake = NOT_PATHS.find(([pattern]) => pattern.test(text))?.[1];
    if (mistake !== undefined) throw new PathError(mistake);

    const host = /^\/(\/[^/]+)/.exec(text)?.[1];
    if (host !== undefined && !existsSync(host)) throw new Error(`this names a share of another machine: ${MOUNT}`);
  }
  return parseDestination(text).text;
}

/**
 * Like {@link readDestination}, for commands that only read backups. Earlier releases did not expand `~` or variables,
 * and wrote backups to the literal path. So the literal path is returned if it exists and the expanded path does not.
 * A path that cannot be examined counts as missing here, because the attempt to read the result then reports why.
 */
export function readSource(typed: string, environment: NodeJS.ProcessEnv): string {
  if (!kindOf(typed).isOnFileSystem || !existsSync(typed)) return readDestination(typed, environment);
  try {
    const expanded = readDestination(typed, environment);
    if (existsSync(expanded)) return expanded;
  } catch {
    // The unexpanded path exists, so use it literally.
  }
  return resolve(typed);
}

/**
 * Removes surrounding whitespace and quotes. Also removes zero-width spaces and surrounding curly quotes, because text
 * copied from a web page might contain them. The call to `trim` removes a byte order mark and no-break spaces as well.
 */
export function bare(text: string): string {
  const trimmed = text.replaceAll("\u200b", "").trim();
  return /^(?:".*"|'.*'|\u201c.*\u201d|\u2018.*\u2019)$/s.test(trimmed) ? trimmed.slice(1, -1).trim() : trimmed;
}

function pathOfUrl(text: string): string {
  try {
    // The URL parser would drop everything after "?" or "#", and would read "file:backups" as "/backups".
    if (/^file:\/[^?#\0]*$/i.test(text) && !text.includes("%00")) return resolve(fileURLToPath(text));
  } catch {
    // The file: URL cannot be converted to a path, because it has a host or an invalid percent escape.
  }
  throw new PathError("a file URL is file:///PATH, with three slashes, and with %25, %23 and %3F for %, # and ?");
}

function withVariables(text: string, environment: NodeJS.ProcessEnv): string {
  return text.replace(VARIABLE, (_, plain: string | undefined, braced: string | undefined) => {
    const name = plain ?? braced!;
    const value = Object.hasOwn(environment, name) ? environment[name]?.trim() : undefined;
    if (value) return value;
    // In a URL, the text after "$" may be part of a password, so the error must not quote it.
    const variable = text.includes("@") ? "a variable in it" : `the variable ${name}`;
    throw new PathError(`${variable} is empty or not set; nothing is expanded in a file:// URL`);
  });
}

function withHome(text: string, environment: NodeJS.ProcessEnv): string {
  const [tilde, user] = /^~([^/]*)/.exec(text) ?? [];
  if (tilde === undefined) return text;
  const home = homeOf(user!, environment);
  if (home === null)
    throw new PathError(
      `"~" stands only for the home directory of this process's user, if it has one: write the path out`,
    );
  return home + text.slice(tilde.length);
}

/**
 * Returns the home directory for `~user`, or for `~` if `user` is empty. Returns null if `user` is not the user that
 * runs this process. Also returns null for a user without a home, such as a systemd dynamic user.
 */
function homeOf(user: string, environment: NodeJS.ProcessEnv): string | null {
  try {
    if (user !== "" && user !== userInfo().username) return null;
    const home = user === "" ? environment.HOME || homedir() : userInfo().homedir;
    return /^\/./.test(home) ? home : null;
  } catch {
    // The user ID has no entry in /etc/passwd, as in many containers.
    return null;
  }
}

/**
 * Parses a directory path, which may be relative, or s3://BUCKET/PREFIX.
 *
 * @throws Error with a message for the user. The message omits the URL, which may contain a password.
 */
export function parseDestination(text: string): DestinationAddress {
  if (text === "") throw new Error("a backup destination is a directory or s3://BUCKET/PREFIX, and cannot be empty");

  const looksLikeUrl = /^(?:s3:|[a-z][a-z\d+.-]*:\/\/)/i.test(text);
  if (looksLikeUrl && !isAbsolutePlace(text)) {
    throw new Error("a backup destination is a directory or s3://BUCKET/PREFIX; the server goes into AWS_ENDPOINT_URL");
  }

  return kindOf(text).parse(text);
}
