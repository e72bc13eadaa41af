package cli

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/internal/usertext"
	"github.com/millrace/millrace/mirror"
)

func mirrorCommand(t *terminal.Terminal) *cobra.Command {
	return command.Group("mirror", "mirror RabbitMQ or another cluster, for migration and disaster recovery",
		command.Examples(
			"millrace mirror create old --all --from rabbitmq-stream://mover@rabbit --from-http http://rabbit:15672", "from RabbitMQ",
			"millrace mirror create dr --all --from-http https://mover@site-a:7443", "from Millrace",
			"millrace mirror status old", "how far each stream is",
			"millrace mirror promote old", "open the streams to publishers"),
		mirrorCreate(t), mirrorList(t), mirrorStatus(t), mirrorPromote(t), mirrorSwitch(t), mirrorResume(t), mirrorPasswd(t), mirrorDelete(t))
}

// sourceFlags describe the source of a new feed: the link that creates and fills the mirrors of one source.
type sourceFlags struct {
	feed                        mirror.NewFeed
	streams                     []string
	passwordFile, ca, cert, key string
}

func mirrorCreate(t *terminal.Terminal) *cobra.Command {
	var q vhostCall
	var s sourceFlags
	cmd := &cobra.Command{
		Use: "create FEED", Short: "create a feed, and a mirror of each of its streams", Args: command.Arguments(1, 1),
		Long: `Creates a feed. It gives each matching stream of the source a read-only mirror with the same offsets,
timestamps, stored offsets and publisher sequences. Every 30 s it picks up new streams, super
streams and retention. The nodes connect to the source, whose user needs the tag administrator.
On RabbitMQ that user also needs the read permission.

--all follows every virtual host, with users, permissions, policies, quotas, exchanges and bindings. If the
source deletes one of these, the feed deletes the copy that it made. Users that exist here stay as they are.
With --replace the feed adopts all definitions here, except those of the user who runs the command. The exit
code is 8 if something is left out, such as a stream here that the source of --all --replace lacks.
It is 7, and nothing changes, if a stream to replace has a publisher, or was promoted from this source.`,
		Example: command.Examples(
			"millrace mirror create old --all --from rabbitmq-stream://mover@rabbit --from-http http://rabbit:15672 --from-password-file pw", "",
			"millrace mirror create dr --from-http https://mover@site-a:7443 --from-password-file pw --match '^orders'", "",
			"millrace mirror create back --all --from-http https://mover@site-b:7443 --from-password-file pw --replace", ""),
	}
	q.addFlags(cmd, t)
	q.DefaultTimeout(cmd, remote.LogTimeout)
	flags := cmd.Flags()
	flags.BoolVar(&s.feed.All, "all", false, "follow the whole cluster, with its definitions")
	flags.StringSliceVar(&s.feed.From, "from", nil, "RabbitMQ's stream port as rabbitmq-stream://USER@HOST:PORT or rabbitmq-stream+tls://…; several with commas")
	flags.StringSliceVar(&s.feed.FromHTTP, "from-http", nil, "URL of RabbitMQ's management API or of Millrace's HTTP API; several with commas")
	flags.StringVar(&s.feed.FromVHost, "from-vhost", "", "the source's virtual host (default: that of --vhost)")
	flags.StringVar(&s.passwordFile, "from-password-file", "", "file that holds the source's password (or MILLRACE_FROM_PASSWORD itself)")
	flags.StringVar(&s.ca, "from-ca", "", "file with the CA certificates to trust for the source (default: those of the nodes' systems)")
	flags.StringVar(&s.cert, "from-cert", "", "file with a client certificate for the source")
	flags.StringVar(&s.key, "from-key", "", "file with its key")
	flags.StringVar(&s.feed.Match, "match", "", "regular expression for the names of streams and super streams (default: all)")
	flags.StringArrayVar(&s.streams, "stream", nil, "a stream or super stream to follow, instead of --match; may be repeated")
	flags.BoolVar(&s.feed.Replace, "replace", false, "keep an existing stream as NAME.before-failback, and mirror the source's; with --all, also adopt the definitions")
	flags.BoolVar(&s.feed.Force, "force", false, "follow the source even if streams here were promoted from it, as after a drill")
	command.AddAccept(cmd, command.Override{Kind: mirror.KindPublisher, Given: q.Acceptance(mirror.KindPublisher), Meaning: "--replace cut off the publishers here"})
	flags.BoolVar(&s.feed.DryRun, "dry-run", false, "try the source and show its streams, and create nothing")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		s.feed.Name = args[0]
		if !s.feed.All {
			s.feed.VHost = q.vhost
		} else if slices.ContainsFunc([]string{"vhost", "from-vhost", "match", "stream"}, flags.Changed) {
			return terminal.Usage("--all follows everything, so it takes no --vhost, --from-vhost, --match or --stream")
		}
		if err := cmp.Or(s.readAddresses(), s.readNames()); err != nil {
			return err
		}
		if err := cmp.Or(s.checkTLS(t), s.readSecrets(t)); err != nil {
			return err
		}
		var planned, report mirror.Report
		if s.feed.All && s.feed.Replace && !s.feed.DryRun { // only a dry run lists what is deleted at once
			trial := s.feed
			trial.DryRun = true
			if err := q.Call(cmd.Context(), "POST", mirror.Path+"/create", trial, &planned); err != nil {
				return err
			}
		}
		if err := q.Call(cmd.Context(), "POST", mirror.Path+"/create", s.feed, &report); err != nil {
			return err
		}
		return printCreated(&q.apiCall, &s.feed, &report, deletedOf(&planned, &report))
	}
	return cmd
}

// readAddresses takes the user out of the URLs. Its errors don't repeat one, which may hold a password.
func (s *sourceFlags) readAddresses() error {
	if len(s.feed.FromHTTP) == 0 {
		return terminal.Usage("--from-http is needed").Suggest("--from-http http://USER@HOST:15672    for RabbitMQ, with --from", "--from-http http://USER@HOST:7080    for Millrace")
	}
	for _, list := range [][]string{s.feed.From, s.feed.FromHTTP} {
		for i, address := range list {
			u, err := url.Parse(address)
			if err != nil || u.Host == "" {
				return terminal.Usage("an address of the source is not a URL").Suggest(shell.Words("--from", mirror.RabbitScheme+"://USER@HOST:5552"), "--from-http http://USER@HOST:PORT")
			}
			if _, given := u.User.Password(); given {
				return terminal.Usage("an address of the source holds a password").Because("other users of the machine can see a command line").Suggest("--from-password-file FILE")
			}
			if user := u.User.Username(); s.feed.FromUser == "" {
				s.feed.FromUser = user
			} else if user != "" && user != s.feed.FromUser {
				return terminal.Usage("the addresses name the users %q and %q, but a feed has one login", s.feed.FromUser, user)
			}
			u.User = nil
			list[i] = u.String()
		}
	}
	if s.feed.FromUser == "" {
		return terminal.Usage("no address names the source's user").Suggest("--from-http http://USER@HOST:PORT")
	}
	return nil
}

func usesTLS(address string) bool {
	return strings.HasPrefix(address, "https://") || strings.HasPrefix(address, mirror.RabbitScheme+"+tls://")
}

// checkTLS warns about TLS files if no address uses TLS. Scripts rely on such a command, so it is
// an error only with --all.
func (s *sourceFlags) checkTLS(t *terminal.Terminal) error {
	if s.ca+s.cert+s.key == "" || slices.ContainsFunc(slices.Concat(s.feed.From, s.feed.FromHTTP), usesTLS) {
		return nil
	}
	const unused = "no address of the source uses TLS, so --from-ca, --from-cert and --from-key have no effect"
	if s.feed.All {
		return terminal.Usage(unused).Suggest("--from-http https://USER@HOST:PORT")
	}
	fmt.Fprintln(t.Err, "warning: "+unused)
	return nil
}

func (s *sourceFlags) readNames() error {
	switch {
	case len(s.streams) == 0:
		return nil
	case s.feed.Match != "":
		return terminal.Usage("--stream and --match can't be used together")
	}
	var quoted []string
	for _, name := range s.streams {
		quoted = append(quoted, regexp.QuoteMeta(name))
	}
	s.feed.Match = "^(" + strings.Join(quoted, "|") + ")$"
	return nil
}

func (s *sourceFlags) readSecrets(t *terminal.Terminal) (err error) {
	s.feed.Password = t.Getenv("MILLRACE_FROM_PASSWORD")
	if s.passwordFile != "" {
		if s.feed.Password, err = remote.ReadPassword(s.passwordFile); err != nil {
			return terminal.Usage("read the source's password: %w", err)
		}
	}
	if s.feed.Password == "" {
		return terminal.Usage("the source's password is needed").Suggest("--from-password-file FILE", "MILLRACE_FROM_PASSWORD=…")
	}
	for _, file := range []struct {
		path string
		into *string
	}{{s.ca, &s.feed.CA}, {s.cert, &s.feed.Cert}, {s.key, &s.feed.Key}} {
		if file.path == "" {
			continue
		}
		text, err := usertext.ReadPEM(file.path)
		if err != nil {
			return terminal.Usage("read a file for the source's TLS: %w", err)
		}
		*file.into = string(text)
	}
	return nil
}

// deletedOf returns the deletions of a dry run that the new feed has carried out.
func deletedOf(planned, report *mirror.Report) []mirror.Definition {
	if len(planned.Feeds) == 0 || len(report.Feeds) == 0 || len(report.Feeds[0].Deletions) > 0 { // either all deletions are pending, or none
		return nil
	}
	return slices.DeleteFunc(planned.Feeds[0].Deletions, func(d mirror.Definition) bool {
		return slices.ContainsFunc(report.Feeds[0].LeftOut, func(left mirror.Definition) bool {
			// A topic permission stays with a permission that is left out.
			return left.VHost == d.VHost && (left.Kind == d.Kind && left.Name == d.Name || strings.HasPrefix(d.Name, left.Name+": "))
		})
	})
}

func printCreated(q *apiCall, feed *mirror.NewFeed, report *mirror.Report, deleted []mirror.Definition) error {
	out := output.NewListing(output.Left("STREAM"), output.Left("STATE"), output.Left("NOTE"))
	fine := 0
	if feed.All {
		out.Columns = slices.Insert(out.Columns, 1, output.Left("VHOST"))
	}
	for _, m := range report.Mirrors {
		cells := []any{m.Stream, string(m.State), cmp.Or(m.Reason, output.None)}
		if feed.All {
			cells = slices.Insert(cells, 1, any(m.VHost))
		}
		out.Add(m, cells...)
		if m.State.Fine() {
			fine++
		}
	}
	verb := "created"
	if feed.DryRun {
		verb = "would create"
	}
	if err := printWithSummary(q, out, fmt.Sprintf("%s feed %s with %s", verb, shell.Visible(feed.Name), output.Plural(fine, "mirror"))); err != nil {
		return err
	}
	if err := printDefinitions(q, report, deleted); err != nil {
		return err
	}
	if lacking := len(report.Mirrors) - fine; lacking > 0 {
		return terminal.Fail(terminal.Degraded, "%s can't be mirrored now", output.Plural(lacking, "stream")).Suggest("remove the cause; a feed tries again every 30 s")
	}
	for _, f := range report.Feeds {
		if len(f.LeftOut) > 0 {
			return terminal.Fail(terminal.Degraded, "the feed leaves some definitions out").Because("it follows everything else")
		}
	}
	if feed.DryRun {
		return nil
	}
	return waitingDeletions(report)
}

// printDefinitions prints a table of the deleted definitions, followed by those that the mirroring of a whole cluster
// has yet to delete or could not copy. With a format such as JSON or CSV, the table goes to standard error, so that
// standard output stays one parsable list.
func printDefinitions(q *apiCall, report *mirror.Report, deleted []mirror.Definition) error {
	out := output.NewListing(output.Left("DEFINITION"), output.Left("NAME"), output.Left("VHOST"), output.Left("STATE"), output.Left("NOTE"))
	rows := 0
	add := func(state string, list []mirror.Definition) {
		for _, d := range list {
			out.Add(d, d.Kind, d.Name, cmp.Or(d.VHost, output.None), state, d.Reason)
			rows++
		}
	}
	add("deleted", deleted)
	for _, f := range report.Feeds {
		add("to delete", f.Deletions)
		add("left out", f.LeftOut)
		add("not copied", f.NotCopied)
	}
	if rows == 0 {
		return nil
	}
	to := q.Terminal.Err
	if q.format == "table" || q.format == "wide" {
		to = q.Terminal.Out
	}
	if _, err := io.WriteString(to, "\n"); err != nil {
		return err
	}
	return out.Print(to, "table")
}

// resumeFeed names the deletions that it accepts, because the answer lists only streams.
func resumeFeed(cmd *cobra.Command, q *mirrorFlags) error {
	before, err := fetchMirrors(cmd, &q.apiCall, q.request.Feed, false)
	if err != nil {
		return err
	}
	if err := q.change(cmd, "resume", "resumed"); err != nil || len(q.request.Streams) > 0 || q.request.VHost != "" || q.request.AcceptGap {
		return err
	}
	for _, f := range before.Feeds {
		for _, d := range f.Deletions {
			fmt.Fprintf(q.Terminal.Err, "accepted the deletion of %s %s\n", d.Kind, shell.Visible(d.Name))
		}
	}
	return nil
}

func waitingDeletions(report *mirror.Report) error {
	for _, f := range report.Feeds {
		if len(f.Deletions) > 0 {
			return terminal.Fail(terminal.Degraded, "the deletions of feed %q wait, because %s", f.Name, f.Deletions[0].Reason).
				Suggest(shell.Millrace("mirror resume", f.Name).Explained("accepts them"))
		}
	}
	return nil
}

// printWithSummary ends a table with a line of text.
func printWithSummary(q *apiCall, out *output.Listing, summary string) error {
	err := q.print(out)
	if err == nil && (q.format == "table" || q.format == "wide") {
		_, err = io.WriteString(q.Terminal.Out, summary+"\n")
	}
	return err
}

func mirrorList(t *terminal.Terminal) *cobra.Command {
	var q apiCall
	cmd := &cobra.Command{Use: "list", Short: "list feeds", Args: command.Arguments(0, 0), Example: command.Examples("millrace mirror list", "")}
	q.addFlags(cmd, t)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var report mirror.Report
		if err := q.Call(cmd.Context(), "GET", mirror.Path, nil, &report); err != nil {
			return err
		}
		out := output.NewListing(output.Left("FEED"), output.Left("VHOST"), output.Left("SOURCE"), output.Wide(output.Left("SOURCE VHOST")), output.Wide(output.Left("USER")),
			output.Left("MATCH"), output.Right("STREAMS"), output.Right("CAUGHT UP").Formerly("LEVEL"), output.Left("FAILURE"))
		for _, f := range report.Feeds {
			var streams, level uint64
			for _, m := range report.Mirrors {
				if m.Feed == f.Name {
					streams++
				}
				if m.Feed == f.Name && m.State == mirror.CaughtUp {
					level++
				}
			}
			out.Add(f, f.Name, cmp.Or(f.VHost, "(all)"), strings.Join(slices.Concat(f.From, f.FromHTTP), ","), cmp.Or(f.FromVHost, "(all)"), f.FromUser,
				cmp.Or(f.Match, output.None), output.CountCell(streams), output.CountCell(level), cmp.Or(f.Failure, output.None))
		}
		return q.print(out)
	}
	return cmd
}

func mirrorStatus(t *terminal.Terminal) *cobra.Command {
	var q apiCall
	cmd := &cobra.Command{
		Use: "status [FEED]", Short: "show the state and lag of each mirror", Args: command.Arguments(0, 1),
		Long: `Shows the mirrors of one feed, or all. BEHIND and COPIED count offsets at the last comparison with the
source, and are empty if it is unknown what the mirror lacks. A mirror in the state "level" is caught up.
LAG is the time since the mirror was known to have everything.
For a feed with --all, a second table lists the definitions that it does not copy, and the
deletions that wait for millrace mirror resume. The exit code is 8 if a mirror has stopped or can't
reach its source, or if deletions wait.`,
		Example: command.Examples("millrace mirror status old", "", "millrace mirror status old --wait", "until all are caught up"),
	}
	q.addFlags(cmd, t)
	q.addSort(cmd)
	wait := cmd.Flags().Bool("wait", false, "show the progress until every mirror is caught up or has stopped")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		report, err := fetchMirrors(cmd, &q, strings.Join(args, ""), *wait)
		if err != nil {
			return err
		}
		return printMirrors(&q, report)
	}
	return cmd
}

func fetchMirrors(cmd *cobra.Command, q *apiCall, feed string, wait bool) (*mirror.Report, error) {
	var line atomic.Value
	line.Store("")
	if wait {
		defer terminal.ShowProgress(q.Terminal, func() string { return line.Load().(string) }).End()
	}
	for {
		var report mirror.Report
		if err := q.Call(cmd.Context(), "GET", mirror.Path+"?feed="+url.QueryEscape(feed), nil, &report); err != nil {
			return nil, err
		}
		if !wait || !slices.ContainsFunc(report.Mirrors, underWay) {
			return &report, nil
		}
		line.Store(summaryOf(report.Mirrors))
		select {
		case <-time.After(250 * time.Millisecond):
		case <-cmd.Context().Done():
			return nil, terminal.Fail(terminal.Interrupted, "interrupted; the mirrors go on copying")
		}
	}
}

// underWay reports whether a mirror may catch up with its source by itself.
func underWay(m mirror.Mirror) bool {
	return !m.Stuck && slices.Contains([]mirror.State{mirror.Copying, mirror.Unreachable, mirror.Unknown}, m.State)
}

func summaryOf(mirrors []mirror.Mirror) string {
	var level, copied, behind uint64
	known := true
	for _, m := range mirrors {
		if m.State == mirror.CaughtUp {
			level++
		}
		copied += copiedBy(m)
		behind += m.Behind
		known = known && m.KnowsBehind()
	}
	lacking := output.Count(behind)
	switch {
	case !known && behind == 0:
		lacking = "an unknown number"
	case !known:
		lacking = "at least " + lacking
	}
	return fmt.Sprintf("%d of %d caught up; %s copied, %s behind", level, len(mirrors), output.Plural(copied, "offset"), lacking)
}

func copiedBy(m mirror.Mirror) uint64 { return m.Next - min(m.First+m.Skipped, m.Next) }

func printMirrors(q *apiCall, report *mirror.Report) error {
	out := output.NewListing(output.Left("STREAM"), output.Left("VHOST"), output.Left("FEED"), output.Left("STATE"), output.Right("NEXT").Named("next_offset"),
		output.Right("BEHIND").Named("behind_offsets"), output.Right("COPIED").Named("copied_ratio"), output.Right("LAG").Named("lag_ms"),
		output.Wide(output.Left("LEADER")), output.Wide(output.Right("RAISED TIMESTAMPS")), output.Left("NOTE"))
	var troubled []string
	for _, m := range report.Mirrors {
		lag := output.TextCell(output.None)
		state := string(m.State)
		if d := time.Duration(m.LagSeconds * float64(time.Second)); !m.CaughtUpAt.IsZero() || m.State == mirror.Detached && d > 0 {
			lag = output.DurationCell(d.Milliseconds(), output.Period(d))
		}
		if m.Stuck {
			m.Reason = "no progress for over a minute: " + cmp.Or(m.Reason, "the source sends nothing")
		}
		behind := output.CountCell(m.Behind)
		copied := output.PercentCell(copiedBy(m), copiedBy(m)+m.Behind)
		if !m.KnowsBehind() { // CSV keeps the numbers, as JSON does
			behind.Text = output.None
			copied.Text = output.None
		}
		out.Add(m, m.Stream, m.VHost, cmp.Or(m.Feed, output.None), state, strconv.FormatUint(m.Next, 10), behind,
			copied, lag, cmp.Or(m.Leader, output.None), output.CountCell(uint64(m.RaisedTimestamps)), cmp.Or(m.Reason, output.None))
		if !m.State.Fine() || m.Stuck {
			troubled = append(troubled, m.Stream)
		}
	}
	if err := printWithSummary(q, out, summaryOf(report.Mirrors)); err != nil {
		return err
	}
	if err := printDefinitions(q, report, nil); err != nil {
		return err
	}
	for _, f := range report.Feeds {
		if f.Failure != "" {
			return terminal.Fail(terminal.Degraded, "feed %q can't look for new streams: %s", f.Name, f.Failure)
		}
	}
	if len(troubled) > 0 {
		return terminal.Fail(terminal.Degraded, "%s can't copy", output.Plural(len(troubled), "mirror")).Suggest("millrace mirror resume --help",
			"millrace stream delete STREAM    for a diverged, missing or compacted one, after you have exported what you need")
	}
	return waitingDeletions(report)
}
