/** `quorate version` */
import { COMMIT, VERSIONS } from "@quorate/membership/versions";
import { printLine } from "../command/output.ts";

export function printVersion(): number {
  printLine([
    `quorate ${VERSIONS.own}`,
    `API of etcd ${VERSIONS.etcd}; Node ${process.version}, ${process.platform}-${process.arch}`,
    `commit ${COMMIT ?? "unknown"}`,
  ]);
  return 0;
}
