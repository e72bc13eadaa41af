package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/wire"
)

// This file looks up the names that exist, for completion and for "did you mean".

// A lister lists the values that an argument or a flag can have. It is silent about failures.
type lister func(*lookup) []string

// A lookup is a command line whose names are wanted.
type lookup struct {
	t    *terminal.Terminal
	cmd  *cobra.Command
	args []string
}

// lookupTimeout is how long a user waits for names, unless --timeout is given.
const lookupTimeout = time.Second

var (
	streamNames     = listed("/api/v1/streams", "", "name")
	superNames      = listed("/api/v1/super-streams", "", "name")
	readableNames   = func(l *lookup) []string { return append(streamNames(l), superNames(l)...) }
	userNames       = listed("/api/v1/users", "", "name")
	vhostNames      = listed("/api/v1/vhosts", "", "name")
	nodeNames       = listed("/api/v1/cluster", "members", "node")
	connectedNames  = listed("/api/v1/consumers", "items", "reference")
	connectionNames = listed("/api/v1/connections", "items", "name")
	feedNames       = listed("/api/v1/mirrors", "feeds", "name")
	policyNames     = listed(admin.PoliciesPath, "", "name")
	exchangeNames   = listed("/api/v1/exchanges", "", "name")
)

func fixed(values ...string) lister { return func(*lookup) []string { return values } }

func profileNames(l *lookup) []string {
	f, err := loadProfiles(l.t)
	if err != nil {
		return nil
	}
	return append(slices.Collect(maps.Keys(f.Profiles)), noProfile)
}

// trackedNames lists the consumer and publisher names of the stream or super stream in the first argument.
func trackedNames(l *lookup) []string {
	if len(l.args) == 0 {
		return nil
	}
	if names := listed(remote.StreamPath(l.flag("vhost"), l.args[0])+"/tracking", "", "reference")(l); names != nil {
		return names
	}
	return l.readers(l.args[0])
}

// consumerNames lists the references that are connected or have stored an offset.
func consumerNames(l *lookup) []string {
	return append(connectedNames(l), l.readers(l.flag("stream"))...)
}

// readers lists the references with an offset in a stream or super stream, or in any if it is "".
func (l *lookup) readers(stream string) []string {
	return l.ask(func(ctx context.Context, q *vhostCall) (names []string) {
		list, _, _ := q.readers(ctx, l.vhost(), stream)
		for _, r := range list {
			names = append(names, r.Name)
		}
		return names
	})
}

// listed is a field of each entry in a list of the API. The list is the answer, or its field within.
func listed(path, within, field string) lister {
	return func(l *lookup) []string {
		return l.ask(func(ctx context.Context, q *vhostCall) (names []string) {
			var answer any
			_ = q.Call(ctx, "GET", path, nil, &answer) // the answer stays nil
			if object, ok := answer.(map[string]any); ok {
				answer = object[within]
			}
			entries, _ := answer.([]any)
			for _, entry := range entries {
				object, _ := entry.(map[string]any)
				if name, _ := object[field].(string); name != "" && (l.vhost() == "" || object["vhost"] == nil || object["vhost"] == l.vhost()) {
					names = append(names, name)
				}
			}
			return names
		})
	}
}

// vhost returns "" if the command covers all virtual hosts.
func (l *lookup) vhost() string {
	if f := l.cmd.Flags().Lookup("vhost"); f != nil && (f.Changed || f.DefValue != "") {
		return f.Value.String()
	}
	return ""
}

func (l *lookup) flag(name string) string {
	if f := l.cmd.Flags().Lookup(name); f != nil {
		return f.Value.String()
	}
	return ""
}

// newLookup starts the clock for all calls of one lookup.
func newLookup(t *terminal.Terminal, cmd *cobra.Command, args []string) (*lookup, context.CancelFunc) {
	timeout := lookupTimeout
	if given, err := cmd.Flags().GetDuration("timeout"); err == nil && cmd.Flags().Changed("timeout") {
		timeout = given
	}
	ctx, cancel := context.WithTimeout(cmd.Root().Context(), timeout)
	cmd.SetContext(ctx)
	return &lookup{&terminal.Terminal{Err: io.Discard, Getenv: t.Getenv}, cmd, args}, cancel
}

// ask returns the names that call finds, or nil once the command's context ends. call runs in its own goroutine,
// because after a failure it probes the port to explain the error, and shell completion must not wait for that.
func (l *lookup) ask(call func(context.Context, *vhostCall) []string) []string {
	q := l.api()
	ctx := l.cmd.Context()
	if q == nil {
		return nil
	}
	answered := make(chan []string, 1)
	go func() { answered <- call(ctx, q) }()
	select {
	case answer := <-answered:
		return answer
	case <-ctx.Done():
		return nil
	}
}

// api returns a client for the cluster that the command uses, or nil if its HTTP address is unknown.
// A guess could send the password to another cluster.
func (l *lookup) api() *vhostCall {
	own := l.cmd.Flags()
	if own.Lookup("profile") == nil || l.flag("data-dir") != "" {
		return nil
	}
	api := new(vhostCall)
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	api.AddFlags(flags, l.t)
	own.Visit(func(f *pflag.Flag) {
		if f.Name != "addr" || !usesStreamPort(own) {
			_ = flags.Set(f.Name, f.Value.String()) // the API lacks the command's other flags
		}
	})
	if applyProfile(l.t, flags) != nil {
		return nil
	}
	// A pipe has its password only once, and that is for the command itself.
	if file, err := os.Stat(flags.Lookup("password-file").Value.String()); err == nil && !file.Mode().IsRegular() {
		return nil
	}
	if stream := own.Lookup("stream"); usesStreamPort(own) {
		typed := stream.Changed && stream.Annotations[remote.FromProfile] == nil
		byVariable := l.t.Getenv("MILLRACE_STREAM") != ""
		if typed || byVariable && l.t.Getenv("MILLRACE_ADDR") == "" {
			return nil
		}
	}
	return api
}

// suggestNames adds "did you mean" to the error of a command that was given a misspelt name.
func suggestNames(t *terminal.Terminal, cmd *cobra.Command, err error) {
	p, ok := errors.AsType[*terminal.Problem](err)
	code := client.Code(err)
	if !ok || !errors.Is(err, remote.ErrMissing) && code != wire.CodeStreamDoesNotExist && code != wire.CodeVirtualHostAccessFailure {
		return
	}
	l, cancel := newLookup(t, cmd, cmd.Flags().Args())
	defer cancel()
	near := ""
	check := func(word string, from lister) {
		if near != "" || from == nil {
			return
		}
		if names := from(l); !slices.Contains(names, word) {
			near = usertext.Nearest(word, names, min(cmp.Or(len(word)/3, 1), 3))
		}
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Name == "vhost" || f.Name == "node" || f.Name == "stream" || f.Name == "of" {
			check(f.Value.String(), flagLister(cmd, f.Name))
		}
	})
	for i, arg := range l.args {
		check(arg, argumentLister(cmd, placeholder(cmd, i)))
	}
	if near != "" {
		p.Try = slices.Insert(p.Try, 0, terminal.Sprintf("did you mean %q?", near))
	}
}
