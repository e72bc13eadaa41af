package clients

// Two instances of kafka-registry/Program.java stand in for a schema registry, because no real one is a package
// of Maven or PyPI. They have the guide's properties and permissions.

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/wait"
)

const (
	registryUser  = "registry"
	registryGroup = "schema-registry"
	// registryRecords is a topic whose records have a schema as their key, and its id as their value.
	registryRecords = "records"
)

func TestKafkaRegistry_kills(t *testing.T)   { killUnderRegistry(t, platformOnMillrace) }
func TestKafkaRegistry_onKafka(t *testing.T) { killUnderRegistry(t, platformOnKafka) }

// A registry keeps every schema and its id when each node is killed in turn, and then its own leader.
func killUnderRegistry(t *testing.T, start platformStarter) {
	r := startRegistry(t, start)
	r.cleanEagerly()
	r.killEachNode(r.catchUp)
	r.awaitCleaned(0)
	leader := r.awaitLeader()
	leader.kill()
	r.catchUp("the kill of the leader")
	r.startInstance(leader)
	r.catchUp("the former leader's return")
	r.finish()
}

// A backup is made while a client registers schemas, and writes a record with each new id. The restored registry
// knows the schema of every restored record, and registers new ones beyond the offset gap.
func TestKafkaRegistry_restore(t *testing.T) {
	r := startRegistry(t, platformOnMillrace)
	r.halt()
	r.addBallast("ballast")
	r.createTopic(registryRecords, 1)
	r.producer = r.dial(kgo.DefaultProduceTopic(registryRecords), kgo.ProducerLinger(0))
	r.flow()
	r.catchUp("the first record")
	saved := r.registered()
	folder := r.backUp()
	r.catchUp("the backup")
	r.halt()
	r.killInstances()
	r.restore(folder)
	r.producer = nil
	used := r.usedIDs()
	t.Logf("FIGURE %s: %d of %d schemas were registered before the backup began, and %d have a restored record", t.Name(), len(saved), len(r.ids), len(used))
	maps.Copy(saved, used)
	r.ids = saved
	r.startInstances()
	r.awaitKnown()
	r.flow()
	r.catchUp("the restore")
	r.finish()
}

// usedIDs returns the ids in the topic's records, by schema.
func (r *registryRun) usedIDs() map[string]int {
	r.t.Helper()
	count := rig.GetJSON[admin.Stream](r.t, r.millrace.Nodes[0], "/api/v1/streams/%2F/"+registryRecords+"-0").Messages
	if count == 0 {
		r.t.Fatal("R9: the backup lacks the records from before it began")
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), hangs)
	defer cancel()
	reader := r.dial(kgo.ConsumeTopics(registryRecords), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer reader.Close()
	used := map[string]int{}
	for read := uint64(0); read < count; {
		fetches := reader.PollFetches(ctx)
		harness.Must(r.t, fetches.Err())
		for _, record := range fetches.Records() {
			id, err := strconv.Atoi(string(record.Value))
			harness.Must(r.t, err)
			used[string(record.Key)] = id
			read++
		}
	}
	return used
}

// The instances follow a planned switch without a restart, so that the sites never have a leader each.
func TestKafkaRegistry_switch(t *testing.T) {
	r := startRegistry(t, platformWithStandby)
	for _, feed := range []string{"dr", "back"} {
		r.switchOver(feed)
		r.awaitMoved(registryGroup, len(r.instances))
		r.catchUp("the switch of " + feed)
	}
	r.finish()
}

// A registryRun is a platform with two instances, and a client that registers one schema after another.
type registryRun struct {
	*platform
	instances []*restService
	halt      func()      // returns when the client has stopped
	next      int         // the number of the schema that the client sends
	producer  *kgo.Client // if set, the client writes a record with each new schema

	mu  sync.Mutex     // guards ids
	ids map[string]int // that the registry has answered, by schema
}

func startRegistry(t *testing.T, start platformStarter) *registryRun {
	needKafkaApplications(t)
	registry := language{name: "kafka-registry", build: mavenBuild, command: javaServer("Program")}.install(t)
	r := &registryRun{platform: start(t, guideUser(t, registryUser)), ids: map[string]int{}}
	r.instances = []*restService{newRESTService(t, "registry-1", registry), newRESTService(t, "registry-2", registry)}
	r.startInstances()
	r.flow()
	r.catchUp("the start")
	return r
}

func (r *registryRun) startInstance(s *restService) { s.start(r.guideProperties(registryUser)) }

func (r *registryRun) startInstances() {
	for _, s := range r.instances {
		r.startInstance(s)
	}
}

func (r *registryRun) killInstances() {
	for _, s := range r.instances {
		s.kill()
	}
}

// flow registers schemas until halt is called. After a failure, it takes the same schema to the other instance.
func (r *registryRun) flow() {
	ctx, cancel := context.WithCancel(r.t.Context())
	var client sync.WaitGroup
	client.Go(func() {
		for turn := 0; wait.Sleep(ctx, 50*time.Millisecond); {
			schema, id := fmt.Sprint("schema ", r.next), 0
			if _, err := r.instances[turn%len(r.instances)].call(http.MethodPost, "/schemas", schema, &id); err != nil {
				turn++
				continue
			}
			r.next++
			r.mu.Lock()
			r.ids[schema] = id
			r.mu.Unlock()
			if r.producer != nil { // only halt makes it fail
				r.producer.ProduceSync(ctx, kgo.KeyStringRecord(schema, strconv.Itoa(id)))
			}
		}
	})
	r.halt = func() {
		cancel()
		client.Wait()
	}
	r.t.Cleanup(r.halt)
}

func (r *registryRun) registered() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.ids)
}

func (r *registryRun) awaitLeader() *restService {
	r.t.Helper()
	return awaitOneLeader(r.t, r.instances, func(s *restService) (leads bool, err error) {
		_, err = s.call(http.MethodGet, "/leader", nil, &leads)
		return leads, err
	})
}

// catchUp waits until the registry has taken new schemas, has one leader, and knows all schemas at each instance.
func (r *registryRun) catchUp(after string) {
	r.t.Helper()
	want := len(r.registered()) + 20
	took := rig.Within(r.t, "the registry takes schemas after "+after, countedWithin, func() bool { return len(r.registered()) >= want })
	r.awaitLeader()
	r.awaitKnown()
	r.t.Logf("FIGURE %s: 20 more schemas were registered %.0f s after %s", r.t.Name(), took.Seconds(), after)
}

func (r *registryRun) awaitKnown() {
	r.t.Helper()
	want := r.registered()
	owners := map[int]string{}
	for schema, id := range want {
		if other, taken := owners[id]; taken {
			r.t.Fatalf("the registry gave the id %d to %q and to %q", id, other, schema)
		}
		owners[id] = schema
	}
	for _, s := range runningServices(r.instances) {
		rig.Retry(r.t, countedWithin, func() error {
			var known map[string]int
			_, err := s.call(http.MethodGet, "/schemas", nil, &known)
			for schema, id := range want {
				if err == nil && known[schema] != id {
					return fmt.Errorf("K2: %s gives %q the id %d, want %d", s.name, schema, known[schema], id)
				}
			}
			return err
		})
	}
}

// finish restarts both instances, which then have only the topic to go by.
func (r *registryRun) finish() {
	r.t.Helper()
	r.halt()
	r.killInstances()
	r.startInstances()
	r.awaitKnown()
	r.t.Logf("FIGURE %s: all %d schemas have kept their ids", r.t.Name(), len(r.ids))
}
