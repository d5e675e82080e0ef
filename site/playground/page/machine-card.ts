/** Draws one machine: its role, term and log, and a button for each fault. */
import { type MachineAction, type MachineView, WITNESS } from "../protocol.ts";
import type { Send } from "./connection.ts";
import { element, onChange, setText, type View } from "./elements.ts";

interface Fault {
  readonly action: MachineAction;
  readonly label: string;
  /** In this state, the same button undoes the fault. */
  readonly state: MachineView["state"];
  readonly undoLabel: string;
  readonly title: string;
}

const FAULTS: readonly Fault[] = [
  { action: "kill", label: "Kill", state: "killed", undoLabel: "Start", title: "kill -9: the page cache survives" },
  {
    action: "pause",
    label: "Pause",
    state: "paused",
    undoLabel: "Resume",
    title: "The process freezes, as by SIGSTOP",
  },
  {
    action: "cut power",
    label: "Power off",
    state: "no power",
    undoLabel: "Power on",
    title: "Only fsynced data is safe",
  },
];
const TERM_COLORS = 4;
/** The log shows only its newest entries, so without indexes a member that lags would seem to have none. */
const LABEL_EVERY = 4;

export function machineCard(
  name: string,
  send: Send,
): { readonly card: HTMLElement; readonly draw: View<MachineView> } {
  const badge = element("span", { class: "badge" });
  const term = element("span");
  const detail = element("span");
  const log = element("div", { class: "log", "aria-hidden": "true" });
  const indexes = element("div", { class: "indexes", "aria-hidden": "true" });
  const faults = FAULTS.filter(({ action }) => name !== WITNESS || action === "cut power");
  const buttons = faults.map(({ title }) => element("button", { type: "button", title }));
  const card = element(
    "div",
    { class: "machine", role: "group", "aria-label": name },
    element("h2", {}, name, badge),
    element("p", {}, term, detail),
    element("div", {}, log, indexes),
    element("div", { class: "faults" }, ...buttons),
  );

  const draw = onChange((view: MachineView) => {
    card.dataset.state = view.state === "running" ? view.role : view.state;
    setText(badge, card.dataset.state);
    setText(term, `term ${view.term}`);
    setText(detail, view.detail);
    log.replaceChildren(...view.log.map(entryOf));
    const labeled = view.log.filter((_entry, at) => at % LABEL_EVERY === 0);
    indexes.replaceChildren(...labeled.map(({ index }) => element("span", {}, `#${index}`)));
    for (const [at, { action, label, state, undoLabel }] of faults.entries()) {
      const button = buttons[at]!;
      const isUndo = view.state === state;
      setText(button, isUndo ? undoLabel : label);
      button.ariaLabel = `${button.textContent} ${name}`;
      button.classList.toggle("primary", isUndo);
      button.disabled = !isUndo && (view.state === "no power" || (view.state === "killed" && action === "pause"));
      button.onclick = () => send({ kind: "machine", name, action: isUndo ? "restore" : action });
    }
  });
  return { card, draw };
}

function entryOf({ index, term, isCommitted }: MachineView["log"][number]): HTMLElement {
  if (term === null) return element("i", { class: "entry" });
  const state = isCommitted ? "committed" : "stored";
  const title = `entry ${index} of term ${term}, ${state}`;
  return element("i", { class: `entry term-${term % TERM_COLORS}`, "data-state": state, title }, String(term));
}
