package whole

import (
	"fmt"
	"net/http"

	"github.com/millrace/millrace/admin"
)

// addCompactTopic creates a topic of one partition, under a policy that would soon delete the records of any other.
// K1 and K3 then demand all of them.
func (w *world) addCompactTopic(name string) *flow {
	k := w.kafka
	policy := fmt.Sprintf(`{"vhost":%q,"name":"brief","pattern":"^%s$","definition":{"max-age":"5s","max-length-bytes":"%d"}}`, k.vhost, partitionName(name, 0), segmentBytes)
	if c := w.request(w.servingNode(), http.MethodPost, admin.PoliciesPath+"/set", policy); !accepted(w.await(c)) {
		w.fail("M5: a policy can't be set: %s", c.body)
	}
	topic := topicToCreate(name, 1, k.topicConfigs("cleanup.policy=compact", fmt.Sprint("segment.bytes=", segmentBytes))...)
	c := k.open()
	defer c.Close()
	w.createTopic(c, topic)
	f := &flow{name: name, super: true, declared: make(chan struct{})}
	close(f.declared)
	k.topics = append(k.topics, f)
	w.events.add("compact topics", 1)
	return f
}
