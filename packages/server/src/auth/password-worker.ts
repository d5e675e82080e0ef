/**
 * The worker thread that runs bcrypt. Hashing would block the event loop, and in libuv's pool it would delay the WAL's
 * fsyncs. passwords.ts starts the thread and sends it one request at a time.
 *
 * The thread has the member's own priority. A client waits for each hash, and at a lower priority that takes many seconds
 * on a busy machine. A flood of logins cannot starve Raft either, because one thread gets no more than its fair share.
 */
import { timingSafeEqual } from "node:crypto";
import { parentPort } from "node:worker_threads";
import { genSaltSync, hashSync } from "bcryptjs";
import type { BcryptHash, PasswordRequest, PasswordResponse } from "./passwords.ts";

const port = parentPort!;
port.on("message", (request: PasswordRequest) => port.postMessage(responseTo(request)));

function responseTo(request: PasswordRequest): PasswordResponse {
  switch (request.kind) {
    case "hash":
      // Replace the hash prefix $2b$ with $2a$, which Go's bcrypt library uses for the same algorithm.
      return { kind: "hashed", hash: hashSync(request.password, genSaltSync(request.cost).replace("$2b$", "$2a$")) };
    case "verify":
      return { kind: "verified", isRight: isRight(request.password, request.hash) };
    default:
      return request satisfies never;
  }
}

function isRight(password: string, { cost, salt, digest }: BcryptHash): boolean {
  const prefix = `$2a$${String(cost).padStart(2, "0")}$${salt}`;
  const given = Buffer.from(hashSync(password, prefix).slice(-digest.length));
  return timingSafeEqual(given, Buffer.from(digest));
}
