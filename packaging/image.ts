/**
 * Builds quorate-VERSION-image.oci.tar: the container image for amd64 and arm64 as an OCI archive, without a container
 * engine or root. Its files come from image/root-file-system.ts, and its settings from the Dockerfile's last stage.
 *
 *   REPOSITORY:2.0.0                       both architectures
 *   REPOSITORY/etcd:3.7.5-quorate.2.0.0    the same, for kubeadm, which reads the tag as etcd's version
 *   REPOSITORY:2.0.0-amd64, -arm64         one architecture, for programs that cannot load an index of several
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { VERSIONS } from "../packages/membership/src/versions.ts";
import { ARCHITECTURES } from "./image/debian-packages.ts";
import { layOutImage } from "./image/root-file-system.ts";
import { PUBLICATION, VERSION } from "./publication.ts";
import type { Arch } from "./standalone.ts";

export const IMAGE_FILE: string = `quorate-${VERSION}-image.oci.tar`;
/** Until there is a repository, the name is one that nobody can own. A name without a registry would be Docker Hub's. */
export const IMAGE_REPOSITORY: string = PUBLICATION.imageRepository ?? "localhost/quorate";
export const KUBEADM_TAG: string = `${VERSIONS.etcd}-quorate.${VERSION}`;

/** The `config` of an OCI image. Healthcheck is Docker's extension, with durations in nanoseconds. */
export interface ImageSettings {
  Env?: string[];
  WorkingDir?: string;
  Volumes?: Record<string, object>;
  ExposedPorts?: Record<string, object>;
  Healthcheck?: { Test: string[]; Timeout: number; StartPeriod: number };
  Cmd?: string[];
}

/** Writes the archive into `out`. `laidOut` returns an architecture's standalone directory. Needs SOURCE_DATE_EPOCH. */
export function writeImage(laidOut: (arch: Arch) => string, out: string): void {
  const seconds = Number(process.env.SOURCE_DATE_EPOCH);
  const tar = (directory: string, ...rest: string[]): Buffer => {
    const alike = ["--sort=name", "--format=ustar", "--owner=0", "--group=0", "--numeric-owner", `--mtime=@${seconds}`];
    const args = ["--create", ...alike, "--hard-dereference", `--directory=${directory}`, ...rest];
    return execFileSync("tar", args, { maxBuffer: 2 ** 30 });
  };
  const scratch = mkdtempSync(join(tmpdir(), "quorate-image-"));
  try {
    const platforms = (Object.keys(ARCHITECTURES) as Arch[]).map((arch) => {
      const [architecture, root] = [ARCHITECTURES[arch], join(scratch, arch)];
      layOutImage(arch, laidOut(arch), root);
      // Node compresses the layer, because the lock file pins its version and not Go's.
      writeFileSync(`${root}.tar.gz`, gzipSync(tar(root, "--file=-", ".")));
      return { architecture, layer: `${root}.tar.gz`, name: `${IMAGE_REPOSITORY}:${VERSION}-${architecture}` };
    });
    const request = {
      created: new Date(seconds * 1000),
      config: { ...settingsIn(readFileSync(join(import.meta.dirname, "Dockerfile"), "utf8")), Labels: labels() },
      names: [`${IMAGE_REPOSITORY}:${VERSION}`, `${IMAGE_REPOSITORY}/etcd:${KUBEADM_TAG}`],
      platforms,
    };
    const layout = join(scratch, "layout");
    execFileSync("go", ["run", ".", layout], {
      cwd: join(import.meta.dirname, "image"),
      input: JSON.stringify(request),
    });
    const names = ["oci-layout", "index.json", "manifest.json", "blobs"];
    tar(layout, `--file=${join(out, IMAGE_FILE)}`, "--mode=a-x,u=rwX,go=rX", ...names);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

function labels(): Record<string, string> {
  return {
    "org.opencontainers.image.title": "Quorate",
    "org.opencontainers.image.version": VERSION,
    ...(PUBLICATION.repository === null ? {} : { "org.opencontainers.image.source": PUBLICATION.repository }),
  };
}

/** Returns the settings of a Dockerfile's last stage. Throws at a line that the archive would not follow. */
export function settingsIn(dockerfile: string): ImageSettings {
  const [, stage] = dockerfile.split("\nFROM scratch\nCOPY --from=build /image /\n");
  if (stage === undefined) throw new Error("the Dockerfile's last stage must begin with a copy of /image on scratch");
  const settings: ImageSettings = {};
  for (const line of stage.split("\n").filter((each) => !/^(#|$)/.test(each))) {
    const groups = (pattern: RegExp): string[] => pattern.exec(line)?.slice(1) ?? [];
    const [variable] = groups(/^ENV (\w+=[\w/:.-]*)$/);
    const [directory] = groups(/^WORKDIR ([\w/]+)$/);
    const [volume] = groups(/^VOLUME ([\w/]+)$/);
    const [ports] = groups(/^EXPOSE ([\d ]+)$/);
    const [timeout, startPeriod, check] = groups(/^HEALTHCHECK --timeout=(\d+)s --start-period=(\d+)s CMD (\[.*)$/);
    const [command] = groups(/^CMD (\[.*)$/);
    if (variable) settings.Env = [...(settings.Env ?? []), variable];
    else if (directory) settings.WorkingDir = directory;
    else if (volume) settings.Volumes = { ...settings.Volumes, [volume]: {} };
    else if (ports) settings.ExposedPorts = Object.fromEntries(ports.split(" ").map((port) => [`${port}/tcp`, {}]));
    else if (command) settings.Cmd = JSON.parse(command);
    else if (check) {
      const Test = ["CMD", ...JSON.parse(check)];
      settings.Healthcheck = { Test, Timeout: Number(timeout) * 1e9, StartPeriod: Number(startPeriod) * 1e9 };
    } else throw new Error(`packaging/image.ts cannot follow this line of the Dockerfile: ${line}`);
  }
  return settings;
}
