/**
 * Constants and state at the top level of a module:
 * - a `const` that is a number, a string or arithmetic on such is spelled in UPPER_SNAKE_CASE;
 * - so is, in source files, a table: a list, map, set or object of values. Functions, and objects that have some, keep camelCase,
 *   and an `as const` object with a type of its name PascalCase;
 * - source files have no `let` there, because nobody owns such state and a second instance would share it. The same goes for a
 *   map or set to be filled, unless the comment on it says why it belongs to the process;
 * - `null` is not cast to `never`, which would hide from the compiler that a value may be missing (this holds everywhere).
 *
 * Biome's formatter indents everything but the top level, so a declaration at the start of a line belongs to the module.
 */
import { type Finding, findingAt, isTestFile, type Repository } from "./repository.ts";

const CONSTANT = /^(?:export )?const (\w+)(?:: [^=;]+)? =\s+([^;]+);/gm;
const STATE = /^(?:export )?let (\w+)/gm;
/** Matches an empty collection whose type is not read-only. */
const COLLECTION =
  /^(?:export )?const (\w+)(?:: (?:Weak)?(?:Map|Set)\b[^=]*)? = new (?:Weak)?(?:Map|Set)(?:<.*>)?\(\);/gm;
/** Matches a camelCase constant and its type, up to the start of its value. */
const CAMEL_CASE = /^(?:export )?const ([a-z]\w*)(?:: ((?:[^=\n]|=>)+))? =\s+/gm;
const TABLE_TYPE = /^(?:Readonly(?:Map|Set|Array|<Record)\b|readonly )/;
const TABLE = /^(?:\[|new (?:Map|Set|\w+Array)\b(?!(?:<.*>)?\(\)))/;
/** An object, which ends with its first line or where the next unindented line begins. */
const OBJECT = /^\{(?:.*\}| *\n(?: .*\n|\n)*\})/;
const METHOD = /=>|^\s+(?:async )?\w+\(.*\{/m;
const HIDDEN_NULL = /\b(?:null|undefined) as (?:unknown as )?never\b/g;
const UPPER_SNAKE_CASE = /^[A-Z][A-Z0-9]*(?:_[A-Z0-9]+)*$/;

const STRING = /"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|`(?:\\.|[^`\\$])*`/g;
const NUMBER = /(?<!\w)(?:0[xbo][\da-f_]+|\d[\d_]*(?:\.\d+)?(?:e-?\d+)?)n?(?!\w)/gi;
const OPERATOR = /[-+*/%()]|<<|>>/g;

export function* constants(repository: Repository): Generator<Finding> {
  for (const path of repository.endingIn(".ts")) {
    const { code, comments } = repository.source(path);
    const known = new Set<string>();
    for (const { index, 1: name = "", 2: value = "" } of code.matchAll(CONSTANT)) {
      if (!isConstant(value, known)) continue;
      known.add(name);
      if (UPPER_SNAKE_CASE.test(name)) continue;
      yield findingAt(path, code, index, `rename the constant ${name} to ${upperSnakeCase(name)}`);
    }
    for (const { index } of code.matchAll(HIDDEN_NULL)) {
      yield findingAt(
        path,
        code,
        index,
        "null is cast to never: use a type that allows null, or create the value first",
      );
    }
    if (isTestFile(path)) continue;
    for (const { index, 0: start, 1: name = "", 2: type = "" } of code.matchAll(CAMEL_CASE)) {
      if (!isTable(type, code.slice(index + start.length))) continue;
      yield findingAt(path, code, index, `rename the table ${name} to ${upperSnakeCase(name)}`);
    }
    const advice = "is module-level state: keep it in an object that a function or class makes";
    for (const { index, 1: name } of code.matchAll(STATE)) yield findingAt(path, code, index, `${name} ${advice}`);
    for (const { index, 1: name } of code.matchAll(COLLECTION)) {
      const comment = comments.slice(code.slice(0, index).trimEnd().length, index);
      if (/\bprocess\b/.test(comment)) continue;
      yield findingAt(path, code, index, `${name} ${advice}, or say in its comment why it belongs to the process`);
    }
  }
}

/** Whether an expression consists of numbers, strings, operators and constants in `known`. */
function isConstant(expression: string, known: ReadonlySet<string>): boolean {
  const names = expression.replace(STRING, " ").replace(NUMBER, " ").replace(OPERATOR, " ").trim();
  return names === "" || names.split(/\s+/).every((name) => known.has(name));
}

/** Whether a constant of this type, with the value at the beginning of `rest`, only holds values. */
function isTable(type: string, rest: string): boolean {
  const object = OBJECT.exec(rest)?.[0];
  return TABLE_TYPE.test(type) || TABLE.test(rest) || (object !== undefined && !METHOD.test(object));
}

function upperSnakeCase(name: string): string {
  return name
    .replace(/([KMG])iB/g, "$1IB")
    .replace(/([a-z0-9])([A-Z])/g, "$1_$2")
    .toUpperCase();
}
