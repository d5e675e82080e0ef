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
    range: 140,
    txn: 125,
    "range-large": 40,
    watch: 60,
    lease: 65,
    upkeep: 155,
    "start-cpu": 40,
    start: 250,
    "ten-million-keys": 620,
  },
  "Kubernetes workloads": {
    pods: 730,
    "node-leases": 590,
    "cold-reads": 245,
    "encrypted-disk": 110,
    "encrypted-put": 95,
  },
  "Three members": { "cluster-put": 270, "cluster-failover": 410, "cluster-catch-up": 675, "cluster-memory": 675 },
  Observers: {
    "observers:fan-out": 250,
    "observers:idle-watchers": 280,
    "observers:leader": 170,
    "observers:join": 170,
    "observers:reads": 200,
  },
  "With etcd's load generator": { "etcd-tool": 280 },
  [LARGE_SECTION]: { "large-store": 1200 },
};

export const ENTRIES: readonly Entry[] = Object.entries(SECONDS_BY_SECTION).flatMap(([section, entries]) =>
  Object.entries(entries).map(([name, seconds]) => ({ name, section, seconds, isLarge: section === LARGE_SECTION })),
);
