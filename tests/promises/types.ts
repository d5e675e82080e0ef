/** What programs import from the packages `quorate` and `@quorate/client`, one line for each name, field and signature. */
import { declarations } from "../../build/declarations.js";

/** The declaration files that the packages export. Other files hold the types that these reference. */
const ENTRIES: Readonly<Record<string, string>> = {
  "index.d.ts": "quorate",
  "testing.d.ts": "quorate/testing",
  "client/index.d.cts": "quorate/client",
  "client/recipes/index.d.cts": "quorate/client/recipes",
  "client/etcd3/index.d.cts": "quorate/client/etcd3",
};
/** Directories whose declarations may reuse names from elsewhere. The longest matching prefix applies. */
const FOLDERS = ["client/etcd3", "client/recipes", "client", ""] as const;
/** Matches declaration files that duplicate other ones, or TypeScript's own libraries. */
const REPEATED = /^(testing\.d\.cts|(client\/)?disposable\.d\.ts|client\/\w+\.d\.ts|client\/(recipes|etcd3)\.d\.cts)$/;

export function types(): string[] {
  const files: ReadonlyMap<string, Buffer> = declarations();
  return [...files]
    .filter(([name]) => !REPEATED.test(name))
    .flatMap(([name, text]) => {
      const folder = FOLDERS.find((folder) => folder === "" || name.startsWith(`${folder}/`));
      return linesOf(text.toString(), ENTRIES[name] ?? folder ?? "");
    });
}

function linesOf(declared: string, entry: string): string[] {
  const lines: string[] = [];
  /** The declarations around the line, outermost first. */
  const around: string[] = [];
  for (const line of declared.replaceAll(/\/\*.*?\*\//gs, "").split("\n")) {
    const text = line.trim();
    if (text === "" || /^(import|private|#private|export \*|\/\/\/)/.test(text)) continue;
    const names = /^export (?:type )?\{(.*)\}/.exec(text)?.[1];
    if (names !== undefined) {
      lines.push(...names.split(",").map((name) => `${entry} exports ${name.replace(/^\s*type /, "").trim()}`));
      continue;
    }
    if (text.startsWith("}")) around.pop();
    else lines.push([entry, ...around, text.replace(/ \{$/, "")].join(" ").trim());
    if (text.endsWith("{")) around.push(/\b(?:interface|class) (\w+)/.exec(text)?.[1] ?? text.slice(0, -2));
  }
  return lines;
}
