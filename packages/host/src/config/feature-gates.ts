/** Parses --feature-gates, "A=true,B=false", with etcd's names, defaults and error messages. */
const GATES = {
  // `isFixed` marks a feature gate that has no effect in Quorate. The following gate controls a detail of etcd's
  // storage.
  TxnModeWriteWithSharedBuffer: { stage: "beta", isOnByDefault: true, isFixed: true },
  // From etcd 3.8. Quorate always serves requests during a defragmentation.
  NonBlockingDefrag: { stage: "beta", isOnByDefault: true, isFixed: true },
  FastLeaseKeepAlive: { stage: "beta", isOnByDefault: true, isFixed: false },
  // Quorate's own: an unfit member sends its clients away, and followers depose a slow leader.
  GrayFailover: { stage: "beta", isOnByDefault: true, isFixed: false },
  StopGRPCServiceOnDefrag: { stage: "alpha", isOnByDefault: false, isFixed: false },
  InitialCorruptCheck: { stage: "alpha", isOnByDefault: false, isFixed: false },
  CompactHashCheck: { stage: "alpha", isOnByDefault: false, isFixed: false },
  LeaseCheckpoint: { stage: "alpha", isOnByDefault: false, isFixed: false },
  // Since cluster version 3.6, lease checkpoints are always persisted.
  LeaseCheckpointPersist: { stage: "alpha", isOnByDefault: false, isFixed: true },
  SetMemberLocalAddr: { stage: "alpha", isOnByDefault: false, isFixed: false },
  PriorityRequest: { stage: "alpha", isOnByDefault: false, isFixed: false },
} as const;

export type GateName = keyof typeof GATES;
type Stage = (typeof GATES)[GateName]["stage"];

export type FeatureGates = Readonly<Record<GateName, boolean>>;

/** A feature gate and its state, as exposed in the metrics. */
export interface Feature {
  readonly name: string;
  readonly stage: Stage;
  readonly isOn: boolean;
}

const STAGES: Readonly<Record<string, Stage>> = { AllAlpha: "alpha", AllBeta: "beta" };
const NAMES = Object.keys(GATES) as GateName[];

/** Returns the state of every gate. Throws an Error with etcd's message if the text is invalid. */
export function parseFeatureGates(text: string): FeatureGates {
  const given = givenIn(text);
  const gates = {} as Record<GateName, boolean>;
  for (const name of NAMES) {
    const { stage, isOnByDefault } = GATES[name];
    const ofStage = Object.keys(STAGES).find((each) => STAGES[each] === stage)!;
    gates[name] = given.get(name) ?? given.get(ofStage) ?? isOnByDefault;
  }
  return gates;
}

/** Returns the reason why these gates cannot be combined, or null if they can. */
export function featureGatesProblem(gates: FeatureGates): string | null {
  if (gates.LeaseCheckpointPersist && !gates.LeaseCheckpoint) {
    return "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint";
  }
  return null;
}

/** Returns the list of gates for `--help`, in etcd's format. */
export function gateList(): string {
  return featuresOf(parseFeatureGates(""))
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .map(({ name, stage, isOn }) => `    ${name}=true|false (${stage.toUpperCase()} - default=${isOn})\n`)
    .join("");
}

/** False for a gate that has no effect in Quorate. */
export function hasEffect(name: string): boolean {
  return GATES[name as GateName]?.isFixed !== true;
}

/**
 * Returns the feature gates that are on by default and that the user has turned off, although they have no effect in
 * Quorate.
 */
export function gatesWithoutEffect(gates: FeatureGates): GateName[] {
  return NAMES.filter((name) => GATES[name].isFixed && GATES[name].isOnByDefault && !gates[name]);
}

/**
 * Returns all feature gates, including AllAlpha and AllBeta. AllAlpha or AllBeta counts as enabled if every gate of
 * that stage is enabled, and at least one of those gates is disabled by default.
 */
export function featuresOf(gates: FeatureGates): Feature[] {
  const features = NAMES.map((name) => ({ name, stage: GATES[name].stage, isOn: gates[name] }));
  const stages = Object.entries(STAGES).map(([name, stage]) => {
    const ofStage = NAMES.filter((each) => GATES[each].stage === stage);
    const isOn = ofStage.every((each) => gates[each]) && ofStage.some((each) => !GATES[each].isOnByDefault);
    return { name, stage, isOn };
  });
  return [...stages, ...features];
}

function givenIn(text: string): ReadonlyMap<string, boolean> {
  const given = new Map<string, boolean>();
  for (const part of text.split(",")) {
    if (part === "") continue;
    const equals = part.indexOf("=");
    const name = (equals < 0 ? part : part.slice(0, equals)).trim();
    if (equals < 0) throw new Error(`missing bool value for ${name}`);
    given.set(name, parseBoolean(name, part.slice(equals + 1).trim()));
  }
  for (const name of given.keys()) {
    if (!Object.hasOwn(GATES, name) && !Object.hasOwn(STAGES, name)) {
      throw new Error(`unrecognized feature gate: ${name}`);
    }
  }
  return given;
}

function parseBoolean(name: string, value: string): boolean {
  if (/^(1|t|T|true|TRUE|True)$/.test(value)) return true;
  if (/^(0|f|F|false|FALSE|False)$/.test(value)) return false;
  const problem = `strconv.ParseBool: parsing ${JSON.stringify(value)}: invalid syntax`;
  throw new Error(`invalid value of ${name}=${value}, err: ${problem}`);
}
