/** Presents the guided steps. One button runs them in turn, so it keeps the keyboard's focus. */
import type { GuideView } from "../protocol.ts";
import { button, byId, element, onChange, setText, type View } from "./elements.ts";

const STEPS = [
  {
    title: "Write a key",
    text: "A write is acknowledged only when a majority has it on disk. Watch it enter each log.",
  },
  {
    title: "Kill the leader",
    text: "Two votes of three are still a majority. They elect a new leader, and writes go on.",
  },
  {
    title: "Write in a minority",
    text: "Cut the leader's links, and send it a write. Alone, it must not acknowledge anything.",
  },
  {
    title: "Cut all power",
    text: "All three machines lose power right after a write is acknowledged. That write must survive.",
  },
] as const;
const END = {
  title: "Repeat the steps",
  text: "Now it is your turn: kill or pause members, cut links, and type commands.",
};

export function guideView(run: (step: number) => void): View<GuideView> {
  const runButton = byId("guide-run");
  const tabs = STEPS.map(({ title }, step) =>
    button(element("span", {}, title), () => select(step), { "aria-label": `Step ${step + 1}: ${title}` }),
  );

  function select(step: number, isRunning = false): void {
    const { title, text } = STEPS[step] ?? END;
    for (const [at, tab] of tabs.entries()) tab.ariaCurrent = at === step ? "step" : null;
    setText(byId("guide-text"), text);
    byId("install").hidden = step !== STEPS.length;
    setText(runButton, `${title} →`);
    runButton.ariaDisabled = String(isRunning);
    runButton.onclick = isRunning ? null : () => (step < STEPS.length ? run(step) : select(0));
  }

  byId("steps").replaceChildren(...tabs.map((tab) => element("li", {}, tab)));
  select(0);
  return onChange(({ step, state, text }) => {
    if (state === "done") tabs[step]?.classList.add("done");
    setText(byId("guide-outcome"), text || "Four short steps show what the cluster promises.");
    byId("guide-outcome").classList.toggle("done", state === "done" && step >= 0);
    select(state === "done" ? step + 1 : step, state === "running");
  });
}
