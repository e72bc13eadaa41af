package management

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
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

// fileWeight is the memory that a definitions file needs, as a multiple of its size. Most of it is the
// plan's copy of the catalog: a stream takes 80 bytes in the file, and 2.5 kB there.
const fileWeight = 32

var errDryRunInFile = errors.New("dry_run belongs into the query of POST /api/v1/definitions, not into a large file or a form")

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
	for _, flag := range []string{"access_only", "shorten_retention"} {
		if value := r.Query(flag); r.URL.Query().Has(flag) && value != "true" && value != "false" {
			return nil, fmt.Errorf("%w: %s must be true or false", admin.ErrBadQuery, flag)
		}
	}
	options := definitions.Options{
		VHost: r.Query("vhost"), AccessOnly: r.Query("access_only") == "true",
		ShortenRetention: r.Query("shorten_retention") == "true" || r.Accepts(admin.FindingRetention),
	}
	return f.run(r, options)
}

// importAll serves RabbitMQ's tools. They show nothing of a successful answer, so an
// incomplete import must be an error.
func (f files) importAll(r *admin.Request) (any, error) {
	report, err := f.run(r, definitions.Options{VHost: r.PathValue("vhost"), ShortenRetention: r.Accepts(admin.FindingRetention)})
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

func (f files) run(r *admin.Request, options definitions.Options) (*definitions.Report, error) {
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
	if file.HasKey("dry_run") { // the server looks only into small bodies
		return nil, fmt.Errorf("%w: %w", admin.ErrBadBody, errDryRunInFile)
	}
	_, options.Password, _ = r.BasicAuth()
	options.User = r.User
	options.Proves = f.proves
	options.DryRun = r.DryRun
	options.Abandoned = r.Context().Done()
	if f.SourceStreams != nil && len(file.Queues) > 0 && !options.AccessOnly {
		options.SourceStreams = f.SourceStreams(r.Context())
	}
	plan := definitions.NewPlan(file, f.Cluster.View(), options)
	if err := cmp.Or(r.Context().Err(), r.Report(plan.Findings()...)); err != nil || r.DryRun {
		return &plan.Report, err
	}
	return &plan.Report, plan.Apply(r.Context(), f.Cluster, func(definitions.Entry) {})
}

// readFile reads the body, or the field "file" of an uploaded form.
func readFile(r *admin.Request) (*definitions.File, error) {
	var raw []byte
	form, err := r.MultipartReader()
	if err == nil {
		raw, err = readForm(form)
	} else {
		raw, err = io.ReadAll(io.LimitReader(r.Body, definitions.BytesMax+1))
	}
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

// readForm returns the first field "file".
func readForm(form *multipart.Reader) (file []byte, _ error) {
	for {
		part, err := form.NextPart()
		switch {
		case err != nil && file == nil:
			return nil, fmt.Errorf(`the form has no field "file": %w`, err)
		case err != nil:
			return file, nil
		case part.FormName() == "dry_run":
			return nil, errDryRunInFile
		case part.FormName() == "file" && file == nil:
			if file, err = io.ReadAll(io.LimitReader(part, definitions.BytesMax+1)); err != nil || len(file) > definitions.BytesMax {
				return file, err
			}
		}
	}
}
