package plan

import (
	"slices"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/topicconfig"
	"github.com/millrace/millrace/segstore/chunk"
)

// SourceOf returns the incarnation that a new file names as its source. That is 0 if the stream has an accepted loss, so
// that no later run continues the file and takes the loss for an offset gap of the stream's own.
func SourceOf(stream *backup.Stream, now *archive.Description) chunk.Incarnation {
	if stream.Lost.End() > now.First {
		return 0
	}
	return stream.Incarnation
}

// MayContinue reports whether an export may keep the prefix that an interrupted one has written.
//
// It may not if the stream has a deadline for replaced values, because the prefix may hold values that are past it. Nor may
// it keep trimmed messages, because the cluster has freed those. Retention does not count: it moves the start of a busy
// stream all the time, so no export of one could continue.
func MayContinue(stream *backup.Stream, now *archive.Description, prefix *archive.Prefix) bool {
	erases := now.Cleaned && topicconfig.CleaningOf(now.KafkaConfigs).HasDeadline()
	if prefix == nil || erases || SourceOf(stream, now) == 0 {
		return false
	}
	trimmed := min(now.First, stream.TrimmedBefore)
	return prefix.Source == stream.Incarnation && prefix.Last.Next() <= now.Next && prefix.First() >= trimmed
}

// VersionOf returns the lowest version of the archive that holds a backup's definitions.
func VersionOf(f *definitions.File) archive.Version {
	if len(f.LimitedToGroups()) > 0 {
		return archive.Version5
	}
	if len(f.TopicPermissions) > 0 {
		return archive.Version3
	}
	isOtherTag := func(tag string) bool {
		return !slices.Contains(admin.Tags, tag) || tag == admin.ImpersonatorTag || tag == catalog.ResumeTag || tag == catalog.KafkaAlterTag
	}
	if len(f.AllPolicies()) > 0 || hasExchanges(f) ||
		slices.ContainsFunc(f.VHosts, func(v definitions.VHost) bool { return len(v.Metadata) > 0 }) ||
		slices.ContainsFunc(f.Users, func(u definitions.User) bool { return slices.ContainsFunc(u.TagList(), isOtherTag) }) {
		return archive.Version2
	}
	return archive.Version1
}
