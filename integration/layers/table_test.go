package layers

const moduleName = "github.com/millrace/millrace"

// A layer is a folder with all packages below it that have no row of their own. These packages
// may import each other. In the lists, "a/..." stands for a and all packages below it.
type layer struct {
	path     string
	may      []string // our other packages that it may import
	testsMay []string // further ones for its tests
	reason   string   // why it may import no more
	// libraries lists the packages that may use other modules than golang.org/x.
	libraries []string
}

// layers are ordered: a row may import pure packages and the rows above it. docs/internals/packages.md is
// written from this table.
var layers = []layer{
	{path: "internal/usertext", libraries: []string{"internal/usertext"}, reason: "settings and commands share it, so it knows neither"},
	{path: "internal/wait", reason: "every part of the broker waits, so it knows none of them"},
	{path: "internal/disks", reason: "the node and the simulator share these decisions"},
	{path: "internal/ring", reason: "it holds items of any type"},
	{path: "internal/fields", reason: "several formats share it, so it knows none of them"},
	{path: "internal/shell", reason: "every part suggests commands, so it knows none of them"},
	{path: "internal/pace", reason: "nodes and commands share it, so it knows neither"},
	{path: "internal/notices", reason: "replicas and the broker report to it, so it knows neither"},
	{path: "internal/topicconfig", reason: "the Kafka port, the cleaner's settings and the copies share it, so it knows none of them"},
	{path: "internal/nettest", reason: "the tests of several layers share it, so it knows none of them"},
	{path: "internal/scaletest", reason: "the tests of several layers share it, so it knows none of them"},
	{path: "internal/packed", may: []string{"segstore/chunk", "wire/kafka"}, libraries: []string{"internal/packed/..."},
		reason: "logs, backups and the Kafka port open the same entries, so it knows only their formats"},
	{path: "wire", may: []string{"segstore/chunk"}, libraries: []string{"wire/compress"},
		reason: "the clients' protocol must not depend on how we store or replicate"},
	{path: "client", may: []string{"wire/...", "segstore/chunk", "internal/usertext", "internal/wait", "internal/shell"}, testsMay: []string{"node/config"}, libraries: []string{"client"},
		reason: "the client must work with any broker of this protocol"},
	{path: "tracking", may: []string{"segstore/chunk"},
		reason: "stored offsets are folded from chunks, whoever stores or sends those"},
	{path: "segstore/recordtime", may: []string{"segstore/chunk", "wire/kafka", "wire/compress", "internal/packed"},
		reason: "logs and the bucket index the same timestamps, so it knows only the formats of messages"},
	{path: "segstore/keys", may: []string{"segstore/chunk", "internal/packed", "internal/pace"},
		reason: "which messages a round removes depends only on the chunks, and on no file"},
	{path: "segstore", may: []string{"tracking", "segstore/keys", "segstore/recordtime", "internal/disks", "internal/ring", "internal/wait", "internal/packed"}, testsMay: []string{"wire/kafka"},
		reason: "a log must be recovered and inspected without leaders or clients"},
	{path: "replication", may: []string{"segstore/...", "tracking", "internal/disks", "internal/fields", "internal/ring", "internal/notices", "internal/packed"},
		reason: "replicas take their assignments as values, wherever those come from"},
	{path: "cluster", may: []string{"segstore/chunk", "segstore/vfs", "replication/protocol", "internal/disks", "internal/fields", "internal/pace", "internal/wait", "internal/shell"},
		testsMay: []string{"replication/link"}, libraries: []string{"cluster/..."},
		reason: "no message and no stored offset passes through the metadata"},
	{path: "broker/admission", may: []string{"cluster/catalog", "cluster/password/scram", "internal/usertext", "internal/wait"}, libraries: []string{"broker/admission/tokens/..."},
		reason: "all ports share these limits, so they know no protocol"},
	{path: "broker/declare", may: []string{"cluster/catalog", "broker/admission"}, testsMay: []string{"replication/protocol", "segstore/chunk"},
		reason: "the AMQP port and the management API share these rules, so they know neither"},
	{path: "broker", may: []string{"wire", "wire/compress", "wire/sqlfilter", "tracking", "segstore", "segstore/chunk", "segstore/recordtime", "replication", "replication/protocol", "cluster/actor", "cluster/catalog", "cluster/password/scram", "broker/admission/...", "internal/fields", "internal/pace", "internal/ring", "internal/wait", "internal/notices", "internal/packed"},
		testsMay: []string{"broker/stream", "broker/amqp", "broker/kafka", "wire/...", "client", "segstore/vfs", "segstore/segfile"},
		reason:   "the core serves every port, so it knows none of them, and it speaks to the catalog and to replicas, never to raft or files"},
	{path: "broker/stream", may: port(), reason: portReason},
	{path: "broker/amqp", may: port("wire/amqp091", "wire/convert", "broker/declare", "internal/ring"), reason: portReason},
	{path: "broker/kafka", may: port("wire/kafka", "segstore/recordtime", "cluster/password/scram", "internal/notices", "internal/packed", "internal/shell", "internal/topicconfig"),
		libraries: []string{"broker/kafka"}, reason: portReason},
	{path: "node/config", may: []string{"tracking", "segstore", "segstore/plan", "broker", "broker/admission/tokens", "internal/usertext"}, libraries: []string{"node/config"},
		reason: "settings are checked without a running node"},
	{path: "node/hosting", may: []string{"tracking", "segstore/...", "replication/...", "cluster/...", "node/config", "internal/wait", "internal/shell", "internal/topicconfig"}, libraries: []string{"node/hosting"},
		reason: "which replicas run depends on neither clients nor operators"},
	{path: "admin", may: []string{"wire/...", "tracking", "segstore/...", "replication", "replication/protocol", "cluster/...", "broker", "broker/stream", "broker/kafka", "node/config", "node/hosting", "broker/admission/...", "broker/declare", "internal/disks", "internal/fields", "internal/usertext", "internal/wait", "internal/notices", "internal/topicconfig", "internal/shell"},
		testsMay: []string{"client", "node", "integration/harness"}, libraries: []string{"admin"},
		reason: "it works on the parts of a running node, and neither starts nor connects them"},
	{path: "backup", may: []string{"wire/...", "tracking", "segstore/...", "replication", "replication/protocol", "cluster/...", "admin/...", "node/hosting", "internal/fields", "internal/usertext", "internal/packed", "internal/topicconfig"},
		reason: "mirrors, the bucket and the commands share its format, so it knows none of them"},
	{path: "mirror", may: []string{"wire/...", "client", "tracking", "segstore", "segstore/chunk", "segstore/retention", "replication", "cluster", "cluster/actor", "cluster/catalog", "admin/...", "backup/...", "internal/disks", "internal/topicconfig", "internal/wait", "internal/shell"},
		testsMay: []string{"cluster/catalog/catalogtest"},
		reason:   "it is a client of another broker, and writes only through replicas and the catalog"},
	{path: "bucket", may: []string{"tracking", "segstore", "segstore/chunk", "segstore/recordtime", "segstore/retention", "replication", "replication/protocol", "cluster", "cluster/catalog", "admin/...", "backup/...", "node/config", "internal/packed", "internal/topicconfig", "internal/usertext", "internal/wait"},
		testsMay: []string{"integration/tables"}, libraries: []string{"bucket/objects/..."},
		reason: "it reads replicas and changes the catalog, and no client waits for it"},
	{path: "node", may: []string{"mirror", "bucket/...", "tracking", "segstore/...", "replication/...", "cluster/...", "broker", "broker/stream", "broker/amqp", "broker/kafka", "broker/route", "broker/socket", "admin/...", "backup/...", "node/config", "node/hosting", "broker/admission/...", "internal/disks", "internal/pace", "internal/usertext", "internal/wait", "internal/notices"},
		testsMay: []string{"client", "wire"}, libraries: []string{"node"},
		reason: "a node serves clients and commands, and is neither"},
	{path: "millracetest", may: []string{"node", "node/config"}, testsMay: []string{"client"}, libraries: []string{"millracetest"},
		reason: "it starts nodes for the tests of any client"},
	{path: "cmd/millrace/cli", may: []string{"wire/...", "client/...", "segstore/...", "tracking", "replication/link", "replication/protocol", "cluster/...", "admin/...", "backup/...", "mirror", "bucket/...", "node/...", "broker/admission/tokens", "node/hosting", "internal/pace", "internal/usertext", "internal/wait", "internal/packed", "internal/shell", "internal/topicconfig"},
		libraries: []string{"cmd/millrace/cli/..."},
		reason:    "commands reach a running node through its ports"},
	{path: "cmd", may: []string{"cmd/millrace/cli"}, testsMay: []string{"*"},
		reason: "main only calls the command line"},
	{path: "integration", may: []string{"*"}, libraries: []string{"integration/..."},
		reason: "it tests the whole"},
}

const portReason = "a port builds on the core, and knows no other port"

// port returns what every port may import, and the port's own further packages.
func port(own ...string) []string {
	return append([]string{"broker", "broker/admission/...", "broker/cursor", "broker/route", "broker/socket", "cluster/catalog", "replication", "segstore", "segstore/chunk", "tracking", "wire", "internal/wait"}, own...)
}

// pure lists the packages that decide and never act, so that the simulator can replay them by seed.
// They have no clock, I/O, goroutine, lock or global randomness, and walk no map in random order.
// They import only the standard library and each other.
var pure = []string{
	"wire", "wire/amqp", "wire/amqp091", "wire/convert", "wire/internal/amqp10", "wire/kafka", "wire/osiris", "wire/routing", "wire/sqlfilter",
	"client/position",
	"tracking",
	"segstore/chunk", "segstore/manifest", "segstore/plan", "segstore/retention",
	"replication/protocol",
	"cluster/catalog", "cluster/planner", "cluster/password/scram",
	"bucket/layout",
	"internal/disks", "internal/fields", "internal/ring", "internal/shell",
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
