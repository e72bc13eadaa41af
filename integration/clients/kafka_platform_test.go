package clients

// Connect, Kafka Streams and schema registries need compact topics, and groups that a client leads.
// Their tests run on a platform, so that one scenario serves Millrace and its control on Kafka.

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A platformUser logs in with countingPassword. Kafka lets it do everything.
type platformUser struct {
	name, tags string
	// permissions are the flags of `millrace permission set`, each followed by its pattern.
	permissions []string
}

// A platform is three nodes of Millrace or of Kafka, which demand logins.
type platform struct {
	t *testing.T
	countingCluster
	millrace *harness.Cluster // nil on Kafka
	sites    *switchedSites   // nil without a standby
}

// A platformStarter is platformOnMillrace or platformOnKafka.
type platformStarter func(t *testing.T, users ...platformUser) *platform

func platformOnMillrace(t *testing.T, users ...platformUser) *platform {
	p := &platform{t: t}
	p.use(harness.StartCluster(t, 3, harness.WithKafka))
	p.addUsers(users)
	return p
}

// platformWithStandby starts two sites behind one address. They also have the topics and the user of newTopicsRun.
func platformWithStandby(t *testing.T, users ...platformUser) *platform {
	p := &platform{t: t, sites: startSitesBehind(t, func(balancer string) string { return balancer }, harness.StartCluster, harness.StartCluster)}
	p.use(p.sites.primary)
	p.addUsers(users)
	return p
}

func platformOnKafka(t *testing.T, users ...platformUser) *platform {
	var logins []string
	for _, u := range users {
		logins = append(logins, u.name, countingPassword)
	}
	settings := harness.KafkaLogins(logins...) + `auto.create.topics.enable=false
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=3
leader.imbalance.check.interval.seconds=5
log.retention.check.interval.ms=1000
log.segment.delete.delay.ms=1000
`
	return &platform{t: t, countingCluster: startControl(t, settings, 3, "health")}
}

func (p *platform) use(c *harness.Cluster) {
	p.millrace = c
	p.countingCluster = millraceNodes(p.t, c)
	if p.sites != nil {
		p.addrs = p.sites.run.addrs
	}
}

func (p *platform) addUsers(users []platformUser) {
	for _, u := range users {
		add := []string{"user", "add", u.name}
		if u.tags != "" {
			add = append(add, "--tags", u.tags)
		}
		p.operator().StartCommand(p.t, strings.NewReader(countingPassword+"\n"), add...).Finish().Want(0)
		p.operator().Run("permission set "+u.name, u.permissions...)
	}
}

// operator runs commands on Millrace's first node.
func (p *platform) operator() rig.Site { return rig.Site{T: p.t, Node: p.millrace.Nodes[0]} }

// brokers is the value of bootstrap.servers.
func (p *platform) brokers() string { return strings.Join(p.addrs, ",") }

// dial returns a client that may do everything but alter topics.
func (p *platform) dial(options ...kgo.Opt) *kgo.Client {
	return dialAsKafkaGuest(p.t, p.addrs, options...)
}

func (p *platform) createTopic(topic string, partitions int32) {
	p.t.Helper()
	if p.millrace != nil {
		p.operator().Run(fmt.Sprint("super create ", topic, " --timeout 1m --partitions ", partitions))
		return
	}
	admin := p.dial()
	defer admin.Close()
	rig.Retry(p.t, countedWithin, func() error { return createControlTopic(p.t, admin, topic, partitions) })
}

// deleteTopic deletes a topic for good.
func (p *platform) deleteTopic(topic string) {
	p.t.Helper()
	if p.millrace != nil {
		p.operator().Run("super delete --now --yes", topic)
		return
	}
	admin := p.dial()
	defer admin.Close()
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	answer, err := request.RequestWith(p.t.Context(), admin)
	harness.Must(p.t, err)
	harness.Must(p.t, kerr.ErrorForCode(answer.Topics[0].ErrorCode))
}

// backUp returns the folder of a new backup.
func (p *platform) backUp() (folder string) {
	folder = p.t.TempDir()
	p.operator().Run("backup", folder)
	return folder
}

// addBallast adds a topic that keeps a backup busy for a while. A backup gets to it after the topics whose names
// sort before the given one.
func (p *platform) addBallast(topic string) {
	const partitions, records = 8, 400
	p.createTopic(topic, partitions)
	producer := p.dial(kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer producer.Close()
	var ballast []*kgo.Record
	for range records {
		ballast = append(ballast, &kgo.Record{Value: make([]byte, 256<<10)})
	}
	harness.Must(p.t, producer.ProduceSync(p.t.Context(), ballast...).FirstErr())
}

// restore kills all nodes, and restores a backup into a new cluster, which has other addresses.
func (p *platform) restore(folder string) {
	for _, n := range p.nodes {
		n.Kill()
	}
	p.use(harness.StartCluster(p.t, 3, harness.WithKafka))
	p.operator().Run("restore", folder)
}

// switchOver lets the standby follow the primary, makes a planned switch, and moves the address.
// The former primary keeps running as p.sites.standby, and the balancer closes no connection to it.
func (p *platform) switchOver(feed string) {
	p.sites.createFeed(feed).Run("mirror status --wait", feed)
	p.sites.swap(feed)
	p.use(p.sites.primary)
}
