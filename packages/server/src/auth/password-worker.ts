/**
 * The worker thread that runs bcrypt. Hashing would block the event loop, and in libuv's pool it would delay the WAL's
 * fsyncs. passwords.ts starts the thread and sends it one request at a time.
 *
 * On Linux each thread has its own priority (PID 0 means the calling thread), so this thread lowers its own. Elsewhere
 * the priority applies to the whole process, and is left unchanged.
 */
import { timingSafeEqual } from "node:crypto";
import { getPriority, platform, setPriority } from "node:os";
import { parentPort } from "node:worker_threads";
import { genSaltSync, hashSync } from "bcryptjs";
import type { BcryptHash, PasswordRequest, PasswordResponse } from "./passwords.ts";

/**
 * The amount by which this thread's nice value is raised. With all cores busy the thread still gets a tenth of a core,
 * so logins make progress.
 */
const NICENESS_INCREMENT = 10;
const NICENESS_MAX = 19;

if (platform() === "linux") lowerPriority();

const port = parentPort!;
port.on("message", (request: PasswordRequest) => port.postMessage(responseTo(request)));

function lowerPriority(): void {
  try {
    setPriority(0, Math.min(NICENESS_MAX, getPriority(0) + NICENESS_INCREMENT));
  } catch {
    // A sandbox may forbid changing the thread's priority. Passwords are then checked at normal priority.
  }
}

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
