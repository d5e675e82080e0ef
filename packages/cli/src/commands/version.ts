/** `quorate version` */
import { COMMIT, VERSIONS } from "@quorate/membership/versions";
import { writeOut } from "../command/output.ts";

export function printVersion(): number {
  const lines = [
    `quorate ${VERSIONS.own}`,
    `API of etcd ${VERSIONS.etcd}; Node ${process.version}, ${process.platform}-${process.arch}`,
    `commit ${COMMIT ?? "unknown"}`,
  ];
  writeOut(`${lines.join("\n")}\n`);
  return 0;
}
