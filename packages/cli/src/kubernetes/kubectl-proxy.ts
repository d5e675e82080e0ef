/**
 * Reaches an API server through the user's own kubectl, so that every kind of credential in a kubeconfig works.
 *
 * One `kubectl proxy` serves all requests of a command. It reads the kubeconfig once, so the cluster that was checked
 * is the one that is changed. It acts with the user's rights, so it listens on a Unix socket in a directory that only
 * the user can enter, and it ends with this process, even after a SIGKILL.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { Agent, type IncomingMessage, request } from "node:http";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { parseJson } from "@quorate/kubernetes/decoding/json";
import { isMap } from "@quorate/kubernetes/decoding/values";
import { inlineOf } from "@quorate/kubernetes/decoding/yaml";
import type { ApiResponse, ApiServer, Method } from "@quorate/kubernetes/recovery/api-server";
import { nullOnError } from "@quorate/platform";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError } from "../command/errors.ts";

/** A context of a kubeconfig. */
export interface KubeContext {
  readonly name: string;
  /** The API server's URL. */
  readonly server: string;
}

/** The API server's own limit for a request is a minute. */
const TIMEOUT_MS = 75_000;

/**
 * Runs kubectl with the arguments after the first, until standard input is closed. It then removes the directory that
 * the first names, and ends its own process group. Only kubectl keeps the output open, whose end so shows its exit.
 */
const SUPERVISOR = `
directory=$1
shift
kubectl "$@" </dev/null &
exec >/dev/null 2>&1
read -r line
rm -rf -- "$directory"
kill -TERM -$$
`;

/** Resolves with the context of this name, or with the current one for "". Rejects with CommandError. */
export async function kubeContextOf(name: string, environment: NodeJS.ProcessEnv): Promise<KubeContext> {
  const words = ["config", "view", "--minify", "--output=json", ...(name === "" ? [] : [`--context=${name}`])];
  const { stdout } = await promisify(execFile)("kubectl", words, { env: environment, timeout: TIMEOUT_MS }).catch(
    (error: NodeJS.ErrnoException & { stderr?: string }) => {
      if (error.code === "ENOENT") throw new CommandError("--kubectl needs the program kubectl on PATH");

      const reason = printable(error.stderr?.trim() || error.message);
      throw new CommandError(`kubectl finds no cluster; check KUBECONFIG and --kube-context: ${reason}`);
    },
  );

  const context = nullOnError(() => {
    const config = JSON.parse(stdout);
    return { name: config.contexts[0].name, server: config.clusters[0].cluster.server };
  });
  if (!context?.name || !context.server) throw new CommandError("kubectl's configuration names no cluster");
  return context;
}

export class KubectlProxy implements ApiServer {
  readonly #directory: string;
  readonly #socketPath: string;
  readonly #supervisor: ChildProcess;
  readonly #agent = new Agent({ keepAlive: true });

  /** `onMessage` gets each line that kubectl prints on stderr, such as a login's URL. Rejects with CommandError. */
  static async start(
    context: KubeContext,
    environment: NodeJS.ProcessEnv,
    onMessage: (line: string) => void,
  ): Promise<KubectlProxy> {
    try {
      const proxy = new KubectlProxy(context, environment);
      createInterface({ input: proxy.#supervisor.stderr! }).on("line", onMessage);
      await proxy.#untilListening();
      return proxy;
    } catch (error) {
      throw new CommandError(`kubectl proxy did not start: ${printable((error as Error).message)}`);
    }
  }

  private constructor(context: KubeContext, environment: NodeJS.ProcessEnv) {
    this.#directory = mkdtempSync(resolve(tmpdir(), "quorate-kubectl-"));
    this.#socketPath = join(this.#directory, "socket");

    const words = ["proxy", `--context=${context.name}`, `--unix-socket=${this.#socketPath}`, "--append-server-path"];
    // In a session of its own, it outlasts a Ctrl-C for as long as the step in flight needs it.
    const options = { env: environment, detached: true };
    this.#supervisor = spawn("/bin/sh", ["-c", SUPERVISOR, "sh", this.#directory, ...words], options);
    this.#supervisor.stdin!.on("error", () => {});
  }

  /** Rejects with CommandError if the API server does not respond. The request may then have been executed. */
  async request(method: Method, path: string, body?: object): Promise<ApiResponse> {
    let code: number;
    let warnings: string[];
    let answer: string;
    try {
      const response = await this.#send(method, path, body === undefined ? "" : inlineOf(body));
      code = response.statusCode!;
      warnings = response.headersDistinct.warning ?? [];
      answer = await text(response);
    } catch (error) {
      throw unreachable((error as Error).message);
    }

    // Any other response is the proxy's own.
    const parsed = nullOnError(() => parseJson(answer));
    if (code >= 500 && !isMap(parsed)) throw unreachable(answer.trim().slice(0, 200) || `status ${code}`);
    if (code < 300 && !isMap(parsed)) throw unreachable("the response is not a JSON object");
    return { code, body: parsed, warnings };
  }

  close(): void {
    this.#agent.destroy();
    for (const stream of this.#supervisor.stdio) stream?.destroy();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  /** kubectl prints a line when it listens. */
  async #untilListening(): Promise<void> {
    const { stdout, stderr } = this.#supervisor;
    try {
      await new Promise((resolve, reject) => {
        stdout!.once("data", resolve).resume();
        stderr!.once("end", () => reject(new Error("it has exited")));
        this.#supervisor.once("error", reject);
        AbortSignal.timeout(TIMEOUT_MS).onabort = () => reject(new Error("it does not listen"));
      });
    } catch (error) {
      this.close();
      throw error;
    }
  }

  async #send(method: Method, path: string, body: string): Promise<IncomingMessage> {
    const headers = {
      accept: "application/json",
      "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      "content-length": Buffer.byteLength(body),
    };
    const target = { socketPath: this.#socketPath, agent: this.#agent, signal: AbortSignal.timeout(TIMEOUT_MS) };

    const sent = request({ ...target, method, path, headers });
    // An error after the response has begun also ends the response's stream.
    sent.on("error", () => {}).end(body);
    const [response] = await once(sent, "response");
    return response;
  }
}

function unreachable(reason: string): CommandError {
  return new CommandError(`the API server does not respond through kubectl: ${printable(reason)}`);
}
