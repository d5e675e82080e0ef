/** Remembers the zones (--zone) that other members have reported, so that a member keeps its zone while it is down. */
import type { ClusterReport, SelfReport } from "@quorate/health";

export class PeerZones {
  /** This member's report field; empty if no zone is known. */
  report: Pick<SelfReport, "peerZones"> = {};

  copyFrom({ askedId, members }: ClusterReport): void {
    const zones = members.flatMap(({ id, report }) => {
      const zone = report === null ? this.report.peerZones?.[id] : report.zone;
      return zone === undefined || id === askedId ? [] : [[id, zone] as const];
    });
    this.report = zones.length === 0 ? {} : { peerZones: Object.fromEntries(zones) };
  }
}
