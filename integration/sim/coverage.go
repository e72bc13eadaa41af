package sim

import (
	"fmt"
	"strings"
)

// mark is a situation in which an invariant or a rule could break. Each run counts its
// marks. A mark that no seed reaches shows a gap in the tests.
type mark uint8

const (
	markTwoLeaders mark = iota
	markBelowPromise
	markSameChunk
	markOtherChunk
	markOlderEpochs
	markBarrier
	markTruncatedTail
	markKnownCommit
	markFollowerRead
	markDuplicate
	markSubBatch
	markSentAgain
	markStoredAgain
	markLaterLeader
	markSequenceLater
	markWindow
	markOffsetLater
	markHeldTaken
	markHeldDropped
	markMoveKept
	markFold
	markFoldAfterTruncation
	markCompactedRead
	markTornSwap
	markRetired
	markStartMoved
	markInspected
	markTornRun
	markWithdrawn
	markRot
	markRotEnd
	markRotRepaired
	markNonVotingCommit
	markJournalLost
	markSharedLogLost
	markSharedLogReused
	markSharedLogFull
	markOlderConfig
	markVoterChange
	markOldIncarnation
	markQuarantine
	markBacklog
	markOldSession
	markCommitWaits
	markLogReset
	markCompactedRange
	markCompactedRangeLeads
	markRegistered
	markHandover
	markDisplaced
	markInherited
	markClockBack
	markClockLeads
	markClocksSet
	markClocksDown
	markAged
	markCalmElection
	markMetaMidway
	markMetaUnheard
	markMetaLost
	markMetaRepeated
	markMetaLag
	markMetaRestored
	markMetaSnapshot
	markMetaBatch
	markMetaStale
	markTwoCoordinators
	markSeenWrongly
	markFenceLost
	markFenceAhead
	markHeardAlone
	markDiskReplaced
	markRecreated
	markTransfer
	markDrained
	markUndrained
	markAdded
	markMoved
	markRetire
	markNodeLeaves
	markNodeRemoved
	markNodeJoined
	markBalanced
	markVanished
	markCopyAdded
	markCopyReplaced
	markRackChanged
	markEvened
	markRecounted
	markShared
	markPackedShares
	markGapRewritten
	markGapInCompactedRange
	markGapWithoutManifest
	markTrimmed
	markNamedGone
	markGoneSince
	markCopyGoes
	markGivenUp
	markCommitRepeated
	markCommitAtDeposed
	markFlap
	markOnlyMetadata
	markStoreClears
	markOperatorClears
	markMetadataLater
	markMetadataInSnapshot
	markMetadataAtCap
	markStoppedAtCap
	markBatchesInSnapshot
	markBatchResent
	markBatchResentLater
	markBatchRefused
	markProducerAtDeposed

	markPurged
	markInconsistent
	markInconsistentVotes
	markRefill
	markTableRead
	markThinnedRepaired
	markRepairedMore
	marks
)

// markNames are the invariant or rule that a mark is about, and the state.
var markNames = [marks][2]string{
	markTwoLeaders:          {"I1", "a leader begins while one of an older epoch believes to lead"},
	markBelowPromise:        {"I2", "a frame of an epoch below the promise arrives"},
	markSameChunk:           {"I3", "a replica takes a chunk that another one has"},
	markOtherChunk:          {"I4", "a second chunk is written at one LSN"},
	markOlderEpochs:         {"I5", "a commit takes chunks of older epochs along"},
	markBarrier:             {"I6", "a barrier is committed after a change of leader"},
	markTruncatedTail:       {"I7", "a replica's tail is truncated"},
	markKnownCommit:         {"I8", "a run begins with a commit that it knows"},
	markFollowerRead:        {"I9", "a consumer reads at a follower"},
	markDuplicate:           {"I10", "a message is confirmed that was committed before it was sent"},
	markSubBatch:            {"I11", "a sub-batch is committed"},
	markSentAgain:           {"I12", "messages are sent again over a new connection"},
	markStoredAgain:         {"I13", "a message is committed that was sent more than once"},
	markLaterLeader:         {"I14", "a reference's id is stored by a later leader than its last"},
	markWindow:              {"I15", "more references have published than are kept"},
	markSequenceLater:       {"I15", "a sequence is asked of a later leader than stored it"},
	markOffsetLater:         {"I16", "an offset is asked of a later leader than took it"},
	markHeldTaken:           {"I16", "a leader takes a store that a node has held"},
	markHeldDropped:         {"I16", "a leader drops a held store that may be overtaken"},
	markMoveKept:            {"I16", "a store is looked for after a planned move"},
	markFold:                {"I17", "known tracking is held against the fold"},
	markFoldAfterTruncation: {"I18", "known tracking is held against the fold right after a truncation"},
	markCompactedRead:       {"I19", "a compacted segment is read through"},
	markTornSwap:            {"I20", "the power fails while MANIFEST is written"},
	markRetired:             {"I21", "a log is read through whose beginning retention has taken"},
	markStartMoved:          {"I23", "a log start moves"},
	markInspected:           {"I24", "files of several segments are held against MANIFEST"},
	markTornRun:             {"I25", "a run begins after the power failed inside of a step"},
	markWithdrawn:           {"L1", "a node withdraws because its disk hangs"},
	markRot:                 {"I26", "a bit rots"},
	markRotEnd:              {"I26", "rot at the end of a log makes a replica non-voting"},
	markRotRepaired:         {"I26", "a corrupt segment is repaired from another replica"},
	markNonVotingCommit:     {"I27", "something is committed while a replica is non-voting"},
	markSharedLogLost:       {"I27", "a node starts without a file of its shared log"},
	markSharedLogReused:     {"I25", "a file of the shared log is used again"},
	markSharedLogFull:       {"I25", "the shared log refuses a record"},
	markJournalLost:         {"I27", "a node loses its journal"},
	markOlderConfig:         {"I28", "a leader commits with an older configuration than the metadata's"},
	markVoterChange:         {"I28", "voters change"},
	markOldIncarnation:      {"I29", "a frame of a deleted stream arrives after its successor was made"},
	markQuarantine:          {"I29", "a deleted stream is found at a node's start"},
	markBacklog:             {"I30", "a leader refuses because its backlog is full"},
	markOldSession:          {"B3", "an ack of an old session arrives"},
	markCommitWaits:         {"B8", "a follower is sent a commit that has waited for a chunk"},
	markLogReset:            {"C4", "a log is reset"},
	markCompactedRange:      {"C5", "a gap is taken"},
	markCompactedRangeLeads: {"C5", "a replica with a gap in its log leads"},
	markRegistered:          {"D1", "a replica is entered anew"},
	markHandover:            {"D4", "a leader hands over"},
	markDisplaced:           {"F4", "a displaced session publishes"},
	markInherited:           {"F5", "a leader inherits stored offsets that no chunk holds"},
	markClockBack:           {"chunk times", "a clock is set back"},
	markClockLeads:          {"max-age", "the clock of a node that leads is set by hours"},
	markClocksSet:           {"max-age", "the clocks of all nodes that run are set by hours"},
	markClocksDown:          {"max-age", "all nodes come back with other clocks"},
	markAged:                {"max-age", "messages go for their age"},
	markCalmElection:        {"L1", "a leader is elected in the calm phase"},

	markMetaMidway:          {"raft", "a leader of the metadata ends with commands under way"},
	markMetaUnheard:         {"raft", "a command is committed by the next leader, and nobody is told"},
	markMetaLost:            {"raft", "a command or its answer gets lost"},
	markMetaRepeated:        {"requests", "a command comes again that was carried out"},
	markMetaLag:             {"raft", "a node does not hear of a commit in time"},
	markMetaRestored:        {"snapshots", "a node begins with its snapshot and the entries behind it"},
	markMetaSnapshot:        {"snapshots", "a node gets a snapshot in place of entries"},
	markMetaBatch:           {"steps", "one command carries several streams"},
	markMetaStale:           {"steps", "a coordinator's step is refused: things stand elsewhere"},
	markTwoCoordinators:     {"steps", "a coordinator begins while the last one is at work"},
	markSeenWrongly:         {"presence", "the coordinator takes a node for gone that is there"},
	markFenceLost:           {"A3", "a fence, or what is answered to the coordinator, gets lost"},
	markFenceAhead:          {"A3", "a fence comes before the catalog that it is of"},
	markHeardAlone:          {"I29", "a node has heard of a stream by a fence alone"},
	markDiskReplaced:        {"D1", "a node comes back with an empty disk"},
	markRecreated:           {"I29", "a stream is made whose name was another's"},
	markTransfer:            {"D4", "an operator wants a leader elsewhere"},
	markDrained:             {"drain", "a node drains"},
	markUndrained:           {"drain", "a node works again"},
	markAdded:               {"D3", "a replica is added"},
	markMoved:               {"D3", "a replica is to take another's place"},
	markRetire:              {"D3", "a replica is to go"},
	markNodeLeaves:          {"members", "a node is to leave"},
	markNodeRemoved:         {"members", "a node is removed"},
	markNodeJoined:          {"members", "a node joins"},
	markBalanced:            {"balance", "leaders or replicas are evened out"},
	markVanished:            {"copies", "a machine is lost for good"},
	markCopyAdded:           {"copies", "the cluster adds a missing replica"},
	markCopyReplaced:        {"copies", "the cluster replaces a replica of a lost machine"},
	markRackChanged:         {"copies", "the cluster moves a replica to another rack"},
	markEvened:              {"copies", "the cluster moves a replica to even out the nodes"},
	markRecounted:           {"copies", "an operator changes the wanted number"},
	markShared:              {"I11", "a sub-batch shares a committed chunk"},
	markPackedShares:        {"I11", "a packed entry shares a committed chunk"},
	markGapRewritten:        {"I19", "a segment with holes is compacted or repaired"},
	markGapInCompactedRange: {"C5", "a follower gets holes between gaps"},
	markGapWithoutManifest:  {"I20", "a log with holes loses its MANIFEST"},
	markTrimmed:             {"I32", "an operator trims a stream"},
	markNamedGone:           {"I32", "messages go that a dry run has named"},
	markGoneSince:           {"I32", "messages go that have exceeded a limit since its dry run"},
	markCopyGoes:            {"I33", "a replica with committed chunks is removed"},
	markGivenUp:             {"D3", "an operator gives up a new replica"},

	markCommitRepeated:     {"I34", "a group commits the value that is committed already"},
	markCommitAtDeposed:    {"I34", "a group commits the old value of a deposed leader whose whole log is committed"},
	markFlap:               {"I34", "all links of a leader break several times in a row"},
	markOnlyMetadata:       {"I35", "a commit changes only the metadata"},
	markStoreClears:        {"I35", "a stream client moves an offset that has metadata"},
	markOperatorClears:     {"I35", "an operator sets the very offset that has metadata"},
	markMetadataLater:      {"I35", "a later leader returns the metadata of an acknowledged commit"},
	markMetadataInSnapshot: {"I35", "a snapshot holds metadata"},
	markMetadataAtCap:      {"I35", "a name has metadata in a stream whose cap evicts others"},
	markStoppedAtCap:       {"I34", "a stopped group keeps its offset in a stream whose cap evicts others"},
	markBatchesInSnapshot:  {"I17", "a snapshot holds a Kafka producer's batches"},
	markBatchResent:        {"I36", "a committed batch is resent and confirmed"},
	markBatchResentLater:   {"I36", "a later leader than stored a batch confirms its resend"},
	markBatchRefused:       {"I36", "a leader refuses a gap, reused sequences or an unknown producer"},
	markProducerAtDeposed:  {"I36", "a Kafka producer connects to a deposed leader"},

	markPurged:            {"T4", "a log has purged a tombstone"},
	markInconsistent:      {"T1", "a log ends before its horizon"},
	markInconsistentVotes: {"C6", "such a log takes part in an election"},
	markRefill:            {"C6", "a follower that has missed a tombstone empties its log"},
	markTableRead:         {"T3", "a reader reads a thinned log to its end, in time but with pauses"},
	markThinnedRepaired:   {"T1", "a repair takes thinned chunks"},
	markRepairedMore:      {"T4", "a repair must fetch sound segments too"},
}

// Coverage counts how often a run was in each of these states.
type Coverage [marks]int

func (w *World) reach(m mark) { w.coverage[m]++ }

// Add adds another run's counts.
func (c *Coverage) Add(d *Coverage) {
	for m := range c {
		c[m] += d[m]
	}
}

// Missing names the states that were never reached.
func (c *Coverage) Missing() (names []string) {
	for m, n := range c {
		if n == 0 {
			names = append(names, strings.Join(markNames[m][:], " "))
		}
	}
	return names
}

func (c *Coverage) String() string {
	var b strings.Builder
	for m, n := range c {
		fmt.Fprintf(&b, "  %-11s %9d  %s\n", markNames[m][0], n, markNames[m][1])
	}
	return b.String()
}
