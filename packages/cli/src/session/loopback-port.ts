/**
 * Finds the certificate for the default endpoint. A member with the built-in CA needs one on 127.0.0.1:2379, while plain
 * `quorate serve`, etcd, and members up to 1.3.0 speak no TLS there. So a command without certificates of its own asks
 * the port first, which names the member's data directory (server/src/http/loopback-probes.ts).
 *
 * `ctl` loads this file at every start, so it imports the rest only for such a member.
 */
import { connect } from "node:net";
import { DATA_DIRECTORY_HEADER } from "@quorate/api";
import { nullOnError } from "@quorate/platform";

const HOST = "127.0.0.1";
const PORT = 2379;
const LOOPBACK_ENDPOINT = /^(https?:\/\/)?(127\.0\.0\.1|localhost)(:2379)?\/?$/;
/** A member that waits for its quorum accepts connections, and responds only later. */
const TIMEOUT_MS = 1000;
const HEAD_LENGTH_MAX = 16 * 1024;

export const SECURE_LOOPBACK: string = `https://${HOST}:${PORT}`;

/** A member whose loopback port takes the certificate in its data directory, which this user can read. */
export interface LoopbackMember {
  readonly dataDirectory: string;
  readonly files: Readonly<Record<"caFile" | "certFile" | "keyFile", string>>;
}

/**
 * Resolves with null unless `endpoints` are only the loopback port, and that needs a certificate which this user can read.
 * The port then serves the command as it is, or refuses it with advice. `givenDirectory` is the data directory that the
 * user has named.
 */
export async function memberAtLoopback(
  endpoints: string,
  givenDirectory: string | undefined,
): Promise<LoopbackMember | null> {
  if (!LOOPBACK_ENDPOINT.test(endpoints.trim())) return null;

  const answer = await askPort();
  if (answer.kind === "plaintext") return null;
  // A port that speaks only TLS, as kubeadm's does, is silent too.
  if (answer.kind === "silence" && endpoints.includes("https:")) return null;

  const { directoryWithCa, ownCertificates } = await import("@quorate/host/pki/local-ca");
  const memberIn = (dataDirectory: string | null): LoopbackMember | null => {
    const files = dataDirectory === null ? null : ownCertificates(dataDirectory);
    return files === null ? null : { dataDirectory: dataDirectory!, files };
  };
  // A member in a container may know its directory by another path.
  const found = (): LoopbackMember | null => memberIn(directoryWithCa(givenDirectory, process.cwd()));
  if (answer.kind === "certificate") return memberIn(answer.dataDirectory) ?? found();

  // The command may outlast the silence, so it goes by the URL that the member has advertised.
  const member = found();
  if (member === null) return null;
  const { readCachedMemberList } = await import("@quorate/host/pki/certificate-inspection");
  const cached = readCachedMemberList(member.dataDirectory);
  const own = cached?.members.find(({ id }) => id === cached.memberId);
  return own?.clientUrls.some((url) => url.startsWith("http://")) ? null : member;
}

type Answer =
  | { readonly kind: "certificate"; readonly dataDirectory: string }
  | { readonly kind: "plaintext" }
  | { readonly kind: "silence" };

/** Asks over a bare socket, because node:http would slow the start of every command. */
function askPort(): Promise<Answer> {
  return new Promise((resolve) => {
    const socket = connect({ host: HOST, port: PORT, timeout: TIMEOUT_MS }).setEncoding("latin1");
    let head = "";
    socket.on("data", (text: string) => {
      head += text;
      if (head.includes("\r\n\r\n") || head.length > HEAD_LENGTH_MAX) socket.destroy();
    });
    socket.on("timeout", () => socket.destroy());
    // An error is followed by "close".
    socket.on("error", () => {});
    socket.on("close", () => resolve(answerIn(head)));
    socket.write(`GET /version HTTP/1.1\r\nHost: ${HOST}:${PORT}\r\nConnection: close\r\n\r\n`);
  });
}

function answerIn(head: string): Answer {
  if (head === "") return { kind: "silence" };

  const path = new RegExp(`^${DATA_DIRECTORY_HEADER}: (.+)`, "m").exec(head)?.[1];
  const dataDirectory = path === undefined ? null : nullOnError(() => decodeURIComponent(path));
  return dataDirectory === null ? { kind: "plaintext" } : { kind: "certificate", dataDirectory };
}
