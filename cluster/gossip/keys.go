package gossip

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// KeyBytes is the size of an AES-256 key.
	KeyBytes = 32
	// keyLabel separates gossip's keys from others derived from the same secrets.
	keyLabel = "millrace gossip 1"
	// renewEvery is how often the secrets are reread. An operator needs longer to change
	// them on all nodes.
	renewEvery = time.Second
)

// Keys derives a key from each secret, so that gossip reveals nothing about the secrets that
// authenticate the links.
func Keys(secrets [][]byte) (keys [][]byte, err error) {
	for _, s := range secrets {
		key, err := hkdf.Key(sha256.New, s, nil, keyLabel, KeyBytes)
		if err != nil {
			return nil, fmt.Errorf("derive gossip key: %w", err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// renew updates the key ring from the current secrets. A key from the catalog never changes.
func (g *Gossip) renew() error {
	if g.config.Renew == nil || len(g.config.Secrets) == 0 {
		return nil
	}
	secrets, err := g.config.Renew()
	if err != nil || len(secrets) == 0 {
		return err
	}
	keys, err := Keys(secrets)
	if err != nil {
		return err
	}
	for _, key := range keys {
		err = errors.Join(err, g.ring.AddKey(key))
	}
	outdated := func(k []byte) bool {
		return !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, k) })
	}
	if slices.ContainsFunc(g.ring.GetKeys(), outdated) {
		// RemoveKey shifts the later keys in place, while other goroutines may be reading
		// them. So move the outdated keys to the end first.
		for _, key := range slices.Backward(keys) {
			err = errors.Join(err, g.ring.UseKey(key))
		}
		for _, old := range slices.Backward(slices.Clone(g.ring.GetKeys())) {
			if outdated(old) {
				err = errors.Join(err, g.ring.RemoveKey(old))
			}
		}
	}
	return errors.Join(err, g.ring.UseKey(keys[0]))
}
