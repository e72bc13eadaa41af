package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/node/hosting"
)

// trackingOptions are the flags of bench tracking.
type trackingOptions struct {
	access     remote.StreamPort
	load       bench.TrackingLoad
	name       string
	format     string
	dataDir    string
	keep       bool
	survival   bool
	named      bool // the user has named the stream
	serverPID  int
	cpuProfile string
}

func benchTracking(t *terminal.Terminal) *cobra.Command {
	var o trackingOptions
	cmd := &cobra.Command{
		Use: "tracking [NAME]", Short: "measure offset stores and their effect on publishing", Args: command.Arguments(0, 1),
		Long: `Fills a stream, stores offsets over a few connections while a publisher goes on, and
then reads the stream back. Each round first measures the publisher alone, so that you
can compare the two. A store counts once a query returns its value.

With --data-dir, the broker's folder on this machine, the answer also says what the
stream's bytes on disk are for. The files may be in Millrace's format or in that of
RabbitMQ streams. The stream is called NAME (bench-… by default). The command deletes it
at the end, unless you give --keep or the stream existed before.

--survival shows in 40 s whether stored offsets push out messages: 20 consumers store
10,000 offsets a second in a stream with 1 MB of messages and a limit of 5 MB. Other flags
change these numbers. Without NAME and --data-dir, it looks for the stream's files in
./millrace-data, /var/lib/millrace and /var/lib/rabbitmq. On a busy machine, RabbitMQ merges
more stores of one consumer, so add --references 1000 there.`,
		Example: command.Examples(
			"millrace bench tracking", "1,000 consumers, 50,000 stores/s, a publisher at full speed",
			"millrace bench tracking --server-pid $(pgrep -x millrace)", "with the broker's CPU time for each message",
			"millrace bench tracking --survival", "a quiet stream: are its messages still there at the end?",
			"millrace bench tracking --addr other:5552 --data-dir /var/lib/other -o json", "another broker, with its disk, for scripts",
			"millrace bench tracking --references 0", "the same without stores"),
	}
	o.access.AddFlags(cmd.Flags(), t, "configure, write and read")
	command.AddFormat(cmd, &o.format)
	f := cmd.Flags()
	l := &o.load
	f.BoolVar(&o.survival, "survival", false, "run the preset that counts how many messages survive the stored offsets")
	f.IntVar(&l.References, "references", 1000, "consumer names that store offsets; 0 = none, for comparison")
	f.IntVar(&l.Connections, "connections", 8, "connections that they are spread over")
	f.IntVar(&l.StoreRate, "store-rate", 50_000, "stores a second in all; 0 = as fast as possible")
	f.IntVar(&l.QueryEvery, "query-every", 1000, "stores of a connection for each query")
	f.IntVar(&l.Rounds, "rounds", 3, "rounds to split --time into; each follows an equally long run without stores; 0 = no comparison")
	f.Uint64Var(&l.Fill, "fill", 0, "messages to publish before measuring")
	f.DurationVar(&l.Publish.Time, "time", 10*time.Second, "how long offsets are stored in all")
	f.IntVar(&l.Publish.Producers, "producers", 1, "producers, each with a connection of its own; 0 = nobody publishes")
	f.IntVar(&l.Publish.Rate, "rate", 0, "messages a second of all producers; 0 = as fast as possible")
	f.IntVar(&l.Publish.Size, "size", 100, "bytes of a message")
	f.IntVar(&l.Publish.Frame, "frame", 100, "messages in a publish frame")
	f.IntVar(&l.Publish.Window, "window", 10_000, "messages of a producer that may be unconfirmed")
	f.Int64Var(&l.MaxLengthBytes, "max-length-bytes", 0, "the stream's retention by size; 0 = none")
	f.Int64Var(&l.SegmentBytes, "segment-bytes", 0, "the stream's segment size; 0 = the broker's default")
	f.StringVar(&o.dataDir, "data-dir", "", "the broker's folder on this machine, to account for the stream's bytes")
	f.BoolVar(&o.keep, "keep", false, "do not delete the stream")
	f.IntVar(&o.serverPID, "server-pid", 0, "process id of the broker on this machine, to measure its CPU time")
	f.StringVar(&o.cpuProfile, "cpuprofile", "", "write a CPU profile of the benchmark itself to this file")
	l.Publish.Streams = 1
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.name = fmt.Sprintf("bench-%08x", rand.Uint32())
		if len(args) == 1 {
			o.name = args[0]
			o.named = true
		}
		if o.survival {
			if err := o.presetSurvival(f); err != nil {
				return err
			}
		}
		if err := o.check(); err != nil {
			return err
		}
		return o.run(cmd.Context(), t)
	}
	return cmd
}

func (o *trackingOptions) check() error {
	l := &o.load
	p := &o.load.Publish
	switch {
	case l.References < 0 || l.StoreRate < 0 || l.Rounds < 0 || p.Producers < 0 || p.Rate < 0 || l.MaxLengthBytes < 0 || l.SegmentBytes < 0:
		return terminal.Usage("no number may be below 0")
	case l.Connections < 1 || l.QueryEvery < 1:
		return terminal.Usage("--connections and --query-every are at least 1")
	case p.Frame < 1 || p.Window < p.Frame || p.Size < 8:
		return terminal.Usage("--frame is at least 1, --window at least a frame, --size at least 8")
	case p.Time <= 0:
		return terminal.Usage("--time must be above 0")
	case l.References == 0 && p.Producers == 0 && l.Fill == 0:
		return terminal.Usage("without --references, --producers and --fill there is nothing to do")
	}
	return nil
}

func (o *trackingOptions) run(ctx context.Context, t *terminal.Terminal) error {
	cfg, err := o.access.Config("millrace bench")
	if err != nil {
		return err
	}
	isNew, err := o.make(ctx, cfg)
	if err != nil {
		return o.access.Problem(err, o.name)
	}
	if o.survival && !isNew {
		return terminal.Usage("--survival counts the messages of a new stream, and %q exists", o.name)
	}
	if isNew && !o.keep {
		defer deleteStreams(t, cfg, []string{o.name})
	}
	result, err := o.measure(ctx, t, cfg)
	if err != nil && ctx.Err() != nil {
		return cmp.Or[error](printTracking(t.Out, o.format, &result),
			benchInterrupted().Because("the figures cover the time until then, and the stream was not read back"))
	}
	if err != nil {
		return o.access.Problem(err, o.name)
	}
	if o.dataDir != "" {
		a, err := bench.AccountOf(o.dataDir, hosting.LogName(o.access.VHost, o.name), o.name)
		if err != nil {
			return terminal.Fail(terminal.Failed, "%w", err).Suggest("--data-dir FOLDER   the running broker's own, on this machine")
		}
		result.Disk = &a
	} else if o.survival && !o.named {
		result.Disk = o.usualAccount()
	}
	if o.survival && o.format == "table" {
		err = printSurvival(t.Out, &result)
	} else {
		err = printTracking(t.Out, o.format, &result)
	}
	if err != nil {
		return err
	}
	if result.Refused+result.Wrong+result.Forgotten > 0 {
		return terminal.Fail(terminal.Degraded, "%d messages were refused, %d queries did not answer the connection's own last store, %d consumers have lost theirs",
			result.Refused, result.Wrong, result.Forgotten)
	}
	return nil
}

func (o *trackingOptions) make(ctx context.Context, cfg client.Config) (isNew bool, err error) {
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	return makeStream(ctx, conn, o.name, o.load.Arguments())
}

// measure runs the load itself, with profile and progress.
func (o *trackingOptions) measure(ctx context.Context, t *terminal.Terminal, cfg client.Config) (result bench.TrackingResult, err error) {
	runner := &bench.Runner{Config: cfg, Streams: []string{o.name}}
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
		return fmt.Sprintf("%3.0f s  %s confirmed", time.Since(begin).Seconds(), output.Count(runner.Confirmed.Load()))
	})
	defer p.End()
	return runner.Tracking(ctx, o.load)
}

// printTracking shows a result as tables, or as JSON.
func printTracking(w io.Writer, format string, r *bench.TrackingResult) error {
	if format == "json" || format == "ndjson" {
		return output.PrintOne(w, format, r, nil)
	}
	out := output.Listing{Columns: []output.Column{output.Left("KIND"), output.Right("REFERENCES"), output.Right("STORES"), output.Right("STORES/S").Named("stores_per_second"),
		output.Right("QUERY P50").Named("query_p50_ms"), output.Right("P99").Named("query_p99_ms"), output.Right("MSG/S").Named("messages_per_second"),
		output.Right("WITHOUT").Named("messages_per_second_without"), output.Right("RATIO").Named("throughput_ratio"),
		output.Right("CPU µS/MSG").Named("cpu_microseconds_per_message"), output.Right("WITHOUT").Named("cpu_microseconds_per_message_without"),
		output.Right("RATIO").Named("cpu_ratio"), output.Right("READABLE"), output.Right("PUBLISHED")}}
	rate := []output.Cell{output.TextCell(output.None), output.TextCell(output.None)}
	cpu := []output.Cell{output.TextCell(output.None), output.TextCell(output.None)}
	for i, p := range []*bench.Publish{r.With, r.Without} {
		if p != nil {
			rate[i] = output.RateCell(p.PerSecond)
			cpu[i] = output.NumberCell(p.ServerCPU, 3, "")
		}
	}
	out.Add(r, r.Kind, output.CountCell(uint64(r.Load.References)), output.CountCell(r.Stores), output.RateCell(r.StoresPerSecond),
		latency(r.Query.P50), latency(r.Query.P99), rate[0], rate[1], ratio(r.ThroughputRatio), cpu[0], cpu[1], ratio(r.CPURatio),
		output.CountCell(r.Readable), output.CountCell(r.Published))
	if err := out.Print(w, format); err != nil || format != "table" || r.Disk == nil {
		return err
	}
	return printAccount(w, format, r.Disk)
}

func printAccount(w io.Writer, format string, a *bench.Account) error {
	out := output.Listing{Columns: []output.Column{output.Left("BYTES"), output.Right("OF " + a.Format), output.Right("SHARE"), output.Right("CHUNKS")}}
	for _, row := range []struct {
		kind   string
		bytes  int64
		chunks uint64
	}{
		{"user", a.UserBytes, a.UserChunks}, {"filter", a.FilterBytes, 0}, {"trailer", a.TrailerBytes, 0},
		{"delta", a.DeltaBytes, a.DeltaChunks}, {"snapshot", a.SnapshotBytes, a.SnapshotChunks},
		{"index", a.IndexBytes, 0}, {"other", a.OtherBytes, 0}, {"all", a.DiskBytes, 0},
	} {
		chunks := output.TextCell(output.None)
		if row.chunks > 0 {
			chunks = output.CountCell(row.chunks)
		}
		out.Add(row, row.kind, output.CountCell(uint64(max(row.bytes, 0))), fmt.Sprintf("%.1f %%", 100*float64(row.bytes)/float64(max(a.DiskBytes, 1))), chunks)
	}
	return out.Print(w, format)
}

func ratio(v float64) output.Cell { return output.NumberCell(v, 2, "") }

// latency is in milliseconds; 0 is none.
func latency(ms float64) output.Cell { return output.NumberCell(ms, 2, " ms") }
