package whole

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// mirrors checks the part of K14 that concerns a mirror. Its source is another virtual host; make sites has standbys.
func (t *callTrial) mirrors() {
	origin := "origin-" + t.vhost
	t.addVHost(origin)
	t.operate("permission set %s %s --configure .* --write .* --read .*", t.vhost, origin)
	t.operate("stream create copied --vhost %s %s", origin, t.packingFlag())
	source := t.connectAs(t.anyNode(), origin+":"+t.vhost)
	log := &expectedLog{topicPartition: topicPartition{topic: "copied"}}
	source.awaitLeaders(log)
	source.write(log, anySamples(5))
	t.operate("mirror create feed --vhost %s --stream copied --from-vhost %s --from-http http://guest@%s", t.vhost, origin, address(machineAt(t.seeds[0]), httpPort))
	c := t.connect()
	catchUp := func() {
		t.await(consumeTimeout, func() string {
			got := c.listOffset(log.topicPartition, latestOffset)
			return unless(got.offset == log.end(), fmt.Sprint("a mirror ends with ", got))
		})
		time.Sleep(spreadTime)
	}
	catchUp()
	c.expectLog(log, 0)
	t.expect("a batch for a mirror", c.produce(log.gets(newBatch(anySamples(1)))).err, kerr.TopicAuthorizationFailed)
	ahead := log.end() + 2
	got := c.fetch(log.at(ahead))
	t.check(got.err == nil && len(got.records) == 0, "a Fetch beyond a mirror's end gives %v", got)
	source.write(log, anySamples(5))
	catchUp()
	c.expectLog(log, ahead)
	c.expectCommit(t.group, log.at(4), 4)
	t.operate("mirror delete feed")
	t.operate("vhost delete %s --now --yes", origin)
}
