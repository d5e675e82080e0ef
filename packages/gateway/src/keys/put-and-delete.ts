/**
 * PUT and DELETE of a key. PUT stores the request body as the value, byte for byte.
 *
 *   body ─▶ ?ttl: grant a one-write lease ───▶ put, in a transaction if it is conditional ─▶ 201 for a new key, else 204
 *                                                 │ rejected
 *                                                 └─▶ revoke the lease
 *
 * If a put times out, its outcome is unknown. The client may find the key and rely on it, so the lease is not revoked
 * here. The leader ends it if it has no key.
 */
import { ERRORS, oneWriteLeaseId } from "@quorate/api";
import { rpcOf } from "@quorate/api/messages";
import type { Random } from "@quorate/platform";
import type { BodyReader, ExchangeOwner, HttpExchange, HttpRequest } from "@quorate/rpc";
import { BodyBuffer, type BodyMemoryLimiter, type IncomingBody } from "../body-buffers.ts";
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
import { secondsOf } from "./query-parameters.ts";

/** The query parameters that a PUT accepts. */
export const WRITE_PARAMETERS: readonly string[] = ["ttl"];

const PUT = rpcOf("etcdserverpb.KV", "Put");
const GRANT = rpcOf("etcdserverpb.Lease", "LeaseGrant");
const REVOKE = rpcOf("etcdserverpb.Lease", "LeaseRevoke");
const NO_LEASE = 0n;

/** Handles PUT /kv/KEY. Throws BadRequest. */
export function write(context: GatewayContext, request: KeyRequest): void {
  const { services, bodyMemory, maxRequestBytes, random } = context;
  const { exchange, parameters } = request;
  checkBody(exchange.request);
  const ttl = parameters.get("ttl");
  const seconds = ttl === null ? null : secondsOf(ttl, "ttl");
  const condition = conditionOf(exchange);
  readUpload(exchange, maxRequestBytes, bodyMemory, (value) => {
    if (value.length === 0 && !announcesBody(exchange.request)) respondWithProblem(exchange, NO_BODY);
    else new Write(services, request, condition, value).begin(seconds, bodyMemory, random);
  });
}

/**
 * Rejects encoded, multipart and partial bodies, which would store something other than the value that the client
 * intends.
 */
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

/**
 * True if the headers declare a body. A PUT without one is probably a mistake: a bare `curl -X PUT` must not empty the
 * value.
 */
function announcesBody(request: HttpRequest): boolean {
  return request.header("content-length") !== undefined || request.header("transfer-encoding") !== undefined;
}

const NO_BODY: Problem = {
  status: 411,
  error: "the request has no body",
  hint: "to store an empty value: curl -X PUT -d ''",
};

class Write implements IncomingBody {
  readonly #services: Services;
  readonly #request: KeyRequest;
  readonly #condition: Condition;
  /** Null once the value has been passed on, or evicted. */
  #value: Buffer | null;
  #lease: bigint = NO_LEASE;

  constructor(services: Services, request: KeyRequest, condition: Condition, value: Buffer) {
    this.#services = services;
    this.#request = request;
    this.#condition = condition;
    this.#value = value;
  }

  /** While a lease is being granted, the value counts against `memory`. */
  begin(ttl: number | null, memory: BodyMemoryLimiter, random: Random): void {
    this.#request.exchange.outlivesClient?.();
    if (ttl === null) return this.#put();
    memory.grew(this, this.#value!.length);
    this.#grant(ttl, memory, random);
  }

  #grant(ttl: number, memory: BodyMemoryLimiter, random: Random): void {
    const ID = oneWriteLeaseId(random.below(2 ** 32));
    this.#services.unary(this.#request, GRANT, { ID, TTL: ttl }, (failure, granted) => {
      const isTaken = failure?.message === ERRORS.LeaseExists.message;
      if (isTaken) return this.#grant(ttl, memory, random);

      memory.release(this);
      if (failure !== null) return this.#reject(problemOf(failure, this.#request));
      this.#lease = granted!.ID;
      this.#put();
    });
  }

  giveUp(): void {
    this.#value = null;
  }

  #put(): void {
    if (this.#value === null) return this.#reject(MEMORY_EXHAUSTED);
    const { key } = this.#request;
    const put = { key, value: this.#value, lease: this.#lease };
    this.#value = null;
    if (!isConditional(this.#condition)) {
      this.#services.unary(this.#request, PUT, put, (failure, response) => {
        if (failure !== null) this.#fail(failure);
        // For in-process calls, the member reports a new key as a `prevKv` with version 0, if the client may read the
        // key (member/src/services/kv/kv.ts).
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

  /** Reads the key to find out whether the write at `revision` created it, and then responds. */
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

  /** Responds with an error for a write that was definitely not applied, and revokes its lease. */
  #reject(problem: Problem): void {
    // If the revocation fails too, the lease expires on its own.
    if (this.#lease !== NO_LEASE) this.#services.unary(this.#request, REVOKE, { ID: this.#lease }, () => {});
    respondWithProblem(this.#request.exchange, problem);
  }
}

const DELETE = rpcOf("etcdserverpb.KV", "DeleteRange");

/**
 * Handles DELETE /kv/KEY. It deletes exactly one key; there is no way to delete a prefix.
 *
 * As in an object store, it succeeds if the key does not exist. Only in that case does the response have a body, so
 * that a person notices. Throws BadRequest.
 */
export function remove({ services }: GatewayContext, request: KeyRequest): void {
  const { exchange, key } = request;
  const condition = conditionOf(exchange);
  const removed = (deleted: number, revision: number): void => {
    const headers = { "store-revision": String(revision) };
    if (deleted > 0) exchange.respond(204, headers, "");
    else exchange.respond(200, { ...headers, "content-type": "text/plain" }, NOTHING);
  };
  exchange.outlivesClient?.();
  if (!isConditional(condition)) {
    // Use a plain DeleteRange, because a transaction would also require read permission.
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

/**
 * Reads the body of a PUT request, and calls `done` with it unless it is rejected or the client disconnects. A body
 * above `maxBytes` is rejected by its Content-Length before the client sends it, or else as soon as it exceeds the
 * limit. All uploads in progress share `memory`.
 */
export function readUpload(
  exchange: HttpExchange,
  maxBytes: number,
  memory: BodyMemoryLimiter,
  done: (body: Buffer) => void,
): void {
  if (Number(exchange.request.header("content-length") ?? 0) > maxBytes)
    return respondWithProblem(exchange, tooLarge(maxBytes));
  const upload = new Upload(exchange, maxBytes, memory, done);
  exchange.owner = upload;
  exchange.readBody(upload);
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
