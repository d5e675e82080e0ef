/**
 * Importing this file moves the process and its later children into a network namespace that has only loopback.
 *
 * Chromium aborts its requests with ERR_NETWORK_CHANGED whenever an interface gains or loses an address, which the tests of
 * partitions cause all the time. Where no namespace can be made, those tests are skipped, and the process stays where it is.
 */
import { execFileSync } from "node:child_process";
import { errnoReader, libc } from "../../packages/host/src/system/libc.ts";
import { withoutNamespaces } from "../harness/network.ts";

const CLONE_NEWNET = 0x4000_0000;

if (!withoutNamespaces()) {
  const lastError = errnoReader();
  const { unshare } = libc({ unshare: { arguments: ["int32"], return: "int32" } });
  if (unshare(CLONE_NEWNET) !== 0) throw lastError();
  execFileSync("ip", ["link", "set", "lo", "up"]);
}
