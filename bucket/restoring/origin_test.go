package restoring

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/backup"
)

var firstRun = Origin{Cluster: "00000000000000c1", FlagsChecksum: 7, Stream: 1, Manifest: 2, RestorePoint: 3, Next: 10}

func (o Origin) with(change func(*Origin)) Origin {
	change(&o)
	return o
}

func TestOrigin_Continuing(t *testing.T) {
	newDefinitions := firstRun.with(func(o *Origin) { o.Manifest++ })
	newMessages := firstRun.with(func(o *Origin) { o.Next++ })
	for name, row := range map[string]struct {
		now      Origin
		existing *backup.Stream
		want     Origin
	}{
		"a new stream":         {firstRun, nil, firstRun},
		"not from a bucket":    {firstRun, &backup.Stream{}, firstRun},
		"only new definitions": {newDefinitions, &backup.Stream{Origin: firstRun.String()}, firstRun},
		"other messages":       {newMessages, &backup.Stream{Origin: firstRun.String()}, newMessages},
	} {
		if got := row.now.Continuing(row.existing); got != row.want.String() {
			t.Errorf("%s: got %s, want %s", name, got, row.want)
		}
	}
}

func TestBegunFrom(t *testing.T) {
	second := firstRun.with(func(o *Origin) { o.Stream++ })
	finished := backup.Stream{Origin: firstRun.String()}
	unfinished := func(o Origin) backup.Stream { return backup.Stream{Origin: o.String(), Restoring: true} }
	for name, row := range map[string]struct {
		streams []backup.Stream
		want    []Origin
	}{
		"all finished":   {[]backup.Stream{finished, {}}, nil},
		"interrupted":    {[]backup.Stream{unfinished(second), finished, {}}, []Origin{second, firstRun}},
		"other flags":    {[]backup.Stream{finished, unfinished(second.with(func(o *Origin) { o.FlagsChecksum++ }))}, nil},
		"another folder": {[]backup.Stream{finished, unfinished(second.with(func(o *Origin) { o.Cluster = "00000000000000c2" }))}, nil},
	} {
		if got := BegunFrom(firstRun.Cluster, firstRun.FlagsChecksum, row.streams); !slices.Equal(got, row.want) {
			t.Errorf("%s: got %v, want %v", name, got, row.want)
		}
	}
}
