/**
 * The global flags of `quorate ctl`: etcdctl's flags, with the same defaults and (except for one) the same help texts,
 * plus --client-file.
 */

import type { Flag } from "../command/flags.ts";
import { flag, WRITE_OUT } from "../command/flags.ts";

/** The flags shared with etcdctl. Each can also be set by an ETCDCTL_ environment variable. */
export const SHARED_FLAGS: readonly Flag[] = [
  flag("endpoints", "strings", "gRPC endpoints", "127.0.0.1:2379"),
  flag("debug", "bool", "enable client-side debug logging", "false"),
  WRITE_OUT,
  flag("hex", "bool", "print byte strings as hex encoded strings", "false"),
  flag("dial-timeout", "duration", "dial timeout for client connections", "2s"),
  flag("command-timeout", "duration", "timeout for short running command (excluding dial timeout)", "5s"),
  flag("keepalive-time", "duration", "keepalive time for client connections", "2s"),
  flag("keepalive-timeout", "duration", "keepalive timeout for client connections", "6s"),
  flag("max-request-bytes", "int", "client-side request send limit in bytes (if 0, the members' limit applies)", "0"),
  flag(
    "max-recv-bytes",
    "int",
    'client-side response receive limit in bytes (if 0, it defaults to "math.MaxInt32")',
    "0",
  ),
  flag("insecure-transport", "bool", "disable transport security for client connections", "true"),
  flag("insecure-discovery", "bool", "accept insecure SRV records describing cluster endpoints", "true"),
  flag(
    "insecure-skip-tls-verify",
    "bool",
    "skip server certificate verification (CAUTION: this option should be enabled only for testing purposes)",
    "false",
  ),
  flag("cert", "string", "identify secure client using this TLS certificate file"),
  flag("key", "string", "identify secure client using this TLS key file"),
  flag("cacert", "string", "verify certificates of TLS-enabled secure servers using this CA bundle"),
  flag(
    "auth-jwt-token",
    "string",
    "JWT token used for authentication (if this option is used, --user and --password should not be set)",
  ),
  flag("user", "string", "username[:password] for authentication (prompt if password is not supplied)"),
  flag(
    "password",
    "string",
    "password for authentication (if this option is used, --user option shouldn't include password)",
  ),
  flag("discovery-srv", "string", "domain name to query for SRV records describing cluster endpoints", "", "d"),
  flag("discovery-srv-name", "string", "service name to query when using DNS discovery"),
];

export const GLOBAL_FLAGS: readonly Flag[] = [
  ...SHARED_FLAGS,
  flag(
    "client-file",
    "string",
    'endpoints and certificates in one file, from "quorate cluster client" (default $QUORATE_CLIENT_FILE)',
  ),
];

/** The global flags with etcdctl's exact help texts, used when the program is invoked as etcdctl. */
export const ETCDCTL_FLAGS: readonly Flag[] = SHARED_FLAGS.map((each) => {
  const help = "client-side request send limit in bytes (if 0, it defaults to 2.0 MiB (2 * 1024 * 1024).)";
  return each.name === "max-request-bytes" ? { ...each, help } : each;
});
