/**
 * The HTTP API through which other commands control a running `quorate cluster up`. It listens on a port of 127.0.0.1
 * that is recorded in `control.json`, next to `cluster.json`. Requests must carry the secret from `control.json`. Only
 * the file's owner can read that file.
 *
 *   GET  /ended            returns the names of the members that have exited
 *   GET  /failed           returns the names of the members whose last start failed, unless a port was taken
 *   POST /start/m2,m3      restarts m2 and m3; responds when they are ready, or with the reason why they are not
 *   POST /stop/m2,m3       stops m2 and m3, and responds when they have exited; without names it stops the cluster
 *   POST /reserve/m4,1,2   reserves the name m4 and the ports 1 and 2 for a member that is about to be added
 *   POST /admit/m4         starts m4 for the first time, if it is in the cluster's member list
 *   POST /settle/          drops the members that the cluster has removed, and returns whether each of the rest is running
 *
 * A stale file from a killed process is harmless: its port is closed, or the process on that port does not know the
 * secret.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import type { IncomingMessage, RequestOptions, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text as textOf } from "node:stream/consumers";
import { couldNotLook, isDenial } from "@quorate/host/system/file-lookup";
import { throwIfBroken } from "@quorate/platform";
import { CommandError } from "../command/errors.ts";
import { printWarning } from "../command/lines.ts";
import type { MemberConfig } from "./cluster-config.ts";

// An ES import of node:http would load its lazy exports too, such as WebSocket, which slows down every start.
const { createServer, request } = process.getBuiltinModule("node:http");

/** The result of starting or stopping one member. */
export interface Outcome {
  readonly name: string;
  /** True if the member is ready (after a start), has exited (after a stop), or is running (after `settle`). */
  readonly isDone: boolean;
  /** The message to print after the member's name, such as "is ready on http://127.0.0.1:22379, pid 4711". */
  readonly text: string;
}

export interface ControlHandler {
  exitedMembers(): Promise<readonly string[]>;
  failedMembers(): Promise<readonly string[]>;
  /** Restarts the named members, and resolves with an outcome for each. Unknown names are ignored. */
  restartMembers(names: readonly string[]): Promise<readonly Outcome[]>;
  /**
   * Stops the named members, and resolves with an outcome for each. Without names, the whole cluster stops and `cluster
   * up` exits.
   */
  stopMembers(names: readonly string[]): Promise<readonly Outcome[]>;
  /**
   * Reserves a name and ports for a member that is about to be added. Rejects with a user-facing Error if the cluster's
   * directory cannot be written. The methods `admit` and `settle` reject in the same way.
   */
  reserve(slot: MemberConfig): Promise<Outcome>;
  admit(name: string): Promise<Outcome>;
  /**
   * Drops the local members that the cluster has removed, and resolves with an outcome for each remaining member, which
   * says whether it is running. Resolves with null if no member can return an up-to-date member list.
   */
  settle(): Promise<readonly Outcome[] | null>;
}

/** Calls the handler from another process. Each method rejects with {@link CommandError} if the request fails. */
export type ControlClient = ControlHandler;

const HOST = "127.0.0.1";
/** The timeout of a control API request. It is longer than a starting member needs to replay a large WAL. */
const RESPONSE_TIMEOUT_MS = 120_000;
/** How long a command that can do without `cluster up` waits for its first response. */
const OPTIONAL_TIMEOUT_MS = 10_000;

/**
 * Starts the server side of the control API in `quorate cluster up`, and writes `control.json`. Rejects if either fails.
 * Resolves with a function that stops accepting requests, and resolves when all pending ones have been answered.
 */
export async function serveControl(directory: string, handler: ControlHandler): Promise<() => Promise<void>> {
  const secret = randomBytes(16).toString("hex");
  const server = createServer((asked, response) => void handleRequest(asked, response, handler, secret));
  await once(server.listen(0, HOST), "listening");
  server.unref();
  const file = controlFile(directory);
  const { port } = server.address() as AddressInfo;
  writeFileSync(`${file}.new`, `${JSON.stringify({ port, secret })}\n`, { mode: 0o600 });
  renameSync(`${file}.new`, file);
  return () => {
    rmSync(file, { force: true });
    return new Promise((resolve) => server.close(() => resolve()));
  };
}

async function handleRequest(
  { method, url = "", headers }: IncomingMessage,
  response: ServerResponse,
  handler: ControlHandler,
  secret: string,
): Promise<void> {
  const end = (status: number, content: unknown): void => {
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(content));
  };
  const given = Buffer.from(headers.authorization ?? "");
  const wanted = Buffer.from(secret);
  if (given.length !== wanted.length || !timingSafeEqual(given, wanted)) return end(403, null);
  if (method === "GET" && url === "/ended") return end(200, await handler.exitedMembers());
  if (method === "GET" && url === "/failed") return end(200, await handler.failedMembers());
  const [, action, list] = /^\/(start|stop|reserve|admit|settle)\/([\w,-]*)$/.exec(url) ?? [];
  if (method !== "POST" || list === undefined) return end(404, null);
  try {
    end(200, await dispatch(action!, list === "" ? [] : list.split(","), handler));
  } catch (error) {
    throwIfBroken(error);
    end(500, (error as Error).message);
  }
}

function dispatch(action: string, words: readonly string[], handler: ControlHandler): Promise<unknown> {
  const [name = "", clientPort, peerPort] = words;
  if (action === "start") return handler.restartMembers(words);
  if (action === "stop") return handler.stopMembers(words);
  if (action === "reserve")
    return handler.reserve({ name, clientPort: Number(clientPort), peerPort: Number(peerPort) });
  return action === "admit" ? handler.admit(name) : handler.settle();
}

/**
 * Returns a client for the `quorate cluster up` that runs the cluster in `directory`, or null if this user runs none.
 * Rejects with {@link CommandError} if it cannot tell, because on null a command turns to another cluster.
 */
export async function connectToSupervisor(
  directory: string,
  timeoutMs: number = RESPONSE_TIMEOUT_MS,
): Promise<ControlClient | null> {
  try {
    const { port, secret } = JSON.parse(readFileSync(controlFile(directory), "utf8"));
    await clientAt(port, secret, timeoutMs).exitedMembers();
    return clientAt(port, secret, RESPONSE_TIMEOUT_MS);
  } catch (error) {
    const isUnreadable = couldNotLook(error) && !isDenial(error);
    const hasTimedOut = ((error as Error).cause as Error | undefined)?.name === "AbortError";
    // A killed process leaves its file behind, and another program may have its port by now.
    if (!isUnreadable && !hasTimedOut) return null;

    const why = isUnreadable ? error.message : "it does not respond, and may be suspended";
    throw new CommandError(
      `cannot tell whether quorate cluster up runs in ${directory}: ${why}. If it does not, delete ${controlFile(directory)}`,
      { cause: error },
    );
  }
}

/**
 * Like {@link connectToSupervisor}, for a command that already knows its cluster and can do without `cluster up`. If it
 * cannot tell, it says so on standard error, and resolves with null.
 */
export async function optionalSupervisor(directory: string): Promise<ControlClient | null> {
  try {
    return await connectToSupervisor(directory, OPTIONAL_TIMEOUT_MS);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    printWarning(`Warning: ${error.message}. Continuing without it.`);
    return null;
  }
}

function clientAt(port: number, secret: string, timeoutMs: number): ControlClient {
  const send = <Answer>(path: string, method = "POST"): Promise<Answer> =>
    requestJson<Answer>({ host: HOST, port, method, path, headers: { authorization: secret } }, timeoutMs).catch(
      (cause: Error) => {
        throw new CommandError(`quorate cluster up did not report the state of its members: ${cause.message}`, {
          cause,
        });
      },
    );
  return {
    exitedMembers: () => send("/ended", "GET"),
    failedMembers: () => send("/failed", "GET"),
    restartMembers: (names) => send(`/start/${names.join()}`),
    stopMembers: (names) => send(`/stop/${names.join()}`),
    reserve: ({ name, clientPort, peerPort }) => send(`/reserve/${name},${clientPort},${peerPort}`),
    admit: (name) => send(`/admit/${name}`),
    settle: () => send("/settle/"),
  };
}

async function requestJson<Answer>(options: RequestOptions, timeoutMs: number): Promise<Answer> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const signal = AbortSignal.timeout(timeoutMs);
    request({ ...options, signal, agent: false }, resolve)
      .on("error", reject)
      .end();
  });
  const body = await textOf(response);
  if (response.statusCode === 200) return JSON.parse(body);
  throw new Error(response.statusCode === 500 ? body : `status ${response.statusCode}`);
}

function controlFile(directory: string): string {
  return join(directory, "control.json");
}
