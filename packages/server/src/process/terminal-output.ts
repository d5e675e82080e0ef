/**
 * What `quorate serve` shows on a terminal in place of its JSON log: the progress of the start, a greeting, and warnings
 * in plain text.
 */

import { resolve } from "node:path";
import { shellQuote } from "@quorate/health";
import type { Config } from "@quorate/host/config/config";
import { isLoopback, isWildcard } from "@quorate/host/config/listen-urls";
import { entryText, parseLogLine, ReadableWarnings } from "@quorate/host/log/readable-log";
import { type ZapLevel, ZapLog } from "@quorate/host/log/zap-log";
import { isTls, type ServiceUrl, VERSIONS } from "@quorate/membership";
import type { Clock } from "@quorate/platform";
import { tableLines } from "@quorate/platform/table";
import { lineWidth, printable, wrapped } from "@quorate/platform/terminal-text";

/** The messages of the level "info" that somebody may be waiting for. */
const PROGRESS =
  /^(convert|waiting for|this (new )?member (has|votes|leaves|was)|created a CA|authentication is|repaired|fetching|a finding has ended|received signal)/;
/** The endpoints that commands use without a flag. */
const DEFAULT_ENDPOINT = /^http:\/\/(localhost|127\.0\.0\.1):2379$/;
/** The same for a member with the built-in CA, whose certificate commands find by themselves. */
const OWN_CA_ENDPOINT = /^https:\/\/(localhost|127\.0\.0\.1):2379$/;

export interface Terminal {
  /** What the user types to run this program. */
  readonly program: string;
  /** 0 if unknown. */
  readonly columns: number;
  write(text: string): void;
}

export interface GreetedMember {
  readonly config: Pick<
    Config,
    "dataDirectory" | "listenClientHttpUrls" | "listenClientUrls" | "builtInCa" | "observes" | "servesConsole" | "tls"
  >;
  readonly otherMembers: readonly unknown[];
  readonly isAuthEnabled: boolean;
}

export class TerminalOutput {
  readonly log: ZapLog;
  readonly #terminal: Terminal;
  readonly #clock: Clock;
  readonly #warnings = new ReadableWarnings();
  /** The risks of settings that are usual on a developer's machine. The greeting mentions them. */
  readonly #notes = new Set<string>();

  constructor(terminal: Terminal, clock: Clock, level: ZapLevel) {
    this.#terminal = terminal;
    this.#clock = clock;
    this.log = new ZapLog({ level, format: "json", clock, write: (line) => this.#show(line) });
  }

  /** Call when the member serves. The first line has the words for which scripts wait in the log. */
  greet(member: GreetedMember): void {
    const { config } = member;
    const { program, columns } = this.#terminal;
    const width = lineWidth(columns);
    const endpoint = preferredOf(config.listenClientUrls);
    const address = endpoint === undefined ? config.listenClientUrls[0]!.text : addressOf(endpoint);
    const web = preferredOf(config.listenClientHttpUrls) ?? endpoint;
    const needsCertificate = web === undefined || (isTls(web) && config.tls.requireClientCertificate);
    const isFound = config.builtInCa !== null && OWN_CA_ENDPOINT.test(address);
    const page = needsCertificate ? `${program} console${isFound ? "" : " --help"}` : `${addressOf(web)}/`;
    const facts = [
      ["Endpoint", address],
      ...(config.servesConsole ? [["Console", page]] : []),
      ["Data", resolve(config.dataDirectory)],
    ];
    this.#print([
      "",
      ...wrapped(`Quorate ${VERSIONS.own} is ready to serve client requests.`, width),
      "",
      ...tableLines(
        facts.map((fact) => fact.map(printable)),
        { widths: [8], left: "  " },
      ),
      "",
      "Try this in another terminal:",
      `  ${printable(`${program} ${commandFor(member, endpoint, address)}`)}`,
      "",
      ...[...this.#notes].flatMap((note) => wrapped(`Note: ${note}`, width)),
      ...wrapped("Ctrl-C stops the member. With --log-level=info it prints its whole log.", width),
      "",
    ]);
  }

  #show(line: string): void {
    const entry = parseLogLine(line);
    if (entry === null) return this.#print([printable(line.trimEnd())]);
    const { level, msg, risk, stacktrace } = entry;
    if (level === "info" && msg === "insecure setting") return void this.#notes.add(String(risk));
    const progress = PROGRESS.test(msg) ? entryText(entry) : null;
    const text = level === "info" ? progress : this.#warnings.textOf(entry, this.#clock.monotonicMs());
    if (text === null) return;
    const stack = typeof stacktrace === "string" ? stacktrace.split("\n").map(printable) : [];
    const time = `${String(entry.ts).slice(11, 19)} `;
    this.#print([...wrapped(text, lineWidth(this.#terminal.columns), time, "  "), ...stack]);
  }

  #print(lines: readonly string[]): void {
    this.#terminal.write(`${lines.join("\n")}\n`);
  }
}

/** Returns the TCP address that is easiest to use from this machine. */
function preferredOf(urls: readonly ServiceUrl[]): ServiceUrl | undefined {
  const ports = urls.filter(({ path }) => path === "");
  return ports.find((url) => !isTls(url)) ?? ports.find(isLoopback) ?? ports[0];
}

function addressOf(url: ServiceUrl): string {
  return isWildcard(url) ? `${url.scheme}://localhost:${url.port}` : url.text;
}

/**
 * Suggests a write only for a sole member that this machine alone uses without credentials. `cluster status` changes
 * nothing, and says which credentials it lacks.
 */
function commandFor(
  { config, otherMembers, isAuthEnabled }: GreetedMember,
  endpoint: ServiceUrl | undefined,
  address: string,
): string {
  const isDefault = DEFAULT_ENDPOINT.test(address) || (config.builtInCa !== null && OWN_CA_ENDPOINT.test(address));
  const flag = isDefault ? "" : ` --endpoints=${shellQuote(address)}`;
  const isAlone = otherMembers.length === 0 && config.builtInCa === null && !config.observes;
  const isOpen = !isAuthEnabled && (endpoint === undefined || (!isTls(endpoint) && isLoopback(endpoint)));
  const ca = endpoint !== undefined && isTls(endpoint) && config.builtInCa === null ? " --cacert=CA_FILE" : "";
  return `${isAlone && isOpen ? "put greeting hello" : "cluster status"}${flag}${ca}`;
}
