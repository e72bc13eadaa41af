package tokens

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/millrace/millrace/internal/wait"
)

const (
	// reloadPause is the least time between two loads. A token with a new key may wait that long, and
	// then for the load.
	reloadPause = 2 * time.Second
	// refreshEvery bounds how long a key is accepted after the issuer has withdrawn it.
	refreshEvery = time.Minute
	// retryEvery is refreshEvery after a load that failed.
	retryEvery = 10 * time.Second
	// loadTimeout leaves a waiting client time to finish its handshake.
	loadTimeout = 5 * time.Second
)

// keyRing holds the issuer's keys. Its goroutine loads them, and logins only ask it to.
type keyRing struct {
	load    source
	current atomic.Pointer[keySet]
	begun   atomic.Uint64 // counts the key loads that have begun
	wanted  chan struct{}
}

// keySet is the outcome of a load.
type keySet struct {
	keys     keyList // of an earlier load, if err is set
	err      error
	number   uint64        // of the load
	replaced chan struct{} // closed when the next load has ended
}

func newKeyRing(load source) *keyRing {
	k := &keyRing{load: load, wanted: make(chan struct{}, 1)}
	k.current.Store(&keySet{replaced: make(chan struct{})})
	return k
}

func (k *keyRing) run(ctx context.Context, changed func(error)) {
	for {
		last := k.current.Load()
		next := k.loadAfter(ctx, last)
		if ctx.Err() != nil {
			return
		}
		k.current.Store(next)
		close(last.replaced)
		if (next.err == nil) != (last.err == nil) {
			changed(next.err)
		}
		due := time.After(refreshEvery)
		if next.err != nil {
			due = time.After(retryEvery)
		}
		select {
		case <-time.After(reloadPause):
		case <-ctx.Done():
		}
		select {
		case <-k.wanted:
		case <-due:
		case <-ctx.Done():
			return
		}
	}
}

func (k *keyRing) loadAfter(ctx context.Context, last *keySet) *keySet {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	next := &keySet{number: k.begun.Add(1), replaced: make(chan struct{})}
	next.keys, next.err = k.load(ctx)
	if next.err != nil {
		next.keys = last.keys
	}
	return next
}

// prove checks a signature. Only a load that began after the token arrived can show that the
// signature is wrong, because the issuer may have made the key a moment ago.
func (k *keyRing) prove(ctx context.Context, signed *jose.JSONWebSignature) error {
	header := signed.Signatures[0].Header
	arrived := k.begun.Load()
	for {
		set := k.current.Load()
		switch {
		case slices.ContainsFunc(set.keys.usable, func(key jose.JSONWebKey) bool { return proves(key, signed) }):
			return nil
		case set.number > arrived && set.err != nil:
			return fmt.Errorf("%w: %w", ErrNoKeys, set.err)
		case set.number > arrived:
			return refusal("no key of the issuer has made its signature (kid %.100q)%s", header.KeyID, set.keys.skippedText(header.KeyID))
		}
		wait.Signal(k.wanted)
		select {
		case <-set.replaced:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", ErrNoKeys, ctx.Err())
		}
	}
}

// proves verifies the signature with a key, unless the token names another key id or algorithm.
func proves(key jose.JSONWebKey, signed *jose.JSONWebSignature) bool {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	if header := signed.Signatures[0].Header; differ(key.KeyID, header.KeyID) || differ(key.Algorithm, header.Algorithm) {
		return false
	}
	_, err := signed.Verify(key.Key)
	return err == nil
}
