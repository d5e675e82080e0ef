/** The page's entry point. It starts a cluster in a new worker, and passes each frame to the views. */
import type { Frame, Topology } from "../protocol.ts";
import { Connection, type Send } from "./connection.ts";
import { byId, onChange, setText } from "./elements.ts";
import { guideView } from "./guide.ts";
import { promptView } from "./prompt.ts";
import { Stage } from "./stage.ts";
import { drawCounter, drawStatus } from "./status.ts";
import { TimeControls } from "./time-controls.ts";

function start(): void {
  const topology = byId<HTMLSelectElement>("topology");
  const connection = new Connection(draw, (message) => halt(`The playground has failed: ${message}.`));
  const send: Send = (request) => connection.send(request);
  const time = new TimeControls(connection);
  const status = onChange(drawStatus);
  const prompt = promptView(send);
  const guide = guideView((step) => {
    send({ kind: "guide", step });
    time.setPaused(false);
    // On a phone, this brings the machines into view.
    if (matchMedia("(width < 700px)").matches) byId("guide-outcome").scrollIntoView();
  });
  let stage: Stage | undefined;

  function draw(frame: Frame): void {
    stage ??= new Stage(frame, send);
    stage.draw(frame);
    guide(frame.guide);
    status(frame.status);
    prompt(frame);
    drawCounter(frame);
    setText(byId("clock"), `${(frame.nowMs / 1000).toFixed(2)} s`);
    if (frame.haltReason !== null) halt(frame.haltReason);
  }

  function halt(reason: string): void {
    time.setPaused(true);
    setText(byId("alert"), `${reason} "Start over" creates a new cluster.`);
  }

  function restart(): void {
    time.setPaused(true);
    connection.close();
    stage?.remove();
    start();
  }

  topology.onchange = restart;
  byId("restart").onclick = restart;
  byId("restore").onclick = () => send({ kind: "restore all" });
  setText(byId("alert"), "");
  send({ kind: "start", topology: topology.value as Topology });
}

start();
