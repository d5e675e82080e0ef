/**
 * An esbuild plugin that turns the numeric constants of our modules into literals.
 *
 * In a bundle with lazily loaded modules, esbuild declares every top-level constant as a `var` and assigns it later. V8
 * must then assume that it can change, so a shift, mask or offset costs a load and a type check at each use, and a
 * division by 2^32 stays a division (bench/put.ts). esbuild inlines constants only from modules without imports. So this
 * plugin moves each module's constants into a virtual module, from which the module imports them.
 */
import { readFileSync } from "node:fs";
import { relative } from "node:path";

const VIRTUAL = "quorate:constants";
const DECLARATION = /^(export )?const ([A-Z][A-Z0-9_]*)(?:: number)? = ([-+*/<>|&()\w. ]+);/gm;
const NUMBER = /\b(?:0x[\da-f_]+|\d[\d_]*(?:\.\d+)?)\b/g;
const OPERAND = /[\w.]+/g;

/**
 * Splits a module's source into `constants`, a module with the top-level constants that are computed from number
 * literals alone, and `rest`, which imports them. Every other statement stays on its line.
 */
export function splitConstants(source) {
  const names = new Set();
  let constants = "";
  const rest = source.replace(DECLARATION, (declaration, exported, name, expression, at) => {
    const operands = expression.replace(NUMBER, " ").match(OPERAND) ?? [];
    if (!operands.every((operand) => names.has(operand)) || isInTemplate(source, at)) return declaration;
    names.add(name);
    constants += `export const ${name} = ${expression};\n`;
    return `import { ${name} } from "${VIRTUAL}";${exported === undefined ? "" : ` export { ${name} };`}`;
  });
  return { constants, rest };
}

/** True if an odd number of backticks precedes `at`. */
function isInTemplate(source, at) {
  return source.slice(0, at).split("`").length % 2 === 0;
}

export const inlineConstants = {
  name: "inline-constants",
  setup({ onEnd, onLoad, onResolve }) {
    onLoad({ filter: /\.ts$/, namespace: "file" }, ({ path }) => {
      const { constants, rest } = splitConstants(readFileSync(path, "utf8"));
      return { contents: rest, loader: "ts", pluginData: constants };
    });
    onResolve({ filter: new RegExp(`^${VIRTUAL}$`) }, ({ importer, pluginData }) => ({
      // The path becomes part of the bundle, which must not depend on where it was built.
      path: relative(import.meta.dirname, importer),
      namespace: "constants",
      sideEffects: false,
      pluginData,
    }));
    onLoad({ filter: /^/, namespace: "constants" }, ({ pluginData }) => ({ contents: pluginData }));
    // A stray backtick misleads `isInTemplate`. An import that was put into a template's text survives bundling.
    onEnd(({ outputFiles = [] }) => {
      if (outputFiles.some(({ contents }) => Buffer.from(contents).includes(VIRTUAL)))
        throw new Error("a constant inside a template literal was replaced: indent that line of the template");
    });
  },
};
