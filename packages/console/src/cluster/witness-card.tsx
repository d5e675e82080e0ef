/** The cluster's witness: its location, its state, and which voters can reach it. */

import { type ClusterReport, witnessAccessText, witnessStatusOf } from "@quorate/health";
import { Card, Table } from "../components/lists.tsx";
import { shownText } from "../member/bytes.ts";

const COLORS = { standby: "", engaged: "warning", partial: "warning", unavailable: "bad" } as const;

export function WitnessCard({ report }: { report: ClusterReport }) {
  const witness = witnessStatusOf(report.members);
  if (witness === undefined) return null;
  return (
    <Card title="Witness">
      <Table class="folding" columns={["Location", "State", "Access"]}>
        <tr>
          <td>{shownText(witness.location)}</td>
          <td data-label="State">
            <span class={`badge ${COLORS[witness.state]}`}>{witness.state}</span>
          </td>
          <td data-label="Access">{witnessAccessText(witness)}</td>
        </tr>
      </Table>
    </Card>
  );
}
