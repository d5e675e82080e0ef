/**
 * A process of its own for the tests to pause and kill: `node recipe-process.ts join|consume ENDPOINTS NAME`. It joins a group as
 * "other", or takes an item from a queue and says so, and after a line of input that it is done with it.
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
