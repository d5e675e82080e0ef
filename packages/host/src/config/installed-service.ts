/** Leads to the systemd service (packaging/quorate.service), of which a machine that prints a start command cannot know. */
import { existsSync, readFileSync } from "node:fs";
import { shellQuote } from "@quorate/health";
import { textOrEmpty } from "../system/best-effort.ts";
import { environmentName } from "./flags.ts";
import type { FoundSettings } from "./read-config.ts";

/** The data directory that the OS packages and container images use. */
export const INSTALLED = "/var/lib/quorate/data";

/** True if this installation has the unit under a running systemd, and this process is not part of any service. */
export function isBesideService(): boolean {
  // The result only selects advice, so a unit that cannot be seen counts as absent.
  if (!/^\/(opt|usr\/lib)\/quorate/.test(process.execPath) || !existsSync("/run/systemd/system")) return false;
  // A desktop's terminals inherit the variable that systemd gives to services.
  if (process.env.INVOCATION_ID && !process.getBuiltinModule("node:tty").isatty(0)) return false;
  return ["/etc", "/usr/lib"].some((root) => existsSync(`${root}/systemd/system/quorate.service`));
}

/** True if an interactive shell runs this process in the foreground. Scripts get no advice in place of their result. Linux only. */
export function isTyped(): boolean {
  const [, , , session, , foreground] = readFileSync("/proc/self/stat", "latin1").split(") ").at(-1)!.split(" ");
  // Without its option use_pty, sudo itself leads the process group.
  const isSudo = foreground === `${process.ppid}` && textOrEmpty(`/proc/${foreground}/comm`, "latin1") === "sudo\n";
  // A script's commands stay in its process group, and one that `ssh -t` or tmux runs by itself leads its session.
  return process.stderr.isTTY === true && (isSudo || foreground === `${process.pid}`) && session !== foreground;
}

/** Returns how to give these settings to the service, if they are those of a printed join or restore. Else null. */
export function serviceAdvice({ settings, file }: FoundSettings, dataDirectory: string): string | null {
  const joins = settings.has("join") || settings.get("initial-cluster-state") === "existing";
  // A directory that cannot be seen leads to the advice, and nothing is started.
  const isMeant = settings.has("data-dir") ? dataDirectory === INSTALLED : joins && !existsSync(dataDirectory);
  if (!isMeant || file !== null || settings.has("force-new-cluster")) return null;
  const quoted = (value: string): string => (/[\s"'\\]/.test(value) ? `"${value.replace(/["\\]/g, "\\$&")}"` : value);
  // With an address of its own, a restored member does without the token of an earlier cluster that the file may hold.
  const all = settings.has("address") ? new Map([["join", ""], ...settings]) : settings;
  const lines = [...all].map(([name, value]) => shellQuote(`${environmentName(name)}=${quoted(value)}`));
  return `quorate serve: nothing was started, because a member outside this machine's service is gone after a reboot. To start it in the service:
  printf '\\n%s\\n' ${lines.join(" ")} | sudo tee -a /etc/quorate.env
  sudo systemctl enable quorate && sudo systemctl restart quorate
For a member outside the service, give --data-dir a directory of its own.\n`;
}
