/**
 * A collector of OpenTelemetry traces, to which members of Quorate and etcd send their spans. Its gRPC server is @grpc/grpc-js,
 * not our own; the messages are decoded by a small table of their fields.
 */
import { Server, ServerCredentials, type StatusObject } from "@grpc/grpc-js";
import { until } from "./processes.ts";

export type Attributes = Readonly<Record<string, string | bigint | boolean | number>>;

export interface CollectedSpan {
  /** The resource's attributes and the instrumentation scope it was sent under. */
  readonly resource: Attributes;
  readonly scope: string;
  /** Name and version of the instrumentation, such as "go.opentelemetry.io/…/rpc", as they were sent. */
  readonly scopeVersion: string;
  readonly name: string;
  /** 1 internal, 2 server. */
  readonly kind: number;
  /** Hexadecimal; "" if there is no parent. */
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId: string;
  readonly flags: number;
  readonly startNs: bigint;
  readonly endNs: bigint;
  readonly attributes: Attributes;
  readonly events: readonly { readonly name: string; readonly attributes: Attributes }[];
  /** 0 unset, 2 error. */
  readonly status: { readonly code: number; readonly message: string };
}

export class Collector {
  readonly spans: CollectedSpan[] = [];
  /** How many requests with spans have come. */
  exportCount = 0;
  /** Produces the response to an export request. If it is an error, the spans are discarded. */
  answer: () => Partial<StatusObject> | Buffer = () => Buffer.alloc(0);
  readonly port: number;
  readonly #server: Server;

  private constructor(server: Server, port: number) {
    this.#server = server;
    this.port = port;
  }

  /** Listens on a port of 127.0.0.1, by default a free one, or at an address in gRPC's form. */
  static async start(at: number | string = 0): Promise<Collector> {
    const server = new Server();
    const bound = await new Promise<number>((resolve, reject) => {
      server.bindAsync(
        typeof at === "number" ? `127.0.0.1:${at}` : at,
        ServerCredentials.createInsecure(),
        (error, port) => (error === null ? resolve(port) : reject(error)),
      );
    });
    const collector = new Collector(server, bound);
    const bytes = { serialize: (value: Buffer) => value, deserialize: (value: Buffer) => value };
    const definition = {
      Export: {
        path: "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
        requestStream: false,
        responseStream: false,
        requestSerialize: bytes.serialize,
        requestDeserialize: bytes.deserialize,
        responseSerialize: bytes.serialize,
        responseDeserialize: bytes.deserialize,
      },
    };
    server.addService(definition, {
      Export: (call: { request: Buffer }, answer: (error: Partial<StatusObject> | null, response: Buffer) => void) => {
        collector.exportCount++;
        const answered = collector.answer();
        if (!Buffer.isBuffer(answered)) return answer(answered, Buffer.alloc(0));
        collector.spans.push(...spansOf(call.request));
        answer(null, answered);
      },
    });
    return collector;
  }

  /** Waits for the first span that matches `isMeant`. */
  span(isMeant: (span: CollectedSpan) => boolean): Promise<CollectedSpan> {
    return until("such a span comes", () => this.spans.find(isMeant));
  }

  stop(): void {
    this.#server.forceShutdown();
  }
}

/** Values of a message's fields by number, in their order: varints and fixed numbers as bigint, the rest as bytes. */
class Fields {
  readonly #values = new Map<number, (bigint | Buffer)[]>();

  constructor(bytes: Buffer) {
    let at = 0;
    const varint = (): bigint => {
      let value = 0n;
      for (let shift = 0n; ; shift += 7n) {
        const byte = bytes[at++]!;
        value |= BigInt(byte & 127) << shift;
        if (byte < 128) return value;
      }
    };
    while (at < bytes.length) {
      const tag = Number(varint());
      let value: bigint | Buffer;
      if ((tag & 7) === 0) value = varint();
      else {
        const length = (tag & 7) === 1 ? 8 : (tag & 7) === 5 ? 4 : Number(varint());
        const piece = bytes.subarray(at, at + length);
        at += length;
        value = (tag & 7) === 1 ? piece.readBigUInt64LE() : (tag & 7) === 5 ? BigInt(piece.readUInt32LE()) : piece;
      }
      const values = this.#values.get(tag >>> 3);
      if (values === undefined) this.#values.set(tag >>> 3, [value]);
      else values.push(value);
    }
  }

  has(field: number): boolean {
    return this.#values.has(field);
  }
  number(field: number): bigint {
    return (this.#values.get(field)?.at(-1) as bigint | undefined) ?? 0n;
  }
  bytes(field: number): Buffer {
    return (this.#values.get(field)?.at(-1) as Buffer | undefined) ?? Buffer.alloc(0);
  }
  text(field: number): string {
    return this.bytes(field).toString();
  }
  message(field: number): Fields {
    return new Fields(this.bytes(field));
  }
  messages(field: number): Fields[] {
    return (this.#values.get(field) ?? []).map((value) => new Fields(value as Buffer));
  }
}

function spansOf(request: Buffer): CollectedSpan[] {
  return new Fields(request).messages(1).flatMap((ofResource) => {
    const resource = attributesOf(ofResource.message(1), 1);
    return ofResource.messages(2).flatMap((ofScope) => {
      const scope = ofScope.message(1);
      const from = { resource, scope: scope.text(1), scopeVersion: scope.text(2) };
      return ofScope.messages(2).map((span) => ({ ...from, ...spanOf(span) }));
    });
  });
}

function spanOf(span: Fields): Omit<CollectedSpan, "resource" | "scope" | "scopeVersion"> {
  return {
    traceId: span.bytes(1).toString("hex"),
    spanId: span.bytes(2).toString("hex"),
    parentSpanId: span.bytes(4).toString("hex"),
    name: span.text(5),
    kind: Number(span.number(6)),
    startNs: span.number(7),
    endNs: span.number(8),
    attributes: attributesOf(span, 9),
    events: span.messages(11).map((event) => ({ name: event.text(2), attributes: attributesOf(event, 3) })),
    status: { message: span.message(15).text(2), code: Number(span.message(15).number(3)) },
    flags: Number(span.number(16)),
  };
}

function attributesOf(message: Fields, field: number): Attributes {
  return Object.fromEntries(message.messages(field).map((pair) => [pair.text(1), plainOf(pair.message(2))]));
}

function plainOf(value: Fields): string | bigint | boolean {
  if (value.has(2)) return value.number(2) === 1n;
  if (value.has(3)) return BigInt.asIntN(64, value.number(3));
  return value.text(1);
}
