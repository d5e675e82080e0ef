/**
 * A web server that registers its DNS name while it runs. The parent name resolves to all such servers:
 *
 *     node web.ts web-1.shop.example.local 10.0.0.7 8080
 */
import { once } from "node:events";
import { createServer } from "node:http";
import { connect } from "@quorate/client";
import { joinGroup } from "@quorate/client/recipes";
import { keyOf } from "./names.ts";

const [name = "web-1.shop.example.local", host = "127.0.0.1", port = "8080"] = process.argv.slice(2);

const server = createServer((_, response) => response.end(`hello from ${name}\n`));
server.listen({ host, port: Number(port) });
await once(server, "listening");

await using store = connect(process.env.ETCDCTL_ENDPOINTS ?? "http://localhost:2379");
const [id = "", ...shared] = name.split(".");
await using _registration = await joinGroup(store, keyOf(shared.join(".")), {
  id,
  data: { host, port: Number(port) },
  ttl: "3s",
});
console.log(`is ${name}, at ${host}:${port}`);

await once(process, "SIGTERM");
server.close();
