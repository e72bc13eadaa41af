package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file gives a restore its jobs from a bucket. From there on it runs as from a folder.

// bucketFlags are the flags that only a bucket takes.
type bucketFlags struct {
	remote.Bucket
	inexact      bool
	ignored      []string
	from, before uint64
	set          *pflag.FlagSet
}

func addBucketFlags(all *pflag.FlagSet, t *terminal.Terminal) *bucketFlags {
	b := &bucketFlags{set: pflag.NewFlagSet("", pflag.ContinueOnError)}
	b.AddFlags(b.set, t)
	b.set.BoolVar(&b.inexact, "inexact", false, "accept an --until whose exact state a bucket no longer has, or may not have yet")
	b.set.Uint64Var(&b.from, "from-offset", 0, "leave out the chunks before this offset; for one stream from a bucket")
	b.set.Uint64Var(&b.before, "before-offset", 0, "leave out the chunks from this offset on; for one stream from a bucket")
	b.set.StringArrayVar(&b.ignored, "no-rewind-for", nil, "rewind no consumer for what a bucket may lack of this `STREAM` or VHOST/STREAM; repeatable")
	all.AddFlagSet(b.set)
	return b
}

// refuse fails if a flag is given.
func (b *bucketFlags) refuse() (err error) {
	b.set.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			err = terminal.Usage("--%s is for a bucket, whose URL begins with s3:// or file://", f.Name)
		}
	})
	return err
}

func (b *bucketFlags) bounds(until chunk.Timestamp) restoring.Bounds {
	bounds := restoring.Bounds{Until: until, From: chunk.Offset(b.from), Before: restoring.NoEnd}
	if b.set.Changed("before-offset") {
		bounds.Before = chunk.Offset(b.before)
	}
	return bounds
}

// bucketStream is what a job reads from a bucket.
type bucketStream struct {
	*restoring.Plan
	source *restoring.Source
	origin restoring.Origin // without the offsets
	// allComplete is the time up to which the bucket has all its streams.
	allComplete chunk.Timestamp
	// adoption is set in a take-over.
	adoption *restoring.Adoption
}

func (b *bucketStream) scan(ctx context.Context, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	scan := b.Scan
	if b.adoption != nil {
		scan = b.adoption.Scan
	}
	contents, err := scan(ctx, visit)
	if d, damaged := errors.AsType[*restoring.Damage](err); damaged {
		return nil, terminal.Explain(err).Suggest(b.waysAround(d)...)
	}
	return contents, remote.BucketProblem(b.source, err)
}

// waysAround returns commands that restore what the damage has left.
func (b *bucketStream) waysAround(d *restoring.Damage) (lines []string) {
	restore := shell.Millrace("restore", b.source.String()).With("--incarnation", b.Stream, "--as", "NAME")
	if d.Earlier != nil {
		return []string{restore.With("--until", fmt.Sprintf("@%d", d.Earlier.Time), "--before-offset", d.Earlier.Next).Explained("restores the previous restore point")}
	}
	if d.Range.First > b.First() {
		lines = append(lines, restore.With("--before-offset", d.Range.First).Explained("restores the earlier messages"))
	}
	if !strings.Contains(d.Key, layout.RestorePointsPrefix) {
		lines = append(lines, restore.With("--from-offset", d.Range.Next).Explained("restores the later messages"))
	}
	return lines
}

// mayLack says what a scan has shown to be missing, or returns "".
func (b *bucketStream) mayLack(c *archive.Contents) string {
	var texts []string
	if doubt := b.Doubt(); doubt != "" {
		texts = append(texts, doubt)
	}
	if b.Lost != nil {
		texts = append(texts, fmt.Sprintf("it ends before offset %d, because the bucket lacks %s", c.Next, b.Lost))
	}
	if a := b.adoption; a != nil && len(a.Damaged) > 0 {
		texts = append(texts, fmt.Sprintf("%v; millrace bucket verify lists all such ranges after the take-over", a.Damaged[0]))
	}
	return strings.Join(texts, "; ")
}

// prepareBucket is prepare for a bucket.
func (r *restore) prepareBucket(ctx context.Context, url string, flags *bucketFlags) error {
	bounds := flags.bounds(r.until)
	switch {
	case flags.Stream != 0 && !r.chosen.IsEverything():
		return terminal.Usage("--incarnation selects one stream, so it takes neither --only nor --only-vhost")
	case bounds.From >= bounds.Before:
		return terminal.Usage("no offset lies between --from-offset and --before-offset")
	}
	sources, err := flags.Find(ctx, url, r.Timeout)
	if err != nil {
		return err
	}
	cluster, err := r.catalog(ctx) // after the list, so it names the cluster's own folder if that was listed
	if err != nil {
		return err
	}
	if cluster.TakingOver {
		return terminal.Fail(terminal.Unsafe, "%s", catalog.UnfinishedTakeOver)
	}
	flagsChecksum := crc32.ChecksumIEEE(fmt.Appendf(nil, "%v %v %q %q", bounds, sources[0].Aside, r.chosen.As, r.chosen.IntoVHost)) ^ r.ignored.checksum()
	source, err := r.chooseFolder(ctx, url, flags, sources, &cluster, flagsChecksum)
	if err != nil {
		return err
	}
	query := restoring.Query{Bounds: bounds, Stream: flags.Stream, SkipDamaged: r.skipDamaged, Begun: restoring.BegunFrom(source.Cluster, flagsChecksum, cluster.Streams)}
	if len(query.Begun) > 0 {
		r.note("the restore of %s is not finished, so this run continues it with the same state", source)
	}
	held := source.Cluster == cluster.BucketFolder && r.holdSweep(ctx)
	state, err := source.State(ctx, query)
	if isDamage(err) && flags.Stream == 0 {
		return terminal.Explain(err).Suggest("--skip-damaged    restores the streams with earlier definitions, if there are any")
	} else if err != nil {
		return remote.BucketProblem(source, err)
	}
	if !held && !source.Aside {
		r.noteExpiry(state)
	}
	if flags.Stream != 0 {
		r.chosen.VHost = state.Streams[0].VHost
		r.chosen.Names = []string{state.Streams[0].Name}
	}
	existing := streamsByName(&cluster)
	if err := r.loadBucket(ctx, source, state, flagsChecksum, existing); err != nil {
		return err
	}
	if len(r.jobs) != 1 && (bounds.From > 0 || bounds.Before != restoring.NoEnd) {
		return terminal.Usage("--from-offset and --before-offset need one saved stream").Suggest("--only NAME", "--incarnation ID")
	}
	if err := r.checkExact(state, flags.inexact); err != nil {
		return err
	}
	if !source.Aside {
		if err := r.checkComplete(state, flags.inexact || len(query.Begun) > 0); err != nil {
			return err
		}
	}
	return r.check(ctx, &cluster, existing)
}

// chooseFolder picks the cluster's folder to restore from, and fails if the choice is ambiguous. It takes the target
// cluster's own folder only if the user names it, or asks for a past time or a deleted stream.
func (r *restore) chooseFolder(ctx context.Context, url string, flags *bucketFlags, all []*restoring.Source, cluster *backup.Catalog, flagsChecksum uint32) (*restoring.Source, error) {
	wanted := restoring.Wanted{Until: r.until, Own: cluster.BucketFolder, TookOver: len(adoptedBy(cluster)) > 0}
	for _, s := range all {
		if len(restoring.BegunFrom(s.Cluster, flagsChecksum, cluster.Streams)) > 0 {
			wanted.Begun = append(wanted.Begun, s)
		}
	}
	likely, err := flags.Choose(ctx, url, all, wanted)
	if err != nil {
		return nil, err
	}
	chosen := likely[0]
	switch {
	case chosen.Named || flags.Stream != 0:
		return chosen, nil
	case len(likely) > 1:
		return nil, remote.SeveralClusters(ctx, url, likely)
	case chosen.Cluster == cluster.BucketFolder && (r.until == archive.Forever || !chosen.HasStreams):
		return nil, terminal.Fail(terminal.NotFound, "%s holds no other cluster's streams", url).Because("the folder "+chosen.Cluster+" is this cluster's own").
			Suggest("check the URL", "--until @TIME    restores an earlier state of this cluster", shell.Words(chosen.URL)+"    restores its last saved state")
	}
	for _, s := range all {
		switch {
		case s == chosen:
		case s.Cluster == cluster.BucketFolder:
			r.note("this run ignores %s, which is this cluster's own folder", s)
		case s.Left:
			r.note("this run ignores %s, which a take-over has left", s)
		default:
			r.note("this run ignores the folder %s", s)
		}
	}
	return chosen, nil
}

// loadBucket selects from a state, and makes a job for each stream that has objects.
func (r *restore) loadBucket(ctx context.Context, source *restoring.Source, state *restoring.State, flagsChecksum uint32, existing map[plan.Key]*backup.Stream) error {
	r.report = clusterReport{Backup: source.String(), Time: state.Time, DryRun: r.dryRun, Streams: []*streamReport{}, verb: "would restore", fromBucket: true}
	r.definitions = state.Definitions
	var names []plan.Key
	for _, q := range r.definitions.Queues {
		names = append(names, plan.KeyOf(q.VHost, q.Name))
	}
	targets, err := r.selectDefinitions()
	r.noteOthers(source, state, targets)
	if err != nil {
		return err
	}
	ignored, err := r.ignored.in(state)
	if err != nil {
		return err
	}
	alignment, err := state.Align(ctx, ignored...)
	if err != nil {
		return remote.BucketProblem(source, err)
	}
	r.saved = len(names)
	r.lagging = alignment.Lagging
	r.behind = plan.LackedStreams(state.Skipped)
	for _, s := range alignment.Behind {
		r.behind = append(r.behind, plan.KeyOf(s.VHost, s.Name))
	}
	saved := plan.IndexBy(state.Streams, func(s restoring.Stream) plan.Key { return plan.KeyOf(s.VHost, s.Name) })
	reasons := plan.IndexBy(state.Skipped, func(s archive.Skipped) plan.Key { return plan.KeyOf(s.VHost, s.Name) })
	for _, name := range names {
		to, selected := targets[name]
		if !selected {
			continue
		}
		stream, named := saved[name]
		var chosen *restoring.Plan
		if named {
			if chosen, err = state.Plan(ctx, stream); err != nil {
				return about(to.VHost, to.Name, remote.BucketProblem(source, err))
			}
		}
		if chosen == nil {
			r.addUnsaved(to, reasons[name].Reason, existing[to])
			continue
		}
		chosen.LimitOffsets(alignment.Time)
		origin := restoring.Origin{Cluster: source.Cluster, FlagsChecksum: flagsChecksum, Stream: chosen.Stream, Manifest: state.Manifest, RestorePoint: chosen.RestorePointChecksum()}
		r.jobs = append(r.jobs, &importJob{
			path: source.String(), vhost: to.VHost, name: to.Name, until: r.until,
			bucket:  &bucketStream{Plan: chosen, source: source, origin: origin, allComplete: alignment.Time},
			savedAs: name, leavesGap: !r.noGap, aligned: !chosen.Inexact && len(state.Damaged) == 0,
		})
	}
	if len(names) == 0 && source.Aside {
		return terminal.Fail(terminal.NotFound, "%s holds no stream", source)
	}
	return nil
}

// addUnsaved deals with a stream of which the bucket has only the definition.
func (r *restore) addUnsaved(to plan.Key, reason string, existing *backup.Stream) {
	lacking := archive.Skipped{VHost: to.VHost, Name: to.Name, Reason: cmp.Or(reason, "the bucket has no object of it")}
	outcome := skipped
	if plan.ReturnsEmpty(existing, reason == layout.ReasonRestoring) {
		r.noteLacking(lacking, "returns empty")
		outcome = empty
	} else {
		r.noteLacking(lacking, "is left out")
	}
	r.report.Skipped = append(r.report.Skipped, lacking)
	r.report.incomplete = true
	r.unsaved = append(r.unsaved, &streamReport{VHost: to.VHost, Name: to.Name, Outcome: outcome})
}

// notesMax bounds the notes about deleted streams and foreign keys, of which there may be thousands.
const notesMax = 10

// noteFirst calls note for the first items of a list, and counts the rest in a note of the form more.
func noteFirst[T any](r *restore, list []T, more string, note func(T)) {
	for _, item := range list[:min(len(list), notesMax)] {
		note(item)
	}
	if len(list) > notesMax {
		r.note(more, len(list)-notesMax)
	}
}

// noteOthers names what the folder has beside the streams of that time.
func (r *restore) noteOthers(source *restoring.Source, state *restoring.State, targets map[plan.Key]plan.Key) {
	others := 0
	for _, s := range state.Deleted {
		_, namesake := targets[plan.KeyOf(s.VHost, s.Name)]
		if !namesake && !slices.Contains(r.chosen.Names, s.Name) {
			if !r.chosen.IsEverything() {
				continue
			}
			others++
			if others > notesMax {
				continue
			}
		}
		r.note("the bucket also has a deleted stream %q in %q, saved %s; %s restores it", s.Name, s.VHost, restoring.TimeText(s.Saved), shell.Words("--incarnation", s.Incarnation))
	}
	if others > notesMax {
		r.note("the bucket has %d more deleted streams; --only NAME shows those of one name", others-notesMax)
	}
	for _, d := range state.Damaged {
		r.note("this run does without an object: %v", d)
		r.report.incomplete = true
	}
	if state.NoLease != nil {
		r.note("%v", state.NoLease)
		r.report.incomplete = true
	}
	noteFirst(r, state.Foreign, "the folder has %d more such objects", func(key string) { r.note("%.200q is not an object of Millrace, and is not read", key) })
	if state.HasAside {
		r.note("millrace bucket resume has given up some objects; %s lists their streams", shell.Millrace("restore", source.URL+"/aside").With("--dry-run"))
	}
}

func (r *restore) coverage(state *restoring.State) restoring.Coverage {
	var plans []*restoring.Plan
	for _, j := range r.jobs {
		plans = append(plans, j.bucket.Plan)
	}
	return restoring.CoverageOf(state, plans)
}

// checkExact refuses a time whose state the bucket no longer has.
func (r *restore) checkExact(state *restoring.State, accepted bool) error {
	c := r.coverage(state)
	var what []string
	if state.Inexact {
		what = append(what, "the definitions")
	}
	if len(c.Inexact) > 0 {
		what = append(what, "the stored offsets and retention of "+r.nameSome(c.Inexact))
	}
	if len(what) == 0 {
		return nil
	}
	if accepted {
		r.note("%s are newer than --until, and messages that were deleted in between are gone", strings.Join(what, " and "))
		return nil
	}
	return terminal.Fail(terminal.Unsafe, "the bucket does not have %s of that time", strings.Join(what, " and ")).
		Because("it keeps earlier states for bucket.keep_deleted, and has none from before uploads began").
		Suggest("--until @"+restoring.TimeText(c.ExactFrom)+"    or later is exact", "--inexact    takes the oldest state, leaves out later messages, and moves stored offsets back")
}

// checkComplete reports up to which time the bucket is known to lack nothing, and refuses a later
// --until. Streams that may lack messages, or were deleted, have their own notes.
func (r *restore) checkComplete(state *restoring.State, accepted bool) error {
	c := r.coverage(state)
	if len(c.Deleted) > 0 {
		r.note("the bucket may lack the last changes of %s only if uploads failed at the deletion; a node's log then warned", r.nameSome(c.Deleted))
	}
	if c.Complete == archive.Forever {
		return nil
	}
	r.report.Complete = time.UnixMilli(int64(min(c.Complete, r.until))).UTC()
	if !c.MayLack(r.until) || accepted {
		return nil
	}
	what := "the definitions"
	if c.Limiting >= 0 {
		what = r.nameSome([]int{c.Limiting})
	}
	at := restoring.TimeText(c.Complete)
	p := terminal.Fail(terminal.Unsafe, "the bucket is known to be complete only up to %s", at).
		Suggest("--until @"+at+"    or earlier is exact", "--inexact    takes what the bucket has")
	if o := state.Outage; o != nil {
		return p.Because("its cluster was lost after that, and a new one took over at " + restoring.TimeText(o.To))
	}
	return p.Because("it may lack later changes of " + what + ": the cluster had stopped or halted by then, or has not uploaded them yet").
		Suggest("if the cluster still uploads, try again after a bucket.interval")
}

// nameSome names the stream of the first of some jobs, and counts them if there are several.
func (r *restore) nameSome(jobs []int) string {
	if len(jobs) == 1 {
		return fmt.Sprintf("%q", r.jobs[jobs[0]].name)
	}
	return fmt.Sprintf("%s, such as %q", output.Plural(len(jobs), "stream"), r.jobs[jobs[0]].name)
}
