import { ManualPlatform } from "@quorate/platform/simulated";
import { joined } from "../testing/client-server-pair.ts";
import { serverCallSuite } from "../testing/server-call-suite.ts";
import type { Method, ServerCall } from "./method.ts";

serverCallSuite("a call over gRPC", (kind) => {
  const platform = new ManualPlatform();
  const calls: ServerCall[] = [];
  const keep = (call: ServerCall): void => {
    calls.push(call);
  };
  const method: Method =
    kind === "unary"
      ? { kind, handle: keep }
      : {
          kind,
          open: (call) => {
            keep(call);
            return { message: () => {}, halfClosed: () => {} };
          },
        };
  const { client, server, wires } = joined(platform, new Map([["/t.Test/Any", method]]));
  const messages: string[] = [];
  let ending: string | null = null;
  const asked = client.stream(
    "/t.Test/Any",
    {},
    {
      message: (_call, buffer, start, end) => messages.push(Buffer.from(buffer.subarray(start, end)).toString()),
      ended: (_call, error) => {
        ending = error?.message ?? "";
      },
    },
  );
  const settle = (): void => {
    server.flush();
    platform.turn();
  };
  if (kind === "unary") {
    asked.send(new Uint8Array(1), 0, 1);
    asked.halfClose();
  }
  settle();
  const [, far] = wires[0]!;
  return {
    call: calls[0]!,
    messages: () => messages,
    ending: () => ending,
    stopReading: () => {
      far.isStalled = true;
    },
    readOn: () => far.release(),
    cancel: () => asked.cancel(),
    settle,
    encode: (text) => Buffer.from(text),
  };
});
