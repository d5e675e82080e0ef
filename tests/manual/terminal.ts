/**
 * A sandbox in which documented commands run verbatim, on the standard ports: an installed checkout and a shell. The
 * shell has an isolated network with the addresses 10.0.0.1 to 10.0.0.4 and an empty /var/lib, so that the ports are
 * free and the host is untouched. A page may also use machines 1 to 4, which each have one of these addresses in their
 * own network namespace, and share the directories.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface, type Interface } from "node:readline";
import { sleep, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { unless, without } from "../harness/programs.ts";
import { hasPrinted } from "./page.ts";

const ROOT = join(import.meta.dirname, "../..");
const OWN_MACHINE = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"] as const;
const PREPARE = `
  shopt -s expand_aliases
  set -m
  ip link set lo up && for n in 1 2 3 4; do ip addr add 10.0.0.$n/32 dev lo; done
  # An outgoing connection could take the default ports of a local cluster's fourth and fifth member.
  echo 42379-42380,52379-52380 > /proc/sys/net/ipv4/ip_local_reserved_ports
  mount -t tmpfs tmpfs /var/lib
  staying=
  on() {
    [ -e /run/netns/$1 ] || plug_in
    # What was exported belongs to the first machine's terminal.
    ( unset \${!ETCD*}; ip netns exec $1 bash -O expand_aliases -c "$(alias -p)"$'\\n'"$2" )
  }
  plug_in() {
    mkdir -p /run/netns && mount -t tmpfs tmpfs /run/netns && ip netns add switch
    ip -n switch link add hub type bridge && ip -n switch link set hub up
    for n in 1 2 3 4; do
      ip netns add machine-$n
      ip -n switch link add to-$n type veth peer name eth0 netns machine-$n
      ip -n switch link set to-$n master hub up
      ip -n machine-$n addr add 10.0.0.$n/24 dev eth0
      ip -n machine-$n link set eth0 up
      ip -n machine-$n link set lo up
    done
  }
`;

/** For the `skip` option: false if the sandbox can be created here, else the reason. */
export function withoutOwnMachines(): string | false {
  const command = ["sh", "-ec", "ip link set lo up; ip link add hub type bridge; mount -t tmpfs tmpfs /var/lib"];
  return (
    without("bash") ||
    unless(
      () => execFileSync("unshare", [...OWN_MACHINE, ...command], { stdio: "pipe" }),
      "no machine can be made here",
    )
  );
}

const FOLDERS = ["build", "packages", "examples", "dist"] as const;
/** `npm start` uses the first two files to detect that dependencies are installed. */
const FILES = ["package.json", "package-lock.json", "LICENSE"] as const;

/** The repository as its reader has it after the first `npm start`, in a folder `quorate`. */
export class Checkout {
  readonly #home: string = mkdtempSync(join(tmpdir(), "quorate-manual-"));
  readonly directory: string = join(this.#home, "quorate");

  constructor() {
    execFileSync("npm", ["run", "--silent", "build"], { cwd: ROOT });
    mkdirSync(this.directory);
    // Preserve modification times, so that the copy's build counts as up to date.
    execFileSync("cp", ["-a", ...FOLDERS, ...FILES, this.directory], { cwd: ROOT });
    symlinkSync(join(ROOT, "node_modules"), join(this.directory, "node_modules"));
  }

  /** Removes what the commands of a page have left, beside the checkout too. */
  clean(): void {
    for (const name of readdirSync(this.#home)) {
      if (name !== "quorate") rmSync(join(this.#home, name), { recursive: true });
    }
    const own: readonly string[] = ["node_modules", ...FOLDERS, ...FILES];
    for (const name of readdirSync(this.directory)) {
      if (!own.includes(name)) rmSync(join(this.directory, name), { recursive: true });
    }
  }

  dispose(): void {
    rmSync(this.#home, { recursive: true, force: true, maxRetries: 5 });
  }
}

/**
 * Matches transient errors from membership changes: members have connected too recently, or a learner has not caught
 * up. On a busy machine these last longer than a page says, so the command is retried.
 */
const NOT_YET = /etcdserver: (unhealthy cluster|can only promote a learner member which is in sync with leader)/;

/** Matches a printed join token, and the address that it is issued for, if any. */
const JOIN_TOKEN = /(?:--address (\S+) )?--join (q1-[\w-]{20,})/g;

export class Terminal {
  readonly #shell: ChildProcess;
  readonly #answers: Interface;
  readonly #outputs: string = mkdtempSync(join(tmpdir(), "quorate-manual-output-"));
  readonly #started: Map<string, string> = new Map();
  #count = 0;
  /** The latest join token for each address. The key "" holds the token for any address. */
  readonly #joinTokens: Map<string, string> = new Map();

  constructor({ directory }: Pick<Checkout, "directory">) {
    // In a terminal, curl shows no progress meter. Here the meter would be mixed into the lines of a stream.
    writeFileSync(join(this.#outputs, ".curlrc"), "no-progress-meter\n");
    this.#shell = spawn("unshare", [...OWN_MACHINE, "bash", "--norc"], {
      cwd: directory,
      stdio: ["pipe", "pipe", "inherit"],
      env: { ...process.env, CURL_HOME: this.#outputs, npm_config_update_notifier: "false", npm_config_audit: "false" },
    });
    this.#answers = createInterface({ input: this.#shell.stdout! });
    this.#shell.stdin!.write(PREPARE);
  }

  /**
   * Runs a command until it exits. Throws with its output if it fails or if the output does not match `output`. An
   * empty `output` matches anything.
   */
  async run(typed: string, output: readonly string[], machine?: string): Promise<void> {
    const command = this.#on(machine, typed);
    const file = this.#nextFile();
    const deadline = Date.now() + WAIT_TIMEOUT_MS;
    let code: string;
    let printed: string;
    do {
      code = await this.#ask(`{ ${command}\n} >${file} 2>&1 </dev/null; echo $?`);
      printed = readFileSync(file, "utf8");
    } while (code !== "0" && NOT_YET.test(printed) && Date.now() < deadline);
    if (code !== "0") throw new Error(`$ ${command}\nended with ${code}:\n${printed}`);
    if (!hasPrinted(printed, output)) throw new Error(`$ ${command}\nprinted something else:\n${printed}`);
    this.#rememberJoinTokens(printed);
  }

  #rememberJoinTokens(printed: string): void {
    for (const [, address = "", code] of printed.matchAll(JOIN_TOKEN)) this.#joinTokens.set(address, code!);
  }

  /**
   * Returns the command line to run on `machine`, with the page's abbreviated join token replaced by the last one
   * printed.
   */
  #on(machine: string | undefined, typed: string): string {
    const command = typed.replace(/\bq1-\w+…/, () => this.#joinTokens.get(/--address (\S+)/.exec(typed)?.[1] ?? "")!);
    return machine === undefined ? command : `on ${machine} '${command.replaceAll("'", "'\\''")}'`;
  }

  /** Starts a background command and waits until it has printed `output`. It runs until {@link interrupt}. */
  async start(typed: string, output: readonly string[], machine?: string): Promise<void> {
    const command = this.#on(machine, typed);
    const file = this.#nextFile();
    await this.#ask(
      `{ { ${command}\n} >${file} 2>&1 </dev/null; echo $? >${file}.ended; } & staying="$staying $!"; echo`,
    );
    this.#started.set(command, file);
    const deadline = Date.now() + WAIT_TIMEOUT_MS;
    while (!hasPrinted(readFileSync(file, "utf8"), output)) {
      if (existsSync(`${file}.ended`) || Date.now() > deadline) {
        throw new Error(`$ ${command}\ndid not come to what the page shows:\n${readFileSync(file, "utf8")}`);
      }
      await sleep(20);
    }
    this.#rememberJoinTokens(readFileSync(file, "utf8"));
  }

  /** Returns what a command that was started has printed so far. */
  printedBy(command: string): string {
    return readFileSync(this.#started.get(command)!, "utf8");
  }

  /** Throws if a command that was started has ended with an error by itself. */
  assertNoneFailed(): void {
    for (const [command, file] of this.#started) {
      const code = existsSync(`${file}.ended`) ? readFileSync(`${file}.ended`, "utf8") : "";
      if (code === "" || code === "0\n") continue;
      this.#started.delete(command);
      throw new Error(`$ ${command}\nended by itself:\n${readFileSync(file, "utf8")}`);
    }
  }

  /** Saves a file in the folder where the shell is. */
  async save(name: string, text: string): Promise<void> {
    writeFileSync(join(await this.#ask("pwd"), name), text);
  }

  /** Sends Ctrl-C to all background commands. */
  async interrupt(): Promise<void> {
    await this.#ask("for job in $staying; do kill -INT -- -$job; done; wait $staying 2>/dev/null; staying=; echo");
  }

  async dispose(): Promise<void> {
    const ended = new Promise((resolve) => this.#shell.once("close", resolve));
    this.#shell.kill("SIGKILL");
    await ended;
    rmSync(this.#outputs, { recursive: true });
  }

  #nextFile(): string {
    this.#count++;
    const file = join(this.#outputs, String(this.#count));
    writeFileSync(file, "");
    return file;
  }

  #ask(line: string): Promise<string> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`no end in sight: ${line}`)), WAIT_TIMEOUT_MS);
      this.#answers.once("line", (answer) => {
        clearTimeout(timer);
        resolve(answer);
      });
      this.#shell.stdin!.write(`${line}\n`);
    });
  }
}
