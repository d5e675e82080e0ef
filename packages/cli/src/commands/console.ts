/** `quorate console`: serves a remote cluster's web console on this machine, to the user's browser alone. */
import { once } from "node:events";
import { TlsDialer } from "@quorate/client/machine";
import { handleCommandCompletion } from "../command/completion.ts";
import { CommandError, UsageError } from "../command/errors.ts";
import {
  completionFlagsOf,
  type OptionTable,
  type OptionValues,
  runSubcommand,
  type Subcommand,
  wholeNumber,
} from "../command/option-parser.ts";
import {
  addressOf,
  CONNECTION_OPTIONS,
  clientFileOf,
  resolveConnection,
  setting,
  tlsOptionsOf,
} from "../connection/connection-options.ts";
import { Failover, Unavailable } from "../console/failover.ts";
import { ProxyServer } from "../console/proxy-server.ts";
import { printLine } from "../command/output.ts";
import { printWarning } from "../command/output.ts";
import { stopSignal } from "../command/signals.ts";

const { user: _user, password: _password, ...CERTIFICATE_OPTIONS } = CONNECTION_OPTIONS;
const OPTIONS: OptionTable = {
  ...CERTIFICATE_OPTIONS,
  endpoints: {
    ...CONNECTION_OPTIONS.endpoints!,
    help: "The members to connect to, separated by commas. Default: those of the client file, or $ETCDCTL_ENDPOINTS.",
  },
  port: { type: "string", value: "PORT", help: "The port to listen on, at 127.0.0.1. Default: a free one." },
};

const COMMAND: Subcommand = {
  usage: `quorate console --client-file FILE [flags]
    Serve a cluster's web console on this machine, and print the link that opens it. The command connects with your client
    certificate, so the browser needs none. Other users of this machine cannot use it. Ctrl-C stops it.`,
  options: OPTIONS,
  epilog:
    "Exit codes: 0 stopped by a signal; 1 no member serves the console, or the port is taken; 2 invalid arguments or files.",
  operands: "nowhere",
  run: serve,
};

/** Runs the command until SIGINT or SIGTERM, and resolves with the exit code. */
export async function consoleCommand(args: readonly string[]): Promise<number> {
  if (handleCommandCompletion({ name: "console", summary: "", flags: completionFlagsOf(OPTIONS) }, [], args)) return 0;
  try {
    return await runSubcommand(COMMAND, args);
  } catch (error) {
    if (!(error instanceof CommandError || error instanceof Unavailable)) throw error;
    printWarning(`quorate console: ${error.message}`);
    return error instanceof UsageError ? 2 : 1;
  }
}

async function serve(values: OptionValues): Promise<number> {
  const port = wholeNumber(values, "port", 0, 65_535) ?? 0;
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
