package route

import (
	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// claimRequest is the body of methodClaim.
type claimRequest struct {
	nameQuery
	claim tracking.Claim
}

func (q *claimRequest) append(body []byte) []byte {
	return appendU64(q.nameQuery.append(body), uint64(q.claim.Instance), uint64(q.claim.Replaces))
}

func decodeClaim(body []byte) (claimRequest, error) {
	r := fields.NewReader(body)
	q := claimRequest{
		nameQuery: nameQuery{stream: chunk.Incarnation(r.U64()), epoch: chunk.Epoch(r.U64()), reference: r.Text()},
		claim:     tracking.Claim{Instance: tracking.Instance(r.U64()), Replaces: tracking.Instance(r.U64())},
	}
	return q, endOf(&r)
}

// Claim passes a claim of a publisher name to the leader, and returns the name's owner.
func (t *Target) Claim(name string, claim tracking.Claim) (tracking.Instance, error) {
	if t.peer != nil {
		q := claimRequest{nameQuery{t.Stream.Incarnation, t.Stream.Epoch, name}, claim}
		body, err := t.peer.call(t.waiter, methodClaim, q.append(nil))
		if err != nil {
			return tracking.NoInstance, err
		}
		owner, err := decodeU64(body)
		return tracking.Instance(owner), err
	}
	var owner tracking.Instance
	done := make(chan error, 1)
	t.replica.Claim(name, claim, func(now tracking.Instance, err error) {
		owner = now
		done <- err
	})
	if err := t.await(done); err != nil {
		return tracking.NoInstance, err
	}
	return owner, nil
}

func (s *Server) claim(body []byte, reply replyFunc) {
	q, err := decodeClaim(body)
	if err == nil && s.alarm() { // the declaration would fail, so the name must keep its owner
		err = ErrAlarm
	}
	var replica Replica
	if err == nil {
		replica, err = s.leader(q.stream, q.epoch)
	}
	if err != nil {
		reply.with(nil, err)
		return
	}
	replica.Claim(q.reference, q.claim, func(owner tracking.Instance, err error) { reply.with(appendU64(nil, uint64(owner)), err) })
}
