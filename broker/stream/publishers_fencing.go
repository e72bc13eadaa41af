package stream

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// nameClaim fences the earlier instances of a named publisher while a new one is declared.
type nameClaim struct {
	tracking.Claim
	owner tracking.Instance // the leader's last answer
}

func (s *session) claimPublisher(q *wire.ClaimPublisher) error {
	claim := nameClaim{Claim: tracking.Claim{Instance: tracking.Instance(q.Instance), Replaces: tracking.Instance(q.Replaces)}}
	err := fmt.Errorf("%w: instance %d is reserved", catalog.ErrBadArgument, q.Instance)
	if claim.Instance > tracking.OtherClient {
		err = s.addPublisher(&q.DeclarePublisher, &claim)
	}
	answer := &wire.ClaimPublisherResponse{Correlation: q.Correlation, Code: wire.CodeOK, Owner: uint64(claim.owner)}
	if err != nil && !errors.Is(err, replication.ErrDisplaced) {
		s.refuse(q, err)
		return nil
	}
	if err != nil {
		answer.Code = codeOf(err)
	}
	s.out.answer(answer)
	s.recheckUnless(s.May(catalog.Write, q.Stream))
	return nil
}

// declare opens a publisher, or fails with ErrDisplaced if another instance owns its name.
//
// It claims twice. The first claim keeps an earlier instance from displacing the owner. The second catches
// a take-over between the first and the declaration. That declaration has displaced the new owner, whose
// client then declares again.
func (c *nameClaim) declare(leader *route.Target, name string, lost func()) (route.Publisher, error) {
	if name == "" {
		return leader.Declare(name, lost)
	}
	if err := c.send(leader, name, c.Claim); err != nil {
		return nil, err
	}
	p, err := leader.Declare(name, lost)
	if err != nil || c.Instance == tracking.OtherClient {
		return p, err
	}
	if err := c.send(leader, name, tracking.Claim{Instance: c.Instance}); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

func (c *nameClaim) send(leader *route.Target, name string, claim tracking.Claim) (err error) {
	c.owner, err = leader.Claim(name, claim)
	if err == nil && c.owner != c.Instance && c.owner != tracking.NoInstance {
		return replication.ErrDisplaced
	}
	return err
}
