// Package offlinetest lets tests verify all files of a stream in one call.
package offlinetest

import (
	"errors"
	"fmt"
	"path"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// Verification is what reading a stream's files through has found.
type Verification struct {
	Segments int
	// Bytes is the total size of the valid chunks that were read.
	Bytes int64
	// Problems name the file they are about.
	Problems []error
}

// VerifyDir verifies MANIFEST, every segment that it names, and the unsealed one.
func VerifyDir(fsys vfs.FS, dir string, inc chunk.Incarnation) (*Verification, error) {
	in, err := offline.Inspect(fsys, dir, inc)
	if err != nil {
		return nil, err
	}
	v := &Verification{Segments: len(in.Segments)}
	add := func(file string, problems []error) {
		for _, p := range problems {
			v.Problems = append(v.Problems, fmt.Errorf("%s: %w", file, p))
		}
	}
	add(segfile.ManifestName, in.Problems)
	for _, file := range in.Unnamed {
		add(file, []error{errors.New("belongs to no segment of the log")})
	}
	for i := range in.Segments {
		s := &in.Segments[i]
		add(path.Base(s.File), s.Problems)
		if len(s.Problems) > 0 && s.FileBytes == 0 {
			continue
		}
		var want *manifest.Summary
		if s.Sealed {
			want = &s.Summary
		}
		read, problems, err := offline.VerifySegment(fsys, s.File, inc, want)
		if err != nil {
			problems = append(problems, err)
		}
		v.Bytes += read
		add(path.Base(s.File), problems)
	}
	return v, nil
}
