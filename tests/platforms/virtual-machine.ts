/**
 * Debian's kernel under qemu, for what the host's kernel may lack. A guest runs from an initramfs with BusyBox, sees the
 * host's /usr and this repository read-only, and has no network but a tap device.
 *
 * The CPU is emulated, so the tests need no KVM. The guest's clock counts instructions while the guest is busy (-icount),
 * so neither the emulation nor a busy host makes a timeout expire inside it.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync, globSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { HOW_TO_INSTALL } from "../../packaging/tools.ts";
import type { Host } from "../harness/network.ts";
import { RunningCommand, until } from "../harness/processes.ts";
import { CACHE, ROOT, withoutTools } from "./harness.ts";

/** `npm run programs` unpacks Debian's linux-image and busybox-static here. */
const KERNEL = join(CACHE, "programs/guest-kernel");
const BUSYBOX = join(KERNEL, "bin/busybox");
const SHARED = ["/usr", ROOT];
const BOOT_MODULES = ["virtio_pci", "virtio_net", "9pnet_virtio", "9p"];

/** The timeout of any wait for a guest, whose speed depends on the host's load. */
export const GUEST_TIMEOUT_MS = 600_000;

/** For the `skip` option: false if a guest can be started here, else the reason. */
export function withoutVirtualMachines(): string | false {
  if (process.platform !== "linux" || process.arch !== "x64") return "the guest runs the programs of an x64 Linux host";
  if (!existsSync(BUSYBOX)) return `there is no kernel in ${KERNEL}; ${HOW_TO_INSTALL}`;
  return withoutTools("qemu-system-x86_64");
}

export interface MachineOptions {
  /** An empty directory for the machine's files. */
  readonly directory: string;
  /** Where qemu runs. */
  readonly host: Host;
  /** The host's tap device, which becomes eth0. */
  readonly tap: string;
  /** The kernel modules to load, besides their dependencies. */
  readonly modules: readonly string[];
}

export class VirtualMachine {
  readonly #qemu: RunningCommand;
  #commandCount = 0;

  /** Starts to boot. */
  constructor({ directory, host, tap, modules }: MachineOptions) {
    writeInitramfs(directory, [...BOOT_MODULES, ...modules]);
    const args = [
      ...["-nodefaults", "-display", "none", "-serial", "stdio", "-no-reboot", "-m", "1536"],
      ...["-accel", "tcg", "-cpu", "Nehalem,+rdrand", "-icount", "shift=0"],
      ...["-kernel", join(KERNEL, "vmlinux"), "-initrd", join(directory, "initramfs")],
      ...["-append", "console=ttyS0 loglevel=1 panic=-1 mitigations=off cryptomgr.notests ipv6.disable=1"],
      ...SHARED.flatMap((path, i) => [
        "-virtfs",
        `local,path=${path},mount_tag=shared${i},security_model=none,readonly=on,multidevs=remap`,
      ]),
      ...[
        "-netdev",
        `tap,id=net,ifname=${tap},script=no,downscript=no`,
        "-device",
        "virtio-net-pci,netdev=net,romfile=",
      ],
    ];
    this.#qemu = new RunningCommand(...host.command("qemu-system-x86_64", args));
  }

  async powerOff(): Promise<void> {
    await this.#qemu.stop();
  }

  /** Runs a script as root, after all earlier ones. Resolves with its output, and rejects if one of its commands fails. */
  async run(script: string): Promise<string> {
    // The kernel discards what it receives before it has set up the serial port.
    await this.#untilPrinted("the guest has booted", /^booted$/m);
    const id = this.#commandCount++;
    this.#qemu.write(`echo begin-${id}; (set -e\n${script}\n) </dev/null 2>&1; echo "end-${id} $?"\n`);
    const [, output, code] = await this.#untilPrinted(script, new RegExp(`begin-${id}\\n([^]*)end-${id} (\\d+)\\n`));
    if (code !== "0") throw new Error(`exit code ${code} of: ${script}\n${output}`);
    return output!.trim();
  }

  async #untilPrinted(claim: string, pattern: RegExp): Promise<RegExpExecArray> {
    const qemu = this.#qemu;
    const hasExited = (): boolean => qemu.child.exitCode !== null || qemu.child.signalCode !== null;
    await until(claim, () => pattern.test(qemu.output) || hasExited(), GUEST_TIMEOUT_MS);
    const match = pattern.exec(qemu.output);
    if (match === null) throw new Error(`qemu has exited before: ${claim}\n${qemu.output.slice(-4000)}`);
    return match;
  }
}

function writeInitramfs(directory: string, modules: readonly string[]): void {
  const root = join(directory, "root");
  for (const name of ["busybox", "modules", "etc", "dev", "proc", "sys", "run", "tmp"]) {
    mkdirSync(join(root, name), { recursive: true });
  }
  for (const name of ["bin", "sbin", "lib", "lib64"]) symlinkSync(`usr/${name}`, join(root, name));
  for (const name of ["netconfig", "protocols", "rpc", "services"])
    copyFileSync(`/etc/${name}`, join(root, "etc", name));
  copyFileSync(BUSYBOX, join(root, "busybox/sh"));
  const files = withDependencies(modules);
  for (const file of files) copyFileSync(file, join(root, "modules", basename(file)));
  const init = `#!/busybox/sh
    set -e
    export PATH=/usr/sbin:/usr/bin HOME=/tmp
    /busybox/sh -c 'exec -a mount /busybox/sh -t proc proc /proc'
    mount -t sysfs sysfs /sys
    mount -t devtmpfs dev /dev
    stty raw -echo
    ${files.map((file) => `insmod /modules/${basename(file)}`).join("\n")}
    ${SHARED.map((path, i) => `mkdir -p '${path}'; mount -t 9p -o ro,cache=loose,msize=512000 shared${i} '${path}'`).join("\n")}
    echo
    echo booted
    exec sh /dev/console`;
  writeFileSync(join(root, "init"), init, { mode: 0o755 });
  execFileSync("sh", ["-c", 'find . | "$0" cpio -o -H newc >../initramfs', BUSYBOX], { cwd: root, stdio: "pipe" });
}

/** Returns the files of the modules, each after those that it depends on. */
function withDependencies(names: readonly string[]): string[] {
  const all = globSync(join(KERNEL, "lib/modules/**/*.ko"));
  const filesOf = (name: string): string[] => {
    const file = all.find((each) => basename(each, ".ko").replaceAll("-", "_") === name.replaceAll("-", "_"));
    if (file === undefined) throw new Error(`the kernel in ${KERNEL} has no module ${name}`);
    const dependencies = /\0depends=([^\0]+)/.exec(readFileSync(file, "latin1"))?.[1]?.split(",") ?? [];
    return [...dependencies.flatMap(filesOf), file];
  };
  return [...new Set(names.flatMap(filesOf))];
}
