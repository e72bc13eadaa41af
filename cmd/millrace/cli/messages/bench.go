package messages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/pprof"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/wire"
)

// BenchCommand returns "millrace bench".
func BenchCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("bench", "benchmark Millrace or another broker of the stream protocol",
		command.Examples(
			"millrace bench produce", "as fast as it goes, frames of 100, at most 10,000 unconfirmed",
			"millrace bench consume --messages 5000000", "fill a stream, then read it",
			"millrace bench e2e --rate 1000 --time 30s", "end-to-end latency at a fixed rate",
			"millrace bench tracking", "1,000 consumers that store offsets beside a publisher",
			"millrace bench produce --addr other:5552 -o json", "another broker, for scripts",
			"millrace bench disk --dir .", "the disk's own speed"),
		benchLoad(t, "produce", "publish and wait for confirms", bench.Load{Producers: 1, Frame: 100}),
		benchLoad(t, "consume", "read a filled stream from the first message on", bench.Load{Consumers: 1, Frame: 100, Messages: 5_000_000}),
		benchLoad(t, "e2e", "publish at a fixed rate and measure the end-to-end latency", bench.Load{Producers: 1, Consumers: 1, Rate: 1000, Frame: 1}),
		benchTracking(t), benchDisk(t), benchReport(t))
}

// benchOptions are the flags of bench produce, consume and e2e.
type benchOptions struct {
	access     remote.StreamPort
	kind       string
	load       bench.Load
	format     string
	name       string
	keep       bool
	here       bool
	serverPID  int
	cpuProfile string
}

func benchLoad(t *terminal.Terminal, kind, short string, defaults bench.Load) *cobra.Command {
	o := benchOptions{kind: kind}
	cmd := &cobra.Command{
		Use: kind + " [NAME]", Short: short, Args: command.Arguments(0, 1),
		Long: "Streams called NAME (bench-… by default), NAME-2 and so on are made for the run and\ndeleted afterwards, unless --keep is given or they were there before.",
		Example: command.Examples(
			"millrace bench "+kind, "",
			"millrace bench "+kind+" --size 1024 -o json", "for scripts",
			"millrace bench "+kind+" --server-pid $(pgrep -x millrace)", "with the broker's CPU and memory"),
	}
	o.access.AddFlags(cmd.Flags(), t, "configure, write and read")
	command.AddFormat(cmd, &o.format)
	f := cmd.Flags()
	f.IntVar(&o.load.Streams, "streams", 1, "streams that are used")
	f.IntVar(&o.load.Size, "size", 100, "bytes of a message")
	f.IntVar(&o.load.Frame, "frame", defaults.Frame, "messages in a publish frame")
	f.IntVar(&o.load.Window, "window", 10_000, "messages of a producer that may be unconfirmed")
	f.Uint64Var(&o.load.Messages, "messages", defaults.Messages, "messages in all; 0 = until --time is over")
	f.DurationVar(&o.load.Time, "time", 10*time.Second, "how long, where --messages is 0")
	if kind != "consume" {
		f.IntVar(&o.load.Producers, "producers", defaults.Producers, "producers, each with a connection of its own")
		f.IntVar(&o.load.Rate, "rate", defaults.Rate, "messages a second in all; 0 = as fast as possible")
	}
	if kind != "produce" {
		f.IntVar(&o.load.Consumers, "consumers", defaults.Consumers, "consumers, each with a connection of its own")
		f.BoolVar(&o.here, "here", false, "consumers read from the broker at --addr, whether it leads or not")
	}
	f.BoolVar(&o.keep, "keep", false, "do not delete the streams")
	f.IntVar(&o.serverPID, "server-pid", 0, "process id of the broker on this machine, to measure its CPU and memory")
	f.StringVar(&o.cpuProfile, "cpuprofile", "", "write a CPU profile of the benchmark itself to this file")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.name = fmt.Sprintf("bench-%08x", rand.Uint32())
		if len(args) == 1 {
			o.name = args[0]
		}
		if err := o.check(); err != nil {
			return err
		}
		return o.run(cmd.Context(), t)
	}
	return cmd
}

func (o *benchOptions) check() error {
	l := o.load
	switch {
	case l.Streams < 1 || l.Frame < 1 || l.Window < l.Frame || l.Size < 8:
		return terminal.Usage("--streams and --frame are at least 1, --window at least a frame, --size at least 8")
	case o.kind != "consume" && (l.Producers < l.Streams || l.Producers%l.Streams != 0):
		return terminal.Usage("--producers must be a multiple of --streams (%d and %d)", l.Producers, l.Streams)
	case o.kind != "produce" && l.Consumers < l.Streams:
		return terminal.Usage("--consumers must be at least --streams (%d and %d)", l.Consumers, l.Streams)
	case o.kind == "consume" && l.Messages == 0:
		return terminal.Usage("--messages says how much to read")
	case o.kind == "e2e" && l.Rate <= 0:
		return terminal.Usage("--rate must be above 0: at full speed, latency only measures queueing")
	case l.Messages == 0 && l.Time <= 0:
		return terminal.Usage("--messages or --time must be above 0")
	}
	return nil
}

func (o *benchOptions) run(ctx context.Context, t *terminal.Terminal) error {
	cfg, err := o.access.Config("millrace bench")
	if err != nil {
		return err
	}
	runner := &bench.Runner{Config: cfg, Here: o.here}
	made, err := o.makeStreams(ctx, cfg, runner)
	if err != nil {
		return o.access.Problem(err, o.name)
	}
	if !o.keep {
		defer deleteStreams(t, cfg, made)
	}
	if o.kind == "consume" {
		if err := o.fill(ctx, t, runner, made); err != nil {
			return o.access.Problem(err, o.name)
		}
	}
	result, failure := o.measure(ctx, t, runner)
	if failure != nil && result.Messages == 0 {
		return o.ended(ctx, failure)
	}
	if err := printBench(t, o.format, result); err != nil {
		return err
	}
	if failure != nil {
		return o.ended(ctx, failure).Because("the figures cover the time before the failure")
	}
	if result.Refused > 0 || result.OutOfOrder > 0 {
		return terminal.Fail(terminal.Degraded, "%d messages were refused, %d chunks came out of order", result.Refused, result.OutOfOrder)
	}
	return nil
}

func benchInterrupted() *terminal.Problem {
	return terminal.Fail(terminal.Interrupted, "the benchmark was interrupted")
}

// ended explains why a run stopped early. A benchmark does not reconnect, because the pause would
// distort its results.
func (o *benchOptions) ended(ctx context.Context, err error) *terminal.Problem {
	switch {
	case ctx.Err() != nil:
		return benchInterrupted()
	case errors.Is(err, client.ErrStreamUnavailable):
		return terminal.Fail(terminal.Unreachable, "the benchmark has ended, since the stream's leader moved or its node ended: %w", err).
			Suggest("the same command again, once the cluster is at rest")
	}
	return terminal.Explain(o.access.Problem(err, o.name))
}

// measure runs the load itself, with profile and progress.
func (o *benchOptions) measure(ctx context.Context, t *terminal.Terminal, runner *bench.Runner) (result bench.Result, err error) {
	if runner.Server, err = bench.Watch(o.serverPID); err != nil {
		return result, err
	}
	stop, err := profile(o.cpuProfile)
	if err != nil {
		return result, err
	}
	defer stop()
	begin := time.Now()
	p := terminal.ShowProgress(t, func() string {
		return fmt.Sprintf("%3.0f s  %s sent  %s confirmed  %s consumed", time.Since(begin).Seconds(),
			output.Count(runner.Sent.Load()), output.Count(runner.Confirmed.Load()), output.Count(runner.Consumed.Load()))
	})
	defer p.End()
	switch o.kind {
	case "produce":
		return runner.Produce(ctx, o.load)
	case "consume":
		return runner.Consume(ctx, o.load)
	}
	return runner.EndToEnd(ctx, o.load)
}

// profile writes a CPU profile to path until stop is called. An empty path disables it.
func profile(path string) (stop func(), err error) {
	if path == "" {
		return func() {}, nil
	}
	file, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return func() {
		pprof.StopCPUProfile()
		_ = file.Close() // pprof reports a truncated profile
	}, nil
}

// makeStreams creates the streams that are not there and returns their names.
func (o *benchOptions) makeStreams(ctx context.Context, cfg client.Config, runner *bench.Runner) (made []string, err error) {
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for i := range o.load.Streams {
		name := o.name
		if i > 0 {
			name = fmt.Sprintf("%s-%d", o.name, i+1)
		}
		runner.Streams = append(runner.Streams, name)
		isNew, err := makeStream(ctx, conn, name, nil)
		if err != nil {
			return made, err
		}
		if isNew {
			made = append(made, name)
		}
	}
	return made, nil
}

// makeStream creates a stream. It accepts an existing one, even with different arguments.
func makeStream(ctx context.Context, conn *client.Conn, name string, arguments map[string]string) (isNew bool, err error) {
	// Other publishers would prefer the new stream to the super stream, and their messages would be deleted with it.
	partitions, _ := conn.Partitions(ctx, name) // Create reports a lost connection or a bad name
	if len(partitions) > 0 && !slices.Contains(partitions, name) {
		return false, terminal.Usage("%q is a super stream, and this command needs a single stream", name).
			Suggest("the same command without a name, which creates its own streams")
	}
	switch err := conn.Create(ctx, name, arguments); client.Code(err) {
	case wire.CodeOK:
		return true, nil
	case wire.CodeStreamAlreadyExists, wire.CodePreconditionFailed: // with the same or other arguments
		return false, nil
	default:
		return false, err
	}
}

// deleteStreams deletes the streams that the benchmark created, even after an interrupt.
func deleteStreams(t *terminal.Terminal, cfg client.Config, made []string) {
	ctx, cancel := context.WithTimeout(context.Background(), cfg.Timeout)
	defer cancel()
	cfg.Properties = map[string]string{"millrace.delete": "now"} // don't keep them for an undelete
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		fmt.Fprintf(t.Err, "the streams of the benchmark are left behind: %v\n", err)
		return
	}
	defer conn.Close()
	for _, name := range made {
		if err := conn.Delete(ctx, name); err != nil {
			fmt.Fprintf(t.Err, "stream %s is left behind: %v\n", name, err)
		}
	}
}

// fill publishes the messages for bench consume into the newly created streams.
func (o *benchOptions) fill(ctx context.Context, t *terminal.Terminal, runner *bench.Runner, made []string) error {
	if len(made) == 0 {
		return nil // existing streams must already hold the messages
	}
	filler := &bench.Runner{Config: runner.Config, Streams: made}
	load := o.load
	load.Producers = len(made)
	load.Messages = o.load.Messages * uint64(len(made))
	p := terminal.ShowProgress(t, func() string { return fmt.Sprintf("filling: %s messages", output.Count(filler.Confirmed.Load())) })
	defer p.End()
	result, err := filler.Produce(ctx, load)
	if err == nil && result.Refused > 0 {
		err = errors.New("messages were refused while the stream was filled")
	}
	return err
}

// printBench shows a result as a table of one row, or as JSON.
func printBench(t *terminal.Terminal, format string, r bench.Result) error {
	if format == "json" || format == "ndjson" {
		return output.PrintOne(t.Out, format, r, nil)
	}
	out := output.Listing{Columns: append([]output.Column{output.Left("KIND")}, benchColumns...)}
	out.Add(r, append([]any{r.Kind}, benchCells(r)...)...)
	return out.Print(t.Out, format)
}

var benchColumns = []output.Column{output.Right("SIZE").Named("size_bytes"), output.Right("MESSAGES"), output.Right("SECONDS"), output.Right("MSG/S").Named("messages_per_second"),
	output.Right("MB/S").Named("megabytes_per_second"), output.Right("CONFIRM P50").Named("confirm_p50_ms"), output.Right("P99").Named("confirm_p99_ms"),
	output.Right("MAX").Named("confirm_max_ms"), output.Right("E2E P50").Named("e2e_p50_ms"), output.Right("P99").Named("e2e_p99_ms"), output.Right("MAX").Named("e2e_max_ms"),
	output.Right("CPU µS/MSG").Named("cpu_microseconds_per_message"), output.Right("PEAK RSS").Named("peak_rss_bytes")}

func benchCells(r bench.Result) []any {
	rss := output.TextCell(output.None)
	if r.ServerRSS > 0 {
		rss = output.SizeCell(r.ServerRSS)
	}
	return []any{output.CountCell(uint64(r.Load.Size)), output.CountCell(r.Messages), output.NumberCell(r.Seconds, 2, ""), output.RateCell(r.PerSecond),
		output.NumberCell(r.MBPerSec, 1, ""), latency(r.Confirm.P50), latency(r.Confirm.P99), latency(r.Confirm.Max),
		latency(r.EndToEnd.P50), latency(r.EndToEnd.P99), latency(r.EndToEnd.Max), output.NumberCell(r.ServerCPU, 2, ""), rss}
}

func benchReport(t *terminal.Terminal) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use: "report FOLDER", Short: "one table of a folder's results, with ratios", Args: command.Arguments(1, 1),
		Example: command.Examples("make bench", "fills build/bench and ends with this", "millrace bench report build/bench -o json", "for scripts"),
	}
	command.AddFormat(cmd, &format)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		lines, err := bench.Report(args[0])
		if errors.Is(err, os.ErrNotExist) {
			return terminal.Fail(terminal.NotFound, "%s holds no results: %w", args[0], err).Suggest("make bench    fills build/bench")
		}
		if err != nil {
			return err
		}
		out := output.Listing{Columns: append(append([]output.Column{output.Left("LOAD")}, benchColumns...), output.Left("BESIDE"))}
		for _, l := range lines {
			out.Add(l, append(append([]any{l.Name}, benchCells(l.Result)...), l.Against)...)
		}
		return out.Print(t.Out, format)
	}
	return cmd
}

func benchDisk(t *terminal.Terminal) *cobra.Command {
	var dir, format string
	var blocks []int
	var span time.Duration
	cmd := &cobra.Command{
		Use: "disk", Short: "measure how fast a disk appends and syncs", Args: command.Arguments(0, 0),
		Example: command.Examples("millrace bench disk --dir ./millrace-data", "4 KiB to 1 MiB", "millrace bench disk --size 4096 --time 5s -o json", ""),
	}
	cmd.Flags().StringVar(&dir, "dir", ".", "folder on the disk to measure")
	cmd.Flags().IntSliceVar(&blocks, "size", []int{4 << 10, 64 << 10, 256 << 10, 1 << 20}, "bytes of each append")
	cmd.Flags().DurationVar(&span, "time", time.Second, "how long for each size")
	command.AddFormat(cmd, &format)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		out := output.Listing{Columns: []output.Column{output.Right("SIZE").Named("size_bytes"), output.Right("APPENDS/S").Named("appends_per_second"),
			output.Right("MB/S").Named("megabytes_per_second"), output.Right("P50").Named("p50_ms"), output.Right("P99").Named("p99_ms"), output.Right("MAX").Named("max_ms")}}
		for _, block := range blocks {
			r, err := bench.Disk(cmd.Context(), dir, block, span)
			if err != nil {
				return err
			}
			out.Add(r, output.CountCell(uint64(block)), output.RateCell(r.PerSecond), output.NumberCell(r.MBPerSec, 1, ""),
				latency(r.Latency.P50), latency(r.Latency.P99), latency(r.Latency.Max))
			if cmd.Context().Err() != nil {
				return cmp.Or[error](out.Print(t.Out, format), benchInterrupted())
			}
		}
		return out.Print(t.Out, format)
	}
	return cmd
}
