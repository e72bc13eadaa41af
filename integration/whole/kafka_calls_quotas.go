package whole

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// quotas checks the part of K15 that the quotas on streams, channels and connections apply.
func (t *callTrial) quotas() {
	c := t.connect()
	logs := c.newTopic("first", 2)
	t.operate("vhost limit set %s --max-queues 3", t.vhost)
	for _, validateOnly := range []bool{true, false} {
		t.expectRefusal("a topic beyond the quota", c.createTopic(topicToCreate("second", 2), validateOnly))
	}
	c.newTopic("second", 1)

	t.operate("user limit set %s --max-channels 2", t.vhost)
	m := c.enter(joinRequest(t.group, rangeAssignor, "first"), logs...)
	_, err := c.join(joinRequest("another", rangeAssignor, "second"))
	t.expectRefusal("a join beyond max-channels", err)
	t.expect("a leave", c.leave(m), nil)

	t.operate("user limit set %s --max-connections 1", t.vhost)
	time.Sleep(shortSession) // until the other nodes have counted the connection
	surplus := t.dialNode(t.anyNode())
	exchange[*kmsg.SASLHandshakeResponse](surplus, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	surplus.post(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + t.vhost + ":" + t.vhost + "\x00" + t.vhost)})
	surplus.expectDisconnect("a login beyond max-connections") // clients would give up at any answer
}
