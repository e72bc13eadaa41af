package backups

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/shell"
)

// fullName identifies a stream in one word. The virtual host is escaped, because both names may
// contain a slash.
func fullName(stream *backup.Stream) string { return url.PathEscape(stream.VHost) + "/" + stream.Name }

// shortName omits the default virtual host where that is unambiguous.
func shortName(stream *backup.Stream) string {
	if stream.VHost == "/" && !strings.Contains(stream.Name, "/") {
		return stream.Name
	}
	return fullName(stream)
}

// withPartitions replaces the name of each super stream with those of its partitions. A stream of that name goes first.
func withPartitions(all *backup.Catalog, names []string) []string {
	expanded := slices.Clone(names)
	for super, partitions := range partitionsOf(all.Definitions) {
		whole := &backup.Stream{VHost: super.vhost, Name: super.name}
		meansIt := func(name string) bool { return name == shortName(whole) || name == fullName(whole) }
		if !slices.ContainsFunc(names, meansIt) || slices.ContainsFunc(all.Streams, func(s backup.Stream) bool { return key{s.VHost, s.Name} == super }) {
			continue
		}
		expanded = slices.DeleteFunc(expanded, meansIt)
		for _, p := range partitions {
			expanded = append(expanded, shortName(&backup.Stream{VHost: super.vhost, Name: p.stream}))
		}
	}
	return expanded
}

// skip removes the streams that --skip-stream names from the catalog, and returns them. An
// unknown name is no error, so a scheduled backup still works after that stream is deleted.
func (s *session) skip(all *backup.Catalog, names []string) (removed []archive.Skipped) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(withPartitions(all, names)))) {
		i := slices.IndexFunc(all.Streams, func(stream backup.Stream) bool { return name == shortName(&stream) || name == fullName(&stream) })
		if i < 0 {
			s.note("there is no stream %q to skip", name)
			continue
		}
		stream := all.Streams[i]
		removed = append(removed, s.leaveOut(archive.Skipped{VHost: stream.VHost, Name: stream.Name}))
		all.Streams = slices.Delete(all.Streams, i, i+1)
	}
	return removed
}

// leaveOut prints a note on what a command leaves out, and returns it.
func (s *session) leaveOut(lacking archive.Skipped) archive.Skipped {
	s.noteLacking(lacking, "is left out")
	return lacking
}

func (s *session) noteLacking(lacking archive.Skipped, state string) {
	kind := "stream"
	if lacking.Super {
		kind = "super stream"
	}
	s.note("%s %q in %q %s, because %s", kind, lacking.Name, lacking.VHost, state, cmp.Or(lacking.Reason, "--skip-stream named it"))
}

// suggestSkip adds the flag that leaves a stream out to that stream's error.
func suggestSkip(stream *backup.Stream, err error) error {
	return terminal.Explain(err).Suggest(shell.Words("--skip-stream", shortName(stream)) + "    saves everything else")
}
