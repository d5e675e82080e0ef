/**
 * The table of the cluster's observers. It shows each observer's replication lag and the member that it replicates
 * from.
 */

import {
  type ClusterReport,
  conditionText,
  nameOf,
  type Observer,
  observersText,
  shortened,
  unlistedCount,
} from "@quorate/health";
import { Card, Table } from "../components/lists.tsx";
import { countText } from "../components/number-format.ts";

/**
 * The maximum number of observers in the table. Unhealthy observers are listed first, and observers beyond the limit
 * are only counted.
 */
const ROWS_MAX = 20;

const COLORS: Readonly<Record<Observer["condition"], string>> = {
  gone: "bad",
  silent: "bad",
  sourceless: "bad",
  behind: "warning",
  fetching: "accent",
  well: "",
};

export function ObserverList({ observers, report }: { observers: readonly Observer[]; report: ClusterReport }) {
  if (observers.length === 0) return null;
  const count = observers.length + unlistedCount(report, observers);
  const shown = observers.slice(0, ROWS_MAX);
  const sourceOf = ({ source }: Observer): string =>
    source === null ? "nobody" : nameOf(report.members.find(({ id }) => id === source) ?? { id: source, name: "" });
  return (
    <Card title="Observers" count={count}>
      <Table class="folding" columns={["Name", "State", "Follows", "Address", "Version"]}>
        {shown.map((observer) => (
          <tr key={observer.id}>
            <td>
              {shortened(observer.name) || observer.id}
              {observer.id === report.askedId && <span class="faint"> (serves this page)</span>}
            </td>
            <td data-label="State">
              <span class={`badge ${COLORS[observer.condition]}`}>{conditionText(observer)}</span>
              {observer.entriesBehind > 0 && ` ${countText(observer.entriesBehind)} entries behind`}
            </td>
            <td data-label="Follows">{sourceOf(observer)}</td>
            <td data-label="Address">{shortened(observer.clientUrls.join(" "))}</td>
            <td data-label="Version">{shortened(observer.version)}</td>
          </tr>
        ))}
      </Table>
      {count > shown.length && (
        <p class="list-end faint">
          And {countText(count - shown.length)} more. {observersText(observers, report)}
        </p>
      )}
    </Card>
  );
}
