/**
 * Runs a program: finds the command that the arguments name, parses the rest, calls the command, and reports its failure.
 *
 *   utl ─┬─ snapshot ─┬─ status <filename>
 *        │            └─ restore <filename> [flags]
 *        └─ hashkv, defrag, migrate, ...
 */
import {
  type Command,
  type CommandGroup,
  findCommand,
  HELP_COMMAND,
  loadRow,
  type Output,
  type Place,
  type Program,
  type Report,
} from "./command.ts";
import { answerCompletionRequest, isCompletionRequest } from "./completion.ts";
import { EXIT, flagError } from "./errors.ts";
import { type Flag, type FlagValues, HELP } from "./flags.ts";
import { flagConsumedByNpmError } from "./npm-flags.ts";
import { standardOutput, writeErr, writeOut } from "./output.ts";
import { firstWord, flagNamed, readFlags } from "./parser.ts";

/** The process's standard output and error. */
const STANDARD_OUTPUT: Output = { stdout: writeOut, stderr: writeErr };

/** Runs the command that `args` name, or answers a shell's request for completions. Resolves with the exit code. */
export async function runProgram(
  program: Program,
  args: readonly string[],
  output: Output = STANDARD_OUTPUT,
): Promise<number> {
  const outputPolicy = program.outputPolicy ?? "stop";
  standardOutput.policy = outputPolicy;
  if (await answerCompletionRequest(program, args, output)) return EXIT.ok;

  const code = await dispatch(program, args, output);

  const unwritten = standardOutput.error;
  if (outputPolicy !== "finish" || unwritten === null || unwritten.code === "EPIPE") return code;
  output.stderr(`${program.path}: the command has run, but its output cannot be written: ${unwritten.message}\n`);
  return code || EXIT.error;
}

/** Like {@link runProgram}, for a single command or group directly below `quorate`. `args` follow its name. */
export function runCommand(
  command: Command | CommandGroup,
  settings: Omit<Program, "root" | "path">,
  args: readonly string[],
  output?: Output,
): Promise<number> {
  const root = { name: "quorate", summary: "", commands: [command] };
  const words = args.toSpliced(isCompletionRequest(args[0]) ? 1 : 0, 0, command.name);
  return runProgram({ ...settings, root, path: "quorate" }, words, output);
}

/** A command or group that the arguments name. */
interface Found<Node> {
  readonly node: Node;
  readonly path: string;
  /** The flags of the program and of the groups on the way. */
  readonly flags: readonly Flag[];
  /** The arguments without the names on the way. */
  readonly args: readonly string[];
}

async function dispatch(program: Program, args: readonly string[], output: Output): Promise<number> {
  const { root, path, globalFlags = [], dialect } = program;
  const first = nameIndex(program, args, globalFlags);
  const wantsHelp = args[first] === HELP_COMMAND.name;
  const afterHelp = dialect.unknownTopic === undefined ? [] : args.toSpliced(first, 1);

  let found: Found<CommandGroup> = { node: root, path, flags: globalFlags, args: wantsHelp ? afterHelp : args };
  for (;;) {
    const at = nameIndex(program, found.args, found.flags);
    const word = found.args[at];
    if (word === undefined) return showGroup(program, found, output);

    const named = findCommand(found.node.commands, word, dialect.syntax);
    if (named === null) {
      // As with etcd's tools, a nested group answers an unknown word with its help page.
      if (found.node !== root) return showGroup(program, found, output);
      if (!wantsHelp) return report(dialect.unknownCommand(word, root, path), output);

      const topics = found.args.slice(at).filter((each) => !each.startsWith("-"));
      return report(dialect.unknownTopic!(topics, dialect.groupHelp(root, path, globalFlags, true)), output);
    }

    const below = { path: `${found.path} ${named.name}`, flags: found.flags, args: found.args.toSpliced(at, 1) };
    if ("commands" in named) {
      found = { ...below, node: named, flags: [...(named.flags ?? []), ...below.flags] };
    } else {
      const node = "load" in named ? await loadRow(named) : named;
      return runFound(program, { ...below, node, args: wantsHelp ? ["--help"] : below.args }, output);
    }
  }
}

/** Returns the index of the next command's name, or `args.length`. In the strict syntax, only --help may precede it. */
function nameIndex({ dialect }: Program, args: readonly string[], flags: readonly Flag[]): number {
  if (dialect.syntax === "go") return firstWord(args, flags);

  return flagNamed([HELP], args[0] ?? "") === undefined ? 0 : args.length;
}

function showGroup(
  { root, dialect }: Program,
  { node, path, flags, args }: Found<CommandGroup>,
  output: Output,
): number {
  const place: Place = {
    path,
    flags: [...flags, HELP],
    help: () => dialect.groupHelp(node, path, flags, node === root),
  };
  try {
    readFlags(place.flags, args, { syntax: dialect.syntax });
  } catch (error) {
    return report(dialect.failure(error as Error, { ...place, flags: [] }), output);
  }

  output.stdout(place.help());
  return EXIT.ok;
}

async function runFound({ dialect }: Program, found: Found<Command>, output: Output): Promise<number> {
  const { node: command, path, args } = found;
  const flags = [...(command.flags ?? []), ...found.flags, HELP];
  const place: Place = { path, flags, help: () => dialect.commandHelp(command, path, found.flags) };

  try {
    const consumed = flagConsumedByNpmError(flags.map(({ name }) => name));
    if (consumed !== null) throw flagError(consumed);

    const { values, operands, dashAt } = readFlags(flags, args, {
      syntax: dialect.syntax,
      operandPlace: command.operandPlace,
    });
    if (values.isSet("help")) {
      output.stdout(place.help());
      return EXIT.ok;
    }

    checkOperandCount(command, operands.length);
    checkRequired(command, values);
    if (command.outputPolicy !== undefined) standardOutput.policy = command.outputPolicy;
    return (await command.run(values, operands, dashAt)) ?? EXIT.ok;
  } catch (error) {
    if (!isExpected(error)) throw error;
    return report(dialect.failure(error, place), output);
  }
}

function report({ text, code }: Report, output: Output): number {
  output.stderr(text);
  return code;
}

/**
 * True for an error with a `kind`, and for a plain Error, which system calls and URL validation throw. Any other is a bug
 * in Quorate, and keeps its stack trace.
 */
function isExpected(error: unknown): error is Error {
  if (!(error instanceof Error)) return false;
  return error.constructor === Error || typeof (error as { kind?: unknown }).kind === "string";
}

function checkOperandCount({ operandCount }: Command, count: number): void {
  if (operandCount === undefined || count === operandCount) return;
  throw flagError(`accepts ${operandCount} arg(s), received ${count}`);
}

function checkRequired({ flags = [] }: Command, values: FlagValues): void {
  const missing = flags.filter(({ name, isRequired }) => isRequired === true && !values.isSet(name));
  if (missing.length === 0) return;
  throw flagError(`required flag(s) ${missing.map(({ name }) => `"${name}"`).join(", ")} not set`);
}
