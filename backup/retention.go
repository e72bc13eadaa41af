package backup

import (
	"cmp"
	"maps"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
)

// DescriptionOf records a stream's name, arguments and limits.
func DescriptionOf(s *catalog.Stream) *archive.Description {
	d := &archive.Description{
		VHost: s.VHost, Name: s.Name, Arguments: s.InForce().Map(), Declared: s.AsDeclared().Map(), OtherArguments: s.Arguments.OtherValues(),
	}
	// d.Set lists the limits that were set on the stream after its creation. It needs version 2 of the file format,
	// which older releases can't read, so it is omitted if the arguments imply the same limits.
	implied := catalog.Stream{Arguments: s.InForce(), Declared: new(s.AsDeclared())}
	if set := s.Setting().Map(); !maps.Equal(set, implied.Setting().Map()) {
		d.Set = set
	}
	// A cluster with an older node records no replication factor, because that node would refuse the restore.
	if wanted := s.ChosenCopies(); s.Copies.Wanted > 0 && wanted != s.Arguments.Copies() {
		d.Replicas = wanted
	}
	return d
}

// Stream returns the stream as a restore creates it, before policies govern it. It also returns
// the limits that were in force when it was saved.
func (b *Begin) Stream() (_ *catalog.Stream, had catalog.Retention, _ error) {
	declared, errDeclared := catalog.ParseArguments(b.Declared)
	inForce, errInForce := catalog.ParseArguments(b.Arguments)
	declared, errOthers := declared.WithOthers(b.OtherArguments)
	declared = declared.WithPreset(inForce)
	setting, errSet := catalog.ParseRetention(b.Set)
	saved := &catalog.Stream{Arguments: inForce, Declared: &declared}
	if b.Set == nil {
		setting = saved.Setting()
	}
	stream := catalog.Stream{VHost: b.VHost, Name: b.Name, Arguments: declared}.With(setting)
	return stream, saved.Retention(), cmp.Or(errDeclared, errInForce, errOthers, errSet)
}

// exactSetting returns the change after which a stream has the set limits of saved, and no others.
func exactSetting(view *catalog.State, saved *catalog.Stream) catalog.RetentionChange {
	if view.Agreed() < catalog.Release03 { // a limit that equals the declared one then counts as not set
		return catalog.RetentionChange{MaxLengthBytes: &saved.Arguments.MaxLengthBytes.Value, MaxAge: &saved.Arguments.MaxAge}
	}
	change := saved.Setting()
	change.Unset = catalog.LimitSet{MaxLengthBytes: change.MaxLengthBytes == nil, MaxAge: change.MaxAge == nil}
	return change
}
