package vfs_test

import (
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func TestInlineSyncer_answersInSubmit(t *testing.T) {
	m := vfstest.NewMem()
	faulty := vfstest.NewFaulty(m)
	faulty.Add(vfstest.Rule{Ops: vfstest.OpSync, After: 2, Times: 1, Fault: vfstest.Fault{Err: syscall.EIO}})
	f := create(t, faulty, "/a", "x")
	s := vfs.NewInlineSyncer()
	var answers []error
	submit := func() { s.Submit(f, func(err error) { answers = append(answers, err) }) }
	submit()
	// A request from inside an answer is taken by the same loop.
	s.Submit(f, func(error) { submit() })
	submit()
	submit()
	if len(answers) != 4 || answers[0] != nil || answers[1] == nil {
		t.Fatalf("answers %v", answers)
	}
	if !errors.Is(answers[3], vfs.ErrPoisoned) {
		t.Errorf("after a failed sync: %v", answers[3])
	}
	must(t, s.Close())
}

func TestInlineSyncer_holdsOneRequest(t *testing.T) {
	m := vfstest.NewMem()
	a, b := create(t, m, "/a", "x"), create(t, m, "/b", "x")
	s := vfs.NewInlineSyncer()
	var order []string
	submit := func(f vfs.File, name string) { s.Submit(f, func(error) { order = append(order, name) }) }
	s.Hold()
	submit(a, "a1")
	submit(b, "b1")
	submit(a, "a2") // covers a1
	s.Hold()
	submit(b, "b2")
	s.Forget(b) // a file with requests is not forgotten
	s.Resume()
	if want := []string{"b1", "a1", "a2", "b2"}; !slices.Equal(order, want) {
		t.Errorf("answered %v, want %v", order, want)
	}
	if st := s.Stats(); st.Count != 3 || st.Requests != 4 || st.Waiting != 0 {
		t.Errorf("stats %+v", st)
	}
}
