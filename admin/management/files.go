package management

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/usertext"
)

// files serves the import of definitions files.
type files struct {
	*backend
	proves func(hash string, password []byte) bool
}

// fileWeight is the memory that a definitions file needs, as a multiple of its size.
const fileWeight = 8

func export(r *admin.Request) (any, error) {
	exchanges, err := selectedExchanges(r)
	if err := cmp.Or(err, r.ReserveForBindings(exchanges), r.Reserve(r.View.StreamCount()*admin.StreamBytes)); err != nil {
		return nil, err
	}
	if v, ok := r.View.VHost(r.PathValue("vhost")); ok {
		return definitions.ExportVHost(r.View, v), nil
	}
	r.Log("definitions exported with the hashes of passwords")
	return definitions.Export(r.View), nil
}

// importWithReport serves the command line, which prints the report.
func (f files) importWithReport(r *admin.Request) (any, error) {
	for _, flag := range []string{"dry_run", "access_only", "shorten_retention"} {
		if value := r.Query(flag); r.URL.Query().Has(flag) && value != "true" && value != "false" {
			return nil, fmt.Errorf("%w: %s must be true or false", admin.ErrBadQuery, flag)
		}
	}
	options := definitions.Options{
		VHost: r.Query("vhost"), AccessOnly: r.Query("access_only") == "true", ShortenRetention: r.Query("shorten_retention") == "true",
	}
	return f.run(r, options, r.Query("dry_run") == "true")
}

// importAll serves RabbitMQ's tools. They show nothing of a successful answer, so an
// incomplete import must be an error.
func (f files) importAll(r *admin.Request) (any, error) {
	report, err := f.run(r, definitions.Options{VHost: r.PathValue("vhost")}, false)
	if err != nil {
		return nil, err
	}
	var skipped []string
	for _, e := range report.With(definitions.Skipped) {
		skipped = append(skipped, e.String())
	}
	if len(skipped) > 0 {
		return nil, fmt.Errorf("%w: everything was imported except:\n%s", catalog.ErrBadArgument, strings.Join(skipped, "\n"))
	}
	return nil, nil
}

func (f files) run(r *admin.Request, options definitions.Options, dryRun bool) (*definitions.Report, error) {
	if _, err := r.VHost(options.VHost); err != nil && options.VHost != "" {
		return nil, err
	}
	size := int64(definitions.BytesMax)
	if r.ContentLength >= 0 {
		size = min(size, r.ContentLength)
	}
	if err := r.Reserve(fileWeight * int(size)); err != nil {
		return nil, err
	}
	file, err := readFile(r)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", admin.ErrBadBody, err)
	}
	_, options.Password, _ = r.BasicAuth()
	options.User = r.User
	options.Proves = f.proves
	if f.SourceStreams != nil && len(file.Queues) > 0 && !options.AccessOnly {
		options.SourceStreams = f.SourceStreams(r.Context())
	}
	plan := definitions.NewPlan(file, f.Cluster.View(), options)
	if dryRun {
		return &plan.Report, nil
	}
	return &plan.Report, plan.Apply(r.Context(), f.Cluster, func(definitions.Entry) {})
}

// readFile reads the body, or the field "file" of an uploaded form.
func readFile(r *admin.Request) (*definitions.File, error) {
	var source io.Reader = r.Body
	if form, err := r.MultipartReader(); err == nil {
		for name := ""; name != "file"; {
			part, err := form.NextPart()
			if err != nil {
				return nil, fmt.Errorf(`the form has no field "file": %w`, err)
			}
			source = part
			name = part.FormName()
		}
	}
	raw, err := io.ReadAll(io.LimitReader(source, definitions.BytesMax+1))
	if err != nil {
		return nil, err
	}
	if len(raw) > definitions.BytesMax {
		return nil, fmt.Errorf("%w: at most %s are allowed", usertext.ErrTooLarge, usertext.SizeText(definitions.BytesMax))
	}
	// The port keeps its read deadline until the whole body is read, and an import may take longer.
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		return nil, err
	}
	text, err := usertext.Decode("the file", raw)
	if err != nil {
		return nil, err
	}
	return definitions.Parse(text)
}
