/**
 * Parses a documentation page into the steps that a reader performs, and their expected output:
 *
 *     ```console                          ```yaml
 *     $ etcdctl put greeting hello        # quorate.yaml
 *     OK                                  name: a
 *     ^C                                  ```
 *     ```
 *
 * Lines that start with `$ ` are commands, continued by a trailing backslash. The prompt `machine-2$ ` selects another
 * machine. Other lines are expected output, where `...` matches anything. `^C`, or the hidden comment `<!-- Ctrl-C
 * -->`, interrupts all running programs. Blocks inside HTML comments are run too, as hidden setup. A YAML, JavaScript,
 * TypeScript or shell block is saved as the file that its first line names. Unnamed JavaScript and TypeScript blocks
 * are run as programs.
 */

export type Step =
  | { readonly kind: "command"; readonly text: string; readonly machine?: string; readonly output: readonly string[] }
  | { readonly kind: "interrupt" }
  | { readonly kind: "program"; readonly language: "js" | "ts"; readonly text: string }
  | { readonly kind: "file"; readonly name: string; readonly text: string };

/** `markdown` is the page's text. Blocks in other languages, or in none, are not for typing. */
export function stepsOf(markdown: string): Step[] {
  const steps: Step[] = [];
  for (const [part, language, text] of markdown.matchAll(/^```(\w+)\n(.*?)^```$|^<!-- Ctrl-C -->$/gms)) {
    if (part.startsWith("<!--")) steps.push({ kind: "interrupt" });
    if (language === "console") steps.push(...transcript(text!));
    const name = /^(?:#|\/\/) (\S+\.\w+)\n/.exec(text ?? "")?.[1];
    if (["yaml", "sh", "js", "ts"].includes(language!) && name !== undefined) {
      steps.push({ kind: "file", name, text: text! });
    } else if (language === "js" || language === "ts") {
      steps.push({ kind: "program", language, text: text! });
    }
  }
  return steps;
}

const PROMPT = /^(machine-\d)?\$ /;

function transcript(text: string): Step[] {
  const steps: Step[] = [];
  let output: string[] = [];
  for (const line of text.replaceAll("\\\n", "\\\0").split("\n").slice(0, -1)) {
    const prompted = PROMPT.exec(line);
    if (line === "^C") {
      steps.push({ kind: "interrupt" });
    } else if (prompted !== null) {
      const [prompt, machine] = prompted;
      output = [];
      const text = line.slice(prompt.length).replaceAll("\0", "\n");
      steps.push({ kind: "command", text, ...(machine === undefined ? {} : { machine }), output });
    } else {
      output.push(line);
    }
  }
  return steps;
}

/**
 * Whether a command has printed what the page shows: ids and decimals may be others, and `...` anything. The parts between are looked for
 * one after the other, since a single pattern would try all ways to divide a long log among the dots.
 */
export function hasPrinted(printed: string, output: readonly string[]): boolean {
  let from = 0;
  for (const part of output.join("\n").split("...")) {
    const pattern = part
      .replaceAll(/[$()*+?[\\\]^{|}]/g, "\\$&")
      .replaceAll(/\b[0-9a-f]{15,16}\b/g, "[0-9a-f]{1,16}")
      .replaceAll(/\b\d+\.\d+ (s|ms|kB|MB)\b/g, "[\\d.]+ $1");
    const search = new RegExp(pattern, "g");
    search.lastIndex = from;
    if (!search.test(printed)) return false;
    from = search.lastIndex;
  }
  return true;
}
