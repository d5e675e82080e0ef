/** The benchmarks that `npm run bench` runs, by the table of RESULTS.md that gets their rows. */

export interface Entry {
  /** A file in bench/ without its extension, optionally followed by a colon and the file's argument. */
  readonly name: string;
  /** The heading in RESULTS.md under which its rows stand. */
  readonly section: string;
  /** An estimate of its duration on two cores, for five rounds of etcd and two builds of Quorate. */
  readonly seconds: number;
  /** True if it measures Quorate alone, and runs only with `--large`. */
  readonly isLarge: boolean;
}

const LARGE_SECTION = "Large databases";
const SECONDS_BY_SECTION: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  "One member": {
    put: 310,
    range: 150,
    txn: 120,
    "range-large": 40,
    watch: 60,
    lease: 60,
    upkeep: 270,
    "start-cpu": 40,
    start: 210,
    "ten-million-keys": 530,
  },
  "Kubernetes workloads": {
    pods: 860,
    "node-leases": 600,
    "cold-reads": 230,
    "encrypted-disk": 110,
    "encrypted-put": 100,
  },
  "Three members": { "cluster-put": 270, "cluster-failover": 480, "cluster-catch-up": 690, "cluster-memory": 650 },
  Observers: {
    "observers:fan-out": 210,
    "observers:idle-watchers": 210,
    "observers:leader": 230,
    "observers:join": 240,
    "observers:reads": 200,
  },
  "With etcd's load generator": { "etcd-tool": 200 },
  [LARGE_SECTION]: { "large-store": 1200 },
};

export const ENTRIES: readonly Entry[] = Object.entries(SECONDS_BY_SECTION).flatMap(([section, entries]) =>
  Object.entries(entries).map(([name, seconds]) => ({ name, section, seconds, isLarge: section === LARGE_SECTION })),
);
