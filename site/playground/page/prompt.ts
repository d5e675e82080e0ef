/** The prompt: its input line with a history, the running commands, and their output. */
import { LINE_LENGTH_MAX, OUTPUTS_MAX } from "../limits.ts";
import type { CommandView, Frame, Output } from "../protocol.ts";
import type { Send } from "./connection.ts";
import { button, byId, element, onChange, type View } from "./elements.ts";

/** The lines of each example. Each Enter fills in the next one. */
const EXAMPLES: readonly (readonly string[])[] = [
  ["put color green"],
  ['get "" --prefix'],
  ["del color"],
  ["history color"],
  ["undelete color --since 1h --yes"],
  ["ls -l"],
  ["revert color --to 5s --yes"],
  ['watch "" --prefix'],
  ["txn -i", 'value("color") = "green"', "", "put color blue", "", "get color", ""],
  ["lease grant 10"],
  ["lock printer"],
  ["cluster status"],
  ["help"],
];
const REMEMBERED_LINES = 100;

export function promptView(send: Send): View<Frame> {
  const input = byId<HTMLInputElement>("line");
  let running: readonly CommandView[] = [];
  /** The chosen example, from the line that the input shows. It ends when the visitor enters another line. */
  let sample: readonly string[] = [];
  const nextLine = (entered: string): string => {
    sample = entered === sample[0] ? sample.slice(1) : [];
    return sample[0] ?? "";
  };
  const choose = (lines: readonly string[]): void => {
    sample = lines;
    input.value = lines[0]!;
    input.focus();
  };
  bindInput(input, send, () => running, nextLine);
  byId("examples").replaceChildren(
    ...EXAMPLES.map((lines) => button(lines[0]!.split(" ")[0]!, () => choose(lines), { title: lines[0]! })),
  );
  const drawOutput = outputView();
  const drawCommands = onChange((commands: readonly CommandView[]) => {
    const reader = commands.find(({ isReading }) => isReading);
    running = commands;
    input.placeholder = placeholderFor(reader);
    byId("end-input").hidden = reader === undefined;
    if (byId("running").querySelector(":focus-visible") !== null) input.focus();
    byId("running").replaceChildren(
      ...commands.map(({ id, line }) => button(`Stop ${line}`, () => send({ kind: "interrupt", commandId: id }))),
    );
  });
  return ({ commands, output }) => {
    drawCommands(commands);
    drawOutput(output);
  };
}

function placeholderFor(reader: CommandView | undefined): string {
  if (reader === undefined) return "Type a command";
  return /\btxn\b/.test(reader.line) ? "Enter: an empty line ends each list" : `Input for ${reader.line}`;
}

function bindInput(
  input: HTMLInputElement,
  send: Send,
  running: () => readonly CommandView[],
  nextLine: (entered: string) => string,
): void {
  let history: string[] = [];
  let position = 0;
  // One character more lets the worker refuse a long line. Otherwise a truncated one would run.
  input.maxLength = LINE_LENGTH_MAX + 1;
  byId("end-input").onclick = () => {
    send({ kind: "end input" });
    input.focus();
  };
  byId("form").onsubmit = (event) => {
    event.preventDefault();
    send({ kind: "line", text: input.value, columns: columnsOf(byId("output")) });
    if (input.value !== "") history = [...history, input.value].slice(-REMEMBERED_LINES);
    position = history.length;
    input.value = nextLine(input.value);
  };
  input.onkeydown = (event) => {
    const { key, ctrlKey } = event;
    const newest = running().at(-1);
    if (key === "ArrowUp" || key === "ArrowDown") {
      position = Math.max(0, Math.min(history.length, position + (key === "ArrowUp" ? -1 : 1)));
      input.value = history[position] ?? "";
    } else if (ctrlKey && key === "c" && newest !== undefined && input.selectionStart === input.selectionEnd) {
      send({ kind: "interrupt", commandId: newest.id });
    } else if (ctrlKey && key === "d" && running().some(({ isReading }) => isReading)) send({ kind: "end input" });
    else return;
    event.preventDefault();
  };
}

/** A character of a monospace font is 0.6 times as wide as the font is high. The padding takes three. */
function columnsOf(log: HTMLElement): number {
  return Math.floor(log.clientWidth / (0.61 * Number.parseFloat(getComputedStyle(log).fontSize))) - 3;
}

function outputView(): View<readonly Output[]> {
  const log = byId("output");
  let lastId = 0;
  log.replaceChildren(
    element("div", { class: "source" }, "The commands have etcdctl's syntax. Pick an example below."),
  );
  return (outputs) => {
    if (outputs.length === 0) return;
    for (const { command, kind, text } of outputs) {
      if (kind !== "command" && command.id !== lastId)
        log.append(element("div", { class: "source" }, `[${command.line}]`));
      lastId = command.id;
      log.append(element("div", { class: kind }, text));
    }
    while (log.childElementCount > OUTPUTS_MAX) log.firstElementChild!.remove();
    log.scrollTop = log.scrollHeight;
  };
}
