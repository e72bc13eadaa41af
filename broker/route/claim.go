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
		q := claimRequest{t.about(name), claim}
		return t.peer.query(t.waiter, methodClaim, q.append(nil), decodeU64[tracking.Instance])
	}
	return t.awaitValue(func(answer func(tracking.Instance, error)) { t.replica.Claim(name, claim, answer) })
}

func (s *Server) claim(body []byte, reply replyFunc) {
	q, err := decodeClaim(body)
	if err == nil && s.alarm() { // the declaration would fail, so the name must keep its owner
		err = ErrAlarm
	}
	s.withLeader(q.stream, q.epoch, err, reply, func(replica Replica) {
		replica.Claim(q.reference, q.claim, func(owner tracking.Instance, err error) { reply.with(appendU64(nil, uint64(owner)), err) })
	})
}
