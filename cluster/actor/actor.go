// Package actor carries the user who makes a change from a port to the metadata, in a context.
//
// Each port names the actor once, before any handler runs. Package metaraft puts it into every
// command that is proposed with such a context, and the catalog records the change. So a handler
// has nothing to remember.
package actor

import (
	"context"

	"github.com/millrace/millrace/cluster/catalog"
)

type key struct{}

// With returns a context whose changes are made by an actor. The zero actor is the cluster itself.
func With(ctx context.Context, by catalog.Actor) context.Context {
	return context.WithValue(ctx, key{}, by)
}

// Of returns the actor of a context, or the zero one.
func Of(ctx context.Context) catalog.Actor {
	by, _ := ctx.Value(key{}).(catalog.Actor)
	return by
}

type watcherKey struct{}

// Watch returns a context that shows its actor's commands to see, from any goroutine.
func Watch(ctx context.Context, see func(catalog.Body)) context.Context {
	return context.WithValue(ctx, watcherKey{}, see)
}

// Applied tells a context's watcher of a command, unless that is the cluster's own.
func Applied(ctx context.Context, command catalog.Body) {
	if see, ok := ctx.Value(watcherKey{}).(func(catalog.Body)); ok && Of(ctx) != (catalog.Actor{}) {
		see(command)
	}
}
