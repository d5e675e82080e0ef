/**
 * Carries the requests of the S3 client. Node's own `fetch` cannot be given an authority to trust, follows redirects with the signed
 * headers, and limits the time of a whole request or none, while a backup may take hours as long as it moves.
 */
import { type IncomingMessage, request as plainRequest } from "node:http";
import { request as secureRequest } from "node:https";
import { text } from "node:stream/consumers";

/** A server that neither takes nor sends a byte for so long is given up. */
const SILENCE_MS = 25_000;
const STATUSES_WITHOUT_BODY = [204, 205, 304];

/** `authorities`: PEM, trusted instead of Node's own list. The function rejects with an Error that names the server. */
export function fetchWith(authorities: Buffer | undefined): typeof fetch {
  return async (input, { method = "GET", headers, body } = {}) => {
    const url = new URL(String(input));
    const bytes = Buffer.from(body instanceof ArrayBuffer ? body : await new Response(body).arrayBuffer());
    const options = { method, headers: Object.fromEntries(new Headers(headers)), ca: authorities, timeout: SILENCE_MS };
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      const request = (url.protocol === "https:" ? secureRequest : plainRequest)(url, options, resolve);
      request.on("timeout", () => request.destroy(new Error(`no answer for ${SILENCE_MS / 1000} s`)));
      request.on("error", (error: NodeJS.ErrnoException) => {
        // Node's own advice, behind a semicolon, is about flags of its command line.
        const cause = error.message.split(";")[0] || error.code;
        const advice = /SELF_SIGNED|UNABLE_TO/.test(error.code ?? "")
          ? "; AWS_CA_BUNDLE names the authority to trust"
          : "";
        reject(new Error(`${url.origin}: ${cause}${advice}`));
      });
      request.end(bytes);
    });
    const status = answer.statusCode!;
    const fields = Object.entries(answer.headers).map(([name, value]): [string, string] => [name, String(value)]);
    if (method === "POST" && url.searchParams.has("uploads")) {
      // rclone's server leaves "Result" out of this element's name, and s3mini finds the upload's id by that name.
      const xml = (await text(answer)).replace(/(<\/?InitiateMultipartUpload)\b/g, "$1Result");
      return new Response(xml, { status });
    }
    const hasBody = !STATUSES_WITHOUT_BODY.includes(status) && answer.headers["content-length"] !== "0";
    if (!hasBody) answer.resume();
    // Readable.toWeb would read ahead of a slow disk: some versions of Node take its limit of bytes for one of chunks.
    return new Response(hasBody ? ReadableStream.from(answer) : null, { status, headers: fields });
  };
}
