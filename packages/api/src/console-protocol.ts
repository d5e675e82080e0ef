/**
 * The ALPN name of HTTP/1.1 on a connection whose client certificate also identifies the user of the JSON API.
 * `quorate console` offers it, because it serves only the certificate's owner.
 *
 * On other connections the JSON API ignores the certificate, as in etcd: it may be that of a reverse proxy, whose clients
 * must not become its user. Those clients can set any header, but cannot affect the proxy's TLS handshake.
 */
export const CONSOLE_PROTOCOL = "quorate-console";
