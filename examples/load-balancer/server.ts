/**
 * A backend server that registers itself. Its arguments are the address at which the load balancer reaches it:
 *
 *     node server.ts 10.0.0.7 8080
 */
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@quorate/client";
import { registerService } from "@quorate/client/recipes";

/** The time for load balancers to see the deregistration and close their old connections (2 s in haproxy.cfg). */
const DRAIN_MS = 3_000;

const [host = "127.0.0.1", port = "8080"] = process.argv.slice(2);
const address = `${host}:${port}`;

const server = createServer(async (_, response) => {
  await sleep(20);
  response.end(`hello from ${address}\n`);
});
server.listen({ host, port: Number(port) });
await once(server, "listening");
console.log(`serves at ${address}`);

await using store = connect(process.env.ETCDCTL_ENDPOINTS ?? "http://localhost:2379");
const registration = await registerService(store, "web", { address, ttl: "5s" });

await once(process, "SIGTERM");
await registration.close();
console.log("is off the list, and still answers");
await sleep(DRAIN_MS);
server.close();
await once(server, "close");
console.log("has answered everything, and ends");
