/** The worker's entry point. It handles one request at a time, and answers each with a frame. */
import type { Request } from "../protocol.ts";
import { Playground } from "./playground.ts";

function serve(): void {
  let playground: Playground;
  let queue = Promise.resolve();
  const handle = async (request: Request): Promise<void> => {
    if (request.kind === "start") playground = await Playground.start(request.topology);
    else if (request.kind === "advance") await playground.advance(request.byMs);
    else if (request.kind === "step") await playground.step();
    else await playground.act(request);
    postMessage(playground.takeFrame());
  };
  addEventListener("message", ({ data }: MessageEvent<Request>) => {
    queue = queue.then(() => handle(data)).catch(reportError);
  });
}

// The client calls this function of V8, which older versions of Firefox and Safari lack.
Error.captureStackTrace ??= () => {};
serve();
