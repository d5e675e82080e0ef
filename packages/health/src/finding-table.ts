/**
 * Every finding that a diagnosis can have, by its ID: its severities, the usual one first, and its remedy. Programs read
 * the IDs and severities, so neither may change.
 *
 * `npm run docs:findings` generates docs/reference/findings.md from this table. The one-line comment above a row is its
 * meaning on that page.
 */
export const FINDINGS = {
  // Quorum and leadership
  /** Too few voters run to commit a write. */
  "no-quorum": [["down"], 'Start the voters that are down. If they are lost for good, run "quorate cluster rescue".'],
  /** Enough voters answer, but none leads. */
  "no-leader": [["down"], "If this persists, check the network between the peer URLs, and the witness's storage."],
  /** Lagging, impaired, partitioned or hung voters are needed for the quorum, now or after one failure. */
  "no-margin": [["degraded", "down"], "Do not restart or remove another member until that is fixed."],
  /** A member does not answer, or has never started. */
  unreachable: [["degraded"], "Start it again, or replace it if its machine or its data is permanently lost."],
  /** A member on this machine runs, but does not serve. The finding quotes its reason (Linux only). */
  waiting: [
    ["degraded", "down"],
    'It goes on by itself once that is resolved. If most machines are lost for good, run "quorate cluster rescue".',
  ],
  /** Every member that answers refuses clients, for the reason in another finding. */
  "no-service": [["down"], "Follow the advice for one of them."],
  /** Two running members failed two probes of each other, 4 s apart. */
  "cut-off": [["degraded"], "Check firewalls, routes and certificates; the members' log output has the error."],
  /** Members report different leaders or terms. */
  disagreement: [["degraded"], "During an election that is normal; ask again."],
  /** Members have different member lists, or count different voters. */
  "membership-differs": [
    ["degraded", "down"],
    "Ask again. If the voters differ, stop the wrong member; keep its data.",
  ],
  /** A member advertises another peer URL than the member list has. */
  "peer-url-differs": [
    ["degraded"],
    "If the member has moved, update the list; otherwise restart the member with the listed address.",
  ],
  /** Another cluster claims a member's address, this cluster's ID or to replace it, or may run at a former member's address. */
  split: [["degraded"], "Check which cluster that machine belongs to, and keep the data directories of both."],

  // The endpoints
  /** No endpoint answers, or too few members answer in time. */
  "no-answer": [["unknown", "down", "degraded"], "Check the endpoints, the machines and the network."],
  /** A member runs, but denies this client its status. */
  "not-admitted": [["unknown", "degraded"], "Correct the address or the credentials, as the finding says."],
  /** An endpoint that is no member's address does not answer. */
  "silent-endpoint": [["degraded"], "Start its server, or leave it out."],
  /** The client file lacks voters that have joined since it was issued. */
  "outdated-client-file": [["note"], 'Run "quorate cluster certificates --renew FILE" on the machine of a voter.'],
  /** An endpoint belongs to another cluster. */
  "foreign-endpoint": [["degraded"], "Leave it out."],
  /** Members were reached only through an observer. */
  relayed: [["note"], "Run commands that change members where their client ports can be reached."],

  // Witness
  /** A voter cannot use the witness or has old data, or two operations in a row took 0.7 election timeouts. */
  "witness-unavailable": [["degraded"], "Check the storage and its mount. Never restore the record from a backup."],
  /** The leader commits with the witness, which would not vote for another member. */
  "witness-engaged": [["degraded"], "Keep the leader running until the other members have caught up."],
  /** A member refuses to lead, because another one continued with the witness. */
  "witness-rejects": [
    ["down", "unknown"],
    "Start the other member. A rescue would lose the writes that it took alone.",
  ],
  /** An odd number of voters has a witness. */
  "witness-surplus": [["note"], "Unless you are about to add or remove a member, remove the witness."],

  // Data and space
  /** NOSPACE or CORRUPT is raised, or an alarm of a later release. */
  alarm: [["down", "degraded"], "Free space, or replace the corrupt member and disarm the alarm."],
  /** Members are at different revisions after the same entries. */
  "different-data": [
    ["down"],
    'Compare their hashes, stop the member that differs, and replace it by "quorate cluster replace".',
  ],
  /** A member's database fails a checksum. */
  "database-damaged": [["degraded"], "Check its disk. It repairs itself from an intact member."],
  /** A running member's files were deleted, moved or replaced. It serves only snapshots. */
  "files-gone": [
    ["degraded", "down"],
    "Put moved files back and restart it, or disable its service and replace it: without them it may begin a second cluster.",
  ],
  /** A data directory holds acknowledged writes that the cluster lacks. */
  "unmerged-writes": [["degraded"], 'Keep that directory, and run "quorate cluster merge" on its machine.'],
  /** A member cannot read its CA key, or its records of unmerged writes or of backups. */
  "file-unreadable": [["degraded"], "Repair the file, or let the member's user read it; no restart is needed."],
  /** Live keys, leases and users take 80 % of the quota. */
  "database-nearly-full": [["degraded", "note"], "Delete keys, or raise --quota-backend-bytes."],
  /** History takes 80 % of its limit, and is not compacted automatically. */
  "history-nearly-full": [
    ["degraded"],
    "Free the history, and let --auto-compaction-retention keep it short; or raise --history-limit-bytes.",
  ],
  /** Less than a tenth of a volume, or 1 GiB, remains before the alarm. */
  "volume-nearly-full": [["degraded"], "Enlarge the volume, or free space on it."],
  /** The revision has more than 14 digits, which Lua clients round. */
  "large-revision": [
    ["note"],
    "For Lua clients, start a new cluster, copy the keys to it, and move the clients there. Users, roles and leases are not copied.",
  ],

  // Speed and resources
  /** A member [does not serve promptly](gray-failures.md). The finding names the cause. */
  impaired: [["degraded"], "Check that member's disk, CPU or network, and let another member lead."],
  /** Members do not serve promptly, and none is known to be the cause. */
  "slow-cluster": [["degraded"], "Check the load, and the leader's machine."],
  /** A member serves, but the probes of all its peers fail. A note for packet loss. */
  "faulty-link": [["degraded", "note"], "Check its firewall, MTU or network interface, as the finding says."],
  /** The followers replaced a slow leader within the last 600 election timeouts. */
  "leader-deposed": [["note"], "Check its network and CPU before it leads again."],
  /** A member lags by two election timeouts, and at least 2 s, or by 1,000 entries. */
  behind: [["degraded"], "If this persists, check that member's machine."],
  /** A member took 0.5 s to answer, twice, or its writes are slow for lack of CPU time. */
  slow: [["degraded"], "If this persists, its disk, CPU or network is too slow."],
  /** WAL writes take 0.5 s (database: 10 s). A note from 0.1 s (2 s), after stalls of 1 s, or after an idle hour. */
  "slow-disk": [["degraded", "note"], "Check what else uses that disk, or use a faster one."],
  /** A WAL write has been pending for 5 s. */
  "disk-hangs": [["degraded"], "Check that disk, and let another member lead."],
  /** A round trip takes a quarter of the election timeout. A note from a tenth and 100 ms. */
  "round-trip": [["degraded", "note"], "Raise --heartbeat-interval and --election-timeout on all members."],
  /** Clocks differ by more than a second. */
  clock: [["degraded"], 'Synchronize the clocks with NTP: "timedatectl set-ntp true".'],
  /** A member uses 80 % of its memory limit, or of the part for keys and leases. */
  memory: [
    ["degraded"],
    "Memory grows with keys, their history, watchers and large reads: find the cause, or add memory.",
  ],
  /** Node has leaked about 50 MB by reading chains that were refused, out of order or cross-signed. */
  "leaked-certificates": [
    ["degraded"],
    'Upgrade Node to 26.15 or newer. Fix the clients that its log reports as "rejected connection", and put each chain in order. A restart frees the memory.',
  ],
  /** A member uses 80 % of its file descriptors. */
  descriptors: [
    ["degraded"],
    "Find the client that opens connections and keeps them, or raise the limit of open files (ulimit -n, LimitNOFILE).",
  ],
  /** A member has 80 % of its possible client connections. */
  connections: [
    ["degraded"],
    "Find the client that opens connections and keeps them, or raise --max-client-connections, the limit of open files and the member's memory.",
  ],
  /** A [heavy-hitter client](overload.md#heavy-hitters-noisy-clients) overloads a member. */
  "greedy-client": [["note"], "Stop that program, or make it ask for less."],

  // Limits of roles
  /** A user or role uses 80 % of a limit. */
  "limit-near": [["note"], "Have its programs use less, or raise the limit."],
  /** A user or role was refused for a limit within the last minute. */
  "limit-reached": [["note"], "Have its programs use less, or raise the limit."],
  /** A user is suspended. */
  suspended: [["note"], 'When its programs may run again, end that with "quorate access resume USER".'],
  /** Limits or suspensions are set, but authentication is off, or a member or observer is etcd or older than 2.0.0. */
  "limits-unenforced": [["note"], "Turn authentication on, or upgrade that member."],

  // Certificates and audit log
  /** A certificate or its CA is not yet valid, has expired, or expires within 30 days. */
  certificate: [["degraded"], 'Check the clocks, and renew what "quorate cluster certificates" lists.'],
  /** A member has not fetched the revocations since its start. */
  "registry-unsynced": [
    ["degraded"],
    "Start the voters that are down, and check the network between them. It then recovers without a restart.",
  ],
  /** A member's certificate registry is corrupt or missing. */
  "registry-lost": [["degraded"], "It fetches the registry from the other voters, so start those that are down."],
  /** No voter holds the CA key. */
  "ca-key-missing": [["degraded"], "Copy the key back from a removed voter, or else restore with a new CA."],
  /** An old member has shown a newer CA than the one with which the cluster was recovered. */
  "ca-rotation-missed": [["degraded"], "Rotate the CA, issue new client files, and drop the old clients."],
  /** A removed voter may still have the CA key. */
  "ca-key-left": [["note"], "Rotate the CA, on the machine of a voter."],
  /** A rotation of the CA is unfinished. */
  "ca-rotation": [["note"], "It continues by itself while most voters run. Start or remove those that are down."],
  /** Client certificates of the old CA are still accepted. */
  "ca-old-clients": [["note"], "Renew the client files, and then drop the old clients."],
  /** A member cannot write its audit log. */
  "audit-log": [
    ["degraded"],
    "Free space for the file, or fix the program that reads it. Writing resumes without a restart.",
  ],
  /** A member has lost lines of its audit log. */
  "audit-log-gap": [["note"], "If the output is too slow, log fewer reads or use a faster disk."],

  // Backups
  /** A backup attempt failed. A note if another member made the backup. */
  "backup-fails": [
    ["degraded", "note"],
    "Fix the backup destination, or restart the members with another --backup-to.",
  ],
  /** Backups are configured, and none has succeeded. A note during the first minute, and while one is being made. */
  "backup-pending": [
    ["note", "degraded"],
    "Wait for it. If none is being made, remove the obstacle that the finding names.",
  ],
  /** There has been no backup for two intervals. */
  "backup-overdue": [["degraded"], "Remove the obstacle that the finding names."],
  /** With --backup-continuous, an increment has failed, or a write has waited for two intervals and a minute. */
  "backup-lags": [["degraded"], "Fix the backup destination, or what keeps the members from making a full backup."],
  /** The cluster began with an empty store, although its destination has earlier backups with writes. */
  "began-empty": [
    ["degraded"],
    'If the data was lost, restore it on the machine of that member, with its --data-dir. If the empty start was meant, change --backup-to, or move those backups away if no cluster uses them, and run "quorate backup list".',
  ],
  /** The last backup lacks the built-in CA. */
  "backup-lacks-ca": [["degraded"], 'Check the directory "authority" of the member that made it.'],
  /** Only some members encrypt backups. */
  "backup-unencrypted": [["degraded"], "Restart it with the same --backup-encrypt-to, or without --backup-to."],
  /** Members encrypt to different recipients. */
  "backup-recipients-differ": [["note"], "Give every member the same --backup-encrypt-to."],
  /** A restored or rescued cluster makes no backups, unlike its predecessor. */
  "backups-stopped": [["note"], "Restart the members with the backup flags."],
  /** The destination is on a member's own disk. */
  "backups-on-own-disk": [["note"], "If a volume belongs there, mount it; otherwise copy the backups off the machine."],
  /** Another cluster with the same ID uses the destination. */
  "backups-shared": [["note"], "Give each cluster its own --backup-to, so that nobody restores the wrong backup."],
  /** Retention spares backups that may be another cluster's. */
  "backups-kept": [["note"], "Delete them by hand once you know that no cluster needs them."],
  /** Expired backups cannot be removed. */
  "backups-pile-up": [["note"], "They pile up unless something else removes them."],

  // Observers
  /** An observer disconnected without a clean shutdown. A note after ten minutes. */
  "observer-gone": [
    ["degraded", "note"],
    "Start it again; if it is running, check firewalls, routes and certificates on the way to the members' peer ports. Nothing has to be removed: members forget it after an hour.",
  ],
  /** A connected observer sends nothing. */
  "observer-silent": [["degraded"], "Restart it, or send its clients elsewhere."],
  /** An observer replicates from no member. */
  "observer-follows-nobody": [
    ["degraded"],
    "Its log output has the cause; check firewalls, routes and certificates on the way to the members' peer ports.",
  ],
  /** An observer lags. A note while it fetches a snapshot. */
  "observer-behind": [
    ["degraded", "note"],
    "Its disk, CPU or network is too slow. Give it a faster one, or spread its clients over more observers.",
  ],
  /** An observer does not reach every member. */
  "observer-cut-off": [
    ["note"],
    "If this persists, check firewalls, routes and certificates on the way to the members' peer ports.",
  ],

  // Setup
  /** A member is a learner. */
  learner: [
    ["note"],
    "Once it has caught up, promote it. A learner that joined with a join token is promoted automatically.",
  ],
  /** The number of voters is even. */
  "even-voters": [["note"], "Add or remove a voter, or add a witness."],
  /** Losing one zone would stop writes. */
  "zone-quorum": [
    ["note"],
    "Spread the voting members over three or more zones, with fewer than half of them in each.",
  ],
  /** A member runs with `--unsafe-no-fsync`. */
  unsynced: [["note"], "Unless this is a test, restart without that flag."],
  /** Members run different versions. */
  "version-skew": [["note"], "Finish the upgrade: the cluster acts as its oldest member."],
  /** Members differ in [settings that they should share](membership.md#shared-settings). */
  "settings-differ": [["note"], "Give all members the same values, and restart one at a time."],
  /** Members have different election timeouts, so leases and locks may expire early. */
  "election-timeout-skew": [
    ["note"],
    "Give all members the same --election-timeout. At most double or halve it in each rolling restart.",
  ],
} as const;

export type FindingKind = keyof typeof FINDINGS;

/** The severities that findings of this kind can have. */
export type SeverityOf<Kind extends FindingKind> = (typeof FINDINGS)[Kind][0][number];
