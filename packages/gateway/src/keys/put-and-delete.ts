/**
 * PUT and DELETE of a key. With PUT, the body becomes its value, byte for byte.
 *
 *   body ─▶ ?ttl: a lease of the key's own ─▶ a put, in a transaction if it has a condition ─▶ 201 for a new key, else 204
 *                                                 │ refused
 *                                                 └─▶ the lease is revoked
 *
 * Nobody knows what became of a put that was not answered in time. Its writer may find the key and rely on it, so it keeps its
 * lease.
 */
import {
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  PutRequest,
  PutResponse,
} from "@quorate/api/messages";
import type { BodyReader, ExchangeOwner, HttpExchange, HttpRequest } from "@quorate/rpc";
import { BodyBuffer, BodyMemoryLimiter, type IncomingBody } from "../body-buffers.ts";
import type { CallFailure, GatewayContext, Services } from "../context.ts";
import {
  BadRequest,
  isOutcomeUnknown,
  type Problem,
  problemOf,
  respondWithFailure,
  respondWithProblem,
} from "./error-responses.ts";
import {
  brokenCondition,
  type Condition,
  conditionOf,
  entityTag,
  guarded,
  isConditional,
  TXN,
} from "./etag-conditions.ts";
import { leaseText, RANGE } from "./get-value.ts";
import type { KeyRequest } from "./key-request.ts";
import { ttlSeconds } from "./query-parameters.ts";

/** The parameters that this file reads. */
export const WRITE_PARAMETERS: readonly string[] = ["ttl"];

const PUT = { path: "/etcdserverpb.KV/Put", request: PutRequest, response: PutResponse } as const;
const GRANT = {
  path: "/etcdserverpb.Lease/LeaseGrant",
  request: LeaseGrantRequest,
  response: LeaseGrantResponse,
} as const;
const REVOKE = {
  path: "/etcdserverpb.Lease/LeaseRevoke",
  request: LeaseRevokeRequest,
  response: LeaseRevokeResponse,
} as const;
const NO_LEASE = 0n;

/** Throws BadRequest. */
export function write({ services }: GatewayContext, uploads: Uploads, request: KeyRequest): void {
  const { exchange, parameters } = request;
  checkBody(exchange.request);
  const ttl = parameters.get("ttl");
  const seconds = ttl === null ? null : ttlSeconds(ttl);
  const condition = conditionOf(exchange);
  uploads.readBody(exchange, (value) => {
    if (value.length === 0 && !announcesBody(exchange.request)) respondWithProblem(exchange, NO_BODY);
    else new Write(services, request, condition, value).begin(seconds);
  });
}

/** Refuses what would store something else than the client means. */
function checkBody(request: HttpRequest): void {
  const coding = request.header("content-encoding") ?? "identity";
  if (coding.toLowerCase() !== "identity") {
    const hint = "send the value itself, or leave the header out to store the compressed bytes";
    throw new BadRequest(`a body with Content-Encoding ${JSON.stringify(coding)} is not accepted`, hint, 415);
  }
  if (/^multipart\/form-data\b/i.test(request.header("content-type") ?? "")) {
    throw new BadRequest(
      "a multipart form is not accepted, because its framing would be stored as well",
      "curl -T FILE",
      415,
    );
  }
  if (request.header("content-range") !== undefined) {
    throw new BadRequest("a part of a value cannot be written", "send all of it");
  }
}

/** Without one, a PUT may be a mistake: `curl -X PUT` with nothing to send must not empty the value. */
function announcesBody(request: HttpRequest): boolean {
  return request.header("content-length") !== undefined || request.header("transfer-encoding") !== undefined;
}

const NO_BODY: Problem = {
  status: 411,
  error: "the request has no body",
  hint: "to store an empty value: curl -X PUT -d ''",
};

class Write {
  readonly #services: Services;
  readonly #request: KeyRequest;
  readonly #condition: Condition;
  readonly #value: Buffer;
  #lease: bigint = NO_LEASE;

  constructor(services: Services, request: KeyRequest, condition: Condition, value: Buffer) {
    this.#services = services;
    this.#request = request;
    this.#condition = condition;
    this.#value = value;
  }

  begin(ttl: number | null): void {
    if (ttl === null) return this.#put();
    this.#services.unary(this.#request, GRANT, { TTL: ttl }, (failure, granted) => {
      if (failure !== null) return this.#reject(problemOf(failure, this.#request));
      this.#lease = granted!.ID;
      this.#put();
    });
  }

  #put(): void {
    const { key } = this.#request;
    const put = { key, value: this.#value, lease: this.#lease };
    if (!isConditional(this.#condition)) {
      this.#services.unary(this.#request, PUT, put, (failure, response) => {
        if (failure !== null) this.#fail(failure);
        // The member tells a gateway of its own that there was no such key, if the client may read it (member/src/services/kv/kv.ts).
        else this.#done(response!.prevKv?.version === 0, response!.header!.revision);
      });
      return;
    }
    const txn = guarded(key, this.#condition, [{ requestPut: put }]);
    this.#services.unary(this.#request, TXN, txn, (failure, response) => {
      if (failure !== null) return this.#fail(failure);
      const broken = brokenCondition(this.#condition, response!);
      const { keyExists: isThere } = this.#condition;
      const { revision } = response!.header!;
      if (broken !== null) this.#reject(broken);
      else if (isThere !== null) this.#done(!isThere, revision);
      else this.#checkIfCreated(revision);
    });
  }

  /** Finds out whether the key was made at `revision`. */
  #checkIfCreated(revision: number): void {
    const now = { key: this.#request.key, keysOnly: true, serializable: true };
    this.#services.unary(this.#request, RANGE, now, (_failure, response) => {
      this.#done(response?.kvs[0]?.createRevision === revision, revision);
    });
  }

  #done(isNew: boolean, revision: number): void {
    const headers = { etag: entityTag(revision), "store-revision": String(revision) };
    const lease = this.#lease === NO_LEASE ? {} : { "key-lease": leaseText(this.#lease) };
    this.#request.exchange.respond(isNew ? 201 : 204, { ...headers, ...lease }, "");
  }

  #fail(failure: CallFailure): void {
    const problem = problemOf(failure, this.#request);
    if (isOutcomeUnknown(failure)) respondWithProblem(this.#request.exchange, problem);
    else this.#reject(problem);
  }

  /** The key was not written. */
  #reject(problem: Problem): void {
    // If this fails, too, the lease ends by itself.
    if (this.#lease !== NO_LEASE) this.#services.unary(this.#request, REVOKE, { ID: this.#lease }, () => {});
    respondWithProblem(this.#request.exchange, problem);
  }
}

const DELETE = {
  path: "/etcdserverpb.KV/DeleteRange",
  request: DeleteRangeRequest,
  response: DeleteRangeResponse,
} as const;

/**
 * DELETE of a key. It removes this one key; there is no way to remove all keys below a prefix.
 *
 * As in an object store, it succeeds if there is no such key. Only then does the answer have a body, so that people see it.
 * Throws BadRequest.
 */
export function remove({ services }: GatewayContext, request: KeyRequest): void {
  const { exchange, key } = request;
  const condition = conditionOf(exchange);
  const removed = (deleted: number, revision: number): void => {
    const headers = { "store-revision": String(revision) };
    if (deleted > 0) exchange.respond(204, headers, "");
    else exchange.respond(200, { ...headers, "content-type": "text/plain" }, NOTHING);
  };
  if (!isConditional(condition)) {
    // A plain call, because a transaction would need the permission to read.
    services.unary(request, DELETE, { key }, (failure, response) => {
      if (failure !== null) respondWithFailure(request, failure);
      else removed(response!.deleted, response!.header!.revision);
    });
    return;
  }
  const txn = guarded(key, condition, [{ requestDeleteRange: { key } }]);
  services.unary(request, TXN, txn, (failure, response) => {
    if (failure !== null) return respondWithFailure(request, failure);
    const broken = brokenCondition(condition, response!);
    if (broken !== null) respondWithProblem(exchange, broken);
    else removed(response!.responses[0]!.responseDeleteRange!.deleted, response!.header!.revision);
  });
}

const NOTHING = "there was no such key; a DELETE removes one key, not those below it\n";

const UPLOAD_MEMORY_BYTES = 64 * 1024 * 1024;

/**
 * Gathers the bodies of requests. A body that is too large is refused by its length, before the client sends it, and otherwise as
 * soon as it has become too large. All bodies that are on their way share some room.
 */
export class Uploads {
  readonly #maxBytes: number;
  readonly #memory: BodyMemoryLimiter;

  /** `maxBytes`: the largest body. `memoryBytes`: for all together; default 64 MiB, but room for four of the largest. */
  constructor(maxBytes: number, memoryBytes: number = Math.max(UPLOAD_MEMORY_BYTES, 4 * maxBytes)) {
    this.#maxBytes = maxBytes;
    this.#memory = new BodyMemoryLimiter(memoryBytes);
  }

  /** Memory for bodies that have not ended. */
  get heldBytes(): number {
    return this.#memory.heldBytes;
  }

  /** Calls back with the whole body, unless it is refused or the client goes away. */
  readBody(exchange: HttpExchange, done: (body: Buffer) => void): void {
    if (Number(exchange.request.header("content-length") ?? 0) > this.#maxBytes) {
      respondWithProblem(exchange, tooLarge(this.#maxBytes));
      return;
    }
    const upload = new Upload(exchange, this.#maxBytes, this.#memory, done);
    exchange.owner = upload;
    exchange.readBody(upload);
  }
}

class Upload implements BodyReader, ExchangeOwner, IncomingBody {
  readonly #exchange: HttpExchange;
  readonly #maxBytes: number;
  readonly #memory: BodyMemoryLimiter;
  readonly #done: (body: Buffer) => void;
  readonly #bytes: BodyBuffer;

  constructor(exchange: HttpExchange, maxBytes: number, memory: BodyMemoryLimiter, done: (body: Buffer) => void) {
    this.#exchange = exchange;
    this.#maxBytes = maxBytes;
    this.#memory = memory;
    this.#done = done;
    this.#bytes = new BodyBuffer(maxBytes);
  }

  received(piece: Buffer): void {
    if (!this.#exchange.isOpen) return;
    if (this.#bytes.length + piece.length > this.#maxBytes) return this.#reject(tooLarge(this.#maxBytes));
    this.#bytes.add(piece);
    this.#memory.grew(this, this.#bytes.memoryBytes);
  }

  ended(): void {
    if (!this.#exchange.isOpen) return;
    this.#exchange.owner = null;
    this.#done(this.#take());
  }

  cancelled(): void {
    this.#take();
  }

  giveUp(): void {
    this.#reject(MEMORY_EXHAUSTED);
  }

  #reject(problem: Problem): void {
    this.#take();
    respondWithProblem(this.#exchange, problem);
  }

  #take(): Buffer {
    this.#memory.release(this);
    return this.#bytes.take();
  }
}

function tooLarge(maxBytes: number): Problem {
  const error = `the value is larger than ${maxBytes} bytes`;
  return { status: 413, error, hint: "the server's flag --max-request-bytes sets the limit" };
}

const MEMORY_EXHAUSTED: Problem = {
  status: 503,
  error: "too much is being uploaded at once",
  hint: "retry in a moment",
  headers: { "retry-after": "1" },
};
