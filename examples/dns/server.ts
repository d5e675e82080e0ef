/**
 * A DNS server for the names in the store:
 *
 *     node server.ts --zone=example.local --port=5300
 *
 * It serves from an in-memory replica, so it needs no request to the store, and keeps working while the store is
 * unavailable.
 */
import { parseArgs } from "node:util";
import { connect, json } from "@quorate/client";
import { respond } from "./messages.ts";
import { PREFIX } from "./names.ts";
import { Resolver } from "./resolver.ts";
import { readService } from "./service.ts";
import { ServiceDirectory } from "./service-directory.ts";
import { listen } from "./sockets.ts";

const { zone, address, port } = parseArgs({
  options: {
    zone: { type: "string", multiple: true, default: ["example.local"] },
    address: { type: "string", default: "127.0.0.1" },
    port: { type: "string", default: "5300" },
  },
}).values;

const store = connect(process.env.ETCDCTL_ENDPOINTS ?? "http://localhost:2379");
// After a mistyped record, the name keeps its last valid one.
const names = await store.replica(PREFIX, {
  codec: json(readService),
  onInvalid: (error) => console.error(error.message),
});
const directory = new ServiceDirectory(names);
// Start following before the port opens, so that the index never has a key that the replica has dropped.
const following = follow();
const resolver = new Resolver(directory, zone);
await listen(address, Number(port), (request, limit) => {
  return respond(request, (question) => resolver.resolve(question), limit);
});
console.log(`answers for ${zone.join(", ")} at ${address}, port ${port}`);

await following;

async function follow(): Promise<void> {
  for await (const changed of names.changes()) directory.changed(changed);
}
