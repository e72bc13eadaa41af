package remote

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
	"github.com/millrace/millrace/segstore/chunk"
)

// Bucket holds the flags by which a command reads a bucket itself.
type Bucket struct {
	// Stream is the value of --incarnation, or 0.
	Stream chunk.Incarnation
	config objects.Config
	getenv func(string) string
}

// AddStoreFlags declares the flags that say how to reach the store.
func (b *Bucket) AddStoreFlags(flags *pflag.FlagSet, t *terminal.Terminal) {
	b.getenv = t.Getenv
	flags.StringVar(&b.config.Endpoint, "bucket-endpoint", "", "the store's address as https://HOST or http://HOST, with an optional port; default AWS_ENDPOINT_URL, else Amazon's")
	flags.StringVar(&b.config.Region, "bucket-region", "", "the bucket's region; default AWS_REGION, else the store is asked")
	flags.StringVar(&b.config.CA, "bucket-ca", "", "CA certificates file for verifying the object store's TLS certificate")
	flags.StringVar(&b.config.Credentials, "bucket-credentials", "", "env, role, or a file in the form of ~/.aws/credentials; default env")
}

// AddFlags declares all flags.
func (b *Bucket) AddFlags(flags *pflag.FlagSet, t *terminal.Terminal) {
	b.AddStoreFlags(flags, t)
	flags.Func("incarnation", "take only the stream with this `ID` from a bucket, even if it was deleted", func(text string) error {
		if err := b.Stream.UnmarshalText([]byte(text)); err != nil || b.Stream == 0 {
			return errors.New("give the 16 hexadecimal digits of a stream's incarnation")
		}
		return nil
	})
}

// Find returns the clusters' folders at a URL. With --incarnation it prefers the one that has that stream.
// A node's variables, such as MILLRACE_BUCKET__ENDPOINT, stand in for missing flags.
func (b *Bucket) Find(ctx context.Context, url string, timeout time.Duration) ([]*restoring.Source, error) {
	if _, err := objects.ParseURL(url); err != nil {
		return nil, terminal.Usage("%w", err)
	}
	or := func(flag, name string) string { return cmp.Or(flag, b.getenv("MILLRACE_BUCKET__"+name)) }
	c := b.config
	c = objects.Config{URL: url, Endpoint: or(c.Endpoint, "ENDPOINT"), Region: or(c.Region, "REGION"), CA: or(c.CA, "CA"), Credentials: or(c.Credentials, "CREDENTIALS")}
	c.Endpoint = cmp.Or(c.Endpoint, objects.EnvironmentEndpoint(b.getenv))
	sources, err := restoring.Find(ctx, c, timeout)
	if err != nil && strings.HasPrefix(url, "s3:") {
		return nil, terminal.Explain(err).Suggest("--bucket-endpoint, --bucket-region, --bucket-ca, --bucket-credentials    give them as the nodes had them")
	} else if err != nil {
		return nil, err
	}
	if len(sources) == 0 {
		return nil, terminal.Fail(terminal.NotFound, "%s holds no cluster's folder", url).Suggest("give the nodes' bucket.url")
	}
	if b.Stream == 0 || len(sources) == 1 {
		return sources, nil
	}
	var having []*restoring.Source
	for _, s := range sources {
		if has, err := s.Has(ctx, b.Stream); err != nil {
			return nil, BucketProblem(s, err)
		} else if has {
			having = append(having, s)
		}
	}
	if len(having) > 1 { // a replaced cluster shares its incarnations with its successor
		return nil, SeveralClusters(ctx, url, having)
	} else if len(having) == 1 {
		return having, nil
	}
	return nil, terminal.Fail(terminal.NotFound, "no folder at %s has the stream %s", url, b.Stream).Suggest(url + "/CLUSTER/aside    has what millrace bucket resume gave up")
}

// Choose returns at least one of the folders that Find has found, by restoring.Choose. With --incarnation, Find has chosen.
func (b *Bucket) Choose(ctx context.Context, url string, all []*restoring.Source, w restoring.Wanted) ([]*restoring.Source, error) {
	if b.Stream != 0 {
		return all, nil
	}
	likely := restoring.Choose(all, w)
	if len(likely) == 0 {
		return nil, suggestFolders(ctx, terminal.Usage("%s holds only what a take-over has left; check the URL, or add a folder to it", url), all)
	}
	return likely, nil
}

// SeveralClusters asks the user to choose a folder.
func SeveralClusters(ctx context.Context, url string, sources []*restoring.Source) error {
	return suggestFolders(ctx, terminal.Usage("%s holds the folders of several clusters; add one to the URL", url), sources)
}

func suggestFolders(ctx context.Context, p *terminal.Problem, sources []*restoring.Source) error {
	for _, s := range sources {
		sum, err := s.Summarize(ctx)
		if err != nil {
			p.Suggest(shell.Words(s.URL) + "    " + err.Error())
			continue
		}
		text := fmt.Sprintf("%s    last upload %s, %s, %s, complete up to %s; %s", shell.Words(s.URL), output.TimeCell(int64(sum.LastUpload)).Text,
			output.Plural(len(sum.Streams), "stream"), output.Size(sum.Bytes), output.TimeCell(int64(sum.Complete)).Text, FolderNote(sum))
		p.Suggest(strings.TrimSuffix(text, "; "))
	}
	return p
}

// FolderNote says why a folder may have less than its complete time suggests, or returns "".
func FolderNote(sum *restoring.Summary) string {
	var notes []string
	if sum.Left {
		notes = append(notes, "left by a take-over")
	}
	if sum.Mirrors > 0 {
		notes = append(notes, "a standby with "+output.Plural(sum.Mirrors, "mirror"))
	}
	lacking := slices.DeleteFunc(slices.Clone(sum.Streams), func(s restoring.StreamSummary) bool { return s.MayLack == "" })
	if len(lacking) > 0 {
		notes = append(notes, output.Plural(len(lacking), "stream")+" may be incomplete")
	}
	if sum.Damage != "" {
		notes = append(notes, sum.Damage)
	}
	return strings.Join(notes, "; ")
}

// BucketProblem gives an error of package restoring its exit code.
func BucketProblem(s *restoring.Source, err error) error {
	switch {
	case errors.Is(err, restoring.ErrStore):
		return terminal.Fail(terminal.Unreachable, "%w", err)
	case errors.Is(err, restoring.ErrNoStream):
		p := terminal.Fail(terminal.NotFound, "%s has %w", s, err)
		if !s.Aside {
			p.Suggest(shell.Words(s.URL+"/aside") + "    has what millrace bucket resume gave up")
		}
		return p
	case errors.Is(err, restoring.ErrRestorePointGone):
		return terminal.Fail(terminal.Failed, "%w", err).Suggest("delete the stream and start again")
	}
	return err
}
