package goclient

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/goclient/differential/applications"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// playGrowth checks that a client's applications read a new or rewound partition from its first message (P1, P2).
func playGrowth(t *testing.T, client string, program applications.Program) {
	n := harness.Start(t, "--log-level=warn")
	growth := applications.Growth{Client: client, Program: program, Address: n.Stream, Apply: func(change applications.Change, name string) {
		applyChange(t, n, change, name)
	}}
	misses, err := growth.Run(t.Context())
	if err != nil {
		t.Error(err)
	}
	for _, fault := range misses.Faults {
		t.Error(fault)
	}
	t.Logf("FIGURE %s applications, growth: %d run twice; %d partitions have the misses that the reference lists", client, misses.Applications, len(misses.Excused))
	t.Log(strings.Join(misses.Excused, "\n"))
}

func applyChange(t *testing.T, n *harness.Node, change applications.Change, name string) {
	type object = map[string]any
	switch change {
	case applications.Rewind:
		harness.Must(t, n.Call("PUT", "/api/v1/streams/%2F/"+name+"/tracking/"+name+"?accept=", admin.SetOffset{At: "first"}, nil))
	case applications.Grow:
		harness.Must(t, n.Call("POST", "/api/v1/super-streams/%2F/"+name+"/grow", admin.GrowSuperStream{Partitions: 2}, nil))
	case applications.Bind:
		harness.Must(t, n.Call("POST", "/api/v1/streams", object{"name": name + "-1"}, nil))
		n.Run(t, "exchange", "bind", name, name+"-1", "--binding-key", "1", "--yes").Want(0)
	case applications.Import:
		applyChange(t, n, applications.Grow, name)
		var queues, bindings []object
		for order, key := range []string{"0", "1"} {
			queues = append(queues, object{"name": name + "-" + key, "durable": true, "arguments": object{"x-queue-type": "stream"}})
			bindings = append(bindings, object{
				"source": name, "destination": name + "-" + key, "destination_type": "queue", "routing_key": key, "arguments": object{"x-stream-partition-order": order},
			})
		}
		file := rig.WriteFile(t, "definitions.json", string(must(json.Marshal(object{"queues": queues, "bindings": bindings}))))
		n.Run(t, "import", "definitions", file).Want(0)
	}
}
