/**
 * Looks for files. A look-up has three results: found, not there, and could not look. These functions throw for the
 * third, so that a failing disk or a missing permission never passes for an empty directory.
 *
 * Node's `existsSync` returns false for every error. Where that is right, a comment beside the call says why.
 */
import fs from "node:fs";

/** Follows symbolic links. Throws the system's error if it cannot tell. */
export function exists(path: string): boolean {
  try {
    return fs.statSync(path, { throwIfNoEntry: false }) !== undefined;
  } catch (error) {
    if (isAbsence(error)) return false;
    throw error;
  }
}

/** Like {@link exists}, for a path that was guessed and may be another user's: false if permission is denied. */
export function existsForThisUser(path: string): boolean {
  try {
    return exists(path);
  } catch (error) {
    if (isDenial(error)) return false;
    throw error;
  }
}

/** Returns the text of a file, or null if there is none. Throws the system's error, which names the file. */
export function textIfPresent(path: string): string | null {
  try {
    return fs.readFileSync(path, "utf8");
  } catch (error) {
    if (isAbsence(error)) return null;
    // Node names the file if opening it fails, but not if reading it does.
    if (isSystemError(error) && error.path === undefined) {
      error.path = path;
      error.message += ` '${path}'`;
    }
    throw error;
  }
}

/** True if a system call has failed for another reason than a missing file. False for malformed contents. */
export function couldNotLook(error: unknown): error is NodeJS.ErrnoException {
  return isSystemError(error) && !isAbsence(error);
}

/** True if the error proves that nothing is at the path. */
export function isAbsence(error: unknown): boolean {
  return ["ENOENT", "ENOTDIR"].includes(codeOf(error));
}

/** True if the file's mode, a sandbox or Node's permission model has denied access. */
export function isDenial(error: unknown): boolean {
  return ["EACCES", "EPERM", "ERR_ACCESS_DENIED"].includes(codeOf(error));
}

export function isSystemError(error: unknown): error is NodeJS.ErrnoException {
  return typeof (error as NodeJS.ErrnoException | null)?.syscall === "string";
}

function codeOf(error: unknown): string {
  return (error as NodeJS.ErrnoException | null)?.code ?? "";
}
