package cli

import (
	"archive/zip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli/command"
	"github.com/millrace/millrace/cmd/millrace/cli/remote"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/mirror"
)

func diagnoseCommand(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use: "diagnose FILE", Short: "collect diagnostics for troubleshooting or a bug report in a zip file", Args: command.Arguments(1, 1),
		Long: `Packs the cluster's status, streams, policies, mirrors and events, and each node's status,
settings, metrics and profiles. It needs the tag administrator, and asks all nodes through one.

The file holds no password, hash, token, key or message. It does hold names and addresses:
of nodes, streams, users and clients. It has no logs.

If a part can't be collected, for example from a node that is down, the file is written anyway.
Its missing.txt then says what it lacks, and the exit code is 8.`,
		Example: command.Examples("millrace diagnose report.zip", ""),
	}
	var l apiCall
	var file outFile
	l.addFlags(cmd, t)
	file.addFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		d := diagnosis{api: &l.API, missing: []string{}}
		if err := file.write(args[0], func(w io.Writer) error { return d.pack(cmd.Context(), w) }); err != nil {
			return err
		}
		if err := l.done(map[string]any{"file": args[0], "missing": d.missing}, "wrote %s\n", args[0]); err != nil || len(d.missing) == 0 {
			return err
		}
		return terminal.Fail(terminal.Degraded, "%s lacks some parts", args[0]).Because(strings.Join(d.missing, "\n"))
	}
	return cmd
}

// clusterParts are the files of a bug report that one node supplies for the whole cluster.
// Definitions stay out, because they have password hashes.
var clusterParts = []struct{ name, path string }{
	{"streams.json", "/api/v1/streams"},
	{"policies.json", admin.PoliciesPath},
	{"mirrors.json", mirror.Path},
	{"events.json", "/console/events"},
	{"changes.json", admin.EventsPath},
}

// A diagnosis collects parts in a zip file.
type diagnosis struct {
	api     *remote.API
	archive *zip.Writer
	missing []string
}

func (d *diagnosis) pack(ctx context.Context, w io.Writer) error {
	d.archive = zip.NewWriter(w)
	var status remote.Binary
	var cluster admin.Cluster
	if err := d.api.Call(ctx, "GET", "/api/v1/cluster", nil, &status); err != nil {
		return err
	}
	if err := json.Unmarshal(status, &cluster); err != nil {
		return terminal.Fail(terminal.Failed, "%s does not answer like a node: %w", d.api.Addr, err)
	}
	if err := d.add("cluster.json", status); err != nil {
		return err
	}
	for _, part := range clusterParts {
		if _, err := d.fetch(ctx, part.name, part.path); err != nil {
			return err
		}
	}
	for _, member := range cluster.Members {
		if err := d.fetchNode(ctx, member.Node); err != nil {
			return err
		}
	}
	if len(d.missing) > 0 {
		if err := d.add("missing.txt", []byte(strings.Join(d.missing, "\n")+"\n")); err != nil {
			return err
		}
	}
	return d.archive.Close()
}

// fetchNode gives up on a node that is silent twice in a row, so that the command does not wait for each part.
func (d *diagnosis) fetchNode(ctx context.Context, node string) error {
	folder := "nodes/" + url.PathEscape(node) + "/"
	silences := 0
	for _, part := range admin.DiagnosisParts() {
		if silences == 2 {
			d.missing = append(d.missing, folder+": the other parts were not asked for")
			break
		}
		silent, err := d.fetch(ctx, folder+part, admin.DiagnosisPath+"?"+url.Values{"node": {node}, "part": {part}}.Encode())
		if err != nil {
			return err
		}
		silences++
		if !silent {
			silences = 0
		}
	}
	return nil
}

// fetch adds a part, or notes why it is missing. It fails only if the command can't go on.
func (d *diagnosis) fetch(ctx context.Context, name, path string) (silent bool, _ error) {
	var content remote.Binary
	err := d.api.Call(ctx, "GET", path, nil, &content)
	if err == nil {
		return false, d.add(name, content)
	}
	problem := terminal.Explain(err)
	if ctx.Err() != nil || problem.Code == terminal.NotAllowed {
		return false, err
	}
	d.missing = append(d.missing, string(withoutLogins(fmt.Appendf(nil, "%s: %s", name, problem.What))))
	return problem.Code == terminal.Unreachable, nil
}

func (d *diagnosis) add(name string, content []byte) error {
	if !strings.HasSuffix(name, ".pprof") {
		content = withoutLogins(content)
	}
	w, err := d.archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err == nil {
		_, err = w.Write(content)
	}
	return err
}

// A URL ends at a space or a quote. JSON writes its & as \u0026.
var (
	urlLogin = regexp.MustCompile(`://(?:[^\s"\\/]|\\u)*@`)
	urlQuery = regexp.MustCompile(`(://(?:[^\s"\\?]|\\u)*)\?(?:[^\s"\\]|\\u)*`)
)

// withoutLogins hides the logins and queries of URLs. Settings have URLs, and errors repeat them.
func withoutLogins(text []byte) []byte {
	return urlQuery.ReplaceAll(urlLogin.ReplaceAll(text, []byte("://(hidden)@")), []byte("$1?(hidden)"))
}
