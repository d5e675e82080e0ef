/** `quorate console`: serves a remote cluster's web console on this machine, to the user's browser alone. */
import { once } from "node:events";
import { TlsDialer } from "@quorate/client/machine";
import type { Command } from "../command/command.ts";
import { CommandError } from "../command/errors.ts";
import type { Flag, FlagValues } from "../command/flags.ts";
import { printLine, printWarning } from "../command/lines.ts";
import { plainDialect } from "../command/plain-dialect.ts";
import { runCommand } from "../command/run.ts";
import { stopSignal } from "../command/signals.ts";
import {
  addressOf,
  clientFileOf,
  connectionFlagsWith,
  LOGIN_FLAGS,
  resolveConnection,
  setting,
  tlsOptionsOf,
} from "../connection/connection-options.ts";
import { Failover } from "../console/failover.ts";
import { ProxyServer } from "../console/proxy-server.ts";

const ENDPOINTS_HELP =
  "The members to connect to, separated by commas. Default: those of the client file, or $ETCDCTL_ENDPOINTS.";

const FLAGS: readonly Flag[] = [
  ...connectionFlagsWith({ help: ENDPOINTS_HELP }).filter((flag) => !LOGIN_FLAGS.includes(flag)),
  {
    name: "port",
    type: "string",
    placeholder: "PORT",
    help: "The port to listen on, at 127.0.0.1. Default: a free one.",
  },
];

const COMMAND: Command = {
  name: "console",
  summary: "",
  // A script that has read the link may close the pipe.
  outputPolicy: "finish",
  description: `quorate console --client-file FILE [flags]
    Serve a cluster's web console on this machine, and print the link that opens it. The command connects with your client
    certificate, so the browser needs none. Other users of this machine cannot use it. Ctrl-C stops it.`,
  flags: FLAGS,
  epilog:
    "Exit codes: 0 stopped by a signal; 1 no member serves the console, or the port is taken; 2 invalid arguments or files.",
  operandPlace: "nowhere",
  run: serve,
};

/** Runs the command until SIGINT or SIGTERM, and resolves with the exit code. */
export function startConsole(args: readonly string[]): Promise<number> {
  return runCommand(COMMAND, { dialect: plainDialect({ namesHelp: false }) }, args);
}

async function serve(values: FlagValues): Promise<number> {
  const port = values.wholeNumber("port", 0, 65_535) ?? 0;
  const connection = await resolveConnection(values, { ignoresUser: true });
  const source = setting(values, "endpoints") === undefined ? clientFileOf(values) : null;
  const cluster = new Failover({
    addresses: () => source?.file.endpoints.map((text) => addressOf(text, values)) ?? connection.addresses,
    dialer: new TlsDialer(() => tlsOptionsOf(values, connection)),
    report: (sentence) => printWarning(`quorate console: ${sentence}`),
  });
  const { endpoint } = await cluster.select();
  const server: ProxyServer = new ProxyServer(cluster, () =>
    printLine(`A browser has opened the console. To open it again:  ${server.link}`),
  );
  await server.listen(port).catch((error: NodeJS.ErrnoException) => {
    const cause = error.code === "EADDRINUSE" ? "is in use" : `cannot be used (${error.code})`;
    throw new CommandError(`port ${port} ${cause}; without --port, a free one is chosen`, { cause: error });
  });
  const stopped = once(stopSignal(), "abort");
  printLine(`Connected to ${endpoint}. Open this link in your browser; it works once. Ctrl-C stops the console.`);
  printLine(server.link);
  await stopped;
  server.close();
  cluster.close();
  return 0;
}
