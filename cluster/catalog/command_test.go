package catalog

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/password/scram"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

var rewrite = flag.Bool("rewrite", false, "write the golden files anew")

// golden compares with a file in testdata, or writes it.
func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *rewrite {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s differs: written\n%s\nwant\n%s", path, got, want)
	}
}

// story is one command of each kind, in an order in which all are carried out.
func story() []Body {
	table := KafkaConfigs{Text: `{"cleanup.policy":"compact"}`, Cleanup: CleanupCompact}
	reconciling := func(id string, isNew bool) JoinKafkaGroup {
		c := KafkaConsumer{ID: id, Nonce: "hash-" + id, Assignor: "uniform", Topics: []string{"table"}, Names: []string{"table"}, Pattern: "t.*"}
		return JoinKafkaGroup{VHost: "/", Group: "new", New: isNew, Consumer: c}
	}
	consumer := KafkaConsumer{
		ID: "static-1", Nonce: "n", User: "ada", ByToken: true, Topics: []string{"full", "restored"}, Assignor: "range",
		SessionMS: 45_000, RebalanceMS: 300_000, InstanceID: "pod-1", ClientID: "worker", Host: "10.0.0.7", Node: "n1",
	}
	full := newStream("full", "n2", "n1")
	full.Arguments = Arguments{
		MaxLengthBytes: Given(1000), MaxAge: "7D", SegmentBytes: Given(500_000_000), InitialClusterSize: Given(2),
		LeaderLocator: "least-leaders", FilterBytes: Given(16),
	}
	full.Creator = "ada"
	plain, part := newStream("plain", "n1"), newStream("super-0", "n1")
	return []Body{
		&RaiseVersion{To: Version, DecoyKey: bytes.Repeat([]byte{8}, DecoyKeyBytes)},
		&BeginTakeOver{URL: "s3://b/p", Cluster: "lost", Serial: 7},
		&FinishTakeOver{Cluster: "lost", ClockMillis: 9000},
		&StopBucket{"lost"},
		&CreateVHost{Name: "/"},
		&PutNode{ID: "n1", Disk: "d1", Endpoints: Endpoints{Stream: "h1:5552", StreamTLS: "h1:5551", HTTP: "h1:7080", Node: "h1:7081", Gossip: "h1:7946"}, Rack: "r", Version: "0.1.0"},
		&PutNode{ID: "n2", Disk: "d2"},
		&GiveUpNodes{Keep: "n1"},
		&PutNode{ID: "n2", Disk: "d2"},
		&PutNode{ID: "n3", Disk: "d3", Endpoints: Endpoints{Kafka: "h3:9092", KafkaTLS: "h3:9093"}},
		&PutUser{Name: "ada", Hash: "$argon2id$x", Tags: []string{"administrator"}, New: true},
		&PutUser{Name: "bob", Hash: "h"},
		&SetPermission{VHost: "/", User: "ada", Configure: ".*", Write: "^o", Read: ""},
		&SetPermission{VHost: "/", User: "bob"},
		&ClearPermission{VHost: "/", User: "bob"},
		&DeleteUser{Name: "bob"},
		&CreateStreams{Streams: []NewStream{full, plain}},
		&AssignLeaders{Leaders: []Assign{{full.Incarnation, 1, "n2", 12345678901234567890, 1}}},
		&AddReplicas{Replicas: []Added{{Stream: full.Incarnation, Node: "n3"}}},
		&RetireReplicas{Replicas: []Retired{{Stream: full.Incarnation, Node: "n1", Stay: false}, {Stream: full.Incarnation, Node: "n2", Stay: true}}},
		&ClearReplicas{Replicas: []Cleared{{full.Incarnation, "n3", 2, 1}}},
		&ChangeVoters{[]VoterChange{{full.Incarnation, 1, 3, "n3", 2, true}}},
		&ChangeVoters{[]VoterChange{{full.Incarnation, 1, 4, "n1", 0, false}}},
		&RemoveReplicas{[]Removed{{full.Incarnation, "n1", 0}}},
		&TransferLeaders{[]Transfer{{full.Incarnation, "n3"}}},
		&RegisterReplicas{Node: "n3", Streams: []Registered{{full.Incarnation, 2}}},
		&GrantEpochs{Streams: []Grant{{full.Incarnation, 2, "n3"}, {plain.Incarnation, 2, ""}}},
		&SetRetention{"/", "full", full.Incarnation, RetentionChange{MaxLengthBytes: new(int64), MaxAge: &[]string{"2h"}[0]}},
		&DeleteStreams{Streams: []OldStream{{"/", "plain", plain.Incarnation}}},
		&CreateSuperStream{VHost: "/", Name: "super", Partitions: []NewPartition{{part, "k"}}},
		&CreateVHost{Name: "gone", Owner: "ada"},
		&DeleteVHost{Name: "gone"},
		&CreateSuperStream{VHost: "/", Name: "super2"},
		&DeleteSuperStream{VHost: "/", Name: "super2", OnlyIfNeverLed: true},
		&JoinGroup{GroupRef{"/", "full", "app"}, 1, MemberID{"n1", "c1", 7}},
		&JoinGroup{GroupRef{"/", "full", "app"}, 1, MemberID{"n2", "c2", 0}},
		&StoppedMember{GroupRef{"/", "full", "app"}, MemberID{"n1", "c1", 7}},
		&LeaveGroups{Group: GroupRef{"/", "full", "app"}, Member: MemberID{"n1", "c1", 7}},
		&JoinGroup{GroupRef{"/", "full", "app"}, 1, MemberID{"n1", "c3", 1}},
		&ReachMembers{"n1", Disconnected},
		&JoinGroup{GroupRef{"/", "full", "plain"}, Plain, MemberID{"n1", "c3", 2}},
		&ActivateGroup{GroupRef{"/", "full", "plain"}},
		&LeaveGroups{Node: "n1", Connections: []string{"c9"}},
		&PutNode{ID: "n4", Disk: "d4", Replace: true},
		&MarkNode{ID: "n4", Draining: true, Leaving: true},
		&RemoveNode{ID: "n4"},
		&ChangeUser{Name: "ada", Tags: &[]string{"monitoring", "administrator", "monitoring"}},
		&ChangeUser{Name: "ada", Hash: &[]string{"h2"}[0]},
		&SetGossipKey{Key: bytes.Repeat([]byte{7}, gossipKeyBytes)},
		&ChangeGroups{[]GroupChange{
			{Join, GroupRef{"/", "full", "app"}, 1, MemberID{"n2", "c4", 7}, Instance{}},
			{Leave, GroupRef{"/", "full", "app"}, 0, MemberID{"n2", "c2", 0}, Instance{}},
			{Stopped, GroupRef{"/", "full", "plain"}, 0, MemberID{"n1", "c3", 2}, Instance{}},
		}},
		&LimitVHost{Name: "/", Limits: []Limit{{MaxQueues, 100}, {MaxConnections, 0}}},
		&LimitUser{Name: "ada", Limits: []Limit{{MaxChannels, 5}, {MaxConnections, -1}}},
		&BindPartition{"/", "super", Partition{"full", "f", Given(4)}},
		&UnbindPartition{"/", "super", "super-0", "k"},
		&TrimStream{full.Incarnation, Trim{1000, 1_600_000_000_000}},
		&PinLeader{full.Incarnation, "n2"},
		&CreateStreams{[]NewStream{{VHost: "/", Name: "restored", Incarnation: 0xbac, Replicas: full.Replicas, Origin: Origin{ID: "id", FirstOffset: 7}}}},
		&FinishRestore{Stream: 0xbac},
		&DeleteStreams{Streams: []OldStream{{"/", part.Name, part.Incarnation}}, KeepMillis: 9000},
		&ExpireDeleted{[]Expiry{{Deletion{part.Incarnation, 1}, 5000}}},
		&ExamineDeleted{Empty: []Deletion{{part.Incarnation, 1}}, Filled: []Deletion{{0xdead, 1}}},
		&LoseCopies{"n4", []Deletion{{part.Incarnation, 1}}},
		&UndeleteStreams{Streams: []Deletion{{part.Incarnation, 1}}, As: part.Name},
		&WantCopies{[]Count{{part.Incarnation, 2}}},
		&AddReplicas{[]Added{{Stream: part.Incarnation, Node: "n2", Automatic: true}}},
		&ChangePolicies{VHost: "/", Shorten: true, Set: []Policy{policy("week", "^f", 1, `{"max-age":"7D"}`), operatorPolicy("cap", "", 0, `{"max-length-bytes":900}`)}},
		&CreateFeed{Feed: Feed{Name: "dr", VHost: "/", Match: "^r", Replace: true, Source: FeedSource{[]string{"https://a"}, []string{"rabbitmq-stream://a"}, "v", "u", "p", "ca", "cert", "key"}}},
		&CreateStreams{[]NewStream{{VHost: "/", Name: "copy", Incarnation: 0xc09, Replicas: full.Replicas, Mirror: true}}},
		&ChangeMirror{Stream: 0xc09, Step: MirrorAttach, Feed: "dr"},
		&ChangeMirror{Stream: 0xc09, Step: MirrorHalt, Epoch: 1, Halt: Halt{true, "why", 7}},
		feed("old"),
		&DeleteFeed{Name: "old"},
		&RenameStream{0xbac, "restored", "kept"},
		&RenameStream{0xbac, "kept", "restored"},
		&UpdateVHostMetadata{"/", MetadataChange{Description: new("all"), Tags: &[]string{"b", "a"}, Protected: new(true)}},
		&DeclareExchange{"/", "events", Traits{Topic, true, true, true, "spare", `{"x-owner":"ada"}`}},
		&DeclareExchange{"/", "spare", Traits{Type: Fanout}},
		&Bind{"/", "events", Binding{"a.#", "full", false}},
		&Bind{"/", "amq.topic", Binding{"#", "events", true}},
		&Bind{"/", "spare", Binding{"", "restored", false}},
		&Unbind{"/", "spare", Binding{"", "restored", false}},
		&DeleteExchange{"/", "spare", true},
		&MarkOutdated{"n2"},
		&SetTopicPermission{Permission: TopicPermission{VHost: "/", User: "ada", Exchange: "events", Keys: KeyPatterns{"^(?!a)", "^{username}"}, Translated: KeyPatterns{"^(?:$|[^a])", "^ada"}}},
		&ClearTopicPermissions{"/", "ada", new("amq.topic")},
		&CreateStreams{[]NewStream{{VHost: "/", Name: "pair", Incarnation: 0x2, Replicas: full.Replicas}}},
		&AssignLeaders{Leaders: []Assign{{0x2, 1, "n2", 1, 1}}},
		&SettleVoters{[]Settlement{{0x2, 1, 1}}},
		wholeFeed("gone"),
		&DeleteFeed{Name: "gone", Promoted: true},
		&CreateFeed{Feed: Feed{Name: "whole", All: true, Site: "a@1", Source: FeedSource{HTTP: []string{"https://a"}}}, Adopt: true, Caller: "ada"},
		&StepSwitch{"whole", 1_700_000_000_000, Switch{SwitchDemoting, 1, []chunk.Incarnation{0xc09}}},
		&SetPermission{VHost: "/", User: "ada", Configure: ".*"},
		&MarkItems{"whole", []Item{{TopicItem, "/", "bob", "amq.topic", Binding{}}}, []Item{{BindingItem, "/", "events", "", Binding{"a.#", "full", false}}}},
		&FollowSource{Stream: 0xc09, Limits: &RetentionChange{MaxAge: new("9D")}, Home: new("a@1"), ConsumerDigests: new("AAAAAAAA")},
		&ChangeMirror{Stream: 0xc09, Step: MirrorGaps, Epoch: 1, Gaps: &chunk.Holes{{From: 5, To: 1e12}}},
		&ChangeMirror{Stream: 0x2, Step: MirrorDemote},
		&ChangeMirror{Stream: 0x2, Step: MirrorPromote, Epoch: 2, LiftMaxAge: true},
		&ChangeMirror{Stream: 0x2, Step: MirrorDemote, Switched: true},
		&FinishRestore{0xbac, chunk.Holes{{From: 7, To: 1e12}}},
		&RecoverStreams{[]Recovery{{0xc09, 1, 2, "n2", full.Replicas[1:], &chunk.Holes{{From: 5, To: 2e12}}, 5, false}}},
		&StartBucket{"s3://old", "c0"},
		&StopBucket{"c0"},
		&StartBucket{"s3://b/p", "c1"},
		&ReportBucket{"c1", BucketMember{"n1", "s3://b/p", 9000}},
		&RecordLease{BucketRef{"c1", 0}, Lease{1, 77}},
		&HoldLease{BucketRef{"c1", 1}, 5, 1000, "^rest"},
		&SaveStreams{"c1", []chunk.Incarnation{0xbac}},
		&StoreStreams{[]StoreStep{{
			0xbac, 4, NewParts{7, 20, 0xd, Totals{900, 13}}, SavedRestorePoint{4, 1, 5, 21, 20, Totals{60, 1}, 3, 4}, 9, Totals{100, 2}, "why", true,
			Generation{4, 1}, true, Thinning{18, 19, 12}, new(true),
		}}},
		&HaltBucket{BucketRef{"c1", 2}, "why", false, 0},
		&ResumeStream{0xbac, 4, 9, 20, Stored{Since: 5, First: 9, Next: 15, Digest: 0xe, Totals: Totals{500, 8}}},
		&ResumeBucket{BucketRef{"c1", 3}, "s3://b/q", 4, 8000},
		&NoteSweep{"c1", []SweepFinding{{0xbac, "what"}}, []chunk.Incarnation{0xbac}},
		&OrderBalance{},
		&EndBalance{1},
		&RecordAuditEntry{AuditEntry{SettingEvent, "set a stored offset of stream", "/", "full", "reference “app”, to 7"}},
		&NoteBucketDamage{0xbac, 5, BucketDamage{}, BucketDamage{"what", 12, []string{"key"}, chunk.Holes{{From: 9, To: 10}}}, Generation{4, 1}},
		&HaltBucket{BucketRef{"c1", 4}, "why", true, 0},
		&LiftBucketHalt{BucketRef{"c1", 5}},
		&PauseSweep{"c1", 100},
		&RecordBaselines{"whole", []Baseline{{Item{Kind: UserItem, Name: "ada"}, "a", "b", true}}, "a@1"},
		&SetFeedPassword{"whole", 1_700_000_000_000, "q"},
		&CreateStreams{[]NewStream{{VHost: "/", Name: "restored", Incarnation: 0xbad, Replicas: full.Replicas, Mirror: true, Replaces: Replacement{0xbac, "kept"}}}},
		&DrainNodes{IDs: []protocol.NodeID{"n2"}, Leaving: true, Running: []protocol.NodeID{"n1", "n2"}},
		&BindPartitions{VHost: "/", Name: "super", Partitions: []Partition{{Stream: "pair", Key: "p"}, {Stream: "restored", Key: "r"}}},
		&JoinKafkaGroup{VHost: "/", Group: "app", Consumer: consumer, New: true, Owned: KafkaPartitions{"full": {0}}, UserMax: new(10)},
		&AssignKafkaMember{Member: KafkaMemberRef{"/", "app", consumer.ID}, Generation: 1, Withheld: KafkaPartitions{"full": {0}}},
		&JoinKafkaGroup{VHost: "/", Group: "app", Consumer: KafkaConsumer{ID: "other"}, New: true},
		&LeaveKafkaGroup{VHost: "/", Group: "app", Members: []KafkaGeneration{{"other", 2}}},
		&SetKafkaConfigs{VHost: "/", Topic: "full", Changes: []KafkaConfigsChange{{
			Streams: []chunk.Incarnation{full.Incarnation},
			To:      KafkaConfigs{`{"compression.type":"producer","max.message.bytes":"9","retention.bytes":"5","retention.ms":"1000"}`, 5, "1s", Given(9), "producer", ""},

			EndsDefaultCompression: true,
		}}},
		&FollowSource{Stream: 0xc09, Kafka: &KafkaConfigs{Text: `{"cleanup.policy":"compact"}`, Cleanup: CleanupCompact}},
		&DeleteKafkaRecords{"/", []KafkaDeletion{{"full", []KafkaStartMove{{full.Incarnation, Trim{2500, 1_600_000_000_002}, Trim{2000, 1_600_000_000_001}}}}}},
		&CreateStreams{Streams: []NewStream{{
			VHost: "/", Name: "packed", Arguments: Arguments{Compression: "producer"}, Incarnation: 0xc10, Replicas: []protocol.NodeID{"n1"}, OriginalCompression: "uncompressed",
		}}},
		&ChangePolicies{VHost: "/", Set: []Policy{policy("plain", "^packed$", 0, `{"compression.type":"uncompressed"}`)}},
		&FollowSource{Stream: 0xc09, Compression: new("producer")},
		&JoinLedGroup{
			Join: JoinKafkaGroup{VHost: "/", Group: "led", New: true, Consumer: KafkaConsumer{ID: "a", Topics: []string{"full"}, CustomAssignors: []string{"mine"}, PreferredCustom: 1}},
			Type: ConsumerType, Protocols: []LedProtocol{{"mine", []byte("metadata")}},
		},
		&AssignLedGroup{KafkaMemberRef{"/", "led", "a"}, 2, []LedAssignment{{"a", []byte("assignment")}}},
		&JoinLedGroup{
			Join: JoinKafkaGroup{VHost: "/", Group: "static", New: true, Consumer: KafkaConsumer{ID: "away", InstanceID: "pod"}},
			Type: "connect", Protocols: []LedProtocol{{"default", []byte("metadata")}},
		},
		&JoinLedGroup{
			Join: JoinKafkaGroup{VHost: "/", Group: "static", New: true, Consumer: KafkaConsumer{ID: "b"}},
			Type: "connect", Protocols: []LedProtocol{{"default", []byte("metadata")}},
		},
		&EndLedJoins{VHost: "/", Group: "static", Generation: 3},
		&RaiseStarts{full.Incarnation, Starts{Kafka: Trim{2600, 1_600_000_000_003}, Trim: Trim{2700, 1_600_000_000_004}}, Trim{2650, 1_600_000_000_003}},
		&CreateStreams{Streams: []NewStream{{VHost: "/", Name: "orphan", Incarnation: 0xc20, Replicas: []protocol.NodeID{"n1"}, Mirror: true}}},
		&ChangeMirror{Stream: 0xc20, Step: MirrorStepOver, StepTo: 7},
		&DeleteOrphans{Promotions: []ChangeMirror{{Stream: 0xc20, Step: MirrorPromote, Epoch: 1, Next: 9, Forced: true, Orphaned: true}}, KeepMillis: 1000},
		&CreateStreams{Streams: []NewStream{
			{VHost: "/", Name: "table", Incarnation: 0xc30, Replicas: []protocol.NodeID{"n1"}, Kafka: table, Cleaning: true},
			{VHost: "/", Name: "old-table", Incarnation: 0xc31, Replicas: []protocol.NodeID{"n1"}, Kafka: table},
			{VHost: "/", Name: "new-table", Incarnation: 0xc32, Replicas: []protocol.NodeID{"n1"}},
		}},
		&StartCleaning{Streams: []chunk.Incarnation{0xc31}},
		&SetKafkaConfigs{VHost: "/", Changes: []KafkaConfigsChange{{Streams: []chunk.Incarnation{0xc32}, To: table, Cleaning: true}}},
		&FollowSource{Stream: 0xc09, Cleaning: new(true)},
		&RecordSourceVHosts{Feed: "whole", Created: 1_700_000_000_000, VHosts: []string{"/"}},
		&PromoteVHost{Name: "/"},
		&SwitchVHosts{By: 1_600_000_000_005, Undo: true},
		&SwitchVHosts{By: 1_600_000_000_005},
		&CleanMirrors{Mirrors: []CleanMirror{{Stream: 0xc09, Before: 7}}},
		&ChangeKafkaMembers{VHost: "/", Group: "new", Changes: []KafkaMemberChange{
			{Reconcile: &ReconcileKafkaMember{Join: reconciling("pod", true), Takes: true}},
			{Reconcile: &ReconcileKafkaMember{Join: reconciling("c", true), Takes: true, Withheld: KafkaPartitions{"table": {0}}}},
			{Join: &JoinKafkaGroup{VHost: "/", Group: "new", New: true, Consumer: KafkaConsumer{ID: "classic"}}},
			{Assign: &AssignKafkaMember{Member: KafkaMemberRef{"/", "new", "classic"}, Generation: 1}},
		}},
		&ChangeKafkaMembers{VHost: "/", Group: "new", Changes: []KafkaMemberChange{
			{Pause: &KafkaGeneration{"pod", 5}},
			{Reconcile: &ReconcileKafkaMember{Join: reconciling("c", false), Epoch: 6, AckedEpoch: 6}},
			{Leave: &KafkaGeneration{"classic", 1}},
		}},
		&ChangeScramKeys{Name: "moved", Set: keysOf(scram.SHA256, "salt")},
		&ChangeScramKeys{Name: "moved", Set: keysOf(scram.SHA512, "salt")},
		&ChangeScramKeys{Name: "moved", Delete: scram.SHA512},
	}
}

// The JSON of commands and snapshots never changes, so nodes of two versions understand
// each other and old data stays readable.
func TestGolden(t *testing.T) {
	w := newWorld(t)
	w.state = New()
	var lines bytes.Buffer
	kinds := map[string]bool{}
	for i, b := range story() {
		kinds[b.kind()] = true
		c := Command{Request: fmt.Sprintf("request-%d", i), At: 1_700_000_000_000, Body: b}
		if _, named := b.(*RecordAuditEntry); named {
			c.By = ada
		}
		lines.Write(c.Encode())
		lines.WriteByte('\n')
		next, result, _, err := w.state.Apply(c.Encode())
		if err != nil || result.Err() != nil {
			t.Fatalf("%s: %v, %v", c.Encode(), err, result.Err())
		}
		w.state = next
	}
	for kind := range bodies {
		if !kinds[kind] {
			t.Errorf("no golden form of %s", kind)
		}
	}
	golden(t, "commands.jsonl", lines.Bytes())
	golden(t, "snapshot.json", append(w.state.Encode(), '\n'))
}

func TestGolden_applies(t *testing.T) {
	commands, err := os.ReadFile("testdata/commands.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	s := New()
	for line := range bytes.Lines(commands) {
		s, _, _ = apply(t, s, line)
	}
	golden(t, "snapshot.json", append(s.Encode(), '\n'))
	restored, err := Restore(s.Encode())
	if err != nil {
		t.Fatal(err)
	}
	golden(t, "snapshot.json", append(restored.Encode(), '\n'))
	checkState(t, restored)
}

// A newer or malformed command stops the node.
func TestDecode_refusesWhatItDoesNotKnow(t *testing.T) {
	for _, row := range []struct {
		name, command string
		want          error
	}{
		{"unknown type", `{"v":1,"type":"stream.polish","at":1,"body":{}}`, ErrUnknownCommand},
		{"newer version", `{"v":99,"type":"vhost.create","at":1,"body":{"name":"a"}}`, ErrNewerVersion},
		{"newer version of an unknown type", `{"v":99,"type":"stream.polish","at":1,"body":{}}`, ErrNewerVersion},
		{"no version", `{"type":"vhost.create","at":1,"body":{"name":"a"}}`, ErrMalformed},
		{"unknown field", `{"v":1,"type":"vhost.create","at":1,"body":{"name":"a","color":"red"}}`, ErrMalformed},
		{"wrong type of a field", `{"v":1,"type":"vhost.create","at":1,"body":{"name":1}}`, ErrMalformed},
		{"no body", `{"v":1,"type":"vhost.create","at":1}`, ErrMalformed},
		{"bad incarnation", `{"v":1,"type":"streams.delete","at":1,"body":{"streams":[{"incarnation":"12"}]}}`, ErrMalformed},
		{"not JSON", `hello`, ErrMalformed},
		{"nothing", ``, ErrMalformed},
		{"truncated", `{"v":1,"type":"vhost.create","at":1,"body":{"na`, ErrMalformed},
	} {
		s := New()
		next, _, changes, err := s.Apply([]byte(row.command))
		if !errors.Is(err, row.want) {
			t.Errorf("%s: %v, want %v", row.name, err, row.want)
		}
		if next != s || changes != nil {
			t.Errorf("%s: the state changed", row.name)
		}
		if errors.Is(err, ErrNewerVersion) && !strings.Contains(err.Error(), "upgrade") {
			t.Errorf("%s: the error does not say what to do: %v", row.name, err)
		}
	}
}

func TestRestore_refuses(t *testing.T) {
	w := newWorld(t, "n1")
	w.stream("s", "n1")
	good := string(w.state.Encode())
	for _, row := range []struct {
		name, old, new string
		want           error
	}{
		{"newer format", `"format":1`, `"format":99`, ErrNewerVersion},
		{"unknown field", `"format":1`, `"format":1,"color":"red"`, ErrMalformed},
		{"stream without replicas", `"replicas":[{"node":"n1","voter":true}]`, `"replicas":[]`, ErrMalformed},
		{"null Kafka group", `"format":1`, `"format":1,"kafka-groups":[null]`, ErrMalformed},
		{"a partition outside the topics", `"format":1`, `"format":1,"kafka-groups":[{"members":[{"held":{"s":[0]}}]}]`, ErrMalformed},
		{"null event", `"format":1`, `"format":1,"events":[null]`, ErrMalformed},
		{"event of no class", `"format":1`, `"format":1,"events":[{"serial":1}]`, ErrMalformed},
		{"events out of order", `"format":1`, `"format":1,"events":[{"serial":1,"class":"access"},{"serial":1,"class":"access"}]`, ErrMalformed},
		{"truncated", `]}`, ``, ErrMalformed},
		{"more behind it", `]}`, `]}{}`, ErrMalformed},
	} {
		at := strings.LastIndex(good, row.old)
		if at < 0 {
			t.Fatalf("%s: %s is not in %s", row.name, row.old, good)
		}
		if _, err := Restore([]byte(good[:at] + row.new + good[at+len(row.old):])); !errors.Is(err, row.want) {
			t.Errorf("%s: %v, want %v", row.name, err, row.want)
		}
	}
}

func TestRefusal_keepsItsSentinelThroughJSON(t *testing.T) {
	seen := map[string]bool{}
	for _, c := range codes {
		if seen[c.code] {
			t.Errorf("code %s names two errors", c.code)
		}
		seen[c.code] = true
		r := refuse(c.err, "because of %d", 7)
		if !errors.Is(r, c.err) || !strings.HasSuffix(r.Error(), "because of 7") {
			t.Errorf("%s: %v", c.code, r)
		}
	}
	if err := (&Refusal{Code: "of-tomorrow", Text: "x"}).Error(); err != "of-tomorrow: x" {
		t.Error(err)
	}
}

// FuzzApply: bytes never panic; what is carried out can be stored and restored
// and keeps the invariants.
func FuzzApply(f *testing.F) {
	commands, err := os.ReadFile("testdata/commands.jsonl")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(commands)
	for line := range bytes.Lines(commands) {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		s := New()
		for line := range bytes.Lines(input) {
			next, _, _, err := s.Apply(line)
			if err != nil && next != s {
				t.Fatal("a command that is not one changed the state")
			}
			s = next
		}
		restored, err := Restore(s.Encode())
		if err != nil {
			t.Fatalf("%v\n%s", err, s.Encode())
		}
		if !bytes.Equal(restored.Encode(), s.Encode()) {
			t.Fatalf("restored\n%s\nfrom\n%s", restored.Encode(), s.Encode())
		}
	})
}

// FuzzRestore: bytes never panic; what is taken is written back the same.
func FuzzRestore(f *testing.F) {
	shot, err := os.ReadFile("testdata/snapshot.json")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(shot)
	f.Add(New().Encode())
	f.Fuzz(func(t *testing.T, input []byte) {
		s, err := Restore(input)
		if err != nil {
			return
		}
		again, err := Restore(s.Encode())
		if err != nil || !bytes.Equal(again.Encode(), s.Encode()) {
			t.Fatalf("%v\n%s\n%s", err, s.Encode(), again.Encode())
		}
	})
}
