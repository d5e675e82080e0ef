/**
 * A fake S3 server with one in-memory bucket, for injecting faults. It verifies no signatures. It is as strict about
 * checksums as the strictest real servers: it requires Content-MD5, like a bucket with Object Lock, and rejects the
 * SDK's newer checksums.
 */
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type RequestListener, type ServerResponse } from "node:http";
import { createServer as createSecureServer, type ServerOptions } from "node:https";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";
import "./no-aws.ts";

export interface S3Call {
  /** The operation's name in the S3 API, such as "UploadPart". */
  readonly operation: string;
  readonly key: string;
  readonly url: URL;
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  /** The 1-based number of this call among the calls of the same operation. */
  readonly count: number;
  /** Handles the call like a healthy server. Pass `body` if the request body has already been read. */
  serve(body?: Buffer): Promise<void>;
  /** Sends this response after the request body has arrived. */
  answer(status: number, body: string | Buffer, headers?: Record<string, string>): Promise<void>;
  refuse(status: number, code: string, message?: string): Promise<void>;
}

/** Listens on a free port of 127.0.0.1 until the test ends, and resolves with the port. */
export async function listen(t: TestContext, listener: RequestListener, tls?: ServerOptions): Promise<number> {
  const server = tls === undefined ? createServer(listener) : createSecureServer(tls, listener);
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

export class FakeS3 {
  readonly objects: Map<string, Buffer> = new Map();
  /** The parts of each unfinished multipart upload, by upload ID. */
  readonly uploads: Map<string, Buffer[]> = new Map();
  readonly calls: S3Call[] = [];
  /** The injected faults by operation. Each runs instead of `call.serve()`. */
  readonly faults: Record<string, (call: S3Call) => unknown> = {};
  endpoint = "";
  /** The x-amz-meta-* headers of each object. */
  readonly #metadata = new Map<string, Record<string, string>>();

  /** Starts a server whose bucket is named "vault". */
  static async start(t: TestContext, tls?: ServerOptions): Promise<FakeS3> {
    const s3 = new FakeS3();
    const port = await listen(t, (request, response) => void s3.#handle(request, response), tls);
    s3.endpoint = `${tls === undefined ? "http" : "https"}://127.0.0.1:${port}`;
    return s3;
  }

  /** The variables with which a client reaches this server. */
  get environment(): NodeJS.ProcessEnv {
    return { AWS_ACCESS_KEY_ID: "the-id", AWS_SECRET_ACCESS_KEY: "the-secret", AWS_ENDPOINT_URL: this.endpoint };
  }

  get operations(): string[] {
    return this.calls.map(({ operation }) => operation);
  }

  /** The access key ID that signed each call. */
  get signers(): string[] {
    return this.calls.map(({ request }) => /Credential=([^/]*)/.exec(request.headers.authorization ?? "")?.[1] ?? "");
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const url = new URL(request.url!, `http://${request.headers.host}`);
    // With an IP address, the SDK puts two slashes after the name of an S3 Express bucket.
    const key = decodeURIComponent(url.pathname).replace(/^.*?\/vault(--[\w-]+\/)?(\/|$)|^\//, "");
    const operation = operationOf(request.method!, url.searchParams);
    const call: S3Call = {
      operation,
      key,
      url,
      request,
      response,
      count: this.operations.filter((each) => each === operation).length + 1,
      serve: async (body) => this.#serve(call, body ?? Buffer.concat(await request.toArray())),
      async answer(status, body, headers) {
        if (!request.readableEnded) await once(request.resume(), "end");
        response.writeHead(status, { "content-length": Buffer.byteLength(body), ...headers }).end(body);
      },
      refuse: (status, code, message = "") =>
        call.answer(status, `<Error><Code>${code}</Code><Message>${message}</Message></Error>`),
    };
    this.calls.push(call);
    try {
      await (this.faults[operation] ?? (() => call.serve()))(call);
    } catch (error) {
      // Ignore the error if the client has aborted the request.
      if (!request.destroyed) throw error;
    }
  }

  #serve(call: S3Call, body: Buffer): Promise<void> {
    const { operation, key, url, request } = call;
    const id = url.searchParams.get("uploadId");
    const parts = this.uploads.get(id ?? "");
    if (id !== null && parts === undefined) return call.refuse(404, "NoSuchUpload");
    if (Object.keys(request.headers).some((name) => /checksum|trailer|^expect$/.test(name))) {
      return call.refuse(501, "NotImplemented", "A header you provided implies functionality that is not implemented");
    }
    if (request.method === "PUT" && request.headers["content-md5"] !== md5Of(body).toString("base64")) {
      return call.refuse(400, "InvalidRequest", "Content-MD5 is required with Object Lock");
    }
    switch (operation) {
      case "PutObject":
        return this.#put(call, body);
      case "CreateMultipartUpload": {
        const UploadId = `upload-${call.count}`;
        this.uploads.set(UploadId, []);
        return call.answer(
          200,
          `<InitiateMultipartUploadResult><UploadId>${UploadId}</UploadId></InitiateMultipartUploadResult>`,
        );
      }
      case "UploadPart":
        parts![Number(url.searchParams.get("partNumber")) - 1] = body;
        return call.answer(200, "", etagOf(body));
      case "CompleteMultipartUpload":
        this.objects.set(key, Buffer.concat(parts!));
        this.uploads.delete(id!);
        return call.answer(200, "<CompleteMultipartUploadResult><ETag>e</ETag></CompleteMultipartUploadResult>");
      case "AbortMultipartUpload":
        this.uploads.delete(id!);
        return call.answer(204, "");
      case "DeleteObject":
        this.objects.delete(key);
        return call.answer(204, "");
      case "GetObject":
        return this.#get(call);
      case "ListObjectsV2": {
        const rows = [...this.objects].map(
          ([name, { length }]) => `<Contents><Key>${name}</Key><Size>${length}</Size></Contents>`,
        );
        return call.answer(200, `<ListBucketResult><Name>vault</Name>${rows.join("")}</ListBucketResult>`);
      }
      default:
        return call.refuse(403, "AccessDenied");
    }
  }

  #put({ key, request: { headers }, answer, refuse }: S3Call, body: Buffer): Promise<void> {
    const object = this.objects.get(key);
    const { "if-match": ifMatch, "if-none-match": ifNoneMatch } = headers;
    if (object === undefined) {
      if (ifMatch !== undefined) return refuse(404, "NoSuchKey");
    } else if (ifNoneMatch === "*" || (ifMatch !== undefined && ifMatch !== etagOf(object).etag)) {
      return refuse(412, "PreconditionFailed");
    }
    const names = Object.keys(headers).filter((name) => name.startsWith("x-amz-meta-"));
    this.#metadata.set(key, Object.fromEntries(names.map((name) => [name, String(headers[name])])));
    this.objects.set(key, body);
    return answer(200, "", etagOf(body));
  }

  #get({ key, request, answer, refuse }: S3Call): Promise<void> {
    const object = this.objects.get(key);
    if (object === undefined) return refuse(404, "NoSuchKey");
    const first = Number(/^bytes=(\d+)-$/.exec(request.headers.range ?? "")?.[1] ?? 0);
    if (first === 0) return answer(200, object, { ...etagOf(object), ...this.#metadata.get(key) });
    const range = `bytes ${first}-${object.length - 1}/${object.length}`;
    return answer(206, object.subarray(first), { ...etagOf(object), "content-range": range });
  }
}

function operationOf(method: string, query: URLSearchParams): string {
  if (query.has("session")) return "CreateSession";
  const operations: Readonly<Record<string, string>> = query.has("uploads")
    ? { GET: "ListMultipartUploads", POST: "CreateMultipartUpload" }
    : query.has("uploadId")
      ? { GET: "ListParts", PUT: "UploadPart", POST: "CompleteMultipartUpload", DELETE: "AbortMultipartUpload" }
      : { GET: query.has("list-type") ? "ListObjectsV2" : "GetObject", PUT: "PutObject", DELETE: "DeleteObject" };
  return operations[method] ?? method;
}

function md5Of(bytes: Buffer): Buffer {
  return createHash("md5").update(bytes).digest();
}

export function etagOf(bytes: Buffer): { etag: string } {
  return { etag: `"${md5Of(bytes).toString("hex")}"` };
}
