// Package tables checks the invariants of compaction by key, T1 to T5 in integration/INVARIANTS.md. A log's table is the
// last value of each key. The checks share no code with the cleaner, and don't care which replaced messages are left.
package tables

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
)

// Message is one message of a partition, as Kafka's readers see it.
type Message struct {
	Offset     uint64
	Key, Value []byte // nil is null
	// Stays means that the message replaces nothing and is never removed, although readers may see a key.
	Stays bool
}

func (m Message) String() string {
	if m.Value == nil {
		return fmt.Sprintf("%d: %.40q=null", m.Offset, m.Key)
	}
	return fmt.Sprintf("%d: %.40q=%.40q", m.Offset, m.Key, m.Value)
}

// Table maps each key that is not deleted to its last message.
type Table map[string]Message

// Of returns the table that a reader builds from messages in the order of their offsets.
func Of(messages []Message) Table {
	table := Table{}
	for _, m := range messages {
		switch {
		case m.Key == nil:
		case m.Value == nil:
			delete(table, string(m.Key))
		default:
			table[string(m.Key)] = m
		}
	}
	return table
}

// Differs returns an error that names the first key in which a table differs from the wanted one.
func (t Table) Differs(want Table) error {
	for _, key := range slices.Sorted(maps.Keys(want)) {
		got, ok := t[key]
		if !ok {
			return fmt.Errorf("a key is missing, whose last message is %s", want[key])
		}
		if !bytes.Equal(got.Value, want[key].Value) {
			return fmt.Errorf("a key has the old value %s, in place of %s", got, want[key])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(t)) {
		if _, ok := want[key]; !ok {
			return fmt.Errorf("a deleted key has returned: %s", t[key])
		}
	}
	return nil
}

// Written are all committed messages of a partition, in the order of their offsets.
type Written []Message

// between returns the messages from one offset up to another.
func (w Written) between(first, next uint64) Written {
	at := func(offset uint64) int {
		i, _ := slices.BinarySearchFunc(w, offset, func(m Message, o uint64) int { return int(int64(m.Offset - o)) })
		return i
	}
	return w[at(first):at(max(first, next))]
}

// CheckOriginal checks T2: the messages come in order, with the offsets and bytes that they were written with.
func (w Written) CheckOriginal(got []Message) error {
	for i, m := range got {
		if i > 0 && m.Offset <= got[i-1].Offset {
			return fmt.Errorf("T2: %s follows %s", m, got[i-1])
		}
		want := w.between(m.Offset, m.Offset+1)
		if len(want) == 0 || !same(m.Key, want[0].Key) || !same(m.Value, want[0].Value) {
			return fmt.Errorf("T2: got %s, but %v was written", m, want)
		}
	}
	return nil
}

func same(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }

// Check checks T1 and T2 for the messages of a consistent copy, or T3 for those that a reader got. The copy's offsets go
// from first, where retention has left it, up to next.
func (w Written) Check(got []Message, first, next uint64) error {
	if err := w.CheckOriginal(got); err != nil {
		return err
	}
	want := w.between(first, next)
	if err := Of(got).Differs(Of(want)); err != nil {
		return fmt.Errorf("T1: offsets %d to %d: %w", first, next, err)
	}
	for _, m := range want {
		if stays := m.Key == nil || m.Stays; stays && len(Written(got).between(m.Offset, m.Offset+1)) == 0 {
			return fmt.Errorf("T1: %s is missing, although nothing can replace it", m)
		}
	}
	return nil
}
