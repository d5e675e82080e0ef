/** How a command fails: it throws one of these errors, and the dialect of its program (command.ts) prints it. */

/** One line of output, or several. A newline inside a line is shown as `\n`. */
export type Lines = string | readonly string[];

/** Exit codes of etcd's tools. */
export const EXIT = {
  ok: 0,
  error: 1,
  badConnection: 2,
  badInput: 3,
  badFeature: 4,
  interrupted: 5,
  /** A dry run has found keys that differ. */
  drift: 6,
  badArguments: 128,
} as const;

interface CommandErrorOptions {
  /** The exit code. */
  readonly code?: number;
  /** What the user can do about it, in place of what follows from `cause`. Only etcdctl's dialect prints it. */
  readonly hint?: string | undefined;
  readonly cause?: unknown;
}

/** The command has failed, fully or in part. The exit code is 1 by default. An empty message is not printed. */
export class CommandError extends Error {
  readonly kind = "Command";
  readonly code: number;
  /** The message. A newline inside one of these lines is not the command's own, and can be escaped. */
  readonly lines: readonly string[];

  constructor(message: Lines, { code = EXIT.error, hint, cause }: CommandErrorOptions = {}) {
    const lines = [message].flat();
    super(lines.join("\n"), { cause: hint === undefined ? cause : new Error(hint) });
    this.code = code;
    this.lines = lines;
  }
}

/** The arguments are invalid. The exit code is 128 by default, as with etcd's tools. */
export class UsageError extends CommandError {
  /** True if the parser has rejected them. etcd's tools then print the command's usage. */
  readonly isOfSyntax: boolean;

  constructor(message: string, options: CommandErrorOptions & { readonly isOfSyntax?: boolean } = {}) {
    super(message, { code: EXIT.badArguments, ...options });
    this.isOfSyntax = options.isOfSyntax ?? false;
  }
}

/** Returns the error for flags or operands that do not fit the command's definition. */
export function flagError(message: string): UsageError {
  return new UsageError(message, { code: EXIT.error, isOfSyntax: true });
}

/**
 * Rethrows an error about files or flags as a {@link CommandError} with the same message. A TypeError is a bug, and
 * keeps its stack trace.
 */
export function throwAsFailure(error: Error): never {
  const isKept = error instanceof CommandError || error instanceof TypeError;
  throw isKept ? error : new CommandError(error.message, { cause: error });
}
