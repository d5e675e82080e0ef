/** `quorate gateway`: a TCP proxy in front of a cluster, with the flags of `etcd gateway`. */
import { readEndpoints } from "@quorate/client/cluster";
import { parseDurationMs } from "@quorate/platform";
import type { Command, CommandGroup, Dialect, Program } from "../command/command.ts";
import { CommandError } from "../command/errors.ts";
import { type FlagValues, flag, helpFlagOf } from "../command/flags.ts";
import { commandList, flagUsages, goDialect } from "../command/go-dialect.ts";

/** The delay that etcd uses if --retry-delay is 0. */
const RETRY_DELAY_OF_ZERO_MS = 5 * 60_000;
const RETRY_DELAY_MS_MIN = 10;

const start: Command = {
  name: "start",
  summary: "start the gateway",
  description:
    "Forwards TCP connections from one address to the members of a cluster, and avoids members that are down.",
  operandCount: 0,
  flags: [
    flag("listen-addr", "string", "listen address", "127.0.0.1:23790"),
    flag("endpoints", "strings", "comma separated cluster endpoints", "127.0.0.1:2379"),
    flag("retry-delay", "duration", "duration of delay before retrying failed endpoints", "1m0s"),
    flag("discovery-srv", "string", "DNS domain whose SRV records name the endpoints"),
    flag("discovery-srv-name", "string", "service name to query when using DNS discovery"),
    flag(
      "insecure-discovery",
      "bool",
      "accept SRV records of endpoints without TLS, and verify no certificate",
      "false",
    ),
    flag("trusted-ca-file", "string", "CA file for verifying the endpoints that --discovery-srv finds"),
  ],
  async run(values) {
    const options = {
      ...listenAddressOf(values.text("listen-addr")),
      endpoints: endpointsOf(values.text("endpoints")),
      retryDelayMs: retryDelayMsOf(values),
      discoveryDomain: values.text("discovery-srv").trim(),
      discoveryName: values.text("discovery-srv-name").trim(),
      isDiscoveryInsecure: values.isTrue("insecure-discovery"),
      trustedCaFile: values.text("trusted-ca-file"),
    };
    const { startGateway } = await import("../tcp-gateway/start-gateway.ts");
    await startGateway(options);
    // The gateway runs until a signal terminates the process.
    await new Promise(() => {});
  },
};

const ROOT: CommandGroup = { name: "gateway", summary: "A TCP proxy in front of a cluster", commands: [start] };

function listenAddressOf(text: string): { listenHost: string; listenPort: number } {
  const [, inBrackets, host, port] =
    /^(?:(?:https?|tcp):\/\/)?(?:\[(.+)\]|([^:/\s]*)):(\d{1,5})\/?$/.exec(text.trim()) ?? [];
  if (port !== undefined && Number(port) <= 65_535)
    return { listenHost: inBrackets ?? host!, listenPort: Number(port) };
  const advice = "write a host and a port, such as 127.0.0.1:23790";
  throw new CommandError(`failed to validate listen address ${JSON.stringify(text)}: ${advice}`);
}

function endpointsOf(text: string): { host: string; port: number }[] {
  if (text.trim() === "") return [];
  return readEndpoints(text).map(({ url, host, port, path }) => {
    if (path === null) return { host, port };
    throw new CommandError(`the gateway forwards to TCP addresses, and ${JSON.stringify(url)} is not one`);
  });
}

function retryDelayMsOf(values: FlagValues): number {
  const delayMs = parseDurationMs(values.text("retry-delay"));
  if (delayMs === null || delayMs < 0) throw new CommandError("--retry-delay is negative or too long");
  return delayMs === 0 ? RETRY_DELAY_OF_ZERO_MS : Math.max(delayMs, RETRY_DELAY_MS_MIN);
}

const DIALECT: Dialect = goDialect({
  commandHelp: ({ name, description, flags = [] }, path) =>
    `${description}\n\nUsage:\n  ${path} [flags]\n\nFlags:\n${flagUsages([...flags, helpFlagOf(name)])}`,
  groupHelp: ({ summary, commands }, path) =>
    `${summary}\n\nUsage:\n  ${path} [command]\n\nAvailable Commands:\n${commandList(commands)}\n` +
    `Use "${path} [command] --help" for more information about a command.\n`,
  syntaxError: (message, help) => `Error: ${message}\n${help}`,
  unknownCommand: (word, _root, path) =>
    `Error: unknown command ${JSON.stringify(word)}; did you mean "${path} start"?\n`,
});

export const GATEWAY: Program = { root: ROOT, path: "quorate gateway", dialect: DIALECT };
