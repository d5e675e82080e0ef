import { RangeResponse, WatchResponse } from "@quorate/api/messages";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import type { Method, ServerCall } from "@quorate/rpc";
import { serverCallSuite } from "../../../rpc/src/testing/server-call-suite.ts";
import { BodyMemoryLimiter } from "../body-buffers.ts";
import type { Services } from "../context.ts";
import { FakeExchange } from "../testing/fake-exchange.ts";
import { JsonApi } from "./json-api.ts";

interface Answer {
  readonly result?: { readonly cancel_reason?: string };
  readonly kvs?: readonly { readonly key: string }[];
  readonly error?: { readonly message: string };
  /** The error of a unary call. */
  readonly message?: string;
}

serverCallSuite("a call of the JSON API", (kind) => {
  const platform = new ManualPlatform();
  const calls: ServerCall[] = [];
  const keep = (call: ServerCall): void => {
    calls.push(call);
  };
  const api = new JsonApi({
    methods: new Map<string, Method>([
      ["/etcdserverpb.KV/Range", { kind: "unary", handle: keep }],
      [
        "/etcdserverpb.Watch/Watch",
        {
          kind: "stream",
          open: (call) => {
            keep(call);
            return { message: () => {}, halfClosed: () => {} };
          },
        },
      ],
    ]),
    services: {} as Services,
    hooks: null,
    maxMessageBytes: 1024,
    bodyMemory: new BodyMemoryLimiter(512 * 1024 * 1024),
    maxRequestBytes: 1024,
    clock: platform,
    timers: platform,
    random: new SeededRandom(1),
  });
  const path = kind === "unary" ? "/v3/kv/range" : "/v3/watch";
  const exchange = new FakeExchange("POST", path);
  api.handle(exchange, path);
  if (kind === "unary") exchange.upload('{"key":"aw=="}').uploaded();
  const lines = (): Answer[] => {
    const texts = exchange.text.split("\n").filter((line) => line !== "");
    return exchange.isEnded || kind === "stream" ? texts.map((line) => JSON.parse(line) as Answer) : [];
  };
  return {
    call: calls[0]!,
    messages: () =>
      lines().flatMap(({ result, kvs }) =>
        kvs === undefined ? (result?.cancel_reason ?? []) : Buffer.from(kvs[0]!.key, "base64").toString(),
      ),
    ending: () => {
      if (!exchange.isEnded) return null;
      const last = lines().at(-1);
      return last?.error?.message ?? last?.message ?? "";
    },
    stopReading: () => {
      exchange.isReading = false;
    },
    readOn: () => {
      exchange.isReading = true;
      exchange.read();
    },
    cancel: () => exchange.leave(),
    settle: () => platform.turn(),
    encode: (text) =>
      kind === "unary"
        ? RangeResponse.encode({ kvs: [{ key: Buffer.from(text) }] })
        : WatchResponse.encode({ cancelReason: text }),
  };
});
