package kafkadiff

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
)

// A recording is Kafka's answers to one program, as compressed JSON.
type recording struct {
	Kafka   string // its version
	Program string // a hash of the steps, so that a changed generator is noticed
	Answers []Answer
}

func (p Program) hash() string { return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Append(nil, p.Steps))) }

func (p Program) recordingIn(dir string) string {
	return filepath.Join(dir, fmt.Sprintf("%d.json.gz", p.Seed))
}

// Record writes the answers of a version of Kafka into a folder.
func Record(dir string, p Program, version string, answers []Answer) error {
	var file bytes.Buffer
	packer := gzip.NewWriter(&file)
	encoder := json.NewEncoder(packer)
	encoder.SetIndent("", "\t")
	if err := encoder.Encode(recording{Kafka: version, Program: p.hash(), Answers: answers}); err != nil {
		return err
	}
	if err := packer.Close(); err != nil {
		return err
	}
	return os.WriteFile(p.recordingIn(dir), file.Bytes(), 0o644)
}

// Recorded returns the answers that Record has written.
func Recorded(dir string, p Program) ([]Answer, error) {
	file, err := os.Open(p.recordingIn(dir))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var r recording
	unpacker, err := gzip.NewReader(file)
	if err == nil {
		err = json.NewDecoder(unpacker).Decode(&r)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", file.Name(), err)
	case r.Program != p.hash() || len(r.Answers) != len(p.Steps):
		return nil, fmt.Errorf("%s belongs to another program: record it again with RECORD=1, as docs/internals/testing.md describes", file.Name())
	}
	return r.Answers, nil
}
