/**
 * A process for tests to pause and kill: `node recipe-process.ts join|consume ENDPOINTS NAME`. `join` joins a group as
 * "other". `consume` takes a queue item, and marks it done after a line on stdin.
 */
import { once } from "node:events";
import { connect } from "@quorate/client";
import { joinGroup, queue } from "@quorate/client/recipes";

const [command, endpoints, name] = process.argv.slice(2);
const store = connect(endpoints!.split(","));
if (command === "join") await joinGroup(store, name!, { id: "other", data: process.pid, ttl: "1s" });
else {
  const jobs = queue(store, name!, { ttl: "1s" });
  const job = await jobs.take();
  console.log("took", job.value);
  await once(process.stdin, "data");
  await job.done().then(
    () => console.log("done"),
    (error: Error) => console.log("refused", error.name),
  );
  process.exit();
}
