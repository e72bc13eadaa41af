package clients

// Two workers of distributed Connect run Debezium for PostgreSQL as a source, and kafka-connect/Program.java as a sink.
// They have the guide's properties and permissions. Nothing restarts a task that has failed.

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	connectUser  = "connect"
	connectGroup = "connect"
	connectTopic = "shop.public.orders"
	// connectHurry shortens the run. By default, the tasks of a lost worker wait five minutes for its return.
	connectHurry = `plugin.discovery=service_load
offset.flush.interval.ms=2000
scheduled.rebalance.max.delay.ms=3000
`
)

func TestKafkaConnect_kills(t *testing.T)   { killUnderConnect(t, platformOnMillrace) }
func TestKafkaConnect_onKafka(t *testing.T) { killUnderConnect(t, platformOnKafka) }

// Connect misses no row when each node is killed in turn, and then its own leader.
func killUnderConnect(t *testing.T, start platformStarter) {
	r := startConnect(t, start)
	r.cleanEagerly()
	r.killEachNode(r.catchUp)
	r.awaitCleaned(0)
	leader := r.awaitLeader()
	leader.kill()
	r.catchUp("the kill of the leader")
	r.startWorker(leader)
	r.catchUp("the former leader's return")
	r.finish()
}

// The backup lacks the last rows, offsets and configs. PostgreSQL has discarded those changes, so the source
// takes a new snapshot, as the guide says.
func TestKafkaConnect_restore(t *testing.T) {
	r := startConnect(t, platformOnMillrace)
	folder := r.backUp()
	saved := r.label
	r.catchUp("the backup")
	for _, w := range r.workers {
		w.kill()
	}
	r.restore(folder)
	for _, w := range r.workers {
		r.startWorker(w)
	}
	r.must(http.MethodPut, "/connectors/source/stop", nil)
	r.must(http.MethodDelete, "/connectors/source/offsets", nil)
	r.must(http.MethodPut, "/connectors/source/resume", nil)
	r.label = saved
	r.catchUp("the restore")
	r.finish()
}

// PostgreSQL keeps its log here, so the source continues at its restored offset, and nobody moves it. It would skip
// rows if that offset were newer than the topic. The backup gets to the topic long before the offsets.
func TestKafkaConnect_restoreUnderLoad(t *testing.T) {
	r := prepareConnect(t, platformOnMillrace)
	r.properties = "offset.storage.topic=shop.x-offsets\noffset.flush.interval.ms=100\n"
	r.startConnectors(map[string]string{"lsn.flush.mode": "manual"})
	r.addBallast("shop.w-ballast")
	folder := r.backUp()
	saved := r.label
	r.catchUp("the backup")
	for _, w := range r.workers {
		w.kill()
	}
	r.restore(folder)
	for _, w := range r.workers {
		r.startWorker(w)
	}
	r.label = saved
	r.catchUp("the restore")
	r.finish()
}

// The workers follow a planned switch without a restart, while the former primary still answers them.
func TestKafkaConnect_switch(t *testing.T) {
	r := startConnect(t, platformWithStandby)
	for _, feed := range []string{"dr", "back"} {
		r.switchOver(feed)
		r.awaitMoved(connectGroup, len(r.workers))
		r.awaitNewTable("after_" + feed)
		r.catchUp("the switch of " + feed)
	}
	r.finish()
}

// A connectRun is a platform with a database, two workers and both connectors.
type connectRun struct {
	*platform
	database *ordersDatabase
	workers  []*restService
	file     string // that the sink writes
	label    string // in the sink's config
	since    time.Time
	// properties override those of the guide.
	properties string
}

func startConnect(t *testing.T, start platformStarter) *connectRun {
	r := prepareConnect(t, start)
	r.startConnectors(nil)
	return r
}

// prepareConnect starts no worker.
func prepareConnect(t *testing.T, start platformStarter) *connectRun {
	needKafkaApplications(t)
	worker := language{name: "kafka-connect", build: mavenBuild, command: javaServer("org.apache.kafka.connect.cli.ConnectDistributed")}.install(t)
	r := &connectRun{platform: start(t, guideUser(t, connectUser)), database: startOrdersDatabase(t), file: rig.WriteFile(t, "rows", ""), since: time.Now()}
	for _, name := range []string{"worker-1", "worker-2"} {
		r.workers = append(r.workers, newRESTService(t, name, worker))
	}
	return r
}

// startConnectors starts the workers, the sink, and the source with some more configs.
func (r *connectRun) startConnectors(more map[string]string) {
	for _, w := range r.workers {
		r.startWorker(w)
	}
	r.awaitLeader()
	source := map[string]string{
		"connector.class":   "io.debezium.connector.postgresql.PostgresConnector",
		"plugin.name":       "pgoutput",
		"database.hostname": r.database.host,
		"database.port":     r.database.port,
		"database.user":     "postgres",
		"database.dbname":   "postgres",
		"topic.prefix":      "shop",

		"topic.creation.default.partitions":         "4",
		"topic.creation.default.replication.factor": "3",
	}
	maps.Copy(source, more)
	r.must(http.MethodPut, "/connectors/source/config", source)
	r.configureSink("first")
	r.catchUp("the start")
}

func (r *connectRun) startWorker(w *restService) {
	w.start(r.guideProperties(connectUser) + connectHurry + r.properties)
}

// must repeats a call until it succeeds, because a worker refuses calls during a rebalance.
func (r *connectRun) must(method, path string, body any) {
	r.t.Helper()
	rig.Retry(r.t, countedWithin, func() error {
		_, err := runningServices(r.workers)[0].call(method, path, body, nil)
		return err
	})
}

func (r *connectRun) configureSink(label string) {
	r.t.Helper()
	r.label = label
	r.must(http.MethodPut, "/connectors/sink/config", map[string]string{
		"connector.class": "Program", "tasks.max": "2", "topics": connectTopic, "file": r.file, "label": label,
	})
}

// awaitLeader asks each worker to delete a connector that does not exist. Only the leader finds that out by itself.
func (r *connectRun) awaitLeader() *restService {
	r.t.Helper()
	return awaitOneLeader(r.t, r.workers, func(w *restService) (bool, error) {
		status, err := w.call(http.MethodDelete, "/connectors/absent?forward=false", nil, nil)
		if status == http.StatusNotFound && strings.Contains(err.Error(), "Connector absent not found") {
			return true, nil
		}
		if status == http.StatusConflict {
			return false, nil
		}
		return false, fmt.Errorf("%s can't tell whether it leads: %w", w.name, err)
	})
}

// catchUp waits until the tasks have delivered all rows so far and some new ones. Then it changes the sink's config,
// which needs a leader, the group and the compact topics, and waits for rows with the new label.
func (r *connectRun) catchUp(after string) {
	r.t.Helper()
	r.t.Logf("%s: catching up after %s", time.Now().Format(time.TimeOnly), after)
	took := r.awaitRows()
	r.awaitLeader()
	r.configureSink(after)
	r.awaitRows()
	rig.Retry(r.t, countedWithin, r.allWorkersHaveTasks)
	r.t.Logf("FIGURE %s: the sink had caught up %.0f s after %s", r.t.Name(), took.Seconds(), after)
}

// awaitRows waits until the sink has every row up to one that is still to come, and the latest ones with its present label.
func (r *connectRun) awaitRows() time.Duration {
	r.t.Helper()
	const fresh = 40 // enough to reach every partition
	last := r.database.rows() + fresh
	return rig.Retry(r.t, countedWithin, func() error {
		labels, _ := r.readSink()
		newest := max(last, len(labels))
		for id := 1; id <= newest; id++ {
			switch label, ok := labels[id]; {
			case !ok && id <= last:
				return fmt.Errorf("K3: the sink lacks row %d of %d; %w", id, last, r.describeTasks())
			case ok && id > newest-fresh && label != r.label:
				return fmt.Errorf("the sink wrote row %d with the label %q, want %q", id, label, r.label)
			}
		}
		return nil
	})
}

// readSink returns each row's last label by its id, and the number of lines.
func (r *connectRun) readSink() (labels map[int]string, lines int) {
	text, err := os.ReadFile(r.file)
	harness.Must(r.t, err)
	labels = map[int]string{}
	for line := range strings.Lines(string(text)) {
		if whole, ok := strings.CutSuffix(line, "\n"); ok {
			number, label, _ := strings.Cut(whole, " ")
			id, err := strconv.Atoi(number)
			harness.Must(r.t, err)
			labels[id] = label
			lines++
		}
	}
	return labels, lines
}

type connectTask struct {
	State, Trace string
	Worker       string `json:"worker_id"`
}

// tasks returns the tasks of both connectors, as a worker has read them from the status topic.
func (r *connectRun) tasks(w *restService) (tasks []connectTask, err error) {
	var connectors map[string]struct{ Status struct{ Tasks []connectTask } }
	_, err = w.call(http.MethodGet, "/connectors?expand=status", nil, &connectors)
	for name, c := range connectors {
		for _, task := range c.Status.Tasks {
			if task.State == "FAILED" {
				r.t.Fatalf("a task of the %s has failed: %s", name, task.Trace)
			}
			tasks = append(tasks, task)
		}
	}
	return tasks, err
}

// describeTasks always returns an error.
func (r *connectRun) describeTasks() error {
	tasks, err := r.tasks(runningServices(r.workers)[0])
	if err != nil {
		return err
	}
	return fmt.Errorf("the tasks are %+v", tasks)
}

// allWorkersHaveTasks also checks that each worker sees all three tasks running.
func (r *connectRun) allWorkersHaveTasks() error {
	for _, w := range runningServices(r.workers) {
		tasks, err := r.tasks(w)
		if err != nil {
			return err
		}
		running, own := 0, 0
		for _, task := range tasks {
			if task.State == "RUNNING" {
				running++
			}
			if task.Worker == w.addr {
				own++
			}
		}
		if running != 3 || own == 0 {
			return fmt.Errorf("%s at %s sees the tasks %+v", w.name, w.addr, tasks)
		}
	}
	return nil
}

// awaitNewTable adds a table. The source's admin client must create its topic where the source's producer writes.
func (r *connectRun) awaitNewTable(table string) {
	r.t.Helper()
	r.database.addTable(table)
	ctx, cancel := context.WithTimeout(r.t.Context(), hangs)
	defer cancel()
	reader := r.dial(kgo.ConsumeTopics("shop.public."+table), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer reader.Close()
	for reader.PollFetches(ctx).NumRecords() == 0 {
		if ctx.Err() != nil {
			r.t.Fatalf("K3: the row of the new table %s has not reached the primary", table)
		}
	}
}

// finish checks that the topic has every row too, because the sink's file outlasts a loss of records.
func (r *connectRun) finish() {
	r.t.Helper()
	missing := map[int]bool{}
	rows := r.database.rows()
	for id := range rows {
		missing[id+1] = true
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), hangs)
	defer cancel()
	reader := r.dial(kgo.ConsumeTopics(connectTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for len(missing) > 0 {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			r.t.Fatalf("K3: the topic lacks %d of %d rows: %v", len(missing), rows, err)
		}
		for _, record := range fetches.Records() {
			var key struct{ Payload struct{ ID int } }
			harness.Must(r.t, json.Unmarshal(record.Key, &key))
			delete(missing, key.Payload.ID)
		}
	}
	labels, lines := r.readSink()
	r.t.Logf("FIGURE %s: %d rows in %.0f s, none missed, %d repeats", r.t.Name(), len(labels), time.Since(r.since).Seconds(), lines-len(labels))
}
