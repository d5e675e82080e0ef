/** Renders shell transcripts so that a copy button copies only commands, without prompts or output. */
import type { MarkdownRenderer } from "vitepress";

/** A prompt may name a machine: `machine-2$ `. */
const PROMPT = /^[\w-]*\$ /;

export function transcripts(md: MarkdownRenderer): void {
  const { escapeHtml } = md.utils;
  // VitePress's copy button skips elements of this class.
  const skipped = (kind: string, text: string): string =>
    `<span class="vp-copy-ignore ${kind}">${escapeHtml(text)}</span>`;

  const blockOf = (lines: readonly string[]): string => {
    const lastCommand = lines.findLastIndex((line) => PROMPT.test(line));
    const spans = lines.map((line, index) => {
      const prompt = PROMPT.exec(line)?.[0];
      if (prompt === undefined) return skipped("output", `${line}\n`);
      // A pasted newline at the end would run the command before its user has checked it.
      const newline = index === lastCommand ? skipped("output", "\n") : "\n";
      return skipped("prompt", prompt) + escapeHtml(line.slice(prompt.length)) + newline;
    });
    const button = lastCommand < 0 ? "" : '<button title="Copy the commands" class="copy"></button>';
    const code = `<pre v-pre tabindex="0"><code>${spans.join("")}</code></pre>`;
    return `<div class="language-console">${button}<span class="lang"></span>${code}</div>\n`;
  };

  const fence = md.renderer.rules.fence!;
  md.renderer.rules.fence = (tokens, index, ...rest) => {
    const { info, content } = tokens[index]!;
    // A transcript has no language if tests/manual cannot run it, as under systemd.
    const isTranscript = info.trim() === "console" || PROMPT.test(content);
    return isTranscript ? byMachine(content).map(blockOf).join("") : fence(tokens, index, ...rest);
  };
}

/** Splits a transcript where the prompt changes, so that nobody pastes one machine's commands into another's shell. */
function byMachine(transcript: string): string[][] {
  const blocks: string[][] = [];
  let current: string | undefined;
  for (const line of transcript.trimEnd().split(/(?<!\\)\n/)) {
    const prompt = PROMPT.exec(line)?.[0] ?? current;
    if (blocks.length === 0 || prompt !== current) blocks.push([]);
    current = prompt;
    blocks.at(-1)!.push(line);
  }
  return blocks;
}
