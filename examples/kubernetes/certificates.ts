/**
 * Creates the subset of `kubeadm`'s certificates that a store and an API server on one machine need, with the same file
 * names.
 */
import { execFile } from "node:child_process";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";

const LOCALHOST = "subjectAltName=IP:127.0.0.1,DNS:localhost";
const CERTIFICATES = {
  "etcd/server": ["/CN=node1", LOCALHOST],
  "etcd/peer": ["/CN=node1", LOCALHOST],
  "apiserver-etcd-client": ["/CN=kube-apiserver-etcd-client"],
  apiserver: ["/CN=kube-apiserver", LOCALHOST],
  admin: ["/O=system:masters/CN=admin"],
} as const;

/**
 * Writes `NAME.crt` and `NAME.key` for each certificate and for the CA `ca`, and the service account keys `sa.key` and
 * `sa.pub`.
 */
export async function makeCertificates(directory: string): Promise<void> {
  await mkdir(join(directory, "etcd"), { recursive: true });
  const openssl = (...args: readonly string[]): Promise<unknown> =>
    promisify(execFile)("openssl", args, { cwd: directory }).catch((cause) => {
      throw cause.code === "ENOENT" ? new Error("this example needs the program openssl") : cause;
    });
  const newKey = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-noenc"];
  await openssl(
    "req",
    "-x509",
    ...newKey,
    "-keyout",
    "ca.key",
    "-out",
    "ca.crt",
    "-days",
    "30",
    "-subj",
    "/CN=authority",
  );
  for (const [name, [subject, names]] of Object.entries(CERTIFICATES)) {
    const extension = names === undefined ? [] : ["-addext", names];
    await openssl("req", ...newKey, "-keyout", `${name}.key`, "-out", `${name}.csr`, "-subj", subject, ...extension);
    const signed = ["-CA", "ca.crt", "-CAkey", "ca.key", "-copy_extensions", "copy", "-days", "30"];
    await openssl("x509", "-req", "-in", `${name}.csr`, ...signed, "-out", `${name}.crt`);
  }
  await openssl("genrsa", "-out", "sa.key", "2048");
  await openssl("rsa", "-in", "sa.key", "-pubout", "-out", "sa.pub");
}
