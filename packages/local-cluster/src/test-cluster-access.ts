/** Gives a test cluster the users and roles of an access file, and enables authentication. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";
import { Cluster, methods, readEndpoints, type User } from "@quorate/client/cluster";
import { nodePlatform } from "@quorate/client/machine";
import type { AccessSpec } from "./supervisor-client.ts";

const ROOT = "root";
/** Generous, because the machine may be heavily loaded. */
const CALL_TIMEOUT_MS = 60_000;

/**
 * `quorate` is the command's entry point, and `clientUrls` begin with a member's. Resolves with the names of all users,
 * when every member and observer has authentication on. Rejects with a user-facing Error.
 */
export async function setUpAccess(quorate: string, clientUrls: readonly string[], spec: AccessSpec): Promise<string[]> {
  await applyFile(quorate, clientUrls[0]!, spec);

  const { password } = spec;
  const names = await withClient(clientUrls[0]!, null, async (cluster) => {
    const { users } = await cluster.call(methods.userList, {});
    for (const name of users) await cluster.call(methods.userChangePassword, { name, password });
    if (!users.includes(ROOT)) await cluster.call(methods.userAdd, { name: ROOT, password });
    await cluster.call(methods.userGrantRole, { user: ROOT, role: ROOT });
    await cluster.call(methods.authEnable, {});
    return [...new Set([...users, ROOT])];
  });

  // A login is a write, so its server has applied everything before it.
  const root = { name: ROOT, password };
  await Promise.all(clientUrls.map((url) => withClient(url, root, (cluster) => cluster.call(methods.authStatus, {}))));
  return names;
}

/** Runs the command itself, so that a test reads and refuses a file exactly as a deployment does. */
async function applyFile(quorate: string, endpoint: string, { path, json }: AccessSpec): Promise<void> {
  const isConnectionSetting = (name: string): boolean => name.startsWith("ETCDCTL_") || name === "QUORATE_CLIENT_FILE";
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !isConnectionSetting(name)));
  const flags = ["--yes", `--endpoints=${endpoint}`, `--command-timeout=${CALL_TIMEOUT_MS}ms`];
  const child = spawn(process.execPath, [quorate, "access", "apply", path ?? "-", ...flags], {
    env,
    stdio: ["pipe", "ignore", "pipe"],
  });

  // A command that exits before it has read its input says why.
  child.stdin.on("error", () => {});
  child.stdin.end(json ?? "");
  const [errors, [code]] = await Promise.all([text(child.stderr), once(child, "close")]);
  if (code !== 0) throw new Error(`the option access was refused: ${errors.replace(/^Error: /m, "").trim()}`);
}

async function withClient<Result>(
  url: string,
  user: User | null,
  work: (cluster: Cluster) => Promise<Result>,
): Promise<Result> {
  const endpoints = readEndpoints(url, "http");
  const cluster = new Cluster(nodePlatform(), {
    endpoints,
    user,
    discovers: false,
    timeoutMs: CALL_TIMEOUT_MS,
    takesAny: true,
  });
  try {
    return await work(cluster);
  } finally {
    cluster.close();
  }
}
