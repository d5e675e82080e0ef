/**
 * Generates the published type declarations: of the package `quorate`, from packages/library, and of the client, from
 * packages/client. They ship without the rest of the repository, so they must not refer to it. Declarations that do are
 * marked `@internal`, and are left out.
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, posix, sep } from "node:path";
import { fileURLToPath } from "node:url";

const ROOT = fileURLToPath(new URL("../", import.meta.url));
const PACKAGES = join(ROOT, "packages");
const TSC = join(ROOT, "node_modules/typescript/bin/tsc");
/** Matches a relative path in an import or export statement, but not in an example inside a comment. */
const IMPORTED = /(?<=^(?:import|export) .*\bfrom )"(\.[^"]+)\.ts"/gm;
const CLIENT_ENTRIES = {
  index: "client/src/index.d.ts",
  recipes: "client/src/recipes/index.d.ts",
  etcd3: "etcd3-api/src/index.d.ts",
};
/** TypeScript knows the symbol only with some libraries. It merges the same line of others, such as @types/node, with this one. */
const DISPOSABLE = "disposable.d.ts";
const DISPOSABLE_TEXT = Buffer.from("interface SymbolConstructor {\n    readonly asyncDispose: unique symbol;\n}\n");

/** The declaration files by their path inside dist/; none where TypeScript is not installed, as after `npm install --omit=dev`. */
export function declarations() {
  const files = new Map();
  if (!existsSync(TSC)) return files;
  const emitted = emit(["library", "client", "etcd3-api"]);
  for (const [path, text] of neededDeclarations(emitted, ["library/src/index.d.ts", "library/src/testing.d.ts"])) {
    const name = posix.relative("library/src", path);
    files.set(name, published(name, text, ".js"));
  }
  files.set(DISPOSABLE, DISPOSABLE_TEXT);
  // CommonJS users get the same declarations; this file imports no other.
  files.set("testing.d.cts", files.get("testing.d.ts"));

  // The client's classes are in CommonJS, and the ES module entry re-exports them (packages/client/build.js).
  for (const [path, text] of neededDeclarations(emitted, Object.values(CLIENT_ENTRIES))) {
    const name = inClient(path).replace(/\.ts$/, ".cts");
    files.set(`client/${name}`, published(name, text, ".cjs"));
  }
  files.set(`client/${DISPOSABLE}`, DISPOSABLE_TEXT);
  for (const [name, path] of Object.entries(CLIENT_ENTRIES)) {
    const target = `./${inClient(path).replace(/\.d\.ts$/, ".cjs")}`;
    const passedOn = Buffer.from(`export * from "${target}";\n`);
    files.set(`client/${name}.d.ts`, passedOn);
    if (target !== `./${name}.cjs`) files.set(`client/${name}.d.cts`, passedOn);
  }
  return files;
}

/** Returns a file's path in the client's package, where files from other packages get a directory of their own. */
function inClient(path) {
  return path.replace("client/src/", "").replace("etcd3-api/src/", "etcd3/");
}

/** Returns a declaration file with its imports rewritten from source file names to compiled file names. */
function published(name, text, ending) {
  const path = posix.relative(posix.dirname(name), DISPOSABLE);
  const reference = text.includes("[Symbol.asyncDispose]") ? `/// <reference path="${path}" />\n` : "";
  return Buffer.from(reference + text.replaceAll(IMPORTED, (_, path) => `"${path}${ending}"`));
}

/**
 * Removes `implements` clauses, because the interfaces may be marked `@internal`. A class's members still describe it
 * fully.
 */
function withoutInterfaces(text) {
  return text.replaceAll(/^(export declare (?:abstract )?class .*?) implements .* \{$/gm, "$1 {");
}

/**
 * Returns tsc's declarations for each source file, emitted file by file (`isolatedDeclarations`), keyed by the path
 * inside packages/.
 */
function emit(directories) {
  const output = mkdtempSync(join(tmpdir(), "quorate-types-"));
  try {
    const sources = directories.flatMap((directory) =>
      readdirSync(join(PACKAGES, directory, "src"), { recursive: true })
        .filter((name) => name.endsWith(".ts") && !name.endsWith(".test.ts"))
        .map((name) => join(PACKAGES, directory, "src", name)),
    );
    const flags = [
      "--ignoreConfig",
      "--declaration",
      "--emitDeclarationOnly",
      "--isolatedDeclarations",
      "--stripInternal",
    ];
    const alone = ["--noResolve", "--noCheck", "--allowImportingTsExtensions", "--module", "nodenext"];
    // Without the type of Symbol.asyncDispose tsc declares such a method twice.
    const lib = ["--lib", "es2024,esnext.disposable"];
    const places = ["--rootDir", PACKAGES, "--outDir", output];
    const run = spawnSync(process.execPath, [TSC, ...flags, ...alone, ...lib, ...places, ...sources], {
      encoding: "utf8",
    });
    if (run.status !== 0) throw new Error(`tsc: ${run.stdout}${run.stderr}${run.error?.message ?? ""}`);
    const names = readdirSync(output, { recursive: true }).filter((name) => name.endsWith(".d.ts"));
    return new Map(
      names.map((name) => [name.split(sep).join("/"), withoutInterfaces(readFileSync(join(output, name), "utf8"))]),
    );
  } finally {
    rmSync(output, { recursive: true, force: true });
  }
}

/** A statement of tsc's, which begins at the start of a line, with the comments before it. */
const STATEMENT = /(?:^\/\*\*[\s\S]*?\*\/\n|^\/\/.*\n)*^\w.*\n(?:(?![\w/]).*\n)*/gm;
const DECLARED =
  /^(?:export )?(?:declare )?(?:abstract )?(?:class|interface|type|function|const|let|namespace) ([\w$]+)/m;
const LISTED = /^(?:import|export) (?:type )?\{([^}]*)\} from "([^"]+)";$/m;
const ALL = /^export \* from "([^"]+)";$/m;

/**
 * Removes the declarations that users cannot reach. tsc declares every export of every file, and most exports are
 * internal to the repository. Only the entry points' exports, and what they refer to transitively, are kept.
 *
 * `emitted` has the text of each declaration file by path, such as "client/src/index.d.ts"; `entries` are the paths
 * that users import. Returns the remaining texts by path. Throws if they import a package, which users would not have.
 */
function neededDeclarations(emitted, entries) {
  const files = new Map();
  const statementsIn = (path) => {
    if (!files.has(path))
      files.set(
        path,
        emitted
          .get(path)
          .match(STATEMENT)
          .map((text) => statement(path, text)),
      );
    return files.get(path);
  };
  /**
   * Keeps what the file declares, imports or re-exports as `name`, and everything that it refers to. Returns true if
   * the name exists.
   */
  const keep = (path, name) => {
    const found = statementsIn(path).filter(({ names }) => names.has(name));
    for (const { text, names, from, kept } of found) {
      if (kept.has(name)) continue;
      kept.add(name);
      if (from === null) {
        // All words outside comments: names of types are among them.
        for (const word of new Set(text.replaceAll(/\/\*.*?\*\//gs, "").match(/[\w$]+/g))) keep(path, word);
      } else if (from.endsWith(".d.ts")) {
        keep(from, /^(?:type )?([\w$]+)/.exec(names.get(name))[1]);
      } else if (!from.startsWith("node:")) {
        throw new Error(`${path}: ${name} is of ${from}, which users do not have; mark what names it @internal`);
      }
    }
    if (found.length > 0) return true;
    const passedOn = statementsIn(path).find(({ isAll, from }) => isAll && keep(from, name));
    passedOn?.kept.add(name);
    return passedOn !== undefined;
  };
  const keepExports = (path) => {
    for (const { text, names, isAll, from, kept } of statementsIn(path)) {
      if (isAll) {
        kept.add("*");
        keepExports(from);
      } else if (/^export /m.test(text)) for (const name of names.keys()) keep(path, name);
    }
  };
  for (const path of entries) keepExports(path);
  return new Map([...files].map(([path, statements]) => [path, statements.map(textOf).join("")]));
}

/**
 * `names`: those that the file uses or exports, each as the statement lists it ("type A as B"). `from`: the declaration file or the
 * module that has them; null for a declaration. `kept`: the names that are needed.
 */
function statement(path, text) {
  const [, listed, module = ALL.exec(text)?.[1]] = LISTED.exec(text) ?? [];
  const from = module?.startsWith(".") ? posix.join(posix.dirname(path), module.replace(/\.ts$/, ".d.ts")) : module;
  const names = listed?.match(/(?:type )?[\w$]+(?: as [\w$]+)?/g) ?? [];
  if (module === undefined) names.push(...(DECLARED.exec(text)?.slice(1) ?? []));
  return {
    text,
    names: new Map(names.map((each) => [/[\w$]+$/.exec(each)[0], each])),
    from: from ?? null,
    isAll: module !== undefined && listed === undefined,
    kept: new Set(),
  };
}

function textOf({ text, names, from, isAll, kept }) {
  if (kept.size === 0) return "";
  if (from === null || isAll) return text;
  const listed = [...names].filter(([name]) => kept.has(name)).map(([, each]) => each);
  return text.replace(/\{[^}]*\}(?= from )/, `{ ${listed.join(", ")} }`);
}
