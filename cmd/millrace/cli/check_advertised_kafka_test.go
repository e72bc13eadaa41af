package cli

import (
	"io"
	"testing"

	"github.com/millrace/millrace/admin"
)

func TestJudgeKafka(t *testing.T) {
	node := func(up bool, key string) admin.Member {
		return admin.Member{Node: "n", State: admin.StateOf(up), Addresses: map[string]string{key: "host:1"}}
	}
	sound := node(true, "kafka")
	other := admin.Member{State: sound.State, Addresses: map[string]string{"kafka": "other:1"}}
	for name, x := range map[string]struct {
		members []admin.Member
		reached []error
		level   int
		summary string
	}{
		"no Kafka port":     {[]admin.Member{node(true, "stream")}, []error{nil}, 0, ""},
		"only over TLS":     {[]admin.Member{node(true, "kafka_tls")}, []error{nil}, 0, "; add --tls to try the Kafka addresses"},
		"one node lacks it": {[]admin.Member{sound, node(true, "stream")}, []error{nil, nil}, 0, "; reached the Kafka address of 1 node"},
		"one node is down":  {[]admin.Member{other, node(false, "kafka")}, []error{nil, io.EOF}, 0, "; reached the Kafka address of 1 node"},
		"one is wrong":      {[]admin.Member{sound, other}, []error{nil, io.EOF}, checkCritical, "; reached the Kafka address of 1 node"},
		"a load balancer":   {[]admin.Member{sound, sound}, []error{nil, nil}, 0, "; the shared Kafka address host:1 answers"},
	} {
		var f checkResult
		judgeKafka(&f, plainPort, x.members, x.reached)
		if f.Level != x.level || f.Summary != x.summary {
			t.Errorf("%s: got %+v", name, f)
		}
	}
}
