package broker_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/notices"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/wire"
)

func (h *server) openLibrary(t *testing.T, platform, user, password string) *peer {
	p := h.dialWithoutDeadline(t)
	p.platform = platform
	p.advance(5, user, password, &wire.Tune{})
	return p
}

func TestLibraries_withOnlyTheWritePermission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := serveReal(t, vfstest.NewMem(), "data", nil)
		owner := h.open(t)
		owner.create("s")
		owner.create("hidden")
		h.addUser(t, "ann", "pw")
		h.permit(t, "ann", "/", "", "^s$", "")

		java := h.openLibrary(t, "Java", "ann", "pw")
		java.declare(1, "r", "s")
		java.publish(1, 7, "stored")
		java.wantConfirms(1, 7, 1)
		if got := java.ask(&wire.QueryPublisherSequence{Reference: "r", Stream: "s"}).(*wire.QueryPublisherSequenceResponse); got.Sequence != 7 {
			t.Errorf("its next run would reuse ids: %+v", got)
		}

		python := h.openLibrary(t, "Python", "ann", "pw")
		python.declare(1, "", "hidden")
		python.wantCode(python.ask(&wire.DeletePublisher{PublisherID: 1}), wire.CodeOK)

		golang := h.openLibrary(t, "Golang", "ann", "pw")
		wantMetadata := func(hidden, absent wire.ResponseCode) {
			t.Helper()
			answer := golang.ask(&wire.Metadata{Streams: wire.StringsOf("hidden", "absent")}).(*wire.MetadataResponse)
			if both := slices.Collect(answer.Streams.All()); both[0].Code != hidden || both[1].Code != absent {
				t.Errorf("metadata: %+v", both)
			}
		}
		wantMetadata(wire.CodeStreamNotAvailable, wire.CodeStreamNotAvailable) // its StreamExists is true only for OK
		h.permit(t, "ann", "/", ".*", "^s$", "")
		wantMetadata(wire.CodeOK, wire.CodeStreamDoesNotExist)
	})
}

func TestLibraries_getNoSequenceWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := serveTwo(t, nil)
		n.created(t, "s")
		java := n.openLibrary(t, "Java", "guest", "guest")
		n.wire.cut()
		java.send(&wire.QueryPublisherSequence{Reference: "r", Stream: "s"})
		java.wantClose(wire.CodeStreamNotAvailable)
	})
}

func TestStartsAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var list notices.List
		h := serveReal(t, vfstest.NewMem(), "data", func(c *broker.Config) { c.Notices = &list })
		p := h.open(t)
		p.create("s")
		p.declare(1, "", "s")
		p.publish(1, 1, "a", "b")
		p.wantConfirms(1, 1, 2)
		for offset, want := range []int{0, 0, 0, 1} {
			p.subscribe(uint8(offset), "s", wire.FromOffset(uint64(offset)), 0)
			synctest.Wait()
			if got := list.Current(); len(got) != want {
				t.Errorf("after a subscription at %d: %v", offset, got)
			}
		}
		p.Close()
		time.Sleep(16 * time.Minute)
		if got := list.Current(); len(got) > 0 {
			t.Errorf("the report never ends: %v", got)
		}
	})
}

func TestLibraries_javaJoinsAllItsGroupsFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveStream(t, nil)
		java := h.openLibrary(t, "Java", "guest", "guest")
		java.skip[wire.KeyConsumerUpdate] = true
		for id, name := range []string{"a", "b", "c", "d"} {
			time.Sleep(300 * time.Millisecond)
			java.subscribe(uint8(id), "s", wire.FromOffset(0), 1, "name", name, "single-active-consumer", "true")
		}
		early := len(java.skipped)
		time.Sleep(time.Second)
		java.ask(&wire.DeletePublisher{})
		if early != 0 || len(java.skipped) != 4 {
			t.Errorf("%d ConsumerUpdates, %d of them between the subscriptions", len(java.skipped), early)
		}
	})
}

// The JavaScript client sends no name, but queries its offset on the same connection.
func TestGroupFilters_includeImpliedNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _ := serveStream(t, nil)
		p := h.open(t)
		p.ask(&wire.QueryOffset{Reference: "app", Stream: "s"})
		p.subscribe(0, "s", wire.FromOffset(0), 1, "filter.0", "eu")
		if got := h.broker.GroupFilters(); len(got) != 1 || got[0].Group != "app" {
			t.Errorf("got %+v", got)
		}
	})
}

func TestLibraries_javaStoresZeroOnlyForAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		java := serveReal(t, vfstest.NewMem(), "data", nil).openLibrary(t, "Java", "guest", "guest")
		java.create("s")
		java.declare(1, "", "s")
		for _, want := range []wire.ResponseCode{wire.CodeNoOffset, wire.CodeOK} {
			synctest.Wait()
			java.send(&wire.StoreOffset{Reference: "app", Stream: "s"})
			java.wantCode(java.ask(&wire.QueryOffset{Reference: "app", Stream: "s"}), want)
			java.publish(1, 1, "a")
			java.wantConfirms(1, 1, 1)
		}
	})
}

func TestStartsAhead_ofAMemberThatAnswersFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var list notices.List
		h := serveReal(t, vfstest.NewMem(), "data", func(c *broker.Config) { c.Notices = &list })
		p := h.open(t)
		p.create("s")
		p.subscribe(0, "s", wire.FromOffset(100), 0, "name", "app", "single-active-consumer", "true")
		p.answers(p.wantUpdate(0, true), wire.OffsetSpec{Type: wire.OffsetFirst})
		synctest.Wait()
		if len(list.Current()) != 1 {
			t.Error("it is not reported")
		}
	})
}

func TestGroupFilters_untrackedConsumersShareNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStartRig(t, "^live$", 0)
		for id, region := range []string{"eu", "us"} {
			r.operator.subscribe(uint8(id), "s", first, 1, "name", "live", "filter.0", region)
		}
		if got := r.broker.GroupFilters(); len(got) != 1 || got[0].Ungrouped > 0 {
			t.Errorf("got %+v", got)
		}
	})
}

// These libraries take "access refused" for a deleted stream, and would stay closed after the permission is corrected.
func TestLibraries_outlastAWrongPermission(t *testing.T) {
	for _, platform := range []string{".NET", "Golang"} {
		inTime(t, platform, func(t *testing.T) {
			h, _ := serveGroup(t, nil)
			h.addUser(t, "ann", "pw")
			for pattern, want := range map[string]wire.ResponseCode{"^typo$": wire.CodeStreamNotAvailable, "^s$": wire.CodeOK} {
				h.permit(t, "ann", "/", "", pattern, pattern)
				answer := h.openLibrary(t, platform, "ann", "pw").ask(&wire.Metadata{Streams: wire.StringsOf("s")}).(*wire.MetadataResponse)
				if got := slices.Collect(answer.Streams.All())[0].Code; got != want {
					t.Errorf("with %s: %s, want %s", pattern, got, want)
				}
			}
		})
	}
}
