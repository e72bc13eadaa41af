// Package router finds the partitions of a super stream for the Go client and millrace publish.
package router

import (
	"cmp"
	"sync"

	"github.com/millrace/millrace/wire/routing"
)

// Router routes the keys of one super stream. It is safe for concurrent use.
type Router struct {
	Name       string
	Partitions []string
	Strategy   string   // see routing.Valid
	bound      sync.Map // the partitions of each binding key that was used
}

// Hashes reports whether a key's partition depends on the number of partitions.
func (r *Router) Hashes() bool { return r.Chosen() != routing.Key }

// Chosen returns the strategy in use.
func (r *Router) Chosen() string { return cmp.Or(r.Strategy, routing.Default(r.Name, r.Partitions)) }

// Route returns the partitions of a key. It calls askBroker for a binding key that it does not know yet.
func (r *Router) Route(key string, askBroker func() ([]string, error)) ([]string, error) {
	if strategy := r.Chosen(); strategy != routing.Key {
		return routing.By(strategy, key, r.Partitions), nil
	}
	if known, ok := r.bound.Load(key); ok {
		return known.([]string), nil
	}
	partitions, err := askBroker()
	if err == nil && len(partitions) > 0 {
		r.bound.Store(key, partitions)
	}
	return partitions, err
}
