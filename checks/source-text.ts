/**
 * Splits a TypeScript file into its code and its comments, so that a rule can read one without the other. In each part,
 * spaces replace the other part, so offsets and line numbers match the original file.
 *
 * Biome formats the sources, so a few regular expressions suffice instead of a parser. One limitation: comment
 * delimiters in a template literal nested in another's `${}` count as a comment.
 */
export interface SourceText {
  readonly code: string;
  readonly comments: string;
}

const TOKENS: RegExp = new RegExp(
  [
    String.raw`(?<comment>\/\/[^\n]*|\/\*[^]*?\*\/)`,
    // Strings and template literals, which may contain comment delimiters.
    String.raw`"(?:\\.|[^"\\\n])*"`,
    String.raw`'(?:\\.|[^'\\\n])*'`,
    "`(?:\\\\[^]|[^`\\\\])*`",
    // Regular expressions, which may also contain comment delimiters. After an operand, a slash is a division.
    String.raw`(?<=[(,=:[!&|?{};>]\s*|\breturn )\/(?:\\.|\[(?:\\.|[^\]\\\n])*\]|[^/\\\n[])+\/`,
  ].join("|"),
  "g",
);

export function sourceText(text: string): SourceText {
  let code = "";
  let comments = "";
  let end = 0;
  for (const { index, groups } of text.matchAll(TOKENS)) {
    const comment = groups?.comment;
    if (comment === undefined) continue;
    const before = text.slice(end, index);
    code += before + blank(comment);
    comments += blank(before) + comment;
    end = index + comment.length;
  }
  const rest = text.slice(end);
  return { code: code + rest, comments: comments + blank(rest) };
}

function blank(text: string): string {
  return text.replace(/[^\n]/g, " ");
}
