package metaraft

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
)

// machine is raft's state machine. Raft calls it from one goroutine at a time.
type machine struct {
	view    *view
	marks   *logMarks // nil if nothing shortens the log
	failed  func(error)
	state   *catalog.State
	applied uint64 // index of the last entry in state
	// published is the index that an earlier raft instance has brought the view (the catalog
	// that readers see) to. The machine publishes nothing while it replays the entries before
	// it.
	published uint64
	broken    error // once set, nothing more is applied
	// logEvent, if set, gets the audit events after the index logged. Earlier entries are a
	// replay.
	logEvent func(*catalog.Event)
	logged   uint64
}

// Apply applies one entry.
func (m *machine) Apply(log *raft.Log) any { return m.ApplyBatch([]*raft.Log{log})[0] }

// ApplyBatch applies entries and publishes the state after the last one.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	answers := make([]any, len(logs))
	var changes []catalog.Change
	for i, log := range logs {
		m.applied = log.Index
		if log.Type != raft.LogCommand {
			continue
		}
		if m.broken != nil {
			answers[i] = m.broken
			continue
		}
		if m.marks != nil && log.Index > m.published {
			m.marks.add(log.Index, len(log.Data))
		}
		next, result, changed, err := m.state.Apply(log.Data)
		if err != nil {
			m.stop(fmt.Errorf("apply catalog command at index %d: %w", log.Index, err))
			answers[i] = m.broken
			continue
		}
		m.logEvents(next, log.Index)
		m.state = next
		changes = append(changes, changed...)
		answers[i] = result
	}
	m.publish(changes)
	return answers
}

// logEvents logs what the next state adds.
func (m *machine) logEvents(next *catalog.State, index uint64) {
	if m.logEvent != nil && index > m.logged {
		for e := range next.EventsAfter(m.state) {
			m.logEvent(e)
		}
	}
}

func (m *machine) publish(changes []catalog.Change) {
	if m.applied < m.published || m.broken != nil {
		return
	}
	if m.published > 0 { // the replay is over: report only what is new
		m.published = 0
		changes = catalog.Diff(m.view.state.Load(), m.state)
	}
	m.view.publish(m.state, m.applied, changes)
}

func (m *machine) stop(err error) {
	m.broken = fmt.Errorf("%w: %w", ErrFailed, err)
	m.failed(err)
}

// Snapshot is cheap because the state is immutable. Persist encodes it.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	if m.broken != nil {
		return nil, m.broken // the state lacks what could not be applied
	}
	return &snapshot{m.state, m.applied}, nil
}

// Restore replaces the state with a snapshot.
func (m *machine) Restore(r io.ReadCloser) error {
	defer r.Close()
	source := &snapshotSource{Reader: r}
	body := bufio.NewReader(source)
	index := unframe(body)
	next, err := catalog.RestoreFrom(body)
	if source.failure != nil { // the snapshot may be sound, so the machine goes on
		return fmt.Errorf("read catalog snapshot: %w", source.failure)
	}
	if err != nil {
		m.stop(err)
		return err
	}
	before := m.state
	if before.Version() > 0 { // the node has lagged; a start logs no old events
		m.logEvents(next, index)
	}
	m.state = next
	m.applied = index
	if m.published == 0 {
		m.publish(catalog.Diff(before, next))
	}
	return nil
}

// snapshotMagic begins a snapshot. The index of its last entry follows, because raft does not
// pass that to Restore.
const snapshotMagic = "MRCAT1\r\n"

// unframe takes a snapshot's index, and leaves its state. Old snapshots hold only the state.
func unframe(r *bufio.Reader) (index uint64) {
	head, err := r.Peek(len(snapshotMagic) + 8)
	if err != nil || !bytes.HasPrefix(head, []byte(snapshotMagic)) {
		return 0
	}
	index = binary.BigEndian.Uint64(head[len(snapshotMagic):])
	_, _ = r.Discard(len(head)) // they are buffered
	return index
}

// snapshotSource remembers a failed read, to tell it from a malformed snapshot.
type snapshotSource struct {
	io.Reader
	failure error
}

func (s *snapshotSource) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if err != nil && err != io.EOF {
		s.failure = err
	}
	return n, err
}

// snapshot is a state that waits to be written.
type snapshot struct {
	state   *catalog.State
	applied uint64
}

func (f *snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(binary.BigEndian.AppendUint64([]byte(snapshotMagic), f.applied)); err != nil {
		sink.Cancel()
		return fmt.Errorf("write catalog snapshot: %w", err)
	}
	if err := f.state.EncodeTo(sink); err != nil {
		sink.Cancel()
		return fmt.Errorf("write catalog snapshot: %w", err)
	}
	return sink.Close()
}

func (f *snapshot) Release() {}
