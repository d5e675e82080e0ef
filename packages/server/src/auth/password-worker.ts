/**
 * Hashes passwords in a thread of its own, because a hash would block the event loop, and in libuv's pool the log's
 * syncs would wait behind it. passwords.ts starts it and sends it one request at a time.
 *
 * On Linux each thread has its own priority (and 0 stands for the calling thread), so this one gives way to all others.
 * Elsewhere the priority is that of the whole process, and stays as it is.
 */
import { timingSafeEqual } from "node:crypto";
import { getPriority, platform, setPriority } from "node:os";
import { parentPort } from "node:worker_threads";
import { genSaltSync, hashSync } from "bcryptjs";
import type { BcryptHash, PasswordRequest, PasswordResponse } from "./passwords.ts";

/** How much nicer than the others this thread is. With all cores busy it still gets a tenth of one, so log-ins get done. */
const NICENESS_INCREMENT = 10;
const NICENESS_MAX = 19;

if (platform() === "linux") lowerPriority();

const port = parentPort!;
port.on("message", (request: PasswordRequest) => port.postMessage(responseTo(request)));

function lowerPriority(): void {
  try {
    setPriority(0, Math.min(NICENESS_MAX, getPriority(0) + NICENESS_INCREMENT));
  } catch {
    // A sandbox may forbid this. Passwords are then checked at normal priority.
  }
}

function responseTo(request: PasswordRequest): PasswordResponse {
  switch (request.kind) {
    case "hash":
      // $2a$ is what Go's library calls the same algorithm.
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
