/**
 * Computes the Raft configuration that results from a change, or throws if the change is illegal. The inputs are not
 * modified: the new configuration takes effect when it is passed to `Tracker.install`.
 *
 *   (1 2 3) ── simple: at most one voter added or removed ──▶ (1 2)
 *   (1 2 3) ── enter joint: any changes ──▶ (1 2 4)&&(1 2 3) ── leave joint ──▶ (1 2 4)
 *
 * In a joint configuration, a voter that is being demoted must keep voting in the outgoing half, so it waits in
 * learnersNext.
 */

import { InvalidConfChange } from "./errors.ts";
import type { Inflights } from "./progress.ts";
import { Progress } from "./progress.ts";
import { ascending, checkConfig } from "./tracker.ts";
import {
  type ConfChangeSingle,
  ConfChangeType,
  type ConfChangeV2,
  type ConfState,
  EMPTY_CONF_STATE,
  type Index,
  type NodeId,
  transitionOf,
} from "./types.ts";

/** A configuration with the progress of every member in it. */
export interface Configuration {
  readonly config: ConfState;
  readonly progress: ReadonlyMap<NodeId, Progress>;
}

export class Changer {
  readonly #from: Configuration;
  readonly #lastIndex: Index;
  readonly #newInflights: () => Inflights;

  /** `lastIndex` is the Raft log index at which the leader starts probing newly added members. */
  constructor(from: Configuration, lastIndex: Index, newInflights: () => Inflights) {
    this.#from = from;
    this.#lastIndex = lastIndex;
    this.#newInflights = newInflights;
  }

  /**
   * Returns the configuration that results from the change. Throws InvalidConfChange, with etcd's text, if the change
   * is illegal in the current configuration.
   */
  change(change: ConfChangeV2): Configuration {
    switch (transitionOf(change)) {
      case "leave joint":
        return this.leaveJoint();
      case "enter joint":
        return this.enterJoint(false, change.changes);
      case "enter joint, auto-leave":
        return this.enterJoint(true, change.changes);
      case "simple":
        return this.simple(change.changes);
    }
  }

  simple(changes: readonly ConfChangeSingle[]): Configuration {
    if (this.#isJoint()) throw new InvalidConfChange("can't apply simple config change in joint config");
    const draft = this.#draft();
    draft.apply(changes);
    let moved = 0;
    for (const id of this.#from.config.voters) if (!draft.voters.has(id)) moved++;
    for (const id of draft.voters) if (!this.#from.config.voters.includes(id)) moved++;
    if (moved > 1) throw new InvalidConfChange("more than one voter changed without entering joint config");
    return draft.finish();
  }

  enterJoint(autoLeave: boolean, changes: readonly ConfChangeSingle[]): Configuration {
    if (this.#isJoint()) throw new InvalidConfChange("config is already joint");
    if (this.#from.config.voters.length === 0) throw new InvalidConfChange("can't make a zero-voter config joint");
    const draft = this.#draft();
    for (const id of draft.voters) draft.votersOutgoing.add(id);
    draft.apply(changes);
    draft.autoLeave = autoLeave;
    return draft.finish();
  }

  leaveJoint(): Configuration {
    if (!this.#isJoint()) throw new InvalidConfChange("can't leave a non-joint config");
    const draft = this.#draft();
    draft.leave();
    return draft.finish();
  }

  #isJoint(): boolean {
    return this.#from.config.votersOutgoing.length > 0;
  }

  #draft(): Draft {
    return new Draft(this.#from, this.#lastIndex, this.#newInflights);
  }
}

/** Builds the configuration that a ConfState describes, by legal changes to an empty one. */
export function restoreConfiguration(state: ConfState, lastIndex: Index, newInflights: () => Inflights): Configuration {
  let at: Configuration = { config: EMPTY_CONF_STATE, progress: new Map() };
  const step = (type: ConfChangeType, nodeId: NodeId): void => {
    at = new Changer(at, lastIndex, newInflights).simple([{ type, nodeId }]);
  };
  if (state.votersOutgoing.length === 0) {
    for (const id of state.voters) step(ConfChangeType.AddNode, id);
    for (const id of state.learners) step(ConfChangeType.AddLearnerNode, id);
    return at;
  }
  // First rebuild the configuration that preceded the joint configuration, from the outgoing voters. Then enter the
  // joint configuration in a single change, which removes all outgoing voters and adds back the voters that stay.
  for (const id of state.votersOutgoing) step(ConfChangeType.AddNode, id);
  const changes: ConfChangeSingle[] = [];
  for (const nodeId of state.votersOutgoing) changes.push({ type: ConfChangeType.RemoveNode, nodeId });
  for (const nodeId of state.voters) changes.push({ type: ConfChangeType.AddNode, nodeId });
  for (const nodeId of state.learners) changes.push({ type: ConfChangeType.AddLearnerNode, nodeId });
  for (const nodeId of state.learnersNext) changes.push({ type: ConfChangeType.AddLearnerNode, nodeId });
  return new Changer(at, lastIndex, newInflights).enterJoint(state.autoLeave, changes);
}

/** A configuration being modified. It works on copies, so that a change that is rejected partway has no effect. */
class Draft {
  readonly voters: Set<NodeId>;
  readonly votersOutgoing: Set<NodeId>;
  readonly #learners: Set<NodeId>;
  readonly #learnersNext: Set<NodeId>;
  autoLeave: boolean;
  readonly #progress = new Map<NodeId, Progress>();
  readonly #lastIndex: Index;
  readonly #newInflights: () => Inflights;

  constructor(from: Configuration, lastIndex: Index, newInflights: () => Inflights) {
    this.voters = new Set(from.config.voters);
    this.votersOutgoing = new Set(from.config.votersOutgoing);
    this.#learners = new Set(from.config.learners);
    this.#learnersNext = new Set(from.config.learnersNext);
    this.autoLeave = from.config.autoLeave;
    for (const [id, progress] of from.progress) this.#progress.set(id, progress.clone());
    this.#lastIndex = lastIndex;
    this.#newInflights = newInflights;
  }

  apply(changes: readonly ConfChangeSingle[]): void {
    for (const { type, nodeId } of changes) {
      // When etcd's own validation rejects a change, etcd sets the change's node ID to 0. Such a change must be a
      // no-op.
      if (nodeId === 0n) continue;
      switch (type) {
        case ConfChangeType.AddNode:
          this.#makeVoter(nodeId);
          break;
        case ConfChangeType.AddLearnerNode:
          this.#makeLearner(nodeId);
          break;
        case ConfChangeType.RemoveNode:
          this.#remove(nodeId);
          break;
        case ConfChangeType.UpdateNode:
          // UpdateNode changes only the application's data about a member, not the Raft configuration.
          break;
      }
    }
    if (this.voters.size === 0) throw new InvalidConfChange("removed all voters");
  }

  leave(): void {
    for (const id of this.#learnersNext) {
      this.#learners.add(id);
      this.#progress.get(id)!.isLearner = true;
    }
    this.#learnersNext.clear();
    for (const id of this.votersOutgoing) {
      if (!this.voters.has(id) && !this.#learners.has(id)) this.#progress.delete(id);
    }
    this.votersOutgoing.clear();
    this.autoLeave = false;
  }

  finish(): Configuration {
    const config: ConfState = {
      voters: [...this.voters].sort(ascending),
      learners: [...this.#learners].sort(ascending),
      votersOutgoing: [...this.votersOutgoing].sort(ascending),
      learnersNext: [...this.#learnersNext].sort(ascending),
      autoLeave: this.autoLeave,
    };
    checkConfig(config, this.#progress);
    return { config, progress: this.#progress };
  }

  #makeVoter(id: NodeId): void {
    const progress = this.#progress.get(id);
    if (progress === undefined) this.#addProgress(id, false);
    else progress.isLearner = false;
    this.#learners.delete(id);
    this.#learnersNext.delete(id);
    this.voters.add(id);
  }

  #makeLearner(id: NodeId): void {
    const progress = this.#progress.get(id);
    if (progress === undefined) {
      this.#addProgress(id, true);
      this.#learners.add(id);
      return;
    }
    if (progress.isLearner) return;
    this.voters.delete(id);
    if (this.votersOutgoing.has(id)) {
      this.#learnersNext.add(id);
    } else {
      progress.isLearner = true;
      this.#learners.add(id);
    }
  }

  #remove(id: NodeId): void {
    this.voters.delete(id);
    this.#learners.delete(id);
    this.#learnersNext.delete(id);
    // Keep the progress of an outgoing voter, which counts toward the quorum until the group leaves the joint
    // configuration.
    if (!this.votersOutgoing.has(id)) this.#progress.delete(id);
  }

  #addProgress(id: NodeId, isLearner: boolean): void {
    // A new member counts as active until the next quorum check. Otherwise the leader could step down because members
    // that it has just added have not responded yet.
    const initial = { match: 0 as Index, next: Math.max(this.#lastIndex, 1) as Index, isLearner, recentActive: true };
    this.#progress.set(id, new Progress(id, initial, this.#newInflights()));
  }
}
