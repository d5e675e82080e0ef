/** Finds the sites where code can be mutated mechanically, using TypeScript's parser, and samples them by a seed. */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import * as ast from "typescript/ast";
import { API } from "typescript/sync";

export type Kind = "guard removed" | "comparison flipped" | "call dropped";

export interface Site {
  /** The path below `packages/`. */
  readonly file: string;
  readonly line: number;
  readonly kind: Kind;
  /** `text` is the expression from `start` to `end`, in UTF-16 code units. The mutation replaces it with `put`. */
  readonly start: number;
  readonly end: number;
  readonly text: string;
  readonly put: string;
}

export interface SampleOptions {
  readonly seed: number;
  readonly count: number;
  /** Only files with one of these path prefixes are sampled. If empty, all files are sampled. */
  readonly paths: readonly string[];
}

const OPPOSITES: Readonly<Record<string, string>> = {
  "===": "!==",
  "!==": "===",
  "<": ">=",
  ">=": "<",
  ">": "<=",
  "<=": ">",
};
/** Correct code never fails an assertion, so no test could detect the removal of one. */
const ASSERTION = /^(assert\w*|unreachable)$/;

/** Lists the sites of `files`, which are paths below `root`/packages. */
export function sitesOf(root: string, files: readonly string[]): Site[] {
  const api = new API({ cwd: root });
  try {
    return files.flatMap((file) => {
      const path = join(root, "packages", file);
      const code = readFileSync(path, "utf8");
      using parsed = api.createSourceFile(path, code);
      return sitesIn(file, parsed.sourceFile, code);
    });
  } finally {
    api.close();
  }
}

function sitesIn(file: string, source: ast.SourceFile, code: string): Site[] {
  const sites: Site[] = [];
  const textOf = (node: ast.Node): string => code.slice(node.getStart(source), node.end);
  const add = (kind: Kind, node: ast.Node, put: string): void => {
    const start = node.getStart(source);
    const line = code.slice(0, start).split("\n").length;
    sites.push({ file, line, kind, start, end: node.end, text: textOf(node), put });
  };
  const visit = (node: ast.Node): void => {
    if (ast.isCallExpression(node) && ASSERTION.test(textOf(node.expression))) return;
    if (ast.isIfStatement(node) && node.elseStatement === undefined && endsInJump(node.thenStatement)) {
      // The condition is still evaluated, because it may have side effects.
      add("guard removed", node.expression, `(${textOf(node.expression)}) && false`);
    } else if (ast.isBinaryExpression(node)) {
      const opposite = OPPOSITES[textOf(node.operatorToken)];
      if (opposite !== undefined)
        add("comparison flipped", node, `${textOf(node.left)} ${opposite} ${textOf(node.right)}`);
    } else if (ast.isExpressionStatement(node)) {
      const { expression } = node;
      const call =
        ast.isAwaitExpression(expression) || ast.isVoidExpression(expression) ? expression.expression : expression;
      const callee = ast.isCallExpression(call) ? textOf(call.expression) : null;
      if (callee !== null && callee !== "super" && !ASSERTION.test(callee)) add("call dropped", expression, "void 0");
    }
    node.forEachChild(visit);
  };
  visit(source);
  return sites;
}

function endsInJump(statement: ast.Statement): boolean {
  const last = ast.isBlock(statement) ? statement.statements.at(-1) : statement;
  if (last === undefined) return false;
  return (
    ast.isReturnStatement(last) ||
    ast.isThrowStatement(last) ||
    ast.isContinueStatement(last) ||
    ast.isBreakStatement(last)
  );
}

/**
 * Returns indexes into `sites`. Every site is equally likely, and its rank does not depend on other files or on line
 * numbers.
 */
export function sampleSites(sites: readonly Site[], { seed, count, paths }: SampleOptions): number[] {
  const repeats = new Map<string, number>();
  return sites
    .map(({ file, kind, text }, index) => {
      const name = `${seed} ${file} ${kind} ${text}`;
      repeats.set(name, (repeats.get(name) ?? 0) + 1);
      return {
        index,
        file,
        rank: createHash("sha256")
          .update(`${name} ${repeats.get(name)}`)
          .digest()
          .readUIntBE(0, 6),
      };
    })
    .filter(({ file }) => paths.length === 0 || paths.some((path) => file.startsWith(path)))
    .sort((a, b) => a.rank - b.rank)
    .slice(0, count)
    .map(({ index }) => index);
}

export function mutated(code: string, { start, end, put }: Site): string {
  return code.slice(0, start) + put + code.slice(end);
}

/**
 * Returns the code of `file` with a coverage probe at each of its sites. A probe does not change behavior. It calls
 * `$reach` with the site's index whenever the mutation would take effect: for a guard, only when its condition holds.
 */
export function probed(code: string, file: string, sites: readonly Site[]): string {
  const before = new Map<number, string>();
  const after = new Map<number, string>();
  // An outer site is listed before the sites inside it.
  for (const [index, site] of sites.entries()) {
    if (site.file !== file) continue;
    const probe = `globalThis.$reach?.(${index})`;
    const [open, close] = site.kind === "guard removed" ? ["((", `) && (${probe}, true))`] : [`(${probe}, `, ")"];
    before.set(site.start, (before.get(site.start) ?? "") + open);
    after.set(site.end, close + (after.get(site.end) ?? ""));
  }
  const cuts = [...new Set([0, ...before.keys(), ...after.keys()])].sort((a, b) => a - b);
  return cuts.map((at, i) => (after.get(at) ?? "") + (before.get(at) ?? "") + code.slice(at, cuts[i + 1])).join("");
}
