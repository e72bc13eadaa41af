package metaraft

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file takes a user's name to the leader, and gets users' changes into the node's log.

// onBehalfRequest is the request of MethodOnBehalf: another request, with the user who makes it.
type onBehalfRequest struct {
	By      catalog.Actor   `json:"by"`
	Method  uint16          `json:"method"`
	Request json.RawMessage `json:"request"`
}

// actorOf returns the actor of a context, once the releases of all members support actors.
func (r *Raft) actorOf(ctx context.Context) (by catalog.Actor, named bool) {
	if r.View().KeepsEvents() {
		by = actor.Of(ctx)
	}
	return by, by != catalog.Actor{}
}

// encodeRequest wraps a user's request in an onBehalfRequest. The commands of a proposal name the user already.
func (r *Raft) encodeRequest(ctx context.Context, method uint16, q any) (uint16, []byte) {
	if by, named := r.actorOf(ctx); named && method != MethodPropose {
		return MethodOnBehalf, Encode(onBehalfRequest{by, method, Encode(q)})
	}
	return method, Encode(q)
}

func (r *Raft) serveOnBehalf(ctx context.Context, body []byte) (any, error) {
	var q onBehalfRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("request can't be read: %w", err)
	}
	handle := r.handlers[q.Method]
	if handle == nil || q.Method == MethodOnBehalf {
		return nil, fmt.Errorf("this node knows no request %#x; it may be of an older version", q.Method)
	}
	return handle(actor.With(ctx, q.By), q.Request)
}

// LogUnrecorded runs a change that consists of the given commands. While a member runs an older
// release, the catalog has no audit log, so LogUnrecorded writes a user's audit events to this
// node's log instead. Commands that this node proposes are logged that way already. Only a change
// that it asks the leader to propose needs this call.
func (r *Raft) LogUnrecorded(ctx context.Context, change func(context.Context) error, bodies ...catalog.Body) error {
	view := r.View()
	by := actor.Of(ctx)
	if by == (catalog.Actor{}) || view.KeepsEvents() {
		return change(ctx)
	}
	if err := change(actor.With(ctx, catalog.Actor{})); err != nil {
		return err
	}
	for _, body := range bodies {
		for _, e := range view.Foresee(catalog.Command{At: r.now(), By: by, Body: body}) {
			r.config.LogEvent(&e)
		}
	}
	return nil
}

func (r *Raft) now() chunk.Timestamp { return chunk.Timestamp(r.config.Time().UnixMilli()) }
