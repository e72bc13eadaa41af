package layers

// A layer is a package with the question that it answers and what it may import of
// ours. docs/packages.md is written from this table.
type layer struct {
	path string
	// pure packages decide and never act: no clock, I/O, goroutine, lock, global
	// randomness or unsorted map iteration, standard library only, so that a
	// simulator can replay them by seed.
	pure     bool
	question string
	may      []string // our packages that it may import; "a/..." is a and all below it
	reason   string   // what an import beyond may would break
	// libraries: "" means the standard library and golang.org/x alone; "any"
	// that the package may use other modules too. Pure packages get no module at all.
	libraries string
	// testsMay lists packages that only the package's tests may import.
	testsMay []string
}

const moduleName = "github.com/millrace/millrace"

// layers are ordered: a row may import rows above it.
var layers = []layer{
	{path: "segstore/chunk", pure: true, question: "what is a chunk, byte for byte?",
		reason: "everything is built on the chunk, so it can lean on nothing"},
	{path: "wire", pure: true, question: "what do clients say?",
		reason: "the client's language must not depend on how we store or replicate"},
	{path: "segstore/vfs", question: "how is the disk reached?",
		reason: "a file system that knew what is stored in it could not be swapped for a faulty one"},
	{path: "tracking", pure: true, question: "who has read and written how far, and when is it worth writing?",
		may: []string{"segstore/chunk"}, reason: "tracking is a value that is folded from chunks; who stores or ships it is not its business"},
	{path: "segstore/manifest", pure: true, question: "what do the sealed segments contain?",
		may: []string{"segstore/chunk"}, reason: "a manifest describes files; opening them is segstore's work"},
	{path: "replication/protocol", pure: true, question: "how do replicas agree?",
		may: []string{"segstore/chunk"}, reason: "the rules are searched by a simulator, which has no disk, network or clock"},
	{path: "segstore/plan", pure: true, question: "what may be deleted, compacted, merged?",
		may: []string{"segstore/chunk", "segstore/manifest"}, reason: "a plan is decided from summaries alone; carrying it out is segstore's work"},
	{path: "cluster/catalog", pure: true, question: "what streams, replicas, users exist; what is the next step?",
		may: []string{"segstore/chunk", "replication/protocol"}, reason: "every node must come to the same catalog from the same commands"},
	{path: "segstore", question: "append, recover, read, seal, compact; the node journal",
		may:      []string{"segstore/chunk", "segstore/manifest", "segstore/plan", "segstore/vfs", "tracking"},
		reason:   "a log that knew of leaders or clients could not be recovered or inspected alone",
		testsMay: []string{"segstore/crashtest"}},
	{path: "replication/link", question: "how do nodes talk?",
		may: []string{"segstore/chunk", "replication/protocol"}, reason: "the link carries messages of the protocol and decides nothing"},
	{path: "logins", question: "may this client log in now?",
		reason: "one guard serves all ports, so it can know none of them; hashes and users come as functions"},
	{path: "cluster/fence", pure: true, question: "what do the coordinator and a node's replicas say to each other?",
		may: []string{"segstore/chunk", "cluster/catalog", "replication/protocol"}, reason: "these are values and their bytes; asking and answering is the work of others"},
	{path: "cluster/raftstore", libraries: "any", question: "what does the metadata's raft keep on disk, and is it sound?",
		may: []string{"segstore/vfs"}, reason: "a store that knew what its entries mean could not be checked before they are read"},
	{path: "cluster", libraries: "any", question: "who is here, and who leads?",
		may: []string{"segstore/chunk", "cluster/catalog", "cluster/fence", "cluster/raftstore", "replication/protocol", "segstore/vfs"}, testsMay: []string{"replication/link"}, reason: "the metadata plane never touches a log: no message and no stored offset passes through it"},
	{path: "replication/timing", question: "what time is it for the replicas, and when must each wake?",
		may: []string{"segstore/chunk", "segstore"}, reason: "one clock and one timer serve all replicas, so they know none of them"},
	{path: "replication", question: "run this node's replicas: one short turn for each event",
		may:      []string{"segstore/chunk", "tracking", "segstore", "replication/protocol", "replication/link", "replication/timing"},
		reason:   "replicas take assignments as values; where these come from is the business of node",
		testsMay: []string{"segstore/vfs"}},
	{path: "node/repair", libraries: "any", question: "how does a replica use the other replicas to stay intact?",
		may: []string{"segstore/...", "cluster/catalog", "replication", "replication/protocol"}, reason: "it reaches other nodes and the catalog through the functions that it is given"},
	{path: "budget", question: "what may clients' connections hold of a node?",
		reason: "both kinds of port share one budget, so it can know neither"},
	{path: "broker", question: "serve clients: sessions, publishers, subscriptions, credit",
		may:      []string{"wire", "segstore/chunk", "cluster/catalog", "segstore", "replication", "logins", "budget"},
		reason:   "a session speaks to the catalog and to replicas, never to raft or files",
		testsMay: []string{"client", "segstore/vfs"}},
	{path: "client", libraries: "any", question: "how do our own tools talk to any broker of this protocol?",
		may: []string{"wire", "segstore/chunk"}, reason: "a client that knew our broker could not be pointed at another one"},
	{path: "admin", libraries: "any", question: "serve operators: HTTP API `/api/v1`, management subset, metrics, embedded page",
		may: []string{"cluster/...", "segstore/chunk", "logins", "node/repair"}, testsMay: []string{"replication/protocol"}, reason: "operators' answers come through small interfaces, so that the page never reaches into a replica"},
	{path: "admin/inspect", question: "what is in a stream's files?",
		may: []string{"segstore", "segstore/chunk", "segstore/manifest", "segstore/vfs", "admin"}, testsMay: []string{"tracking", "integration/harness"},
		reason: "files must be readable while their node is stopped"},
	{path: "usertext", question: "what do the values and files mean that people write?",
		reason: "settings and commands share it, so it can know neither"},
	{path: "node/config", libraries: "any", question: "which settings does a node have?",
		may: []string{"usertext", "tracking", "segstore", "broker"}, reason: "settings are checked without a running node"},
	{path: "node/hosting/roster", pure: true, question: "which streams should have a replica on this node?",
		may: []string{"segstore/chunk", "cluster/catalog", "replication/protocol"}, reason: "the node and the simulator share these decisions"},
	{path: "node/hosting", libraries: "any", question: "how do the replicas that run on this node follow the catalog?",
		may: []string{"segstore/...", "tracking", "replication/...", "cluster/...", "node/config", "node/hosting/roster"}, reason: "which replicas run depends on neither clients nor operators"},
	{path: "node/machine", question: "how much memory does this machine give a process?",
		reason: "it reads the operating system only"},
	{path: "node/web", question: "how many HTTP connections may stay, and for how long?",
		may: []string{"budget"}, reason: "the limits hold for every handler, so they know none"},
	{path: "node", libraries: "any", question: "which parts make a running node, and in which order do they start?",
		may:    []string{"segstore/...", "tracking", "replication/...", "cluster/...", "logins", "budget", "broker/...", "admin/...", "usertext", "node/..."},
		reason: "a node serves clients and commands, and is neither"},
	{path: "cmd/millrace/account", question: "how many bytes of a stream are messages, and how many are stored offsets?",
		may: []string{"segstore/..."}, reason: "it checks a node's figures, so it reads the files and asks no node"},
	{path: "cmd/millrace/bench", libraries: "any", question: "how fast is a broker?",
		may: []string{"wire", "segstore/chunk", "client", "cmd/millrace/account"}, reason: "the same benchmark must run against other brokers"},
	{path: "cmd/millrace/screen", libraries: "any", question: "how is text from clients shown safely?",
		reason: "every other part of the command line prints through it"},
	{path: "cmd/millrace/exit", libraries: "any", question: "how does a command fail, and with which exit code?",
		may:    []string{"cmd/millrace/screen"},
		reason: "all commands share the exit codes, so it knows no command"},
	{path: "cmd/millrace/terminal", libraries: "any", question: "how does a command ask questions and show progress?",
		may:    []string{"cmd/millrace/exit", "cmd/millrace/screen"},
		reason: "prompts must work the same in every command"},
	{path: "cmd/millrace/output", libraries: "any", question: "how is a result printed as a table, JSON, YAML or CSV?",
		may:    []string{"cmd/millrace/exit", "cmd/millrace/screen"},
		reason: "one listing serves every format and every command"},
	{path: "cmd/millrace/command", libraries: "any", question: "which arguments, flags and examples do all commands share?",
		may:    []string{"cluster/catalog", "cmd/millrace/exit", "cmd/millrace/output", "node/config", "usertext"},
		reason: "it holds what commands share, so it knows no command"},
	{path: "cmd/millrace/remote", libraries: "any", question: "how does a command reach a node and log in?",
		may:    []string{"admin", "client", "cmd/millrace/exit", "cmd/millrace/screen", "cmd/millrace/terminal", "usertext", "wire"},
		reason: "it reaches a node through its ports only"},
	{path: "cmd/millrace/messages", libraries: "any", question: "how do publish, consume and bench move messages?",
		may:    []string{"client", "cmd/millrace/account", "cmd/millrace/bench", "cmd/millrace/command", "cmd/millrace/exit", "cmd/millrace/output", "cmd/millrace/remote", "cmd/millrace/screen", "cmd/millrace/terminal", "node/hosting", "wire"},
		reason: "these commands must work with any broker of the stream protocol"},
	{path: "cmd/millrace/cli", libraries: "any", question: "which commands are there?",
		may:    []string{"wire", "segstore/chunk", "replication/link", "replication/protocol", "cluster/...", "client", "admin/...", "usertext", "node/...", "cmd/millrace/..."},
		reason: "commands reach a running node through its ports"},
	{path: "cmd/millrace", question: "where does the program start?",
		may: []string{"cmd/millrace/cli"}, testsMay: []string{"*"}, reason: "main only calls the command line"},
	{path: "integration", libraries: "any", question: "does the whole hold together?",
		may: []string{"*"}},
}

// impureImports maps what a pure package may not import to the reason. Prefixes
// end in a slash.
var impureImports = map[string]string{
	"time":         "a clock (durations travel as numbers with their unit in the name)",
	"os":           "I/O",
	"os/":          "I/O",
	"io/fs":        "I/O",
	"net":          "I/O",
	"net/":         "I/O",
	"syscall":      "I/O",
	"log":          "I/O",
	"log/":         "I/O",
	"sync":         "a lock",
	"sync/":        "atomics",
	"context":      "deadlines, which are a clock",
	"math/rand":    "global randomness",
	"math/rand/":   "global randomness",
	"crypto/rand":  "global randomness",
	"runtime":      "the scheduler",
	"runtime/":     "the scheduler",
	"unsafe":       "addresses, which differ from run to run",
	"testing":      "the test runner outside of a test",
	"expvar":       "global state",
	"plugin":       "I/O",
	"database/sql": "I/O",
	"hash/maphash": "a seed drawn at start",
}
