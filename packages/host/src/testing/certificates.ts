/**
 * Generates test certificates with openssl, as an operator would, in a directory per test. Tests that use it set their
 * `skip` option to `without("openssl")` from tests/harness/programs.ts.
 */
import { execFileSync } from "node:child_process";
import { copyFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { silentLog } from "@quorate/platform";
import { configOf } from "../config/config.ts";
import { parseArguments } from "../config/read-config.ts";
import type { TlsConfig } from "../config/tls.ts";
import { MachineClock } from "../system/clock.ts";
import { Credentials } from "../tls/credentials.ts";

export interface CertificateOptions {
  /** The serial number. Default: 1. */
  readonly serial?: number;
  /** The subject alternative names in openssl's syntax: "IP:127.0.0.1,DNS:a.test". Default: none. */
  readonly names?: string;
  /** The common name. Default: the certificate's name. */
  readonly commonName?: string;
  /** The name of the CA certificate that signs this one. Default: "ca". */
  readonly ca?: string;
  /** The extended key usage: "serverAuth", "clientAuth" or both. Default: unrestricted. */
  readonly usage?: string;
  /** If true, the certificate has already expired. Default: false. */
  readonly isExpired?: boolean;
  /** If true, the certificate is an intermediate CA. */
  readonly isCa?: boolean;
}

const NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-sha256"];

export class CertificateMaker {
  readonly directory: string;

  constructor(directory: string) {
    this.directory = directory;
  }

  /** Path of the certificate with this name, or of another file that belongs to it. */
  path(name: string, suffix = "crt"): string {
    return join(this.directory, `${name}.${suffix}`);
  }

  ca(name: string): void {
    const output = ["-keyout", `${name}.key`, "-out", `${name}.crt`];
    this.#openssl("req", "-x509", ...NEW_KEY, ...output, "-subj", `/CN=${name}`, "-days", "2");
  }

  certificate(name: string, options: CertificateOptions = {}): void {
    const { serial = 1, names, commonName = name, ca = "ca", usage, isExpired = false } = options;
    const output = ["-keyout", `${name}.key`, "-out", `${name}.csr`];
    this.#openssl("req", ...NEW_KEY, ...output, "-subj", `/O=tests/CN=${commonName}`);
    const extensions = [
      names === undefined ? "" : `subjectAltName=${names}\n`,
      usage === undefined ? "" : `extendedKeyUsage=${usage}\n`,
      options.isCa ? "basicConstraints=critical,CA:TRUE\n" : "",
    ];
    writeFileSync(this.path(name, "ext"), extensions.join(""));
    writeFileSync(this.path(name, "index"), "");
    writeFileSync(this.path(name, "serial"), serial.toString(16).padStart(2, "0").padStart(4, "0"));
    writeFileSync(
      this.path(name, "conf"),
      `[ca]\ndefault_ca=d\n[d]\ndatabase=${name}.index\nserial=${name}.serial\nnew_certs_dir=.\ndefault_md=sha256\n` +
        "policy=p\nunique_subject=no\n[p]\norganizationName=optional\ncommonName=optional\n",
    );
    const validity = isExpired
      ? ["-startdate", "20200101000000Z", "-enddate", "20200102000000Z"]
      : ["-startdate", "20200101000000Z", "-enddate", "20491231000000Z"];
    const by = ["-keyfile", `${ca}.key`, "-cert", `${ca}.crt`];
    this.#openssl(
      ...["ca", "-batch", "-notext", "-config", `${name}.conf`, ...by, ...validity],
      ...["-in", `${name}.csr`, "-out", `${name}.crt`, "-extfile", `${name}.ext`],
    );
  }

  /** Writes a revocation list to crl.pem and crl.der. `serials`: hexadecimal, with an even number of digits. */
  revocationList(serials: readonly string[]): void {
    const lines = serials.map((serial) => `R\t400101000000Z\t250101000000Z\t${serial}\tunknown\t/CN=x\n`);
    writeFileSync(join(this.directory, "index"), lines.join(""));
    const section = "database=index\ndefault_md=sha256\ndefault_crl_days=2\n";
    writeFileSync(join(this.directory, "crl.conf"), `[ca]\ndefault_ca=d\n[d]\n${section}`);
    // Generate the list under a temporary name first, because a server may be reading crl.pem.
    const by = ["-keyfile", "ca.key", "-cert", "ca.crt"];
    this.#openssl("ca", "-gencrl", "-config", "crl.conf", ...by, "-out", "crl.new");
    this.#openssl("crl", "-in", "crl.new", "-outform", "DER", "-out", "crl.der");
    copyFileSync(join(this.directory, "crl.new"), join(this.directory, "crl.pem"));
    rmSync(join(this.directory, "crl.new"));
  }

  #openssl(...args: readonly string[]): void {
    try {
      execFileSync("openssl", args, { cwd: this.directory, stdio: "pipe" });
    } catch (error) {
      throw new Error(`openssl ${args.join(" ")}: ${String((error as { stderr?: Buffer }).stderr)}`, { cause: error });
    }
  }
}

/** Returns the TLS configuration that these flags give a port. */
export function tlsConfigFrom(port: "client" | "peer", ...flags: readonly string[]): TlsConfig {
  const config = configOf(parseArguments(flags), false);
  return port === "client" ? config.tls : config.peerTls;
}

/** Returns the credentials of a port without TLS. */
export function noCredentials(): Credentials {
  return new Credentials(tlsConfigFrom("peer"), new MachineClock(), silentLog);
}
