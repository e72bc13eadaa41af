package catalog

import (
	"errors"
	"fmt"
	"testing"
)

// TestLimits_ofStreams: a virtual host gets as many streams as its limit says, one by
// one, in one command and as partitions, and one more once another is gone.
func TestLimits_ofStreams(t *testing.T) {
	w := newWorld(t, "n1")
	limit := func(most int64) {
		t.Helper()
		if err := w.do(&LimitVHost{Name: "/", Limits: []Limit{{MaxQueues, most}}}).Err(); err != nil {
			t.Fatal(err)
		}
	}
	do := func(what string, body Body, want ...error) Result {
		t.Helper()
		result := w.do(body)
		for i, err := range want {
			if got := result.Outcomes[i].Err(); !errors.Is(got, err) {
				t.Errorf("%s: part %d answers %v, want %v", what, i, got, err)
			}
		}
		return result
	}
	many := func(from, to int) (list []NewStream) {
		for i := from; i < to; i++ {
			list = append(list, newStream(fmt.Sprint("s", i), "n1"))
		}
		return list
	}
	limit(3)
	do("five in one command", &CreateStreams{many(0, 5)}, nil, nil, nil, ErrLimit, ErrLimit)
	do("one that is there", &CreateStreams{many(0, 1)}, nil)
	do("a partition", &CreateSuperStream{VHost: "/", Name: "super", Partitions: []NewPartition{{many(7, 8)[0], "k"}}}, ErrLimit)
	s0, _ := w.state.Stream("/", "s0")
	do("a delete", &DeleteStreams{Streams: []OldStream{{"/", "s0", s0.Incarnation}}}, nil)
	two := []NewPartition{{many(7, 8)[0], "k"}, {many(8, 9)[0], "l"}}
	do("two partitions for one place", &CreateSuperStream{VHost: "/", Name: "super", Partitions: two}, ErrLimit)
	do("one for one place", &CreateStreams{many(9, 10)}, nil)
	if got := w.state.StreamCountIn("/"); got != 3 {
		t.Errorf("%d streams are counted, want 3", got)
	}
	restored, err := Restore(w.state.Encode())
	if err != nil || restored.StreamCountIn("/") != 3 {
		t.Errorf("%d streams are counted after a restart (%v), want 3", restored.StreamCountIn("/"), err)
	}
	limit(0)
	do("none is allowed", &CreateStreams{many(10, 11)}, ErrLimit)
	limit(-1)
	do("without a limit", &CreateStreams{many(10, 20)}, nil)
}

// TestLimits_change: a command changes what it names, and refuses other names.
func TestLimits_change(t *testing.T) {
	w := newWorld(t)
	w.do(&PutUser{Name: "ann"})
	for _, row := range []struct {
		body Body
		want error
	}{
		{&LimitUser{"ann", []Limit{{MaxChannels, 3}}}, nil},
		{&LimitUser{"ann", []Limit{{MaxConnections, 1}}}, nil},
		{&LimitUser{"ann", []Limit{{MaxQueues, 1}}}, ErrBadArgument},
		{&LimitUser{"nobody", nil}, ErrUserMissing},
		{&LimitVHost{"/", []Limit{{MaxChannels, 1}}}, ErrBadArgument},
		{&LimitVHost{"nowhere", nil}, ErrVHostMissing},
		{&PutUser{Name: "ann", Hash: "another"}, nil},
	} {
		if err := w.do(row.body).Err(); !errors.Is(err, row.want) {
			t.Errorf("%+v: %v, want %v", row.body, err, row.want)
		}
	}
	ann, _ := w.state.User("ann")
	if got := fmt.Sprint(ann.Limits); got != "[{max-channels 3} {max-connections 1}]" {
		t.Errorf("ann's limits are %s", got)
	}
	w.do(&LimitUser{"ann", []Limit{{MaxChannels, -1}, {MaxConnections, -5}}})
	if ann, _ = w.state.User("ann"); ann.Limits != nil {
		t.Errorf("limits are left: %v", ann.Limits)
	}
}
