package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"sync"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/backup"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster"
	"github.com/millrace/millrace/cluster/catalog"
)

// keptSuffix ends the name of a stream that has made room for a mirror.
const keptSuffix = ".before-failback"

// stepsAtOnce bounds the streams that one call works on together.
const stepsAtOnce = 64

// offer is what a source has for a feed.
type offer struct {
	streams []offered
	// routing holds the exchanges and bindings that lead to those streams.
	routing definitions.File
}

// offered is a stream of the source.
type offered struct {
	// Stream has the name, arguments and policies. The incarnation is 0 for RabbitMQ.
	catalog.Stream
	mirrored bool
	err      error  // why its arguments can't be used
	note     string // a warning
}

// offer reads the source's definitions.
func (s *source) offer(ctx context.Context, f *catalog.Feed) (*offer, error) {
	var all backup.Catalog
	var err error
	if s.rabbit != nil {
		err = s.getJSON(ctx, "/api/definitions/"+url.PathEscape(s.VHost), &all.Definitions)
	} else if err = s.getJSON(ctx, backup.Path+"catalog?vhost="+url.QueryEscape(s.VHost), &all); errors.Is(err, errNotFound) {
		err = fmt.Errorf("%w; if it is RabbitMQ, give the address of its stream port too", err)
	}
	if err != nil {
		return nil, err
	}
	if all.Definitions == nil || all.Definitions.Queues == nil {
		return nil, sourceFailed(errors.New("its answer holds no definitions"))
	}
	return choose(&all, f)
}

// choose picks the streams that match, and all partitions of the super streams that match.
func choose(all *backup.Catalog, f *catalog.Feed) (*offer, error) {
	matcher, err := f.Matcher()
	if err != nil {
		return nil, err
	}
	file, o := all.Definitions, &offer{}
	inVHost := func(name string) bool { return name == "" || name == f.Source.VHost } // release 0.2 sends all
	bindings := slices.DeleteFunc(slices.Clone(file.Bindings), func(b definitions.Binding) bool { return !inVHost(b.VHost) || b.DestinationType == "exchange" })
	wanted, known := map[string]bool{}, map[string]backup.Stream{}
	supers := slices.DeleteFunc(slices.Clone(file.Exchanges), func(x definitions.Exchange) bool { return !inVHost(x.VHost) || x.Type != "direct" })
	matched := map[string]bool{}
	for _, x := range supers {
		matched[x.Name] = matcher.MatchString(x.Name)
	}
	for _, b := range bindings {
		wanted[b.Destination] = wanted[b.Destination] || matched[b.Source]
	}
	for _, s := range all.Streams {
		if inVHost(s.VHost) {
			known[s.Name] = s
		}
	}
	policies, unreadable := policiesOf(file, inVHost)
	taken := map[string]bool{} // holds every stream; true if the feed takes it
	for _, q := range file.Queues {
		if !inVHost(q.VHost) || q.Declaration().Kind("classic") != "stream" {
			continue
		}
		if taken[q.Name] = wanted[q.Name] || matcher.MatchString(q.Name); taken[q.Name] {
			s := streamOf(&q, policies, unreadable)
			s.Incarnation, s.mirrored = known[q.Name].Incarnation, known[q.Name].Mirror
			o.streams = append(o.streams, s)
		}
	}
	o.addRouting(supers, bindings, taken)
	return o, nil
}

// addRouting adds the super streams whose partitions are all taken. With fewer partitions, clients
// would route keys to other ones.
func (o *offer) addRouting(supers []definitions.Exchange, bindings []definitions.Binding, taken map[string]bool) {
	partitions, partial := map[string][]definitions.Binding{}, map[string]bool{}
	for _, b := range bindings {
		if is, stream := taken[b.Destination]; stream {
			partitions[b.Source], partial[b.Source] = append(partitions[b.Source], b), partial[b.Source] || !is
		}
	}
	for _, x := range supers {
		if len(partitions[x.Name]) > 0 && !partial[x.Name] {
			o.routing.Exchanges, o.routing.Bindings = append(o.routing.Exchanges, x), append(o.routing.Bindings, partitions[x.Name]...)
		}
	}
}

// policiesOf also returns the error of a policy that might govern any stream, and can't be read.
func policiesOf(file *definitions.File, inVHost func(string) bool) (list catalog.Policies, unreadable error) {
	for _, p := range file.AllPolicies() {
		if !inVHost(p.VHost) || catalog.PassOver(cmp.Or(p.ApplyTo, "all"), p.Definition) != "" {
			continue
		}
		if compiled, err := p.Compile(); err != nil {
			unreadable = fmt.Errorf("the source's policy %q can't be read: %w", p.Name, err)
		} else {
			list = append(list, compiled)
		}
	}
	slices.SortFunc(list, catalog.Precedence)
	return list, unreadable
}

func streamOf(q *definitions.Queue, policies catalog.Policies, unreadable error) offered {
	arguments, unused, err := q.Declaration().SplitArguments()
	if all, err := arguments.WithOthers(unused); err == nil {
		arguments = all
	}
	limits := map[string]string{}
	for key := range q.Retention {
		limits[key] = q.Retention.Text(key)
	}
	set, errSet := catalog.ParseRetention(limits)
	o := offered{err: cmp.Or(err, errSet)}
	if unreadable != nil { // any limit could delete messages that the source keeps
		set, policies = catalog.RetentionChange{MaxLengthBytes: new(int64), MaxAge: new("")}, nil
		o.note = "it has no limits, because " + unreadable.Error()
	}
	o.Stream = *catalog.Stream{Name: q.Name, Arguments: arguments}.With(set)
	policies.Govern(&o.Stream)
	return o
}

// limitsFor returns the change after which a mirror keeps what its source keeps. A limit is set on
// the mirror only if it is set on the source, or if the policies here would give another one.
func limitsFor(mirror, source *catalog.Stream) (change catalog.RetentionChange) {
	want, set := source.Retention(), source.Setting()
	change.Unset = catalog.LimitSet{MaxLengthBytes: true, MaxAge: true}
	plain := mirror.With(change).Retention()
	if set.MaxLengthBytes != nil || plain.MaxLengthBytes != want.MaxLengthBytes {
		change.MaxLengthBytes, change.Unset.MaxLengthBytes = &want.MaxLengthBytes, false
	}
	if set.MaxAge != nil || plain.MaxAge != want.MaxAge {
		change.MaxAge, change.Unset.MaxAge = &want.MaxAge, false
	}
	return change
}

// takeOver makes the catalog follow an offer. It returns what users should know about single
// streams, and those that have no mirror. Every step may be repeated, and none deletes a stream.
func (s *Service) takeOver(ctx context.Context, f *catalog.Feed, from *source, o *offer) (notes []Mirror, _ error) {
	parts, rows := &s.parts, make([]Mirror, len(o.streams))
	each(len(rows), func(i int) { rows[i] = adoption{parts, s.peers, f, from, &o.streams[i]}.run(ctx) })
	lacking := map[string]bool{}
	for _, row := range rows {
		if lacking[row.Stream] = row.State != ""; row.Reason != "" {
			notes = append(notes, row)
		}
	}
	routing := o.routing
	for _, b := range o.routing.Bindings {
		if lacking[b.Destination] { // the super stream waits until it is complete
			routing.Exchanges = slices.DeleteFunc(slices.Clone(routing.Exchanges), func(x definitions.Exchange) bool { return x.Name == b.Source })
			routing.Bindings = slices.DeleteFunc(slices.Clone(routing.Bindings), func(c definitions.Binding) bool { return c.Source == b.Source })
		}
	}
	plan := definitions.NewPlan(&routing, parts.Cluster.View(), definitions.Options{VHost: f.VHost})
	return notes, plan.Apply(ctx, parts.Cluster, func(definitions.Entry) {})
}

// each calls do for all indexes below n, some at a time.
func each(n int, do func(int)) {
	var all sync.WaitGroup
	slots := make(chan struct{}, stepsAtOnce)
	for i := range n {
		slots <- struct{}{}
		all.Go(func() {
			do(i)
			<-slots
		})
	}
	all.Wait()
}

// adoption gives one stream of a source its mirror.
type adoption struct {
	parts  *admin.Parts
	peers  *admin.Peers
	feed   *catalog.Feed
	source *source
	stream *offered
}

var (
	errNameTaken  = errors.New("a stream of this name exists")
	errReleased   = errors.New("the feed no longer follows the stream")
	errLimitsKept = errors.New("it keeps its limits until it is level with its source")
)

// run returns a row without a state if the stream has its mirror.
func (a adoption) run(ctx context.Context) Mirror {
	row := Mirror{Feed: a.feed.Name, VHost: a.feed.VHost, Stream: a.stream.Name}
	ctx, cancel := context.WithTimeout(ctx, 2*sourceTimeout)
	defer cancel()
	mirror, created, err := a.mirror(ctx, a.parts.Cluster.View())
	if err == nil {
		mirror, err = a.follow(ctx, mirror, created)
	}
	switch {
	case errors.Is(err, errReleased):
	case errors.Is(err, errLimitsKept):
		row.Reason = err.Error()
	case err != nil:
		row.State, row.Reason = stateWithout(err), err.Error()
	default:
		row.Reason = a.stream.noteFor(mirror)
	}
	return row
}

// noteFor returns what users should know about a mirror of the stream.
func (o *offered) noteFor(mirror *catalog.Stream) string {
	if cut := mirror.Retention().Cuts(o.Retention()); cut != "" {
		return "it keeps less than its source: " + cut
	}
	return o.note
}

// stateWithout returns the state of a stream that has no mirror because of err.
func stateWithout(err error) State {
	switch {
	case errors.Is(err, errNameTaken):
		return NameTaken
	case stateAfter(err) != Copying:
		return stateAfter(err)
	}
	return Refused
}

// obstacle returns why a feed can't use the name of an existing stream, or nil.
func obstacle(view *catalog.State, f *catalog.Feed, there *catalog.Stream, o *offered) error {
	switch other := view.FeedOf(there); {
	case other != nil && other.Name != f.Name:
		return fmt.Errorf("%w, and follows feed %q", errNameTaken, other.Name)
	case there.Incarnation == o.Incarnation:
		return fmt.Errorf("%w, and is the source itself", errNameTaken)
	case there.Mirrored():
		return nil
	case !f.Replace:
		return fmt.Errorf("%w; delete it, or create the feed with --replace", errNameTaken)
	case there.Created > f.Created:
		return fmt.Errorf("%w, and is newer than the feed; delete it", errNameTaken)
	case o.mirrored:
		return fmt.Errorf("%w, and the source is still a mirror; promote that first", errNameTaken)
	}
	return nil
}

// mirror finds or creates the mirror. A new one has no feed yet, so it gets its limits before any
// message.
func (a adoption) mirror(ctx context.Context, view *catalog.State) (_ *catalog.Stream, created bool, _ error) {
	// A promotion since the reading began must not look like a stream that is in the way.
	if now, ok := view.Feed(a.feed.Name); !ok || idOf(now) != idOf(a.feed) || slices.Contains(now.Promoted, a.stream.Name) {
		return nil, false, errReleased
	}
	if a.stream.err != nil {
		return nil, false, a.stream.err
	}
	there, exists := view.Stream(a.feed.VHost, a.stream.Name)
	if exists {
		if err := obstacle(view, a.feed, there, a.stream); err != nil || there.Mirrored() {
			return there, false, err
		}
	}
	mirror, err := a.create(ctx, view)
	return mirror, true, err
}

// create sets aside a stream that has the name.
func (a adoption) create(ctx context.Context, view *catalog.State) (*catalog.Stream, error) {
	first, err := a.source.firstOffset(ctx, a.stream.Name)
	if err != nil {
		return nil, err
	}
	if there, exists := view.Stream(a.feed.VHost, a.stream.Name); exists {
		if err := a.setAside(ctx, view, there); err != nil {
			return nil, fmt.Errorf("%w, and can't be renamed: %w", errNameTaken, err)
		}
	}
	err = a.parts.Cluster.CreateStream(ctx, cluster.CreateStream{
		VHost: a.feed.VHost, Name: a.stream.Name, Arguments: a.stream.AsDeclared(), Local: definitions.NoNode,
		Origin: catalog.Origin{FirstOffset: first}, Mirror: true,
	})
	if err != nil {
		return nil, err
	}
	return a.current()
}

func (a adoption) current() (*catalog.Stream, error) {
	if s, ok := a.parts.Cluster.View().Stream(a.feed.VHost, a.stream.Name); ok && s.Mirrored() {
		return s, nil
	}
	return nil, fmt.Errorf("%w: it has changed meanwhile", catalog.ErrNoMirror)
}

// keptName returns a free name for a stream that makes room for a mirror.
func keptName(view *catalog.State, s *catalog.Stream) string {
	name := s.Name + keptSuffix
	for n := 2; ; n++ {
		if _, taken := view.Stream(s.VHost, name); !taken {
			return name
		}
		name = s.Name + keptSuffix + "-" + strconv.Itoa(n)
	}
}

func (a adoption) setAside(ctx context.Context, view *catalog.State, s *catalog.Stream) error {
	name := keptName(view, s)
	err := propose(ctx, a.parts, &catalog.RenameStream{Stream: s.Incarnation, From: s.Name, To: name})
	if err == nil {
		a.parts.Log.Info("stream renamed for a mirror", "stream", s.Name, "vhost", s.VHost, "to", name, "feed", a.feed.Name)
	}
	return err
}

// follow gives the mirror its source's limits, and attaches it to the feed. An existing mirror may hold
// the only copy of a stream that the source has replaced. So it gets shorter limits only after it was level.
func (a adoption) follow(ctx context.Context, mirror *catalog.Stream, created bool) (*catalog.Stream, error) {
	if mirror.Mirror.Halted() && mirror.Mirror.Feed == a.feed.Name {
		return mirror, nil
	}
	change := limitsFor(mirror, &a.stream.Stream)
	after := mirror.With(change)
	limit := func(ctx context.Context, _ *catalog.Stream) error {
		if after.Arguments == mirror.Arguments && after.Set == mirror.Set {
			return nil
		}
		return propose(ctx, a.parts, &catalog.SetRetention{VHost: mirror.VHost, Name: mirror.Name, Incarnation: mirror.Incarnation, Change: change})
	}
	steps := []func(context.Context, *catalog.Stream) error{limit, a.attach}
	if !created && after.Retention().Cuts(mirror.Retention()) != "" {
		steps = []func(context.Context, *catalog.Stream) error{a.attach, a.awaitLevel, limit}
	}
	for _, step := range steps {
		if err := step(ctx, mirror); err != nil {
			return nil, err
		}
	}
	return after, nil
}

func (a adoption) attach(ctx context.Context, mirror *catalog.Stream) error {
	if mirror.Mirror.Feed == a.feed.Name {
		return nil
	}
	return propose(ctx, a.parts, &catalog.ChangeMirror{Stream: mirror.Incarnation, Step: catalog.MirrorAttach, Feed: a.feed.Name})
}

// awaitLevel asks the mirror's leader for a new comparison with the source.
func (a adoption) awaitLevel(ctx context.Context, mirror *catalog.Stream) error {
	standings := []standing{{Stream: mirror.Incarnation}}
	askLeaders(ctx, "feed "+a.feed.Name, a.peers, levelPath, []*catalog.Stream{mirror}, standings)
	if why := standings[0].Error; why != "" {
		return fmt.Errorf("%w: %s", errLimitsKept, why)
	}
	return nil
}

// preview returns the rows that a new feed would get.
func preview(view *catalog.State, f *catalog.Feed, o *offer) (rows []Mirror) {
	for i := range o.streams {
		s := &o.streams[i]
		mirror := &catalog.Stream{Name: s.Name, Arguments: s.AsDeclared()}
		view.PoliciesOf(f.VHost).Govern(mirror)
		row := Mirror{Feed: f.Name, VHost: f.VHost, Stream: s.Name, State: Copying, Reason: s.noteFor(mirror.With(limitsFor(mirror, &s.Stream)))}
		err := s.err
		if there, exists := view.Stream(f.VHost, s.Name); exists && err == nil {
			if err = obstacle(view, f, there, s); !there.Mirrored() {
				row.Reason = fmt.Sprintf("the present stream would be kept as %q", keptName(view, there))
			}
		}
		if err != nil {
			row.State, row.Reason = stateWithout(err), err.Error()
		}
		rows = append(rows, row)
	}
	return rows
}

func propose(ctx context.Context, parts *admin.Parts, body catalog.Body) error {
	ctx, cancel := context.WithTimeout(ctx, definitions.CommandTimeout)
	defer cancel()
	result, err := parts.Cluster.Propose(ctx, body)
	return cmp.Or(err, result.Err())
}
