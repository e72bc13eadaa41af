package logins

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/cluster/password/scram"
)

// setKeys gives a user keys for SHA-256 that accept a client key, and no password.
func (w *world) setKeys(user, clientKey string) string {
	sum := sha256.Sum256([]byte(clientKey))
	text := scram.Keys{Mechanism: scram.SHA256, Rounds: scram.RoundsMin, Salt: []byte("salt"), StoredKey: sum[:], ServerKey: sum[:]}.Text()
	w.set(user, text)
	return text // which this world's Proves takes for the password
}

func (w *world) tryKey(user string, m scram.Mechanism, key string) error {
	return w.ClientKey(context.Background(), Endpoint{KafkaPort, stranger}, user, scram.ClientKey{Mechanism: m, Bytes: []byte(key)})
}

func TestClientKey_isNoPassword(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		password := w.setKeys("ann", "key")
		if err := w.tryKey("ann", scram.SHA256, "key"); err != nil {
			t.Fatal(err)
		}
		w.want(t, nil, stranger, "ann", password)
		// Both results are cached now.
		w.want(t, ErrWrong, stranger, "ann", "key")
		if w.tryKey("ann", scram.SHA256, password) == nil || w.tryKey("ann", scram.SHA512, "key") == nil {
			t.Error("a password, or the other mechanism's key, passes for the key")
		}
		w.setKeys("ann", "new")
		if w.tryKey("ann", scram.SHA256, "key") == nil {
			t.Error("the old key still works")
		}
		w.setKeys("guest", "key")
		if err := w.tryKey("guest", scram.SHA256, "key"); !errors.Is(err, ErrLoopbackOnly) {
			t.Errorf("guest from afar: %v", err)
		}
	})
}

func TestClientKey_sharesTheLimitWithPasswords(t *testing.T) {
	for keys := range 4 {
		inWorld(t, func(t *testing.T, w *world) {
			password := w.setKeys("ann", "key")
			for i := range 3 {
				if guess := fmt.Sprint("guess", i); i >= keys {
					w.want(t, ErrWrong, stranger, "ann", guess)
				} else if err := w.tryKey("ann", scram.SHA256, guess); !errors.Is(err, ErrWrong) {
					t.Error(err)
				}
			}
			w.want(t, ErrLimited, stranger, "ann", password)
			if err := w.tryKey("ann", scram.SHA256, "key"); !errors.Is(err, ErrLimited) {
				t.Errorf("after %d wrong keys and %d wrong passwords: %v", keys, 3-keys, err)
			}
			time.Sleep(guessWindow)
			if err := w.tryKey("ann", scram.SHA256, "key"); err != nil {
				t.Error(err)
			}
		})
	}
}

// The Kafka port closes the connection at the limit, which a stranger can see.
func TestClientKey_meetsTheLimitForEveryName(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.setKeys("ann", "key")
		for _, user := range []string{"ann", "bob", "nobody"} {
			w.lines = nil
			for i, want := range []error{ErrWrong, ErrWrong, ErrWrong, ErrLimited} {
				if err := w.tryKey(user, scram.SHA256, fmt.Sprint("guess", i)); !errors.Is(err, want) {
					t.Errorf("guess %d for %s: %v, want %v", i, user, err, want)
				}
			}
			if log := strings.Join(w.lines, "\n"); !strings.Contains(log, ErrLimited.Error()) {
				t.Errorf("the log doesn't name the limit for %s:\n%s", user, log)
			}
		}
	})
}

func TestClientKey_takesAsLongForEveryName(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.setKeys("ann", "key")
		for i := range 6 {
			var took []time.Duration
			for _, user := range []string{"ann", "bob", "nobody"} {
				began := time.Now()
				if w.tryKey(user, scram.SHA256, fmt.Sprint("guess", i)) == nil {
					t.Fatal("a wrong key was accepted")
				}
				took = append(took, time.Since(began))
			}
			if took[0] != took[1] || took[0] != took[2] || i == 0 && took[0] != proofTime {
				t.Errorf("guess %d takes %v with keys, without keys and without a user", i, took)
			}
		}
		w.want(t, nil, stranger, "bob", "right") // bob has no keys, so nobody has guessed at its password
		log := strings.Join(w.lines, "\n")
		if !strings.Contains(log, "has no keys for SCRAM-SHA-256") || !strings.Contains(log, "does not exist") {
			t.Errorf("the log doesn't say why:\n%s", log)
		}
	})
}

// HTTP tells a client when it is over the limit, and does not delay its refusals.
func TestClientKey_theLimitRevealsNoUser(t *testing.T) {
	for seed := range uint64(50) {
		inWorld(t, func(t *testing.T, w *world) {
			w.setKeys("ann", "key")
			random := rand.New(rand.NewPCG(seed, 0))
			for step := range 16 {
				byScram, guess := random.IntN(2) == 0, fmt.Sprint("guess", random.IntN(8))
				var seen []string
				for _, user := range []string{"ann", "bob", "nobody"} {
					began := time.Now()
					limited := false
					if byScram {
						_ = w.tryKey(user, scram.SHA256, guess) // the port has one text for all causes
					} else {
						limited = errors.Is(w.try(stranger, user, guess), ErrLimited)
					}
					seen = append(seen, fmt.Sprint(limited, time.Since(began)))
				}
				if seen[0] != seen[1] || seen[0] != seen[2] {
					t.Fatalf("seed %d, step %d: users with keys, without keys, and unknown ones get %q", seed, step, seen)
				}
				if step == 7 {
					time.Sleep(guessWindow)
				}
			}
		})
	}
}

func TestClientKey_withoutKeysBuysNoGuesses(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.want(t, ErrWrong, stranger, "bob", "first")
		for i := range 10 {
			_ = w.tryKey("bob", scram.SHA256, fmt.Sprint(i))
		}
		w.want(t, ErrLimited, stranger, "bob", "second")
		w.want(t, ErrLimited, stranger, "bob", "third")
		w.want(t, ErrLimited, stranger, "bob", "right")
	})
}

func TestClientKey_manyClientsShareOneCheck(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.setKeys("ann", "key")
		var clients sync.WaitGroup
		for range 1000 {
			clients.Go(func() {
				if err := w.tryKey("ann", scram.SHA256, "key"); err != nil {
					t.Error(err)
				}
			})
		}
		clients.Wait()
		if w.checked() != 1 {
			t.Errorf("%d hashes were computed", w.checked())
		}
	})
}
