/**
 * Importing this file moves the process and its later children into a network namespace that has only loopback.
 *
 * Chromium aborts its requests with ERR_NETWORK_CHANGED whenever an interface gains or loses an address, which the tests of
 * partitions cause all the time. Where no namespace can be made, those tests are skipped, and the process stays where it is.
 */
import { execFileSync } from "node:child_process";
import { withoutNamespaces } from "../harness/network.ts";

const CLONE_NEWNET = 0x4000_0000;

if (!withoutNamespaces()) {
  const { default: koffi } = await import("koffi");
  const unshare = koffi.load(null).func("int unshare(int flags)");
  if (unshare(CLONE_NEWNET) !== 0) throw new Error(`unshare failed with errno ${koffi.errno()}`);
  execFileSync("ip", ["link", "set", "lo", "up"]);
}
