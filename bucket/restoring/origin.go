package restoring

import (
	"fmt"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/segstore/chunk"
)

// Origin identifies what a restore has taken from a bucket. The target keeps it with the stream, so
// a repeated run takes the same, even if the bucket has grown.
type Origin struct {
	Cluster string
	// FlagsChecksum covers the flags that decide the result.
	FlagsChecksum uint32
	Stream        chunk.Incarnation
	// Manifest and RestorePoint are checksums, or 0 for none.
	Manifest, RestorePoint uint32
	First, Next            chunk.Offset
}

const originForm = layout.OriginPrefix + "%16s/%08x/%016x/%08x/%08x/%x-%x"

func (o Origin) String() string {
	return fmt.Sprintf(originForm, o.Cluster, o.FlagsChecksum, uint64(o.Stream), o.Manifest, o.RestorePoint, uint64(o.First), uint64(o.Next))
}

// ParseOrigin reverses Origin.String.
func ParseOrigin(text string) (o Origin, ok bool) {
	_, err := fmt.Sscanf(text, originForm, &o.Cluster, &o.FlagsChecksum, (*uint64)(&o.Stream), &o.Manifest, &o.RestorePoint, (*uint64)(&o.First), (*uint64)(&o.Next))
	return o, err == nil && layout.IsCluster(o.Cluster) && o.First <= o.Next && o.String() == text
}

// Continuing returns the text under which a restore writes into a stream. It keeps the origin of an earlier run that
// differs only in the definitions. existing is nil for a new stream.
func (o Origin) Continuing(existing *backup.Stream) string {
	if existing != nil {
		same := o
		earlier, _ := ParseOrigin(existing.Origin)
		same.Manifest = earlier.Manifest
		if same == earlier {
			return existing.Origin
		}
	}
	return o.String()
}

// BegunFrom returns the origins of an interrupted restore from a cluster's folder with the same flags, also those of its finished streams.
func BegunFrom(cluster string, flagsChecksum uint32, streams []backup.Stream) (begun []Origin) {
	unfinished := false
	for _, s := range streams {
		if o, ok := ParseOrigin(s.Origin); ok && o.Cluster == cluster && o.FlagsChecksum == flagsChecksum {
			begun = append(begun, o)
			unfinished = unfinished || s.Restoring
		}
	}
	if !unfinished {
		return nil
	}
	return begun
}
