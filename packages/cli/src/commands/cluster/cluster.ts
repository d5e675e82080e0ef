/** The commands of `quorate cluster`. To add one, write its file, such as invite.ts, and add its row. */
import type { Program, Row } from "../../command/command.ts";
import { plainDialect } from "../../command/plain-dialect.ts";

const ROWS: readonly Row[] = [
  {
    name: "up",
    synopsis: "[flags] [-- serve flags]",
    summary: "Run a local cluster on this machine, with all members supervised by this command.",
    load: async () => (await import("./up.ts")).UP_COMMAND,
  },
  {
    name: "start",
    synopsis: "[NAME...] [flags]",
    summary: "Restart members of a local cluster that have exited.",
    load: async () => (await import("./local-members.ts")).START_COMMAND,
  },
  {
    name: "stop",
    synopsis: "[NAME...] [flags]",
    summary: "Stop members of a local cluster, or the whole cluster.",
    load: async () => (await import("./local-members.ts")).STOP_COMMAND,
  },
  {
    name: "add",
    synopsis: "[NAME] [flags]",
    summary: "Add a member to a local cluster. For other clusters, see invite and resize.",
    load: async () => (await import("./local-members.ts")).ADD_COMMAND,
  },
  {
    name: "remove",
    synopsis: "MEMBER [flags]",
    summary: "Remove a member from any cluster, unless that would cost the quorum.",
    load: async () => (await import("./membership.ts")).REMOVE_COMMAND,
  },
  {
    name: "status",
    synopsis: "[flags]",
    summary: "Show the members and the health of a running cluster, and diagnose problems.",
    load: async () => (await import("./status.ts")).STATUS_COMMAND,
  },
  {
    name: "invite",
    synopsis: "[flags]",
    summary: "Create a join token, and print the command with which a new machine joins this machine's cluster.",
    load: async () => (await import("./invite.ts")).INVITE_COMMAND,
  },
  {
    name: "client",
    synopsis: "NAME [flags]",
    summary: "Issue client credentials: one file with endpoints, CA certificate, client certificate and key.",
    load: async () => (await import("./client.ts")).CLIENT_COMMAND,
  },
  {
    name: "certificates",
    synopsis: "[--renew] [FILE...] [flags]",
    summary: "Show when certificates expire and which are revoked, renew them, or rotate the CA.",
    load: async () => (await import("./certificates.ts")).CERTIFICATES_COMMAND,
  },
  {
    name: "revoke",
    synopsis: "NAME [flags]",
    summary: "Revoke a client's or an observer's certificate, or a join token, on all members and observers.",
    load: async () => (await import("./revoke.ts")).REVOKE_COMMAND,
  },
  {
    name: "replace",
    synopsis: "MEMBER [--with ADDRESS] [flags]",
    summary: "Replace a member whose machine or disk is gone.",
    load: async () => (await import("./membership.ts")).REPLACE_COMMAND,
  },
  {
    name: "resize",
    synopsis: "ADDRESS... [flags]",
    summary: "Scale or move a cluster: add and remove members until it has exactly the named ones.",
    load: async () => (await import("./membership.ts")).RESIZE_COMMAND,
  },
  {
    name: "witness",
    synopsis: "DIRECTORY|s3://BUCKET/PREFIX|--remove [flags]",
    summary: "Add, move or remove a witness, with which two machines survive the failure of either.",
    load: async () => (await import("./witness.ts")).WITNESS_COMMAND,
  },
  {
    name: "rescue",
    synopsis: "[COPY...] [flags]",
    summary: "Recover from quorum loss (disaster recovery), using the newest surviving data.",
    load: async () => (await import("./rescue-and-restore.ts")).RESCUE_COMMAND,
  },
  {
    name: "restore",
    synopsis: "BACKUP [flags]",
    summary: "Restore the whole cluster from a backup.",
    load: async () => (await import("./rescue-and-restore.ts")).RESTORE_COMMAND,
  },
  {
    name: "merge",
    synopsis: "[COPY] [flags]",
    summary: "Apply the acknowledged writes that a data directory holds and the cluster lacks.",
    load: async () => (await import("./merge.ts")).MERGE_COMMAND,
  },
  {
    name: "rejoin",
    synopsis: "TOKEN|PEER-URLS [flags]",
    summary: "Resolve a split brain: move the only member of a cluster to the cluster that claims its address.",
    load: async () => (await import("./rejoin.ts")).REJOIN_COMMAND,
  },
  {
    name: "roll",
    synopsis: "--run COMMAND [flags]",
    summary: "Do a rolling restart or a rolling upgrade: restart all members, one at a time.",
    load: async () => (await import("./roll.ts")).ROLL_COMMAND,
  },
];

const DOWN_ADVICE =
  "quorate cluster stop stops a local cluster, and so does Ctrl-C in the terminal of quorate cluster up";

export const CLUSTER: Program = {
  root: { name: "cluster", summary: "", commands: ROWS },
  path: "quorate cluster",
  dialect: plainDialect({ namesHelp: true, advice: new Map([["down", DOWN_ADVICE]]) }),
  outputPolicy: "finish",
};
