/**
 * Answers DNS questions from the store:
 *
 *     node server.ts --zone=example.local --port=5300
 *
 * It holds a copy of all names in memory, which follows the store. So it answers without asking anybody, even while the store is away.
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
const names = await store.replica(PREFIX, { codec: json(readService) });
const directory = new ServiceDirectory(names);
// Before anybody can ask: a name that leaves the copy has to leave the directory too.
const following = follow();
const resolver = new Resolver(directory, zone);
await listen(address, Number(port), (request, limit) => {
  return respond(request, (question) => resolver.resolve(question), limit);
});
console.log(`answers for ${zone.join(", ")} at ${address}, port ${port}`);

await following;

async function follow(): Promise<void> {
  for (const key of names.keys()) check(names.entry(key)!);
  for await (const changed of names.changes()) {
    directory.changed(changed);
    changed.forEach(check);
  }
}

/** Names that need an unreadable value are not answered, so somebody should know. */
function check(entry: { readonly value: unknown }): void {
  try {
    entry.value;
  } catch (error) {
    console.error((error as Error).message);
  }
}
