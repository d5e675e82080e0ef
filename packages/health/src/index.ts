export type { BackupsReport, LastBackup } from "./backups.ts";
export {
  type Diagnosis,
  diagnose,
  endsSoon,
  FAR_BEHIND_ENTRIES,
  type Finding,
  type Health,
  remainingText,
} from "./diagnosis.ts";
export {
  arithmetic,
  type Change,
  hasMajority,
  type NextStep,
  nextStep,
  type Plan,
  placeOf,
  planOf,
  type Seat,
  type Step,
  seatsOf,
  stepText,
} from "./plan.ts";
export {
  type Alarm,
  type Certificate,
  type ClusterReport,
  compareEnds,
  damageIn,
  entriesBehind,
  type FollowerProgress,
  type LogEnd,
  leaderOf,
  nameOf,
  type ReportedMember,
  type SelfReport,
} from "./report.ts";
