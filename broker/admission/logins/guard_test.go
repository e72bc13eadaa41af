package logins

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

var (
	stranger = netip.MustParseAddr("192.0.2.7")
	other    = netip.MustParseAddr("192.0.2.8")
	home     = netip.MustParseAddr("127.0.0.1")
)

// proofTime is how long a check takes here, in virtual time.
const proofTime = 40 * time.Millisecond

// world has users with passwords and counts how many hashes it computes.
type world struct {
	*Guard
	mu        sync.Mutex // guards the fields below
	passwords map[string]string
	proofs    int
	lines     []string
}

// inWorld runs a test in virtual time with two cores, users ann and bob, and at most
// three wrong passwords a minute.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{passwords: map[string]string{"ann": "right", "bob": "right", "guest": "right"}}
		w.Guard = New(Config{
			WrongMax: 3, LoopbackUsers: []string{"guest"}, Timeout: 10 * time.Second,
			Stored: func(user string) (string, bool) {
				w.mu.Lock()
				defer w.mu.Unlock()
				password, known := w.passwords[user]
				return password, known
			},
			Proves: func(stored string, password []byte) bool {
				time.Sleep(proofTime)
				w.mu.Lock()
				defer w.mu.Unlock()
				w.proofs++
				return stored != "" && stored == string(password)
			},
			Warn: func(message string, pairs ...any) {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.lines = append(w.lines, fmt.Sprint(message, pairs))
			},
		})
		w.scheduler.free = 2
		test(t, w)
	})
}

func (w *world) try(from netip.Addr, user, password string) error {
	return w.Password(context.Background(), Endpoint{HTTPPort, from}, user, []byte(password))
}

// set gives a user a password.
func (w *world) set(user, password string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.passwords[user] = password
}

// checked is how many hashes were computed.
func (w *world) checked() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.proofs
}

func (w *world) want(t *testing.T, want error, from netip.Addr, user, password string) {
	t.Helper()
	if err := w.try(from, user, password); !errors.Is(err, want) || (err == nil) != (want == nil) {
		t.Errorf("%s with %q from %s: %v, want %v", user, password, from, err, want)
	}
}

func TestLogins_countsDifferentPasswordsOfAPair(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for range 1000 {
			w.want(t, ErrWrong, stranger, "ann", "old")
		}
		if w.proofs != 1 {
			t.Errorf("one old password costs %d hashes", w.proofs)
		}
		w.want(t, nil, stranger, "ann", "right")
		for i := range 2 {
			w.want(t, ErrWrong, other, "ann", fmt.Sprint("guess", i))
			w.want(t, ErrWrong, stranger, "ann", fmt.Sprint("guess", i))
		}
		w.want(t, ErrLimited, stranger, "ann", "guess3")
		w.want(t, ErrWrong, stranger, "ann", "old") // already counted
		w.want(t, nil, stranger, "ann", "right")    // it succeeded from this address before
		w.want(t, nil, stranger, "bob", "right")
		w.want(t, nil, other, "ann", "right")
		w.want(t, nil, home, "ann", "right")
	})
}

// After three wrong passwords, a user can't log in from that address for a minute. Other addresses
// still work.
func TestLogins_refusesAPairUntilItsMinuteIsOver(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for i := range 3 {
			w.want(t, ErrWrong, stranger, "ann", fmt.Sprint(i))
		}
		w.want(t, nil, other, "ann", "right")
		w.want(t, ErrLimited, stranger, "ann", "right") // else guessing would go on
		time.Sleep(guessWindow - time.Second)
		w.want(t, ErrLimited, stranger, "ann", "right")
		time.Sleep(time.Second)
		w.want(t, nil, stranger, "ann", "right")
	})
}

// A password change clears the cached results and the count of guesses.
func TestLogins_newPasswordsBeginAnew(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.want(t, nil, stranger, "ann", "right")
		for i := range 3 {
			w.want(t, ErrWrong, stranger, "ann", fmt.Sprint(i))
		}
		w.set("ann", "2")
		w.want(t, ErrWrong, stranger, "ann", "right")
		w.want(t, nil, stranger, "ann", "2")
		delete(w.passwords, "ann")
		w.want(t, ErrWrong, stranger, "ann", "2")
		w.want(t, ErrWrong, stranger, "ann", "")
	})
}

func TestLogins_countsBeforeItChecks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var all sync.WaitGroup
		for i := range 250 {
			all.Go(func() { _ = w.try(stranger, "ann", fmt.Sprint(i)) })
		}
		all.Wait()
		if w.proofs != 3 {
			t.Errorf("%d of 250 guesses at once were checked, want 3", w.proofs)
		}
	})
}

func TestLogins_sharesChecks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var all sync.WaitGroup
		for range 500 {
			all.Go(func() { w.want(t, nil, stranger, "ann", "right") })
		}
		all.Wait()
		if w.proofs != 1 {
			t.Errorf("500 logins at once with one password cost %d hashes", w.proofs)
		}
	})
}

// A flood of guesses for many users locks nobody out, even at the same address.
func TestLogins_guessesAtManyUsersKeepNobodyOut(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		ctx, cancel := context.WithCancel(t.Context())
		for i := range 500 {
			go func() { _ = w.Password(ctx, Endpoint{HTTPPort, stranger}, fmt.Sprint("user", i), []byte("guess")) }()
		}
		synctest.Wait()
		quick := func(within time.Duration, from netip.Addr, user string) {
			t.Helper()
			begin := time.Now()
			w.want(t, nil, from, user, "right")
			if took := time.Since(begin); took > within {
				t.Errorf("%s from %s waited for %v", user, from, took)
			}
		}
		quick(2*proofTime, other, "ann")
		quick(2*proofTime, stranger, "bob")
		time.Sleep(5 * time.Second)
		if n := w.checked(); n > 150 {
			t.Errorf("%d guesses were checked within 5 s", n)
		}
		w.set("eve", "right")
		quick(slowedPause+2*proofTime, stranger, "eve")
		cancel()
		synctest.Wait()
		w.Guard.mu.Lock() // the last check is still running
		if len(w.scheduler.checks) > 1 || len(w.scheduler.order) > 0 {
			t.Errorf("%d checks are left of clients that have gone", len(w.scheduler.checks))
		}
		w.Guard.mu.Unlock()
		time.Sleep(time.Second)
	})
}

func TestLogins_lateIsNotWrong(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.scheduler.free = 0 // all cores are busy for ever
		for i := range 5 {
			w.want(t, ErrLate, stranger, "ann", fmt.Sprint(i))
		}
		w.scheduler.free = 1
		w.want(t, nil, stranger, "ann", "right")
		if f := w.Failures(); !slices.Contains(f, Failures{HTTPPort, "late", 5}) {
			t.Errorf("counted is %v", f)
		}
	})
}

func TestLogins_loopback(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for i := range 10 {
			w.want(t, ErrWrong, home, "ann", fmt.Sprint(i))
		}
		w.want(t, nil, home, "guest", "right")
		w.want(t, nil, netip.MustParseAddr("::ffff:127.0.0.1"), "guest", "right")
		w.want(t, ErrLoopbackOnly, stranger, "guest", "right")
		w.want(t, ErrWrong, stranger, "guest", "wrong")
	})
}

func TestLogins_certificates(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for user, want := range map[string]error{"ann": nil, "nobody": ErrWrong, "guest": ErrLoopbackOnly} {
			if err := w.Certified(Endpoint{StreamPort, stranger}, user); !errors.Is(err, want) {
				t.Errorf("%s: %v", user, err)
			}
		}
	})
}

func TestLogins_isBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("it only computes")
	}
	inWorld(t, func(t *testing.T, w *world) {
		w.want(t, ErrWrong, stranger, strings.Repeat("x", userBytesMax+1), "right")
		if len(w.pairs) > 0 || w.proofs > 0 || len(w.lines[0]) > userBytesMax {
			t.Errorf("%d pairs, %d proofs, line %q", len(w.pairs), w.proofs, w.lines)
		}
		now := time.Now()
		for i := range 3 * keptMax {
			_ = w.pairLocked(pairKey{address: stranger, user: fmt.Sprint(i)}, now)
			keep(w.wrong, w.digest("ann", "", secret{bytes: fmt.Append(nil, i)}), now.Add(rememberedFor), now)
		}
		if len(w.pairs) > keptMax || len(w.wrong) > keptMax || len(w.pairs) < keptMax/2 {
			t.Errorf("%d pairs and %d outcomes are kept", len(w.pairs), len(w.wrong))
		}
	})
}

func TestLogins_logIsShort(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for range 100 {
			w.want(t, ErrWrong, stranger, "ann", "old")
		}
		if len(w.lines) != 1 || !strings.Contains(w.lines[0], "ann") || strings.Contains(w.lines[0], "old") {
			t.Fatalf("the log says %q", w.lines)
		}
		for i := range 100 {
			w.want(t, ErrWrong, home, fmt.Sprint("user", i), "old")
		}
		if len(w.lines) != linesMax {
			t.Fatalf("%d lines in a minute", len(w.lines))
		}
		time.Sleep(logWindow)
		w.want(t, ErrWrong, stranger, "ann", "old")
		if last := w.lines[len(w.lines)-1]; len(w.lines) != linesMax+1 || !strings.HasSuffix(last, "repeated 99 others 81]") {
			t.Errorf("the next line is %q", last)
		}
	})
}
