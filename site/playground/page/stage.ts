/** Draws the machines, the links between them, and the messages on the links. The style sheet places the machines. */
import type { Ends, Frame, MessageView } from "../protocol.ts";
import type { Send } from "./connection.ts";
import { button, byId, element, onChange, type View } from "./elements.ts";
import { machineCard } from "./machine-card.ts";

interface Point {
  readonly x: number;
  readonly y: number;
}

/** Messages keep to the right of their link by this much, so that they pass its button and each other. */
const LANE_PIXELS = 22;
/** A resumed member answers hundreds of heartbeats at once. */
const SHOWN_MESSAGES = 40;

export class Stage {
  readonly #machines: ReadonlyMap<string, ReturnType<typeof machineCard>>;
  readonly #links: readonly ReturnType<typeof linkOf>[];
  readonly #messages = element("div", { class: "messages", "aria-hidden": "true" });
  readonly #resizes = new ResizeObserver(() => this.#layOut());
  /** The start and end of each link, in both directions. */
  readonly #paths = new Map<string, readonly [Point, Point]>();

  constructor({ machines, links }: Frame, send: Send) {
    this.#machines = new Map(machines.map(({ name }) => [name, machineCard(name, send)]));
    this.#links = links.map(({ ends }) => linkOf(ends, send));
    const cards = [...this.#machines.values()].map(({ card }) => card);
    byId("stage").replaceChildren(...cards, ...this.#links.map(({ line }) => line), this.#messages);
    for (const each of [byId("stage"), ...cards]) this.#resizes.observe(each);
  }

  draw({ machines, links, messages }: Frame): void {
    for (const view of machines) this.#machines.get(view.name)!.draw(view);
    for (const [at, { isCut }] of links.entries()) this.#links[at]!.draw(isCut);
    this.#messages.replaceChildren(...messages.slice(-SHOWN_MESSAGES).flatMap((each) => this.#dotOf(each) ?? []));
  }

  remove(): void {
    this.#resizes.disconnect();
    byId("stage").replaceChildren();
  }

  #layOut(): void {
    for (const { ends, line } of this.#links) {
      const [a, b] = ends.map((name) => this.#machines.get(name)!.card);
      const [start, end] = [edgeOf(a!, b!), edgeOf(b!, a!)];
      this.#paths.set(ends.join(), [start, end]).set(ends.toReversed().join(), [end, start]);
      line.style.width = `${Math.hypot(end.x - start.x, end.y - start.y)}px`;
      line.style.translate = `${start.x}px ${start.y}px`;
      line.style.setProperty("--angle", `${angleOf(start, end)}rad`);
    }
  }

  #dotOf({ from, to, kind, label, progress }: MessageView): HTMLElement | null {
    const path = this.#paths.get([from, to].join());
    if (path === undefined) return null;
    const [start, end] = path;
    const angle = angleOf(start, end);
    const x = start.x + (end.x - start.x) * progress - LANE_PIXELS * Math.sin(angle);
    const y = start.y + (end.y - start.y) * progress + LANE_PIXELS * Math.cos(angle);
    const dot = element("i", { class: "dot", "data-kind": kind }, element("span", {}, label));
    dot.style.translate = `${x}px ${y}px`;
    dot.style.setProperty("--angle", `${angle}rad`);
    return dot;
  }
}

function linkOf(ends: Ends, send: Send): { ends: Ends; line: HTMLElement; draw: View<boolean> } {
  const toggle = button("", () => send({ kind: "toggle link", ends }));
  const line = element("div", { class: "link" }, toggle);
  const draw = onChange((isCut: boolean) => {
    line.classList.toggle("cut", isCut);
    toggle.textContent = isCut ? "Heal" : "Cut";
    toggle.ariaLabel = `${toggle.textContent} the link between ${ends.join(" and ")}`;
  });
  return { ends, line, draw };
}

/** Returns the point at which the line between the centers of two cards leaves the first. */
function edgeOf(card: HTMLElement, other: HTMLElement): Point {
  const [from, to] = [centerOf(card), centerOf(other)];
  const [dx, dy] = [to.x - from.x, to.y - from.y];
  const share = Math.min(card.offsetWidth / Math.abs(dx), card.offsetHeight / Math.abs(dy)) / 2;
  return { x: from.x + dx * share, y: from.y + dy * share };
}

function centerOf({ offsetLeft, offsetTop, offsetWidth, offsetHeight }: HTMLElement): Point {
  return { x: offsetLeft + offsetWidth / 2, y: offsetTop + offsetHeight / 2 };
}

function angleOf(start: Point, end: Point): number {
  return Math.atan2(end.y - start.y, end.x - start.x);
}
