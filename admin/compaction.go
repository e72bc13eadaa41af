package admin

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// CompactionPath is the call that starts the compaction of topics which keep all records.
const CompactionPath = "/api/v1/cluster/compaction"

// StartCompaction names one compact topic, or asks for all that keep all records.
type StartCompaction struct {
	// VHost is "/" by default for one topic. With All, it limits the request to that virtual host.
	VHost  string `json:"vhost,omitempty"`
	Topic  string `json:"topic,omitempty"`
	All    bool   `json:"all,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
}

// CompactionStarted lists the topics that kept all records.
type CompactionStarted struct {
	DryRun bool           `json:"dry_run"`
	Topics []StartedTopic `json:"topics"`
}

// StartedTopic is one of them.
type StartedTopic struct {
	VHost string `json:"vhost"`
	Topic string `json:"topic"`
	// Refused says why it still keeps all records.
	Refused string `json:"refused,omitempty"`
}

type compactionAPI struct{ cluster *cluster.Cluster }

func (a compactionAPI) routes() []Route {
	return []Route{{"POST", CompactionPath, Administrator, here | previewsByBody, withBody(a.start)}}
}

// start makes one command for each topic, so that a refused topic does not stop the others.
func (a compactionAPI) start(r *Request, q StartCompaction) (any, error) {
	topics, err := q.topicsIn(r.View)
	if err := cmp.Or(err, r.View.CheckVersion(catalog.Release011)); err != nil {
		return nil, err
	}
	out := CompactionStarted{DryRun: q.DryRun, Topics: make([]StartedTopic, len(topics))}
	var findings []Finding
	for i, t := range topics {
		out.Topics[i] = StartedTopic{VHost: t.vhost, Topic: t.name}
		after, result, _ := r.View.Do(catalog.Command{Body: t.command()})
		if result.Err() != nil && !q.All {
			return nil, result.Err()
		}
		out.Topics[i].Refused = ErrorText(result.Err())
		findings = append(findings, t.loweredIn(after)...)
	}
	if err := r.Report(findings...); err != nil || q.DryRun {
		return out, err
	}
	for i, t := range topics {
		if out.Topics[i].Refused != "" {
			continue
		}
		result, err := a.cluster.Propose(r.Context(), t.command())
		if err != nil {
			return nil, err
		}
		out.Topics[i].Refused = ErrorText(result.Err())
	}
	return out, nil
}

func (q StartCompaction) topicsIn(view *catalog.State) ([]keptTopic, error) {
	if q.All == (q.Topic != "") {
		return nil, fmt.Errorf("%w: give either a topic or all", catalog.ErrBadArgument)
	}
	vhost := cmp.Or(q.VHost, "/")
	if _, exists := view.VHost(vhost); !exists && (q.VHost != "" || !q.All) {
		return nil, fmt.Errorf("%w: %q", catalog.ErrVHostMissing, vhost)
	}
	if q.All {
		return slices.DeleteFunc(findKeptTopics(view), func(t keptTopic) bool { return q.VHost != "" && t.vhost != q.VHost }), nil
	}
	names := []string{q.Topic}
	if _, isStream := view.Stream(vhost, q.Topic); !isStream {
		super, exists := view.SuperStream(vhost, q.Topic)
		if !exists {
			return nil, fmt.Errorf("%w: %q in virtual host %q", catalog.ErrStreamMissing, q.Topic, vhost)
		}
		names = super.Streams()
	}
	topic := keptTopic{vhost: vhost, name: q.Topic}
	for _, name := range names {
		if s, exists := view.Stream(vhost, name); exists && !s.Cleaned() {
			topic.streams = append(topic.streams, s)
		}
	}
	if topic.streams == nil {
		return nil, nil
	}
	return []keptTopic{topic}, nil
}

// keptTopic has the partitions of a topic that keep all records.
type keptTopic struct {
	vhost, name string
	streams     []*catalog.Stream
}

// findKeptTopics leaves out mirrors, which follow their sources, and streams that are being restored.
func findKeptTopics(view *catalog.State) (topics []keptTopic) {
	indexes := map[[2]string]int{}
	for s := range view.Streams() {
		if !s.KeepsAllRecords() || s.Mirrored() || s.Restoring() {
			continue
		}
		name := view.TopicName(s)
		at, known := indexes[[2]string{s.VHost, name}]
		if !known {
			at = len(topics)
			indexes[[2]string{s.VHost, name}] = at
			topics = append(topics, keptTopic{vhost: s.VHost, name: name})
		}
		topics[at].streams = append(topics[at].streams, s)
	}
	slices.SortFunc(topics, func(a, b keptTopic) int { return cmp.Or(cmp.Compare(a.vhost, b.vhost), cmp.Compare(a.name, b.name)) })
	return topics
}

func (t keptTopic) command() *catalog.StartCleaning {
	c := new(catalog.StartCleaning)
	for _, s := range t.streams {
		c.Streams = append(c.Streams, s.Incarnation)
	}
	return c
}

// loweredIn finds a retention.bytes that was only remembered, and now deletes whole keys.
func (t keptTopic) loweredIn(after *catalog.State) []Finding {
	for _, before := range t.streams {
		s, _ := after.Incarnation(before.Incarnation)
		if lowered := s.Retention().LoweredLimits(before.Retention()); lowered != "" {
			return []Finding{blocking(FindingRetention, "first set the topic's retention.bytes to -1, with kafka-configs",
				"%q would get %s", t.name, lowered).in(t.vhost, s.Name)}
		}
	}
	return nil
}

// keptTopicsText is empty while a node runs release 0.10, because nobody could follow the advice.
func keptTopicsText(view *catalog.State) string {
	topics := findKeptTopics(view)
	if view.Agreed() < catalog.Release011 {
		return ""
	}
	var names []string
	for _, t := range topics[:min(len(topics), namedMax)] {
		names = append(names, fmt.Sprintf("%q in %q", t.name, t.vhost))
	}
	return because("compact topics keep all records, as they did on release 0.10, so no space is reclaimed", some(names, len(topics)))
}
