package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker/admission/tokens/tokentest"
	"github.com/millrace/millrace/wire"
)

// resumeDelay is how long a pause outlasts the missing permission.
const resumeDelay = 2 * time.Second

// pauseRig has the stream "s" with the message "0", a Java connection of the user ann, and one of guest, who keeps all permissions.
type pauseRig struct {
	*server
	t           *testing.T
	java, guest *peer
}

func withJavaUser(t *testing.T, test func(*testing.T, *pauseRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &pauseRig{server: serve(t, nil), t: t}
		r.addUser(t, "ann", "pw")
		r.grant("wr")
		r.java = r.openLibrary(t, "Java", "ann", "pw")
		r.guest = r.openLibrary(t, "", "guest", "guest")
		r.guest.create("s")
		r.guest.declare(0, "", "s")
		r.guest.publishNumber(0)
		test(t, r)
	})
}

func (r *pauseRig) grant(granted rights) {
	r.permit(r.t, "ann", "/", "", granted.pattern('w'), granted.pattern('r'))
	synctest.Wait()
}

// wantSilenceFor lets time pass in which the Java connection gets nothing.
func (r *pauseRig) wantSilenceFor(d time.Duration) {
	r.t.Helper()
	pass(r.t, d)
	r.java.wantSilence()
}

func (r *pauseRig) wantRefused(id uint64) {
	r.t.Helper()
	r.java.publish(1, id, "refused")
	r.java.wantErrors(1, wire.CodeAccessRefused, id)
}

func (r *pauseRig) wantConfirmed(id uint64, message string) {
	r.t.Helper()
	r.java.publish(1, id, message)
	r.java.wantConfirms(1, id, 1)
}

// wantStream checks all messages of the stream.
func (r *pauseRig) wantStream(messages ...string) {
	r.t.Helper()
	reader := r.open(r.t)
	reader.subscribe(1, "s", first, 10)
	reader.wantMessages(1, messages...)
	reader.wantSilence()
}

// wantRedeclared acts as the library does after a MetadataUpdate.
func (r *pauseRig) wantRedeclared(name string) {
	r.t.Helper()
	r.java.await(wire.KeyMetadataUpdate)
	if code := r.java.declare(1, name, "s"); code != wire.CodeOK {
		r.t.Fatalf("the library would give up at code %d", code)
	}
}

// A consumer that has had no message would subscribe at "next" again, and so miss those that came meanwhile.
func TestPause_consumerKeepsItsPosition(t *testing.T) {
	for _, left := range []rights{"w", ""} {
		withJavaUser(t, func(t *testing.T, r *pauseRig) {
			r.java.subscribe(1, "s", atNext, 10)
			r.grant(left)
			r.guest.publishNumber(1)
			r.depose(t, "s")
			r.elect(t, "s")
			r.java.send(&wire.Credit{SubscriptionID: 1, Credit: 1})
			r.wantSilenceFor(20 * time.Second)
			r.grant("wr")
			r.java.wantMessages(1, "1")
			r.wantSilenceFor(time.Minute)
		})
	}
}

func TestPause_grantsNothing(t *testing.T) {
	withJavaUser(t, func(t *testing.T, r *pauseRig) {
		r.java.subscribe(1, "s", atNext, 10)
		r.java.declare(1, "", "s")
		r.grant("")
		r.java.send(&wire.StoreOffset{Reference: "app", Stream: "s"}, &wire.StoreOffset{Reference: "app", Stream: "s", Offset: 1})
		for request, code := range map[string]wire.ResponseCode{
			"Subscribe": r.java.subscribe(2, "s", first, 10), "DeclarePublisher": r.java.declare(2, "", "s"), "QueryOffset": r.java.storedOffset().Code,
		} {
			if code != wire.CodeAccessRefused {
				t.Errorf("%s gets code %d", request, code)
			}
		}
		if got := r.guest.storedOffset(); got != foundNothing {
			t.Errorf("it has stored an offset: %+v", got)
		}
		r.do(t, clearPermission("/", "ann"))
		r.java.wantEnd()
	})
}

func TestPause_leavesTheOtherPermissionAlone(t *testing.T) {
	withJavaUser(t, func(_ *testing.T, r *pauseRig) {
		r.java.subscribe(1, "s", atNext, 10)
		r.java.declare(1, "", "s")
		r.grant("w")
		r.wantConfirmed(1, "written")
		r.grant("r")
		r.wantRefused(2)
		r.java.wantMessages(1, "written")
	})
}

func TestPause_lostAgainBeforeItEnds(t *testing.T) {
	withJavaUser(t, func(_ *testing.T, r *pauseRig) {
		r.java.subscribe(1, "s", atNext, 10)
		r.java.declare(1, "", "s")
		r.grant("")
		r.guest.publishNumber(1)
		r.grant("wr")
		r.grant("")
		r.wantSilenceFor(time.Minute)
		r.wantRefused(1)
		r.grant("wr")
		r.java.wantMessages(1, "1")
	})
}

func TestPause_memberLeavesAndRejoins(t *testing.T) {
	withJavaUser(t, func(t *testing.T, r *pauseRig) {
		other := r.openLibrary(t, "", "guest", "guest")
		r.java.join(1, "s")
		r.java.becomes(1, true, fromFirst)
		r.java.wantMessages(1, "0")
		other.join(1, "s")

		r.grant("w")
		stop := r.java.wantUpdate(1, false)
		other.wantSilence() // until the old member has stopped
		r.java.answers(stop, fromNone)
		other.becomes(1, true, atNext)
		r.wantRoles(t, "active")
		other.Close()
		r.wantRoles(t, "none")
		r.guest.publishNumber(1)
		r.wantSilenceFor(5 * time.Minute)

		r.grant("wr")
		r.wantSilenceFor(resumeDelay / 2) // the node that it asks for its offset may not know yet
		r.java.becomes(1, true, wire.FromOffset(1))
		r.java.wantMessages(1, "1")
	})
}

func TestPause_waitingMemberGetsNoTurn(t *testing.T) {
	withJavaUser(t, func(t *testing.T, r *pauseRig) {
		r.guest.join(1, "s")
		r.java.join(1, "s")
		r.grant("w")
		r.guest.Close()
		r.wantSilenceFor(time.Minute)
		r.wantRoles(t, "none")
		r.java.wantCode(r.java.ask(&wire.Unsubscribe{SubscriptionID: 1}), wire.CodeOK)
		r.grant("wr")
		r.wantSilenceFor(time.Minute)
		r.wantRoles(t, "none")
	})
}

func TestPause_unnamedPublisherGoesOnAtOnce(t *testing.T) {
	withJavaUser(t, func(_ *testing.T, r *pauseRig) {
		r.java.declare(1, "", "s")
		r.grant("r")
		r.wantRefused(1)
		r.wantSilenceFor(20 * time.Second)
		r.grant("wr")
		r.wantConfirmed(2, "2")
		r.wantSilenceFor(time.Minute)
		r.wantStream("0", "2")
	})
}

func TestPause_namedPublisherStoresFromTheRefusedID(t *testing.T) {
	for _, backOff := range []time.Duration{0, time.Minute} {
		withJavaUser(t, func(_ *testing.T, r *pauseRig) {
			r.java.declare(1, "writer", "s")
			r.grant("r")
			r.wantRefused(1)
			r.wantRefused(2)
			r.grant("wr")
			r.wantRefused(3) // it was on its way
			r.wantRefused(2)
			r.wantSilenceFor(backOff)
			r.wantConfirmed(1, "1")
			r.wantConfirmed(2, "2")
			r.wantStream("0", "1", "2")
		})
	}
}

// A publisher that lets the library number its messages never returns to a refused id. A MetadataUpdate would
// interrupt it for 5 s, and close it if the permission went again meanwhile.
func TestPause_namedPublisherMaySkipTheRefusedIDs(t *testing.T) {
	withJavaUser(t, func(_ *testing.T, r *pauseRig) {
		r.java.declare(1, "writer", "s")
		r.grant("r")
		r.wantRefused(1)
		r.grant("wr")
		r.wantSilenceFor(resumeDelay)
		r.wantConfirmed(2, "2")
		r.wantSilenceFor(time.Minute)
		r.wantStream("0", "2")
	})
}

// This publisher retries each failed message by itself, and keeps sending new ones.
func TestPause_refusedIDIsNeverConfirmedAsADuplicate(t *testing.T) {
	withJavaUser(t, func(_ *testing.T, r *pauseRig) {
		r.java.declare(1, "writer", "s")
		r.grant("r")
		r.wantRefused(1)
		r.wantRefused(2)
		r.grant("wr")
		r.wantConfirmed(1, "1")
		r.wantRefused(3) // 2 is still due
		r.wantSilenceFor(resumeDelay)
		r.wantConfirmed(3, "3")
		r.java.publish(1, 2, "too late", "duplicate", "4")
		r.java.wantErrors(1, wire.CodePreconditionFailed, 2)
		r.java.wantConfirms(1, 3, 2)
		r.wantStream("0", "1", "3", "4")
	})
}

// A sub-batch carries only the id of its last message, and a resend may pack the messages differently.
func TestPause_resendWithOtherSubBatches(t *testing.T) {
	withJavaUser(t, func(_ *testing.T, r *pauseRig) {
		send := func(first, last uint64) {
			emptyMessages := make([]byte, 4*(last-first+1))
			var frame wire.PublishBuilder
			frame.Begin(nil, 1, 1)
			frame.AddSubBatch(last, 0, uint16(last-first+1), uint32(len(emptyMessages)), emptyMessages)
			r.java.write(frame.End())
		}
		r.java.declare(1, "writer", "s")
		r.grant("r")
		send(1, 3)
		r.java.wantErrors(1, wire.CodeAccessRefused, 3)
		send(4, 20)
		r.java.wantErrors(1, wire.CodeAccessRefused, 20)
		r.grant("wr")
		send(1, 10)
		r.java.wantConfirms(1, 10, 1)
		send(15, 20)
		r.java.wantErrors(1, wire.CodeAccessRefused, 20)
		r.wantSilenceFor(resumeDelay)
		send(15, 20)
		r.java.wantConfirms(1, 20, 1)
		send(11, 14)
		r.java.wantErrors(1, wire.CodePreconditionFailed, 14)
	})
}

func TestPause_publisherOutlastsItsLeader(t *testing.T) {
	for _, resends := range []bool{false, true} {
		withJavaUser(t, func(t *testing.T, r *pauseRig) {
			r.java.declare(1, "writer", "s")
			r.grant("r")
			r.depose(t, "s")
			r.elect(t, "s")
			r.wantSilenceFor(time.Minute)
			r.wantRefused(1)
			r.grant("wr")
			if resends {
				r.java.publish(1, 1, "unanswered")
			}
			r.wantRedeclared("writer")
			r.wantConfirmed(1, "1")
			r.wantSilenceFor(time.Minute)
			r.wantStream("0", "1")
		})
	}
}

func TestPause_consumerOutlastsItsReplica(t *testing.T) {
	withJavaUser(t, func(t *testing.T, r *pauseRig) {
		r.java.subscribe(1, "s", atNext, 10)
		r.grant("w")
		r.addReplica(t, "s", "other", "other:5552")
		r.promote(t, "s", "other")
		r.depose(t, "s")
		r.electOther(t, "s", "other")
		r.takeAway(t, "s", nodeName)
		r.wantSilenceFor(5 * time.Minute)
		r.grant("wr")
		r.java.await(wire.KeyMetadataUpdate)
	})
}

func TestPause_deletionIsAnnouncedAtOnce(t *testing.T) {
	withJavaUser(t, func(_ *testing.T, r *pauseRig) {
		r.java.subscribe(1, "s", atNext, 10)
		r.java.declare(1, "", "s")
		r.grant("")
		r.java.wantSilence()
		r.guest.ask(&wire.Delete{Stream: "s"})
		r.java.await(wire.KeyMetadataUpdate)
		r.grant("wr")
		r.wantSilenceFor(time.Minute)
	})
}

func TestPause_displacedPublisherWaitsForThePermission(t *testing.T) {
	withJavaUser(t, func(_ *testing.T, r *pauseRig) {
		takeOver(r.java, r.guest, "s")
		r.grant("r")
		r.guest.Close()
		r.wantSilenceFor(time.Minute)
		r.grant("wr")
		r.wantRedeclared("r")
	})
}

func TestPause_followsTokenRenewals(t *testing.T) {
	withTokens(t, func(t *testing.T, h *server, issuer *tokentest.Issuer) {
		const both = "write:*/a read:*/b"
		java := h.openLibrary(t, "Java", "", issuer.Token("ann", both))
		java.declare(1, "", "a")
		java.subscribe(1, "b", first, 10)
		java.wantCode(java.ask(plain(1, "", issuer.Token("ann", "configure:*/*"))), wire.CodeOK)
		java.publish(1, 1, "refused")
		java.wantErrors(1, wire.CodeAccessRefused, 1)
		h.fill(t, "b", 1)
		java.wantSilence()
		java.wantCode(java.ask(plain(2, "", issuer.Token("ann", both))), wire.CodeOK)
		java.publish(1, 2, "stored")
		java.wantConfirms(1, 2, 1)
		java.wantDeliver()
	})
}
