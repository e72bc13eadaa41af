package torture

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/goclient/torture/faults"
	"github.com/millrace/millrace/integration/goclient/torture/operator"
	"github.com/millrace/millrace/integration/goclient/torture/pipeline"
	"github.com/millrace/millrace/integration/goclient/torture/workload"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
)

const (
	// jobVariable passes a job to the process in the sandbox.
	jobVariable = "TORTURE_JOB"
	// outputFile gets that process's test output.
	outputFile = "run.log"
	// completeFile marks the folder of a run that has reached its end.
	completeFile = "complete"
	// overtime is how much longer than planned a run may take before it counts as hung.
	overtime = 20 * time.Minute
)

// job is one run of a cluster.
type job struct {
	Plan   faults.Plan
	Dir    string // gets the history, the logs and the report
	Defect string
	// Streams is the least number of streams.
	Streams  int
	Bucket   bool
	Pipeline bool
	Kafka    bool
}

// run records a history. A run that ends early is no error here, because its history may say why.
func (j job) run(ctx context.Context) error {
	if err := os.MkdirAll(j.Dir, 0o755); err != nil {
		return err
	}
	output, err := os.OpenFile(filepath.Join(j.Dir, outputFile), os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	defer output.Close()
	if syscall.Flock(int(output.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		return fmt.Errorf("another run uses %s; choose another SEED or OUT", j.Dir)
	}
	spec, err := json.Marshal(j)
	if err := errors.Join(err, output.Truncate(0), os.RemoveAll(filepath.Join(j.Dir, completeFile))); err != nil {
		return err
	}
	fmt.Printf("Seed %d runs with %d nodes and writes to %s.\n", j.Plan.Seed, j.Plan.Nodes, j.Dir)
	err = sandbox(ctx, j.Plan.Root, output, os.Stderr, "env", jobVariable+"="+string(spec), "MILLRACE_BINARY="+j.Plan.Program,
		os.Args[0], "-test.run=^TestTorture$", "-test.timeout="+(j.Plan.Time+overtime).String())
	if err != nil {
		return context.Cause(ctx)
	}
	return os.WriteFile(filepath.Join(j.Dir, completeFile), nil, 0o644)
}

// runInside is the test in the sandbox.
func runInside(t *testing.T, spec string) {
	var j job
	if err := json.Unmarshal([]byte(spec), &j); err != nil {
		t.Fatal(err)
	}
	recorder, err := history.NewRecorder(j.Dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := recorder.Close(); err != nil {
			t.Error(err)
		}
	}()
	run := history.Run{Seed: j.Plan.Seed, Began: time.Now(), Defect: j.Defect, Skipped: j.Plan.Skipped(), Operator: j.Plan.Operator, Bucket: j.Bucket, Pipeline: j.Pipeline}
	for i := range j.Plan.Nodes {
		run.Nodes = append(run.Nodes, fmt.Sprint("n", i+1))
	}
	recorder.Record(history.Event{Run: &run})
	workload.AddQuiet(j.Streams)
	if j.Plan.Nodes > 3 {
		workload.AddThin()
	}
	var operated []string
	if j.Plan.Operator {
		operated = workload.AddOperated()
	}
	args, bucket := workload.NodeArgs, ""
	if j.Bucket {
		bucket = t.TempDir()
		args = append(workload.BucketArgs(bucket), args...)
	}
	if j.Kafka {
		workload.AddKafka()
		args = append([]string{harness.WithKafka}, args...)
	}
	front := pipeline.NewBalancer(t)
	if j.Pipeline {
		args = append(front.NodeArgs(), args...)
	}
	injector := faults.Start(t, j.Plan, recorder, j.Dir, args...)
	if j.Pipeline {
		front.Route(injector.Cluster.Nodes...)
	}
	clients := workload.Start(t, injector.Cluster, recorder, j.Plan.Seed)
	defer func() {
		if t.Failed() || j.Defect != "" { // the cluster may never recover
			clients.Timeout = 15 * time.Second
		}
		clients.Finish()
	}()
	if j.Bucket {
		clients.WatchParts(bucket)
	}
	listeners := []func(members []*harness.Node){clients.SetNodes}
	if j.Plan.Operator {
		o := operator.Start(t, j.Plan.Program, j.Plan.Seed, recorder, injector.Cluster.Nodes, operated, bucket)
		defer o.Stop()
		injector.Employ(o, operated)
		listeners = append(listeners, o.SetNodes)
	}
	everywhere, all := workload.Streams()
	if j.Kafka && !j.Bucket {
		everywhere = []string{workload.KafkaStream, workload.PackedStream, workload.TableStream} // the faults aim at these
	}
	if j.Kafka {
		all = append(all, workload.TableStream)
	}
	if j.Pipeline {
		listeners = append(listeners, func(members []*harness.Node) { front.Route(members...) })
		all = append(all, pipeline.Streams...)
		p := pipeline.Start(t, front, injector.Cluster.Nodes[0], recorder)
		defer p.Finish()
		stopRestarts := p.RestartAtRandom(j.Plan.Seed)
		defer stopRestarts()
	}
	injector.Run(everywhere, all, func(members []*harness.Node) {
		for _, tell := range listeners {
			tell(members)
		}
	})
}

// initScript is process 1 of a sandbox with root. When it ends, the kernel kills the nodes and
// frees all mounts, loop devices and networks. A frozen disk would block that, so it thaws them.
const initScript = `
trap : TERM
mount -t proc proc /proc && mkdir -p /run/netns && mount -t tmpfs netns /run/netns && ip link set lo up || exit
"$@" &
wait $!
status=$?
exec 2>/dev/null
kill -9 $! && wait $!
for disk in "$TMPDIR"/*.disk; do mountpoint -q "$disk" && fsfreeze --unfreeze "$disk"; done
exit $status`

// sandbox runs a command, and then removes all its processes and temporary files. With root, the
// command has private mounts, networks and process ids, so runs can't disturb each other or the host.
func sandbox(ctx context.Context, root bool, stdout, stderr io.Writer, line ...string) error {
	scratch, err := os.MkdirTemp("", "millrace-torture-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	if scratch, err = filepath.EvalSymlinks(scratch); err != nil { // as the kernel names the images
		return err
	}
	attributes := &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	if root {
		attributes.Cloneflags = syscall.CLONE_NEWPID | syscall.CLONE_NEWNET
		attributes.Unshareflags = syscall.CLONE_NEWNS // Go also makes all mounts private
		line = append([]string{"sh", "-c", initScript, "sandbox"}, line...)
	}
	command := exec.CommandContext(ctx, line[0], line[1:]...)
	command.Env = append(os.Environ(), "TMPDIR="+scratch)
	command.SysProcAttr = attributes
	command.Stdout = stdout
	command.Stderr = stderr
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	if err := command.Start(); err != nil {
		return err
	}
	defer syscall.Kill(-command.Process.Pid, syscall.SIGKILL)
	return command.Wait()
}

// trySandbox returns why this process can't give nodes their own disks and networks.
func trySandbox(ctx context.Context) error {
	if os.Getuid() != 0 {
		return errors.New("they need root")
	}
	const trial = `cd "$TMPDIR" && mkdir disk && mkfs.ext4 -q image 16m && mount -o loop image disk && fsfreeze --version &&
		ip netns add trial && nsenter --net=/run/netns/trial ip tuntap add mode tap && ip link add type veth`
	var complaint strings.Builder
	if err := sandbox(ctx, true, nil, &complaint, "sh", "-c", trial); err != nil {
		return fmt.Errorf("%w: %s", err, strings.TrimSpace(complaint.String()))
	}
	return nil
}
