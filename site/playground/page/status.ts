/** Draws the diagnosis and the counter of writes. */
import type { Frame, StatusView } from "../protocol.ts";
import { byId, element, setText } from "./elements.ts";

export function drawStatus({ health, leadership, findings }: StatusView): void {
  setText(byId("health"), health);
  byId("health").dataset.state = health;
  byId("findings").replaceChildren(
    ...(health === "healthy" ? [element("p", { "data-state": health }, `Everything is well: ${leadership}`)] : []),
    ...findings.map(({ severity, title, advice, command }) =>
      element("p", { "data-state": severity }, title, element("small", {}, advice), element("code", {}, command)),
    ),
  );
}

export function drawCounter({ acknowledgedCount, lostCount }: Frame): void {
  setText(byId("acknowledged"), String(acknowledgedCount));
  setText(byId("unit"), acknowledgedCount === 1 ? "write" : "writes");
  setText(byId("lost"), String(lostCount ?? "?"));
  byId("lost").classList.toggle("bad", lostCount !== 0);
}
