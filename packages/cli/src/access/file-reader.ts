/**
 * Reads an access file (docs/reference/access-file.md), with the decoder and the YAML parser of key files. Every scalar is
 * text, so `no` and `007` are the names that they look like. Whatever could mean two things is refused.
 */
import { isUtf8 } from "node:buffer";
import { LIMIT_NAMES, type LimitName, type Limits } from "@quorate/api";
import {
  type Access,
  combineGrants,
  FIRST_KEY,
  type Grant,
  isBuiltInRole,
  type KeyRange,
  keyFromBytes,
  NO_END,
  prefixRange,
  RESERVED_PREFIX,
  ROOT,
  type Role,
  singleKeyRange,
} from "@quorate/changes/access";
import { KeyFileError } from "@quorate/key-files/key-file";
import { closestCommand } from "../command/suggestions.ts";
import { decodeKeyFile, ENTRY_LENGTH_MAX, isBlankOrComment } from "../key-files/text.ts";
import { type Content, checkUniqueNames, type Field, type Tree } from "../key-files/tree.ts";
import { SectionParser } from "../key-files/yaml-sections.ts";
import { formatName, GRANT_FIELDS, type GrantField, HEADER, TRAILER } from "./file-writer.ts";
import { LIMIT_FORMS, parseLimit } from "./limit-values.ts";

const NO_PASSWORDS = "an access file holds no password: `quorate ctl user passwd NAME` sets one";
/** What YAML reads as "nothing" if it has no quotes. */
const NULL = /^(?:|~|null)$/i;

/** Rejects with a `KeyFileError`, or as `chunks` does. */
export async function readAccessFile(chunks: AsyncIterable<Uint8Array>): Promise<Access> {
  let text = "";
  for await (const piece of decodeKeyFile(chunks)) {
    text += piece;
    if (text.length > ENTRY_LENGTH_MAX) throw new KeyFileError("the file is larger than 16 MiB");
  }
  return parseAccessFile(text);
}

/** `text` has "\n" for every line end. Throws a `KeyFileError`. */
export function parseAccessFile(text: string): Access {
  checkComplete(text);

  const top: Tree = { kind: "mapping", fields: new SectionParser().parseAnySize(text, 1) };
  const sections = knownFields({ name: "the file", value: top, line: 1 }, ["roles", "users"]);

  const roles = new Map<string, Role>();
  for (const field of fieldsIn(sections.roles)) {
    const name = parseName(field.name, field.line);
    if (isBuiltInRole(name)) throw new KeyFileError(`the role ${name} is built in, and cannot be defined`, field.line);
    roles.set(name, parseRole(field));
  }

  const users = new Map<string, string[]>();
  for (const field of fieldsIn(sections.users)) users.set(parseName(field.name, field.line), parseUser(field, roles));
  return { roles, users };
}

/** A failed export leaves nothing, or half a file, in a pipe. Pruning would then delete the rest. */
function checkComplete(text: string): void {
  const lines = text.split("\n").map((line) => line.trim());
  if (lines.includes(HEADER) && !lines.includes(TRAILER)) {
    throw new KeyFileError(`the export is cut off: the line "${TRAILER}" is missing`, lines.length);
  }
  if (lines.every(isBlankOrComment)) throw new KeyFileError("it is empty, so nothing was applied or pruned");
}

function parseRole(role: Field): Role {
  const grantFields = Object.keys(GRANT_FIELDS) as GrantField[];
  const fields = knownFields(role, [...grantFields, "observe", "limits"]);
  const grants = grantFields.flatMap((name): Grant[] => {
    const field = fields[name];
    if (field === undefined) return [];

    return elementsIn(field, "[app/]").map((element) => ({
      ...parseRange(element, field.line),
      ...GRANT_FIELDS[name],
    }));
  });
  return {
    grants: combineGrants(grants),
    mayObserve: parseObserve(fields.observe),
    limits: parseLimits(fields.limits),
  };
}

function parseObserve(field: Field | undefined): boolean {
  if (field === undefined) return false;

  const text = field.value.kind === "scalar" ? field.value.content.toString().toLowerCase() : "";
  if (text !== "true" && text !== "false") throw new KeyFileError("observe takes true or false", field.line);
  return text === "true";
}

function parseLimits(field: Field | undefined): Limits {
  const fields = knownFields(field, LIMIT_NAMES);
  const limits: { [Name in LimitName]?: number } = {};
  for (const name of LIMIT_NAMES) {
    if (fields[name] === undefined) continue;

    const { value, line } = fields[name];
    const max = value.kind === "scalar" ? parseLimit(name, value.content.toString()) : null;
    if (max === null) throw new KeyFileError(`${name} takes ${LIMIT_FORMS[name]}; leave it out for no limit`, line);
    limits[name] = max;
  }
  return limits;
}

function parseRange(element: Tree, line: number): KeyRange {
  if (element.kind !== "mapping") return prefixRange(parseKey(element, line));

  const { key, from, to } = knownFields({ name: "a range", value: element, line }, ["key", "from", "to"]);
  if (key !== undefined && from === undefined && to === undefined) return parseSingleKey(key);
  if (key !== undefined || from === undefined) {
    throw new KeyFileError('a range has "key" alone, or "from" with an optional "to"', element.fields[0]?.line ?? line);
  }

  const range = {
    from: parseKey(from.value, from.line) || FIRST_KEY,
    to: to === undefined ? NO_END : parseKey(to.value, to.line),
  };
  if (range.to <= range.from) throw new KeyFileError('the range is empty: "to" must sort after "from"', from.line);
  return range;
}

function parseSingleKey({ value, line }: Field): KeyRange {
  const key = parseKey(value, line);
  if (key === "") throw new KeyFileError("the key is empty", line);
  if (key.startsWith(RESERVED_PREFIX)) {
    throw new KeyFileError(`keys that begin with "${RESERVED_PREFIX}" are reserved: use "observe" or "limits"`, line);
  }
  return singleKeyRange(key);
}

function parseKey(tree: Tree, line: number): string {
  return keyFromBytes(Buffer.from(parseWord(tree, line, "a prefix or key")));
}

/** Returns a scalar, unless it has no quotes and looks like a slip. `noun` says what is expected. */
function parseWord(tree: Tree, line: number, noun: string): Content {
  if (tree.kind !== "scalar") throw new KeyFileError(`${noun} is expected`, line);
  if (!tree.isBare) return tree.content;

  const text = tree.content.toString();
  if (NULL.test(text)) throw new KeyFileError(`${noun} is missing, or needs quotes`, line);
  if (/\s/.test(text)) throw new KeyFileError(`${formatName(text)} lacks a comma, or needs quotes`, line);
  if (text.includes("*")) {
    throw new KeyFileError(`${formatName(text)} is no pattern: leave out the *, or use quotes if it is meant`, line);
  }
  return text;
}

function parseUser(user: Field, roles: ReadonlyMap<string, Role>): string[] {
  const { value, line } = user;
  if (value.kind === "mapping") refusePassword(value.fields);

  const held = elementsIn(user, "[ROLE]").map((element) => {
    if (element.kind === "mapping") refusePassword(element.fields);
    return parseName(parseWord(element, line, "a role's name"), line);
  });
  const unknown = held.find((role) => role !== ROOT && !roles.has(role));
  if (unknown === undefined) return [...new Set(held)];

  if (isBuiltInRole(unknown)) throw new KeyFileError(`only \`quorate access\` itself gives the role ${unknown}`, line);
  throw new KeyFileError(`the file defines no role ${formatName(unknown)}${suggest(unknown, [...roles.keys()])}`, line);
}

function parseName(content: Content, line: number): string {
  if (content.length === 0) throw new KeyFileError("the name is empty", line);
  if (typeof content !== "string" && !isUtf8(content)) throw new KeyFileError("the name is not UTF-8 text", line);
  return content.toString();
}

/** Returns the fields of a mapping by name. Throws for any other name. */
function knownFields<Name extends string>(
  parent: Field | undefined,
  names: readonly Name[],
): Partial<Record<Name, Field>> {
  const fields = fieldsIn(parent);
  refusePassword(fields);

  const known: Partial<Record<Name, Field>> = {};
  for (const field of fields) {
    const typed = field.name.toString();
    const name = names.find((each) => each === typed);
    if (name === undefined) {
      const hint = suggest(typed.toLowerCase(), names) || `; the fields here are ${names.join(", ")}`;
      throw new KeyFileError(`${formatName(typed)} is not a field${hint}`, field.line);
    }
    known[name] = field;
  }
  return known;
}

function fieldsIn(parent: Field | undefined): readonly Field[] {
  if (parent === undefined || isNull(parent.value)) return [];

  const { name, value, line } = parent;
  if (value.kind !== "mapping") {
    throw new KeyFileError(`${formatName(name.toString())} takes entries of the form "name: value"`, line);
  }
  checkUniqueNames(value.fields);
  return value.fields;
}

/** A single value is no list, because `a/, b/` would be one prefix. */
function elementsIn({ name, value, line }: Field, example: string): readonly Tree[] {
  if (isNull(value)) return [];
  if (value.kind === "list") return value.elements;
  throw new KeyFileError(`${formatName(name.toString())} takes a list, such as ${example}`, line);
}

function isNull(tree: Tree): boolean {
  return tree.kind === "scalar" && tree.isBare && NULL.test(tree.content.toString());
}

function refusePassword(fields: readonly Field[]): void {
  const found = fields.find(({ name }) => /^passw/i.test(name.toString()));
  if (found !== undefined) throw new KeyFileError(NO_PASSWORDS, found.line);
}

function suggest(typed: string, names: readonly string[]): string {
  const meant = closestCommand(
    typed,
    names.map((name) => [name, [name]]),
  );
  return meant === null ? "" : `; did you mean ${formatName(meant)}?`;
}
