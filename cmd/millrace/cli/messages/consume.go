package messages

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/admin/console"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/wire"
	"github.com/millrace/millrace/wire/sqlfilter"
)

type consumeOptions struct {
	access                   remote.StreamPort
	offset                   string
	last                     uint64
	since                    string
	match                    string
	name                     string
	count                    uint64
	follow                   bool
	raw                      bool
	format                   string
	filters                  []string
	where                    string
	until                    string
	fields                   []string
	properties               []string
	headers                  []string
	key                      string
	recordSince, recordUntil string

	// The flags above, parsed.
	end        limit
	conditions console.Filter
	startFlag  string // offset, last or since, if one was given
}

var consumeFormats = []string{"text", "json", "hex"}

// ConsumeCommand returns "millrace consume".
func ConsumeCommand(t *terminal.Terminal) *cobra.Command {
	var o consumeOptions
	cmd := &cobra.Command{
		Use: "consume STREAM", Short: "read messages", Args: command.Arguments(1, 1),
		Long: `Reads messages from an offset to the stream's present end, or forever with -f. With --name
it begins after the offset that is stored under that name, and stores how far it got, also
past messages that it hides. --offset, --last and --since then only apply if no offset is
stored, and the start is stored at once. Each message is printed at least once:
after a crash, those since the last stored offset come again. Printed means processed, so
write to a file if the next program in a pipe may fail.
The command refuses a name that an application is using.

--field, --header and --property take the console's conditions: status=paid, total>100, name~van,
customer.city!=Bonn, or only a name that must exist. All conditions must hold.

--since and --until go by the time of storing. --record-since and --record-until go by the time
that the producer has given a record, and so they read the whole range.

--where takes an SQL expression over a message's properties. The node evaluates it, and
sends only the matches.

STREAM may be a super stream. The command then reads all partitions, each in its own
order. Positions and stored offsets apply to each partition, and --count to all together.
With -f it reads an added partition from its first message.

-o json shows the AMQP 1.0 properties too. It puts a body that is not UTF-8 into
body_base64.

A terminal shows each message on one line, with an escape such as \n or \u001b for every
control character. A file or a pipe gets the bytes as they are.

If its node stops, the command fails over to another one, right after the last message
that it showed: none is missing and none comes twice. It exits with 6 if no node answers
for --timeout, or can't read the messages for twice as long. It exits with 3 if the stream
was deleted, even if there is a new stream of the same name. After a restore, a recovery
or a forced promotion, --name with -f returns to the stored offset; without -f it exits
with 1.`,
		Example: command.Examples(
			"millrace consume orders --offset first", "all that is there",
			"millrace consume orders --last 10 -o json", "the newest ten, with their properties",
			"millrace consume orders --since 1h --match refund", "search the last hour",
			"millrace consume orders --since 2h --until 1h", "the hour before that",
			"millrace consume orders --routing-key customer-7", "the records of one key",
			"millrace consume orders --field 'total>100'", "by a field of a JSON body",
			`millrace consume orders --where "region = 'eu'"`, "let the node filter by a property",
			"millrace consume orders --offset 1000 --count 10", "ten messages",
			"millrace consume orders --offset @2026-11-30T10:00:00Z -f", "from a time, and keep following",
			"millrace consume orders --name billing -f", "resume where billing stopped"),
	}
	o.access.AddFlags(cmd.Flags(), t, "read")
	o.access.UseReconnectTimeout(cmd)
	o.addPrintFlags(cmd.Flags())
	cmd.Flags().StringVar(&o.offset, "offset", "", "first, last (the last chunk), next, a number, or @TIME (RFC 3339 or Unix milliseconds); default first, or next with -f and no --name")
	cmd.Flags().StringVar(&o.until, "until", "", "stop before this offset or @TIME, or before the time this long ago, such as 10m")
	cmd.Flags().StringVar(&o.name, "name", "", "consumer name under which the offset is stored")
	cmd.Flags().BoolVarP(&o.follow, "follow", "f", false, "wait for further messages at the end")
	cmd.Flags().StringArrayVar(&o.filters, "filter", nil, "only chunks that may hold this filter value")
	cmd.Flags().StringVar(&o.where, "where", "", "only messages whose properties match this SQL expression")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		spec, err := o.check(cmd.Flags())
		if err := cmp.Or(checkKeyFlag(cmd), err); err != nil {
			return err
		}
		o.end, err = o.parseUntil()
		if err != nil {
			return err
		}
		return o.run(cmd.Context(), t, args[0], spec)
	}
	return cmd
}

// addPrintFlags declares the flags that consume shares with bucket cat.
func (o *consumeOptions) addPrintFlags(flags *pflag.FlagSet) {
	flags.Uint64Var(&o.last, "last", 0, "start this many messages before the end")
	flags.StringVar(&o.since, "since", "", "start this long ago, such as 10m or 2d")
	flags.StringVar(&o.match, "match", "", "show only messages whose body contains this text")
	flags.StringArrayVar(&o.fields, "field", nil, "show only messages whose JSON body meets this condition, such as status=paid")
	flags.StringArrayVar(&o.properties, "property", nil, "show only messages whose properties meet this condition, such as region=eu")
	flags.StringArrayVar(&o.headers, "header", nil, "the same as --property: a Kafka record's headers are its properties")
	flags.StringVar(&o.key, "routing-key", "", "show only messages with this key; 0x… is a binary one")
	flags.StringVar(&o.recordSince, "record-since", "", "show only records whose own time is this @TIME or age, or later")
	flags.StringVar(&o.recordUntil, "record-until", "", "show only records whose own time is before this @TIME or age")
	flags.Uint64Var(&o.count, "count", 0, "stop after this many messages; 0 = no limit")
	flags.BoolVar(&o.raw, "raw", false, "show messages as they are, not the AMQP 1.0 body")
	flags.StringVarP(&o.format, "output", "o", "text", strings.Join(consumeFormats, ", "))
}

// nameBytesMax is the protocol's limit. A node refuses a longer name with a code that gives no reason.
const nameBytesMax = 255

// check checks the flags, and returns where to start.
func (o *consumeOptions) check(flags *pflag.FlagSet) (wire.OffsetSpec, error) {
	if !slices.Contains(consumeFormats, o.format) {
		return wire.OffsetSpec{}, terminal.Usage("-o %s is not an output format", o.format).Suggest("one of " + strings.Join(consumeFormats, ", "))
	}
	if len(o.name) > nameBytesMax {
		return wire.OffsetSpec{}, terminal.Usage("--name has %d bytes, and a consumer name may have %d", len(o.name), nameBytesMax)
	}
	if err := o.parseSearch(flags); err != nil {
		return wire.OffsetSpec{}, err
	}
	if _, err := sqlfilter.Parse(o.where); err != nil && flags.Changed("where") {
		return wire.OffsetSpec{}, terminal.Usage("--where: %w", err).Suggest(`such as --where "region = 'eu' AND total > 100"`)
	}
	for _, name := range []string{"offset", "last", "since"} {
		if flags.Changed(name) {
			o.startFlag = name
		}
	}
	return o.spec(flags.Changed("last"))
}

func (o *consumeOptions) parseSearch(flags *pflag.FlagSet) (err error) {
	if flags.Changed("routing-key") && o.key == "" { // an unset variable must not select all
		return terminal.Usage("--routing-key is empty")
	}
	search := console.Search{
		Text: o.match, Raw: o.raw, Key: o.key, Fields: strings.Join(o.fields, " "), Properties: strings.Join(slices.Concat(o.properties, o.headers), " "),
	}
	if search.RecordFromMS, err = parseTime("--record-since", o.recordSince); err != nil {
		return err
	}
	if search.RecordUntilMS, err = parseTime("--record-until", o.recordUntil); err != nil {
		return err
	}
	if o.conditions, err = console.NewFilter(search); err != nil {
		return terminal.Usage("%w", err)
	}
	return nil
}

// nodeFilters reports whether the node may leave messages out.
func (o *consumeOptions) nodeFilters() bool { return len(o.filters) > 0 || o.where != "" }

// run reads a stream, or else all partitions of the super stream with that name.
func (o *consumeOptions) run(ctx context.Context, t *terminal.Terminal, stream string, spec wire.OffsetSpec) error {
	cfg, err := o.access.Config("millrace consume")
	if err != nil {
		return err
	}
	isExpression := func(value string) bool { return strings.HasPrefix(value, sqlfilter.Prefix) }
	if len(o.filters) > 0 && o.where == "" && !slices.ContainsFunc(o.filters, isExpression) {
		fmt.Fprintln(t.Err, "note: a filter selects whole chunks, so other messages may appear too")
	}
	out := newPrinter(o, t)
	r := newReader(o, t, out, stream, spec)
	err = r.run(ctx, cfg)
	if err == nil {
		out.noteNoMatch(r)
		return nil
	}
	if r.from.Load() != nil || client.Code(err) != wire.CodeStreamDoesNotExist {
		return o.access.Problem(err, stream)
	}
	conn, partitions, err := dialSuperStream(ctx, cfg, stream, err)
	if err != nil {
		return o.access.Problem(err, stream)
	}
	conn.Close()
	if spec == wire.FromOffset(spec.Offset) && spec.Offset > 0 {
		fmt.Fprintln(t.Err, "note: each partition has its own offsets, and --offset applies to each; name one partition to read only that")
	}
	out.nameStreams = true
	readers := partitionReaders{out: out, cfg: cfg, super: stream, spec: spec}
	if err := readers.run(ctx, partitions); err != nil {
		return err
	}
	out.noteNoMatch(readers.all...)
	return nil
}
