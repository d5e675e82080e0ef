/** Parses sections of a YAML document with the library, and resolves aliases, also those that refer to earlier sections. */

import { KeyFileError } from "@quorate/key-files/key-file";
import {
  type ErrorCode,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  Lexer,
  LineCounter,
  type ParsedNode,
  parseDocument,
  type Scalar,
  type YAMLMap,
} from "yaml";
import { parseBase64 } from "./text.ts";
import { checkDepth, checkUniqueNames, type Field, identityOf, type Tree, tooMuchNesting } from "./tree.ts";

/** The library takes up to 40 bytes for a character, and 1,000 for a token. */
const SECTION_LENGTH_MAX = 2 * 1024 * 1024;
const SECTION_TOKENS_MAX = 150_000;
/** Bounds the sum of what anchors retain and what aliases expand to. A node weighs its text plus `NODE_WEIGHT`. */
const SHARED_WEIGHT_MAX = 32 * 1024 * 1024;
const NODE_WEIGHT = 128;

const KNOWN_TAG = /^(?:tag:yaml\.org,2002:(?:str|int|float|bool|null|timestamp|binary|map|seq))$/;

/** The library's own messages may quote a value. */
const SYNTAX_ERRORS: Partial<Record<ErrorCode, string>> = {
  BAD_DQ_ESCAPE: "an escape in double quotes is invalid (single quotes keep backslashes)",
  BAD_INDENT: "the indentation is wrong, or a bracket is not closed",
  BAD_SCALAR_START: "a value that starts with this character needs quotes",
  BLOCK_AS_IMPLICIT_KEY: 'a value with ": " needs quotes, or the next line is indented too far',
  MISSING_CHAR: "a quote, colon, comma or space is missing",
  MULTILINE_IMPLICIT_KEY: 'a name lacks its ": "',
  MULTIPLE_DOCS: "a second YAML document starts here",
  TAB_AS_INDENT: "YAML does not allow tabs as indentation",
};

export class SectionParser {
  readonly #anchors = new Map<string, { tree: Tree; weight: number }>();
  #lines = new LineCounter();
  #section = "";
  #firstLine = 1;
  /** The weight of all nodes so far, with aliases expanded. */
  #weight = 0;
  #sharedWeight = 0;

  /** Returns the top-level fields of `section`, which lacks its last line end. Throws a `KeyFileError`. */
  parse(section: string, firstLine: number): Field[] {
    checkSize(section, firstLine);
    return this.parseAnySize(section, firstLine);
  }

  /** Like {@link parse}, for a document that has to be held whole. */
  parseAnySize(section: string, firstLine: number): Field[] {
    this.#lines = new LineCounter();
    this.#section = section;
    this.#firstLine = firstLine;

    const { contents, errors } = parseDocument(`${section}\n`, {
      schema: "failsafe",
      resolveKnownTags: false,
      // The library's check takes quadratic time.
      uniqueKeys: false,
      prettyErrors: false,
      lineCounter: this.#lines,
    });
    const [error] = errors;
    if (error !== undefined) {
      const line = this.#lineAt(Math.min(error.pos[0], section.length));
      throw new KeyFileError(SYNTAX_ERRORS[error.code] ?? "the YAML syntax is invalid", line);
    }

    const tree = this.#convert(contents, 0);
    if (tree.kind !== "mapping") throw new KeyFileError('an entry of the form "name: value" is expected', firstLine);
    return tree.fields;
  }

  #convert(node: ParsedNode | null, depth: number): Tree {
    if (node === null) return { kind: "scalar", content: "", isBare: true };
    const line = this.#lineAt(node.range[0]);
    checkDepth(depth, line);
    if (isAlias(node)) return this.#resolve(node.source, line);
    if (node.tag !== undefined && !KNOWN_TAG.test(node.tag)) {
      throw new KeyFileError('the tag is unknown (a value that starts with "!" needs quotes)', line);
    }

    const weightBefore = this.#weight;
    this.#weight += NODE_WEIGHT;
    if (node.anchor !== undefined) this.#anchors.delete(node.anchor);

    let tree: Tree;
    if (isMap(node)) tree = { kind: "mapping", fields: this.#fieldsOf(node, depth) };
    else if (isSeq(node)) tree = { kind: "list", elements: node.items.map((item) => this.#convert(item, depth + 1)) };
    else tree = this.#scalarOf(node, line);

    if (node.anchor !== undefined) {
      const weight = this.#weight - weightBefore;
      this.#share(weight, line);
      this.#anchors.set(node.anchor, { tree, weight });
    }
    return tree;
  }

  #scalarOf(node: Scalar.Parsed, line: number): Tree {
    const text = node.source;
    const isPlain = node.type === "PLAIN";
    if (isPlain && text === "") {
      // YAML reads `color: #fff` and `password: &x1` as empty, which their authors hardly mean.
      const hidesValue = node.anchor !== undefined || /^[ \t]*#\S/.test(this.#section.slice(node.range[0]));
      if (hidesValue) throw new KeyFileError('a value that starts with "#" or "&" needs quotes', line);
    }

    // YAML folds the lines `host:x` and `port:5432` into one value.
    const swallowsEntry =
      isPlain && /\n[ \t]*[\w.-]+[:=](?!\/\/)/.test(this.#section.slice(node.range[0], node.range[1]));
    if (swallowsEntry)
      throw new KeyFileError('a name needs ": " after it, with the space, or the value needs quotes', line);
    if (!text.isWellFormed()) throw new KeyFileError("an escape is half of a surrogate pair", line);

    this.#weight += text.length;
    if (node.tag?.endsWith(":binary")) return { kind: "scalar", content: parseBase64(text, line), isBare: false };
    return { kind: "scalar", content: text, isBare: isPlain && !node.tag?.endsWith(":str") };
  }

  #fieldsOf(node: YAMLMap.Parsed, depth: number): Field[] {
    const fields: Field[] = [];
    const merges: Field[] = [];
    for (const pair of node.items) {
      const line = this.#lineAt((pair.key ?? node).range[0]);
      const name = this.#convert(pair.key, depth + 1);
      const looksLikeTemplate = name.kind !== "scalar" || (node.flow === true && pair.value === null);
      if (looksLikeTemplate) throw new KeyFileError('"name: value" is expected (text in brackets needs quotes)', line);

      const field = { name: name.content, value: this.#convert(pair.value, depth + 1), line };
      const isMerge = isScalar(pair.key) && name.isBare && name.content === "<<";
      if (isMerge && depth === 0) throw new KeyFileError('"<<" cannot merge into the top level', line);
      if (isMerge) merges.push(field);
      else fields.push(field);
    }

    checkUniqueNames(merges);
    return merges[0] === undefined ? fields : merged(fields, merges[0]);
  }

  #resolve(name: string, line: number): Tree {
    const anchor = this.#anchors.get(name);
    if (anchor === undefined) {
      throw new KeyFileError('the alias has no anchor before it (a value that starts with "*" needs quotes)', line);
    }

    this.#weight += anchor.weight;
    this.#share(anchor.weight, line);
    return anchor.tree;
  }

  #share(weight: number, line: number): void {
    this.#sharedWeight += weight;
    if (this.#sharedWeight > SHARED_WEIGHT_MAX)
      throw new KeyFileError("anchors and aliases expand to over 32 MiB", line);
  }

  #lineAt(offset: number): number {
    return this.#firstLine + this.#lines.linePos(offset).line - 1;
  }
}

/** Adds the fields of a merge key. A mapping's own fields win, and then those of the earlier source. */
function merged(own: readonly Field[], { value, line }: Field): Field[] {
  const fields = [...own];
  const names = new Set(own.map((field) => identityOf(field.name)));
  for (const source of value.kind === "list" ? value.elements : [value]) {
    if (source.kind !== "mapping") throw new KeyFileError('"<<" can merge only mappings', line);
    checkUniqueNames(source.fields);

    for (const field of source.fields) {
      if (!names.has(identityOf(field.name))) fields.push(field);
      names.add(identityOf(field.name));
    }
  }
  return fields;
}

function checkSize(section: string, line: number): void {
  if (section.length > SECTION_LENGTH_MAX) throw tooMuchNesting(line);
  // A character makes two tokens at most.
  if (section.length * 2 < SECTION_TOKENS_MAX) return;

  // Each escape can cost an error object.
  let tokenCount = section.length - section.replaceAll("\\", "").length;
  for (const _token of new Lexer().lex(section)) {
    tokenCount++;
    if (tokenCount > SECTION_TOKENS_MAX) throw tooMuchNesting(line);
  }
}
