/**
 * A cluster for gray failures, in which a member is sick but not dead. Each member has default timings, a peer link apart
 * from its client link, and a volume of its own. faults.ts has the faults.
 */
import { execFileSync } from "node:child_process";
import { closeSync, mkdtempSync, openSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { Cluster, type ClusterMember, type Program, type SelfSignedCertificate, THIS_PROGRAM } from "../cluster.ts";
import { goProgram, withoutGoProgram } from "../go-programs.ts";
import { withoutNamespaces } from "../network.ts";
import { unless } from "../programs.ts";
import { enterOwnNamespace, Volume, withoutVolumes } from "../volume.ts";
import { PeerLinks } from "./peer-links.ts";

const INJECTOR = ["fault-injector", join(import.meta.dirname, "injector")] as const;
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

let areNamespacesHidden = false;

export interface TestbedOptions {
  /** What each member runs. Default: three times the program under test. */
  readonly programs?: readonly Program[];
  /** True for TLS on the client and peer ports. Default: false. */
  readonly isTls?: boolean;
  /** True if syncs are to be delayed, which costs every write to a file a little time. Default: false. */
  readonly interceptsSyncs?: boolean;
}

export class Testbed {
  readonly cluster: Cluster;
  readonly links: PeerLinks;
  /** For the caller's files too. No fault affects it. */
  readonly directory: string;
  readonly #volumes: Map<ClusterMember, Volume> = new Map();

  private constructor(cluster: Cluster, links: PeerLinks, directory: string) {
    this.cluster = cluster;
    this.links = links;
    this.directory = directory;
  }

  /** Runs `use` with a healthy cluster. Removes everything afterwards, or when the process exits or is interrupted. */
  static async with<T>(options: TestbedOptions, use: (testbed: Testbed) => Promise<T>): Promise<T> {
    const { programs = [THIS_PROGRAM, THIS_PROGRAM, THIS_PROGRAM], isTls = false, interceptsSyncs = false } = options;
    const injector = compileInjector();
    hideNetworkNamespaces();

    await using cleanup = new AsyncDisposableStack();
    const atEnd = (remove: () => void): void => {
      process.once("exit", remove);
      cleanup.defer(() => void process.off("exit", remove));
      cleanup.defer(remove);
    };
    for (const signal of SIGNALS) {
      process.on(signal, exit);
      cleanup.defer(() => void process.off(signal, exit));
    }

    const directory = mkdtempSync(join(tmpdir(), "quorate-gray-"));
    atEnd(() => rmSync(directory, { recursive: true, force: true }));
    const network = cleanup.adopt(new PeerLinks(injector), (links) => links.dispose());
    const size = programs.length;
    const certificate = isTls ? makeCertificate(directory, network, size) : undefined;
    const cluster = await Cluster.make({ size, network, certificate, hasProductionDefaults: true });
    cleanup.defer(() => cluster.dispose());

    const testbed = new Testbed(cluster, network, directory);
    atEnd(() => testbed.#removeVolumes());
    for (const [i, member] of cluster.members.entries()) {
      const program = programs[i]!;
      testbed.#volumes.set(member, new Volume(member.directory));
      member.program = interceptsSyncs ? [injector, "slow-syncs", testbed.syncControlOf(member), ...program] : program;
    }

    try {
      await Promise.all(cluster.members.map((member) => member.start()));
      await cluster.untilHealthy();
      return await use(testbed);
    } catch (error) {
      throw new Error(`${(error as Error).message}\n${cluster.logs()}`, { cause: error });
    }
  }

  /** The file with which clients verify members that have TLS. */
  get caFile(): string {
    return certificateIn(this.directory).certificateFile;
  }

  volumeOf(member: ClusterMember): Volume {
    return this.#volumes.get(member)!;
  }

  /** Returns the path of the member's control file for injector/syncs.go. */
  syncControlOf({ name }: ClusterMember): string {
    return join(this.directory, `${name}.syncs`);
  }

  #removeVolumes(): void {
    for (const [member, volume] of this.#volumes) {
      void member.end("SIGKILL");
      volume.dispose();
    }
    rmSync(dirname(this.cluster.members[0]!.directory), { recursive: true, force: true });
  }
}

/** Returns the path of the program, which is compiled unless it is in the cache. */
export function compileInjector(): string {
  return goProgram(...INJECTOR);
}

/** For the option `skip`: false if a testbed can be made here, else why not. */
export function withoutTestbed(): string | false {
  return (
    withoutNamespaces() ||
    withoutVolumes() ||
    unless(() => closeSync(openSync("/dev/net/tun", "r+")), "there are no TUN devices here") ||
    withoutGoProgram(...INJECTOR)
  );
}

/** Keeps the names of this process's network namespaces to itself, so that none remains if it is killed. */
function hideNetworkNamespaces(): void {
  if (areNamespacesHidden) return;
  enterOwnNamespace();
  execFileSync("mount", ["-t", "tmpfs", "-o", "X-mount.mkdir", "tmpfs", "/run/netns"], { stdio: "pipe" });
  areNamespacesHidden = true;
}

/** A signal's default action would skip the listeners of "exit". */
function exit(): never {
  process.exit(1);
}

function certificateIn(directory: string): SelfSignedCertificate {
  return { certificateFile: join(directory, "member.crt"), keyFile: join(directory, "member.key") };
}

function makeCertificate(directory: string, { ownAddress }: PeerLinks, hostCount: number): SelfSignedCertificate {
  const certificate = certificateIn(directory);
  const names = Array.from({ length: hostCount }, (_, i) => `IP:${ownAddress.replace(/\d+$/, `${i + 1}`)}`);
  // Status would warn of a certificate that expires soon.
  const kind = ["-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "365"];
  const subject = ["-subj", "/CN=member", "-addext", `subjectAltName=${names.join()}`];
  const files = ["-keyout", certificate.keyFile, "-out", certificate.certificateFile];
  execFileSync("openssl", ["req", ...kind, ...subject, ...files], { stdio: "pipe" });
  return certificate;
}
