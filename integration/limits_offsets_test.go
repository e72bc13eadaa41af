package integration

var limitsOfHeldOffsets = map[string]func(*limit){
	"stored offsets that a node holds for a leader, one for each reference":               triedBy("tracking", "TestOutbox_bounds"),
	"time for which a node holds a stored offset":                                         triedBy("tracking", "TestOutbox_bounds"),
	"wait for held offsets, of a single active consumer's successor and of a node's stop": triedBy("broker", "TestHandOn_successorWaits"),
}
