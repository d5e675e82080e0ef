/** A machine with a container engine and without Node: a network namespace in which `docker` runs Podman. */
import { execFile, spawnSync } from "node:child_process";
import { globSync, mkdirSync, mkdtempSync, rmdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { promisify } from "node:util";

const COMMAND_TIMEOUT_MS = 300_000;

export class PodmanMachine implements Disposable {
  readonly directory: string = mkdtempSync(join(tmpdir(), "quorate-podman-"));
  /** The variables of the machine's shell. */
  readonly variables: Record<string, string> = {};
  readonly #enter: readonly string[];

  /** `namespace` is a name of `ip netns`. */
  constructor(namespace: string) {
    const { directory } = this;
    // `ip netns exec` would hide the cgroups.
    this.#enter = [`--net=/run/netns/${namespace}`, "/bin/sh", "-ec"];
    mkdirSync(join(directory, "bin"));
    // Podman's default limits may exceed this process's own.
    writeFileSync(
      join(directory, "containers.conf"),
      `[containers]\ndefault_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]\n` +
        `[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "none"\nruntime = "runc"\ntmp_dir = "${directory}/tmp"\n` +
        `[network]\nnetwork_config_dir = "${directory}/networks"\n`,
    );
    // A relative parent keeps the containers within the cgroups of the test.
    writeFileSync(
      join(directory, "bin/docker"),
      `#!/bin/sh
      export PATH='${process.env.PATH}' CONTAINERS_CONF=${directory}/containers.conf
      [ "$1" != compose ] || { shift; exec podman-compose --podman-path ${directory}/bin/docker "$@"; }
      [ "$1" != run ] || { shift; set -- run --pull=never --cgroups=no-conmon --cgroup-parent=${basename(directory)} "$@"; }
      exec podman --root ${directory}/storage --runroot ${directory}/run "$@"\n`,
      { mode: 0o755 },
    );
    for (const name of ["curl", "grep", "sha256sum"]) symlinkSync(`/usr/bin/${name}`, join(directory, "bin", name));
  }

  /** Runs shell commands, and resolves with their standard output. Rejects if one fails. */
  async type(commands: string): Promise<string> {
    const { stdout } = await promisify(execFile)("/usr/bin/nsenter", [...this.#enter, commands], this.#options());
    return stdout;
  }

  [Symbol.dispose](): void {
    spawnSync("/usr/bin/nsenter", [...this.#enter, "docker rm --all --force --time 0"], this.#options());
    spawnSync("umount", ["--quiet", join(this.directory, "storage/overlay")]);
    rmSync(this.directory, { recursive: true, force: true });
    for (const group of globSync(`/sys/fs/cgroup/**/${basename(this.directory)}`)) rmdirSync(group);
  }

  #options(): { cwd: string; env: NodeJS.ProcessEnv; timeout: number } {
    const env = { ...this.variables, PATH: join(this.directory, "bin") };
    return { cwd: this.directory, env, timeout: COMMAND_TIMEOUT_MS };
  }
}
