package history

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// File is the name of the history in a run's folder.
const File = "history.jsonl"

// Event is one line of the file. Exactly one field is set.
type Event struct {
	Run      *Run      `json:"run,omitempty"`
	Stream   *Stream   `json:"stream,omitempty"`
	Op       *Op       `json:"op,omitempty"`
	Fault    *Fault    `json:"fault,omitempty"`
	Leader   *Leader   `json:"leader,omitempty"`
	Status   *Status   `json:"status,omitempty"`
	Exit     *Exit     `json:"exit,omitempty"`
	Usage    *Usage    `json:"usage,omitempty"`
	Recovery *Recovery `json:"recovery,omitempty"`
	Replica  *Replica  `json:"replica,omitempty"`
	Command  *Command  `json:"command,omitempty"`
	Pause    *Pause    `json:"pause,omitempty"`
	Census   *Census   `json:"census,omitempty"`
	Part     *Part     `json:"part,omitempty"`
	Step     *Step     `json:"step,omitempty"`
	Table    *Table    `json:"table,omitempty"`
}

// History holds the events of a run, in the order in which they were recorded.
type History struct {
	Run        Run
	Streams    []*Stream
	Ops        []*Op
	Faults     []*Fault
	Leaders    []*Leader
	Statuses   []*Status
	Exits      []*Exit
	Usage      []*Usage
	Recoveries []*Recovery
	Replicas   []*Replica
	Commands   []*Command
	Pauses     []*Pause
	Censuses   []*Census
	Parts      []*Part
	Steps      []*Step
	Tables     []*Table
}

// Read loads the history in a run's folder.
func Read(dir string) (*History, error) {
	file, err := os.Open(filepath.Join(dir, File))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	h := &History{}
	for line, in := 1, json.NewDecoder(bufio.NewReader(file)); in.More(); line++ {
		var e Event
		if err := in.Decode(&e); err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", file.Name(), line, err)
		}
		if e.Run != nil {
			h.Run = *e.Run
		}
		collect(&h.Streams, e.Stream)
		collect(&h.Ops, e.Op)
		collect(&h.Faults, e.Fault)
		collect(&h.Leaders, e.Leader)
		collect(&h.Statuses, e.Status)
		collect(&h.Exits, e.Exit)
		collect(&h.Usage, e.Usage)
		collect(&h.Recoveries, e.Recovery)
		collect(&h.Replicas, e.Replica)
		collect(&h.Commands, e.Command)
		collect(&h.Pauses, e.Pause)
		collect(&h.Censuses, e.Census)
		collect(&h.Parts, e.Part)
		collect(&h.Steps, e.Step)
		collect(&h.Tables, e.Table)
	}
	return h, nil
}

func collect[T any](list *[]*T, event *T) {
	if event != nil {
		*list = append(*list, event)
	}
}

// Recorder writes a history. It is safe for concurrent use.
type Recorder struct {
	began time.Time

	mu   sync.Mutex // guards all below
	file *os.File
	out  *bufio.Writer
	err  error // the first failed write
}

// NewRecorder creates the folder and the file, and starts the run's clock.
func NewRecorder(dir string) (*Recorder, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	file, err := os.Create(filepath.Join(dir, File))
	if err != nil {
		return nil, err
	}
	return &Recorder{began: time.Now(), file: file, out: bufio.NewWriterSize(file, 1<<16)}, nil
}

// Now returns the time since the start of the run.
func (r *Recorder) Now() time.Duration { return time.Since(r.began) }

// Record appends an event. Close reports any error.
func (r *Recorder) Record(e Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = cmp.Or(r.err, json.NewEncoder(r.out).Encode(e))
}

// Close completes the file. Later events are dropped.
func (r *Recorder) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Join(r.err, r.out.Flush(), r.file.Close())
}
