package torture

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/defects"
	"github.com/millrace/millrace/integration/goclient/torture/faults"
	"github.com/millrace/millrace/integration/goclient/torture/pipeline"
	"github.com/millrace/millrace/integration/harness"
)

// The flags have the names of make's variables. The test runs in the root of the repository.
var (
	enabled = flag.Bool("torture", false, "run TestTorture")
	seed    = flag.Uint64("SEED", 1, "chooses the faults and the workload")
	length  = flag.Duration("TIME", 0, "how long to cause faults; without it, each of FAULTS happens once")
	nodes   = flag.Int("NODES", 0, "1, 3 or 5; without it, odd seeds have 3 and even seeds 5")
	streams = flag.Int("STREAMS", 0, "add quiet streams until there are this many")
	rounds  = flag.String("FAULTS", "", "cause only these faults, such as kill-leader,cut-leader+power-loss")
	operate = flag.Bool("OPERATOR", false, "let a random operator run commands during the faults")
	saved   = flag.Bool("BUCKET", false, "save all streams to a folder, and keep only their newest messages on the disks")
	piped   = flag.Bool("PIPELINE", false, "run an application behind one address, with a delay on every link")
	kafka   = flag.Bool("KAFKA", false, "add Kafka's idempotent producers and commits; without BUCKET, aim the faults at their streams")
	binary  = flag.String("BINARY", "", "test this binary, not a build of the source")
	old     = flag.String("OLD", "", "start with this release, commit or binary, and upgrade under load")
	broken  = flag.String("BROKEN", "", "test the deliberate defects whose names match; 1 means all")
	recheck = flag.String("CHECK", "", "only check the history in this folder")
	out     = flag.String("OUT", "build/torture", "the folder that gets a folder for each run")
)

const (
	// brokenTime leaves time for the start and the checks in a run of two minutes.
	brokenTime = 90 * time.Second
	// recovery is how long a cluster may take to recover. A build without a defect gets five times
	// as long, because the machine may be busy.
	recovery = 30 * time.Second
)

// verdict is printed after the test framework's own last line.
var verdict string

func TestMain(m *testing.M) {
	m.Run()
	if verdict != "" {
		fmt.Println(verdict)
	}
}

// Clients publish, consume and store offsets on real nodes while faults happen. The checkers then
// judge the history and the disks. docs/internals/reliability.md describes the faults and the checks.
func TestTorture(t *testing.T) {
	if spec := os.Getenv(jobVariable); spec != "" {
		runInside(t, spec)
		return
	}
	if !*enabled {
		t.Skip("make torture runs this test")
	}
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	passed, err := torture(ctx, t.TempDir())
	verdict = "PASSED: " + passed
	if err != nil {
		verdict = "FAILED: " + err.Error()
		t.Fail()
	}
}

// torture does what the flags ask for. It builds binaries in the folder builds.
func torture(ctx context.Context, builds string) (passed string, err error) {
	if *recheck != "" {
		passed, _, err = judge(*recheck)
		return passed, err
	}
	plan, err := makePlan(ctx)
	if err != nil {
		return "", err
	}
	plan.Program = filepath.Join(builds, "millrace")
	switch {
	case *broken != "" && *binary != "":
		return "", errors.New("BROKEN builds its own binaries, so it can't be used with BINARY")
	case *broken != "":
		return catchDefects(ctx, plan)
	case *binary != "":
		plan.Program, err = executable(*binary)
	case plan.Clock:
		root, _ := os.Getwd()
		err = harness.BuildWithClock(root, plan.Program)
	default:
		err = build(ctx, plan.Program, "")
	}
	if err != nil {
		return "", err
	}
	j := job{Plan: plan, Dir: filepath.Join(*out, fmt.Sprint(plan.Seed)), Streams: *streams, Bucket: *saved, Pipeline: *piped, Kafka: *kafka}
	if err := j.run(ctx); err != nil {
		return "", err
	}
	passed, _, err = judge(j.Dir)
	return passed, err
}

func makePlan(ctx context.Context) (plan faults.Plan, err error) {
	plan = faults.Plan{Seed: *seed, Nodes: cmp.Or(*nodes, 5-2*int(*seed%2)), Time: *length, Rounds: list(*rounds), Timeout: 5 * recovery, Operator: *operate}
	if plan.Time == 0 && len(plan.Rounds) == 0 {
		plan.Rounds = faults.Smoke
		if plan.Operator {
			plan.Rounds = slices.Concat(faults.Smoke, faults.OperatorSmoke)
		}
	}
	plan.Clock = *binary == "" && *broken == "" && plan.Wants("clock-step")
	why := trySandbox(ctx)
	plan.Root = why == nil
	if !plan.Root {
		fmt.Println("Faults of disks and packets are not possible here:", why)
	}
	if *piped {
		plan.Latency = pipeline.Latency
	}
	if *old != "" {
		if plan.Old, err = oldProgram(*old); err != nil {
			return plan, err
		}
	}
	return plan, plan.Validate()
}

func list(text string) []string { return strings.Fields(strings.ReplaceAll(text, ",", " ")) }

func executable(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return exec.LookPath(path)
}

func oldProgram(name string) (string, error) {
	if path, err := harness.ReleaseBinary(name); path != "" || err != nil {
		return path, err
	}
	if path, err := executable(name); err == nil {
		return path, nil
	}
	commit, err := exec.Command("git", "rev-parse", "--verify", "--short", name+"^{commit}").Output()
	if err != nil {
		return "", fmt.Errorf("OLD=%s is no release, binary or commit of this clone", name)
	}
	return harness.BuildCommit(strings.TrimSpace(string(commit)))
}

func build(ctx context.Context, program, overlay string) error {
	if text, err := exec.CommandContext(ctx, "go", "build", "-overlay="+overlay, "-o", program, "./cmd/millrace").CombinedOutput(); err != nil {
		return fmt.Errorf("build millrace: %w\n%s", err, text)
	}
	return nil
}

// catchDefects runs each chosen entry of defects.txt that has a line "> torture CHECKERS: FAULTS".
func catchDefects(ctx context.Context, plan faults.Plan) (passed string, err error) {
	wanted, err := regexp.Compile(*broken)
	if err != nil {
		return "", err
	}
	all, err := defects.Read(".")
	if err != nil {
		return "", err
	}
	plan.Timeout = recovery
	var tried int
	var missed []string
	for _, d := range all {
		for _, test := range d.Tests {
			line, ok := strings.CutPrefix(test, "torture ")
			if !ok || *broken != "1" && !wanted.MatchString(d.Name) {
				continue
			}
			checkers, causes, _ := strings.Cut(line, ":")
			plan.Rounds = list(cmp.Or(*rounds, causes))
			plan.Time = cmp.Or(*length, brokenTime)
			tried++
			if err := catch(ctx, plan, d, list(checkers)); ctx.Err() != nil {
				return "", err
			} else if err != nil {
				fmt.Printf("The broken build %q was not caught: %v\n", d.Name, err)
				missed = append(missed, d.Name)
			}
		}
	}
	if tried == 0 {
		return "", fmt.Errorf("no defect with a torture line matches %q", *broken)
	}
	if len(missed) > 0 {
		return "", fmt.Errorf("seed %d: %d of %d broken builds were not caught: %q", plan.Seed, len(missed), tried, missed)
	}
	return fmt.Sprintf("seed %d: %d of %[2]d broken builds were caught", plan.Seed, tried), nil
}

// catch builds and runs one defect. One of the checkers must find a violation.
func catch(ctx context.Context, plan faults.Plan, d defects.Defect, checkers []string) error {
	fmt.Println("=== broken build:", d.Name)
	overlay, err := d.Overlay(".", filepath.Dir(plan.Program))
	if err := cmp.Or(err, plan.Validate()); err != nil {
		return err
	}
	if err := build(ctx, plan.Program, overlay); err != nil {
		return err
	}
	name := fmt.Sprint(plan.Seed, "-", regexp.MustCompile(`\W+`).ReplaceAllString(d.Name, "-"))
	j := job{Plan: plan, Dir: filepath.Join(*out, name), Defect: d.Name, Kafka: *kafka || strings.Contains(d.Name, "Kafka")}
	if err := j.run(ctx); err != nil {
		return err
	}
	_, violated, err := judge(j.Dir)
	if !slices.ContainsFunc(checkers, func(c string) bool { return slices.Contains(violated, c) }) {
		return errors.Join(fmt.Errorf("%s found nothing", strings.Join(checkers, ", ")), err)
	}
	fmt.Printf("FIGURE broken build %q: caught by %s\n", d.Name, strings.Join(violated, ", "))
	return nil
}
