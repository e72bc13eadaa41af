package offline

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

// StreamDir is a stream's directory below a data directory.
type StreamDir struct {
	Hash        string
	Incarnation chunk.Incarnation
	Dir         string
}

// StreamDirs lists the streams of a data directory, by name of directory.
func StreamDirs(fsys vfs.FS, dataDir string) ([]StreamDir, error) {
	parent := path.Join(dataDir, segfile.StreamsDir)
	found, err := fsys.List(parent)
	if err != nil {
		return nil, err
	}
	var dirs []StreamDir
	for _, e := range found {
		if hash, inc, ok := segfile.ParseDirName(e.Name); ok && e.IsDir() {
			dirs = append(dirs, StreamDir{hash, inc, path.Join(parent, e.Name)})
		}
	}
	return dirs, nil
}

// Inspection is what a stream's directory says about the log in it.
type Inspection struct {
	Incarnation chunk.Incarnation
	Start       manifest.Start
	Lines       []manifest.EpochLine
	// TruncationOpen: a truncation to TruncateAfter was begun; the next start of the node finishes it.
	TruncationOpen bool
	TruncateAfter  chunk.LSN
	// Segments are those that MANIFEST names and the unsealed one, ascending.
	Segments []InspectedSegment
	// Unnamed are files that belong to no segment of the log.
	Unnamed []string
	// Problems are those of MANIFEST itself.
	Problems []error
}

// InspectedSegment is one segment's summary and files. The summary of an
// unsealed segment is counted from its chunks.
type InspectedSegment struct {
	manifest.Summary
	Sealed     bool
	File       string
	FileBytes  int64
	IndexBytes int64
	// Problems lists what the file's length and heads reveal. VerifySegment checks all
	// bytes.
	Problems []error
}

// Inspect describes a stream's directory. It reads MANIFEST and the heads of the
// unsealed segment's chunks.
func Inspect(fsys vfs.FS, dir string, inc chunk.Incarnation) (*Inspection, error) {
	listed, err := fsys.List(dir)
	if err != nil {
		return nil, err
	}
	in := &Inspection{Incarnation: inc}
	state, problem := readState(fsys, dir, inc)
	if problem != nil {
		in.Problems = append(in.Problems, problem)
	}
	in.Start = state.Start
	in.Lines = state.Lines
	in.TruncationOpen = state.TruncationOpen
	in.TruncateAfter = state.TruncateAfter
	sizes := map[string]int64{}
	for _, e := range listed {
		if e.IsRegular() {
			sizes[e.Name] = e.Size
		}
	}
	used := map[string]bool{segfile.ManifestName: true, segfile.CheckpointName: true}
	add := func(sum manifest.Summary, sealed bool, problems []error) {
		file := segfile.SegmentFile(sum.Name())
		index := segfile.IndexFile(sum.Name())
		used[file] = true
		used[index] = true
		used[segfile.TimesFile(sum.Name())] = true
		size, exists := sizes[file]
		if !exists {
			problems = append(problems, errors.New("file is missing"))
		} else if sealed && size != sum.FileSize() {
			problems = append(problems, fmt.Errorf("file has %d bytes, want %d", size, sum.FileSize()))
		}
		in.Segments = append(in.Segments, InspectedSegment{
			Summary: sum, Sealed: sealed,
			File: path.Join(dir, file), FileBytes: size, IndexBytes: sizes[index], Problems: problems,
		})
	}
	for i := range state.Segments {
		add(state.Segments[i], true, nil)
	}
	end, _, _, tail := state.End()
	var names []manifest.Name
	for file := range sizes {
		if n, suffix, ok := segfile.ParseFile(file); ok && suffix == segfile.SegmentSuffix && n.FirstLSN >= end {
			names = append(names, n)
		}
	}
	slices.SortFunc(names, segfile.CompareNames)
	for _, n := range names {
		sum, err := countFile(fsys, path.Join(dir, segfile.SegmentFile(n)), inc, n, tail.Epoch)
		sum.UnitStart = sum.UnitStart || state.UnitStart == n.FirstLSN
		var problems []error
		if err != nil {
			problems = append(problems, err)
		}
		add(sum, false, problems)
	}
	for _, e := range listed {
		if !used[e.Name] {
			in.Unnamed = append(in.Unnamed, e.Name)
		}
	}
	return in, nil
}

// readState applies MANIFEST's records as far as they can be read.
func readState(fsys vfs.FS, dir string, inc chunk.Incarnation) (manifest.State, error) {
	b, err := vfs.ReadFile(fsys, path.Join(dir, segfile.ManifestName))
	if err != nil {
		return manifest.NewState(inc), err
	}
	records, good, err := manifest.Decode(inc, b)
	state, folded := manifest.Fold(inc, records)
	switch {
	case err != nil:
		return state, err
	case folded != nil:
		return state, folded
	case good == 0:
		return state, fmt.Errorf("%w: no record of this incarnation", manifest.ErrDamaged)
	case good < len(b):
		return state, fmt.Errorf("the last %d bytes of MANIFEST are a torn record", len(b)-good)
	}
	return state, nil
}

// countFile counts an unsealed file's chunks by their heads. The error, if any,
// says why it stopped.
func countFile(fsys vfs.FS, file string, inc chunk.Incarnation, name manifest.Name, before chunk.Epoch) (manifest.Summary, error) {
	sum := manifest.Summary{Incarnation: inc, Generation: name.Generation, FirstLSN: name.FirstLSN, LastLSN: name.FirstLSN - 1}
	err := walkFile(fsys, file, inc, false, func(d *DumpedChunk) error {
		if d.Err != nil || d.Footer != nil {
			return d.Err
		}
		if sum.Size == 0 {
			sum = manifest.NewSummary(inc, name.Generation, &d.Header)
			sum.FirstLSN = min(sum.FirstLSN, name.FirstLSN) // the leader may have compacted the first chunks away (C5)
		} else {
			before = sum.LastEpoch
		}
		sum.Add(&d.Header, before)
		sum.AddSequences(&d.Header, tracking.SequenceBytes(&d.Header, d.Header.TrailerOf(d.Head)))
		return nil
	})
	return sum, err
}

// DumpedChunk is a chunk, a footer, or a range of invalid bytes.
type DumpedChunk struct {
	Position int64
	// Bytes is the chunk's length, or that of the bad stretch.
	Bytes  int64
	Header chunk.Header
	Head   []byte // valid during the visit
	Data   []byte // valid during the visit
	// Footer is set for the block that ends a sealed file; the fields of a chunk are then unset.
	Footer *manifest.Summary
	// Err says why the bytes are no good chunk. A chunk whose head is good and
	// whose data is not has both Header and Err.
	Err error
}

// DumpFile visits everything in a segment file in order: chunks with their data
// checked, bad stretches, the footer. A visit that returns an error ends it.
func DumpFile(fsys vfs.FS, file string, inc chunk.Incarnation, visit func(*DumpedChunk) error) error {
	return walkFile(fsys, file, inc, true, visit)
}

func walkFile(fsys vfs.FS, file string, inc chunk.Incarnation, data bool, visit func(*DumpedChunk) error) error {
	f, err := fsys.OpenFile(file, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	size, err := f.Size()
	if err != nil {
		return err
	}
	limit := size
	footer, err := segfile.ReadFooter(f, inc, size)
	sealed := err == nil
	if sealed {
		limit = footer.Size
	}
	w := segfile.NewWalker(f, inc, 0, limit, data)
	for {
		d := DumpedChunk{}
		d.Header, d.Head, d.Data, d.Position, d.Err = w.Next()
		if errors.Is(d.Err, io.EOF) {
			break
		}
		switch {
		case d.Err == nil:
		case d.Header.LSN != 0 && errors.Is(d.Err, chunk.ErrDataCRC):
			w.Position += int64(d.Header.Length()) // the head is good, so its length can be trusted
		case !w.Resume(d.Position + 1):
			w.Position = limit
		}
		d.Bytes = w.Position - d.Position
		if err := visit(&d); err != nil {
			return err
		}
	}
	if sealed {
		return visit(&DumpedChunk{Position: limit, Bytes: size - limit, Footer: &footer})
	}
	return nil
}
