/**
 * Defines the files of the container image, for both the release's archive (packaging/image.ts) and packaging/Dockerfile,
 * which runs `node packaging/image/root-file-system.ts DIRECTORY [amd64|arm64]`. No program of the image is run, so any
 * machine builds both architectures.
 *
 *   /opt/quorate              the standalone directory, the entry point and the health check
 *   /usr/local/bin            quorate, etcd, etcdctl and etcdutl
 *   /usr/lib                  the libraries that Node needs, from Debian
 *   /usr/bin                  BusyBox, as the shell and its commands
 *   /usr/share                the licenses of the Debian packages, and where their source is
 *   /var/lib/dpkg/status.d    their names and versions, where vulnerability scanners look in a distroless image
 *
 * There are no CA certificates, because a member then trusts those that Node includes.
 */
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  copyFileSync,
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { PUBLICATION } from "../publication.ts";
import { type Arch, layOut } from "../standalone.ts";
import { ARCHITECTURES, debianPackages } from "./debian-packages.ts";
import { SOURCE_NOTICE, sourceNotice } from "./source.ts";

/** The files that are taken from the Debian packages. */
const DEBIAN_FILES = [
  "{bin,lib,lib64}",
  "etc/{debian_version,host.conf,os-release}",
  "usr/bin/busybox",
  "usr/lib/os-release",
  "usr/{lib,lib64,lib/*-linux-gnu}/ld-linux-*",
  "usr/lib/*-linux-gnu/lib{atomic,c,dl,gcc_s,m,pthread,resolv,rt,stdc++}.so.*",
  "usr/share/common-licenses",
  "usr/share/doc/*/copyright",
  "usr/share/doc/{libatomic1,libgcc-s1,libstdc++6}",
];

const COMMANDS = [
  // For container.sh, bin/quorate, a member (stat), the manual's commands, and `kubectl cp` (tar).
  "sh base64 dirname env grep head kill mkdir pidof readlink sed stat tar",
  // For the scripts of health checks, init containers and backup jobs, and for a look around with `docker exec`.
  "[ awk basename cat chmod chown cp cut date df du echo false find gzip hostname id ln ls mktemp mv printf ps",
  "rm rmdir sha256sum sleep sort sync tail tee test timeout touch tr true uname wc which xargs",
].flatMap((line) => line.split(" "));

const TEXTS = {
  "etc/passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/nonexistent:/bin/false\n",
  "etc/group": "root:x:0:\nnogroup:x:65534:\n",
  "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
};

/** Any user may write to these, as may root without capabilities. A member restricts its data directory to its own user. */
const SHARED_DIRECTORIES = ["tmp", "var/tmp", "var/lib/quorate"];

/** Creates the image's files in `root`, which must not exist yet. `standalone` is a directory that `layOut` has made. */
export function layOutImage(arch: Arch, standalone: string, root: string): void {
  const place = (path: string): string => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    return join(root, path);
  };
  const unpacked = mkdtempSync(join(tmpdir(), "quorate-debian-"));
  try {
    const records: string[] = [];
    for (const [name, file] of debianPackages(arch)) {
      execFileSync("dpkg-deb", ["--extract", file, unpacked]);
      const record = execFileSync("dpkg-deb", ["--field", file], { encoding: "utf8" });
      writeFileSync(place(`var/lib/dpkg/status.d/${name}`), record);
      records.push(record);
    }
    writeFileSync(place(SOURCE_NOTICE), sourceNotice(records, PUBLICATION.repository));
    for (const path of globSync(DEBIAN_FILES, { cwd: unpacked })) {
      execFileSync("cp", ["--archive", "--no-target-directory", join(unpacked, path), place(path)]);
    }
  } finally {
    rmSync(unpacked, { recursive: true, force: true });
  }
  for (const name of COMMANDS) symlinkSync("busybox", place(`usr/bin/${name}`));
  for (const [path, text] of Object.entries(TEXTS)) writeFileSync(place(path), text);

  cpSync(standalone, place("opt/quorate"), { recursive: true, verbatimSymlinks: true });
  rmSync(place("opt/quorate/quorate.service"), { force: true });
  for (const name of ["container.sh", "health.ts"]) {
    copyFileSync(join(import.meta.dirname, "..", name), place(`opt/quorate/${name}`));
    chmodSync(place(`opt/quorate/${name}`), 0o755);
  }
  for (const name of ["quorate", "etcd", "etcdctl"])
    symlinkSync("/opt/quorate/container.sh", place(`usr/local/bin/${name}`));
  symlinkSync("/opt/quorate/bin/etcdutl", place("usr/local/bin/etcdutl"));

  for (const path of ["dev", "proc", "root", "run", "sys", ...SHARED_DIRECTORIES]) mkdirSync(place(path));
  // The permissions must not depend on the builder's umask.
  execFileSync("chmod", ["-R", "u=rwX,go=rX,a-s", root]);
  for (const path of SHARED_DIRECTORIES) chmodSync(place(path), 0o1777);
}

if (import.meta.main) {
  const [root, architecture] = process.argv.slice(2);
  const wanted = architecture ?? ARCHITECTURES[process.arch as Arch];
  const arch = (Object.keys(ARCHITECTURES) as Arch[]).find((each) => ARCHITECTURES[each] === wanted);
  if (root === undefined || arch === undefined) {
    process.stderr.write("usage: root-file-system.ts DIRECTORY [amd64|arm64]\n");
    process.exit(2);
  }
  execFileSync(process.execPath, [join(import.meta.dirname, "../../build/build.js")], { stdio: "inherit" });
  const scratch = mkdtempSync(join(tmpdir(), "quorate-standalone-"));
  try {
    layOut(arch, join(scratch, arch));
    layOutImage(arch, join(scratch, arch), root);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
