/*
 * A model of two members and the witness (decision 0017), for the Spin model checker. It follows record.ts, proxy.ts and
 * storage-client.ts in packages/raft/src/witness. tests/witness-model.test.ts runs it. To run it by hand, copy it to an
 * empty directory:
 *
 *   spin -a witness.pml && gcc -O1 -DSAFETY -DNOREDUCE -o pan pan.c
 *   ./pan                                             searches for all three violations
 *   WITHOUT=oneVotePerTerm FIND=twoLeaders ./pan      removes a rule, and searches for one violation or scenario
 *   WITHOUT=oneVotePerTerm FIND=twoLeaders ./pan -S   prints the steps that this search has found
 *
 * Bounds, also set in the environment: TERMS (default 3), ENTRIES per log (default 2, at most 4), and REMOVAL (default 1),
 * which lets either leader propose the removal of member 0. Crashes and writes to the witness are unlimited.
 *
 * Abstractions:
 * - There is no time. A member may campaign, step down, engage or release at any moment. That covers every decision of
 *   pre-vote, leadership transfer and the quorum monitor. A message or response that is lost is a step that is never taken.
 * - Sequence numbers make each record unique, so a write succeeds only if no other has since its record was read. A write
 *   is therefore computed from the current record, and discarded when another takes effect. A write from a stale cached
 *   record is one that never takes effect. Of a member's outstanding writes, only the one that may take effect is kept.
 * - Terms, votes and a follower's entries are durable at once, because the messages that rely on them wait for the disk.
 *   A leader sends entries before they are durable, and loses them in a crash.
 * - Entries may arrive after their leader has crashed or stepped down, until it appends in a later term. An entry counts
 *   as committed as soon as a quorum has acknowledged it. A new leader's empty entry is an ordinary proposal.
 * - A former leader may release the witness, although the code does so only with more than two members.
 * - A read is checked in every state in which a quorum would confirm it, so it needs no steps of its own.
 *
 * Not modeled: more than two members, other membership changes, snapshots, a lost or rolled-back record or disk, liveness.
 */

/* The rules. Each is true unless WITHOUT names it. */
bit compareAndSwap, oneVotePerTerm, noVoteInEarlierTerm, voteIsConfirmed;
bit candidateHasTerm, candidateHasIndex, engagedRejectsOthers, deposedLeaderStepsDown;
bit engagementIsConfirmed, engagementEndsWithTerm, readNeedsEngagement, silentBeforeRelease, engagementIsNewWrite;
bit onlyDurableEntries, unusedAfterOwnRemoval, releasesOnlyOwnEngagement;

/* The violations, and the scenarios that show that the model does something. Each is true if the search is for it. */
bit twoLeaders, lostCommit, staleRead;
bit commitAlone, readAlone, failoverAfterRelease, reelectionWhileEngaged, failoverAfterRemoval, lateWrite;
#define REPORT(goal, condition) assert(!(goal && (condition)))

byte termsMax, entriesMax;
bit mayRemove;

#define NOBODY 2
#define LEAVER 0
/* The record's lastIndex while the witness is engaged; null in the code. */
#define ENGAGED 255

mtype = { Follower, Candidate, Leader };

typedef Log {
  byte length;
  byte termAt[5];        /* Indexes begin at 1. Unused places hold 0. */
  byte removalIndex      /* The index of the entry that removes LEAVER, or 0. */
}

typedef Record {
  byte term;
  byte vote;
  byte leader;
  byte leaderTerm;
  byte lastIndex
}

typedef Member {
  bit hasOwnVote;
  bit hasPeerVote;       /* The peer has granted its vote. The response may still be in flight. */
  bit hasAppliedRemoval;
  bit isEngaged;
  bit isWriteInFlight;   /* `written` may still take effect, even after a crash or a timeout. */
  bit awaitsResponse;    /* The member will act on the confirmation of its last write. */
  mtype role = Follower;
  byte term;
  byte ownMatch;         /* On a leader, the indexes that the three voters have acknowledged, and the commit index. */
  byte peerMatch;
  byte witnessMatch;
  byte commitIndex;
  Log entries;
  Log sent;              /* The entries that may still reach the peer. */
  Record written
}

Member members[2];
Record record;

/* The history that the properties need: all committed entries, and a bit for each term that has had a leader. */
Log committed;
byte ledTerms;

hidden byte at, common, quorumIndex, each;

#define self members[id]
#define peer members[1 - id]
#define MIN(a, b) ((a) < (b) -> (a) : (b))
#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define LAST_TERM(l) l.termAt[l.length]
/* An index and a term identify an entry and all entries before it, as long as each term has one leader. */
#define HOLDS(l, other, i) (l.termAt[i] == other.termAt[i])

#define IS_VOTER (id != LEAVER || !self.hasAppliedRemoval)
#define PEER_IS_VOTER (id == LEAVER || !self.hasAppliedRemoval)

/* Sets `target` to the first `count` entries of `source`. */
inline copyLog(target, source, count) {
  for (at : 1 .. 4) { target.termAt[at] = (at <= count -> source.termAt[at] : 0) }
  target.removalIndex = (source.removalIndex <= count -> source.removalIndex : 0);
  target.length = count
}

inline setRecord(target, newTerm, newVote, newLeader, newLeaderTerm, newLastIndex) {
  target.term = newTerm;
  target.vote = newVote;
  target.leader = newLeader;
  target.leaderTerm = newLeaderTerm;
  target.lastIndex = newLastIndex
}

/* Raft (raft.ts). */

#define PEER_IS_UP_TO_DATE (LAST_TERM(peer.entries) > LAST_TERM(self.entries) || \
  LAST_TERM(peer.entries) == LAST_TERM(self.entries) && peer.entries.length >= self.entries.length)

/* A removed member votes for the last member whatever its log (trustLogOf). */
#define GRANTS_VOTE (PEER_IS_VOTER && (peer.term > self.term || peer.term == self.term && !self.hasOwnVote) && \
  (PEER_IS_UP_TO_DATE || !IS_VOTER))

#define MAY_PROPOSE (self.role == Leader && IS_VOTER && self.entries.length < entriesMax)

inline becomeFollower(nextTerm) {
  self.hasOwnVote = self.hasOwnVote && self.term == nextTerm;
  self.term = nextTerm;
  self.role = Follower;
  self.hasPeerVote = false;
  self.awaitsResponse = false;
  self.isEngaged = self.isEngaged && !engagementEndsWithTerm;
  self.ownMatch = 0;
  self.peerMatch = 0;
  self.witnessMatch = 0;
  self.commitIndex = 0
}

inline becomeLeader() {
  REPORT(twoLeaders, ledTerms & (1 << self.term));
  ledTerms = ledTerms | (1 << self.term);
  self.role = Leader;
  self.hasPeerVote = false;
  self.awaitsResponse = false;
  self.ownMatch = self.entries.length
}

inline propose() {
  self.entries.length++;
  LAST_TERM(self.entries) = self.term;
  copyLog(self.sent, self.entries, self.entries.length)
}

/* Stores the first sent entry that this member lacks, in place of any conflicting entries. */
inline receiveEntry() {
  becomeFollower(LAST_TERM(peer.sent));
  common = 0;
  do
  :: HOLDS(self.entries, peer.sent, common + 1) -> common++
  :: else -> break
  od;
  copyLog(self.entries, peer.sent, common + 1);
  peer.peerMatch = (peer.role == Leader && peer.term == self.term -> self.entries.length : peer.peerMatch)
}

/* Two voters are a quorum, both before and after the removal. */
inline advanceCommit(id) {
  quorumIndex = 0;
  if :: IS_VOTER && PEER_IS_VOTER -> quorumIndex = MIN(self.ownMatch, self.peerMatch) :: else fi;
  if :: IS_VOTER -> quorumIndex = MAX(quorumIndex, MIN(self.ownMatch, self.witnessMatch)) :: else fi;
  if :: PEER_IS_VOTER -> quorumIndex = MAX(quorumIndex, MIN(self.peerMatch, self.witnessMatch)) :: else fi;
  if
  :: quorumIndex > self.commitIndex && self.entries.termAt[quorumIndex] == self.term ->
    self.commitIndex = quorumIndex;
    REPORT(commitAlone, !HOLDS(peer.entries, self.entries, quorumIndex));
    common = MIN(quorumIndex, committed.length);
    REPORT(lostCommit, !HOLDS(self.entries, committed, common));
    if :: quorumIndex > committed.length -> copyLog(committed, self.entries, quorumIndex) :: else fi
  :: else
  fi
}

/* The record (hasAcknowledgedEntries, withVote and withoutEngagementOf in record.ts). */

#define HAS_ACKNOWLEDGED_ENTRIES (record.leader == id || \
  record.leader == LEAVER && self.hasAppliedRemoval || \
  LAST_TERM(self.entries) > record.leaderTerm || \
  LAST_TERM(self.entries) < record.leaderTerm && !candidateHasTerm || \
  LAST_TERM(self.entries) == record.leaderTerm && (record.lastIndex == ENGAGED -> \
    !engagedRejectsOthers : (self.entries.length >= record.lastIndex || !candidateHasIndex)))

#define WITNESS_VOTES ((self.term >= record.term || !noVoteInEarlierTerm) && \
  (self.term != record.term || record.vote == id || !oneVotePerTerm) && HAS_ACKNOWLEDGED_ENTRIES)

#define HAS_OWN_ENGAGEMENT ((record.leader == id || !releasesOnlyOwnEngagement) && record.lastIndex == ENGAGED && \
  LAST_TERM(self.entries) <= record.leaderTerm)

/* The proxy (proxy.ts). */

#define MAY_ENGAGE (self.role == Leader && IS_VOTER && \
  (id != LEAVER || self.entries.removalIndex == 0 || !unusedAfterOwnRemoval))
#define MAY_WRITE_AS_LEADER (MAY_ENGAGE && (self.term >= record.term || !deposedLeaderStepsDown))
#define IS_ENGAGED (self.isEngaged && MAY_ENGAGE)

inline writeAsLeader(bound) {
  setRecord(self.written, self.term, id, id, self.term, bound);
  self.isWriteInFlight = true
}

inline acknowledge(id) {
  if :: IS_ENGAGED -> self.witnessMatch = (onlyDurableEntries -> self.ownMatch : self.entries.length) :: else fi
}

/* The storage (WitnessStorage in storage-client.ts). */

inline endWrite(writer) {
  writer.isWriteInFlight = false;
  setRecord(writer.written, 0, 0, 0, 0, 0)
}

inline applyWrite() {
  setRecord(record, self.written.term, self.written.vote, self.written.leader, self.written.leaderTerm, self.written.lastIndex);
  endWrite(self);
  if :: peer.isWriteInFlight && compareAndSwap -> endWrite(peer); peer.awaitsResponse = false :: else fi
}

/* The properties. becomeLeader checks for two leaders, and advanceCommit for a commit that contradicts an earlier one. */

#define HAS_COMMITTED(m) HOLDS(m.entries, committed, committed.length)
#define WITNESS_CONFIRMS_READ (IS_ENGAGED || !readNeedsEngagement)
#define PEER_CONFIRMS_READ (PEER_IS_VOTER && peer.term <= self.term)
#define SERVES_READ (self.commitIndex > 0 && IS_VOTER + PEER_CONFIRMS_READ + WITNESS_CONFIRMS_READ >= 2)

inline checkLeader(id) {
  REPORT(lostCommit, self.term >= LAST_TERM(committed) && !HAS_COMMITTED(self));
  REPORT(staleRead, SERVES_READ && self.commitIndex < committed.length);
  REPORT(readAlone, SERVES_READ && !PEER_CONFIRMS_READ)
}

/* Merges equivalent states, by forgetting entries that the peer would ignore and terms that both members have left. */
inline forget(id) {
  if
  :: self.sent.length > 0 && (LAST_TERM(self.sent) < peer.term || HOLDS(peer.entries, self.sent, self.sent.length)) ->
    copyLog(self.sent, self.sent, 0)
  :: else
  fi;
  ledTerms = ledTerms & (255 << MIN(self.term, peer.term))
}

inline afterStep() {
  for (each : 0 .. 1) {
    forget(each);
    if :: members[each].role == Leader -> acknowledge(each); advanceCommit(each) :: else fi
  }
  for (each : 0 .. 1) {
    if :: members[each].role == Leader -> checkLeader(each) :: else fi
  }
  REPORT(lostCommit, !HAS_COMMITTED(members[0]) && !HAS_COMMITTED(members[1]))
}

#define STEP(text) printf("member %d in term %d ", id, self.term); printf(text); printf("\n")

proctype member(byte id) {
end:
  do
  :: atomic {
      if
      :: d_step { self.role == Candidate && WITNESS_VOTES ->
          STEP("writes a vote");
          setRecord(self.written, self.term, id, record.leader, record.leaderTerm, record.lastIndex);
          self.isWriteInFlight = true;
          self.awaitsResponse = true }
      :: d_step { self.role == Candidate && self.awaitsResponse && (!self.isWriteInFlight || !voteIsConfirmed) ->
          STEP("wins with the vote of the witness");
          if
          :: record.term == self.term && committed.length > 0 ->
            REPORT(failoverAfterRelease, record.leader == 1 - id && record.lastIndex == committed.length && PEER_IS_VOTER);
            REPORT(failoverAfterRemoval, record.leader == 1 - id && record.lastIndex == ENGAGED && !PEER_IS_VOTER);
            REPORT(reelectionWhileEngaged, record.leader == id && record.lastIndex == ENGAGED)
          :: else
          fi;
          becomeLeader() }
      :: d_step { MAY_WRITE_AS_LEADER && !self.isEngaged ->
          STEP("writes an engagement");
          writeAsLeader(ENGAGED);
          self.awaitsResponse = true }
      :: d_step { self.role == Leader && self.awaitsResponse && (!self.isWriteInFlight || !engagementIsConfirmed) ->
          STEP("is engaged");
          self.awaitsResponse = false;
          self.isEngaged = true }
      :: d_step { !engagementIsNewWrite && MAY_ENGAGE && record.leaderTerm == self.term && record.lastIndex == ENGAGED ->
          STEP("reads its earlier engagement, and relies on it");
          self.isEngaged = true }
      :: d_step { MAY_WRITE_AS_LEADER ->
          STEP("writes a release");
          writeAsLeader(self.witnessMatch);
          self.awaitsResponse = false;
          self.isEngaged = self.isEngaged && !silentBeforeRelease }
      :: d_step { self.role != Leader && HAS_OWN_ENGAGEMENT ->
          STEP("writes a release as the former leader");
          setRecord(self.written, record.term, record.vote, record.leader, record.leaderTerm, self.entries.length);
          self.isWriteInFlight = true;
          self.awaitsResponse = false }
      :: d_step { self.isWriteInFlight ->
          STEP("has its write take effect");
          REPORT(lateWrite, self.written.term < self.term);
          applyWrite();
          self.isEngaged = self.isEngaged && (silentBeforeRelease || record.lastIndex == ENGAGED) }

      :: d_step { MAY_PROPOSE ->
          STEP("proposes an entry");
          propose() }
      :: d_step { MAY_PROPOSE && mayRemove && self.entries.removalIndex == 0 ->
          STEP("proposes the removal of member 0");
          self.entries.removalIndex = self.entries.length + 1;
          propose() }
      :: d_step { self.role == Leader && self.ownMatch < self.entries.length ->
          STEP("makes an entry durable");
          self.ownMatch++ }
      :: d_step { peer.sent.length > 0 && PEER_IS_VOTER ->
          STEP("receives an entry");
          receiveEntry() }
      :: d_step { !self.hasAppliedRemoval && self.role != Candidate && committed.removalIndex > 0 &&
                  HOLDS(self.entries, committed, committed.removalIndex) ->
          STEP("applies the removal");
          self.hasAppliedRemoval = true }

      :: d_step { self.role != Leader && IS_VOTER && self.term < termsMax ->
          STEP("campaigns for the next term");
          becomeFollower(self.term + 1);
          self.role = Candidate;
          self.hasOwnVote = true }
      :: d_step { peer.role == Candidate && !peer.hasPeerVote && GRANTS_VOTE ->
          STEP("votes for its peer");
          becomeFollower(peer.term);
          peer.hasPeerVote = true }
      :: d_step { self.hasPeerVote && PEER_IS_VOTER ->
          STEP("wins with the vote of its peer");
          becomeLeader() }
      :: d_step { self.term < peer.term ->
          STEP("learns of the next term, from its peer or from the record");
          becomeFollower(self.term + 1) }
      :: d_step { self.role == Leader ->
          STEP("steps down");
          becomeFollower(self.term) }
      :: d_step { self.role != Follower || self.hasAppliedRemoval ->
          STEP("crashes and restarts");
          if :: self.role == Leader -> copyLog(self.entries, self.entries, self.ownMatch) :: else fi;
          becomeFollower(self.term);
          self.isEngaged = false;
          self.hasAppliedRemoval = false }
      fi;
      d_step { afterStep() }
    }
  od
}

/* The settings are read at run time, so that one compiled verifier serves all searches. */
#define SETTING(name, fallback) (getenv(name) ? getenv(name) : fallback)
#define RULE(name) now.name = strcmp(SETTING("WITHOUT", ""), #name) != 0
#define VIOLATION(name) now.name = strcmp(SETTING("FIND", #name), #name) == 0
#define SCENARIO(name) now.name = strcmp(SETTING("FIND", ""), #name) == 0

init {
  atomic {
    c_code {
      now.termsMax = atoi(SETTING("TERMS", "3"));
      now.entriesMax = atoi(SETTING("ENTRIES", "2"));
      now.mayRemove = atoi(SETTING("REMOVAL", "1"));
      RULE(compareAndSwap); RULE(oneVotePerTerm); RULE(noVoteInEarlierTerm); RULE(voteIsConfirmed);
      RULE(candidateHasTerm); RULE(candidateHasIndex); RULE(engagedRejectsOthers); RULE(deposedLeaderStepsDown);
      RULE(engagementIsConfirmed); RULE(engagementEndsWithTerm); RULE(readNeedsEngagement); RULE(silentBeforeRelease);
      RULE(engagementIsNewWrite); RULE(onlyDurableEntries); RULE(unusedAfterOwnRemoval); RULE(releasesOnlyOwnEngagement);
      VIOLATION(twoLeaders); VIOLATION(lostCommit); VIOLATION(staleRead);
      SCENARIO(commitAlone); SCENARIO(readAlone); SCENARIO(failoverAfterRelease); SCENARIO(reelectionWhileEngaged);
      SCENARIO(failoverAfterRemoval); SCENARIO(lateWrite);
    };
    assert(termsMax <= 7 && entriesMax <= 4);
    setRecord(record, 0, NOBODY, NOBODY, 0, 0);
    run member(0);
    run member(1)
  }
}
