/**
 * Measures the cost of the gateway's JSON conversion per message.
 *
 *     node packages/api/bench/json.ts
 *
 * The budget is 3 µs each way, of 20 µs for a request in all.
 */
import { measure } from "../../../bench/timing.ts";
import { JsonReader, JsonWriter, PutRequest, PutResponse, RangeRequest, RangeResponse } from "../src/messages/index.ts";

const key = Buffer.from("/registry/pods/default/nginx-7c5ddb");
const value = Buffer.alloc(256, "v");
const header = { clusterId: 0xcdf818194e3a8c32n, memberId: 0x8e9e05c52164694dn, revision: 1_000_000, raftTerm: 3 };
const kv = { key, createRevision: 5, modRevision: 1_000_000, version: 9, value };
const large = Buffer.alloc(1_500_000, "v");

const reader = new JsonReader();
const writer = new JsonWriter({ escapesHtml: false });
const put = Buffer.from(JSON.stringify({ key: key.toString("base64"), value: value.toString("base64") }));
const range = Buffer.from(JSON.stringify({ key: key.toString("base64") }));
const largePut = Buffer.from(JSON.stringify({ key: key.toString("base64"), value: large.toString("base64") }));
const putResponse = PutResponse.encode({ header });
const rangeResponse = RangeResponse.encode({ header, kvs: [kv], count: 1 });
const longResponse = RangeResponse.encode({ header, kvs: new Array(100).fill(kv), count: 100 });
const largeResponse = RangeResponse.encode({ header, kvs: [{ ...kv, value: large }], count: 1 });

function write(type: typeof PutResponse | typeof RangeResponse, bytes: Uint8Array): number {
  writer.reset();
  writer.message(type, bytes, 0, bytes.length);
  return writer.copy().length;
}

const subjects: Readonly<Record<string, () => number>> = {
  "read a put of 256 bytes": () => reader.read(PutRequest, put).length,
  "read a range": () => reader.read(RangeRequest, range).length,
  "read a put of 1.5 MB": () => reader.read(PutRequest, largePut).length,
  "write a put's answer": () => write(PutResponse, putResponse),
  "write a range's answer, 256 bytes": () => write(RangeResponse, rangeResponse),
  "write a range's answer, 100 keys": () => write(RangeResponse, longResponse),
  "write a range's answer, 1.5 MB": () => write(RangeResponse, largeResponse),
};

for (const [name, run] of Object.entries(subjects)) measure(name, name.includes("MB") ? 200 : 50_000, run);
