package integration

var limitsOfConsole = map[string]func(*limit){
	"console sessions of a user on a node":            triedBy("admin/session", "TestStore_limits"),
	"duration of a console session":                   triedBy("admin/session", "TestStore_limits"),
	"messages on a page of the console":               triedBy("integration/console", "TestMessages_pages"),
	"body or properties that the console shows":       triedBy("integration/console", "TestMessages_pages"),
	"sub-batch that the console unpacks":              triedBy("integration/console", "TestMessages_pages"),
	"stored offsets that a node lists in the console": triedBy("integration/console", "TestStreams_keepTheWorstReaders"),
	"streams with a history on a node":                triedBy("admin/console", "TestChooseRecorded"),
	"events of one kind on a node":                    triedBy("admin/console/events", "TestLog"),
}
