package catalog

import (
	"fmt"
	"regexp"
	"strings"
)

// An operator policy deletes nothing from a compact topic. So it refuses a creation or a change that would exceed it, or
// any user could escape it. A topic that exceeds it already stays, and takes every change that does not keep more.

// exemptingAge is the max-age from which an operator policy caps no age. A policy needs a key, so that is how one
// exempts topics from another.
const exemptingAge = "100Y"

// CheckCaps returns an ErrLimit if a compact stream would exceed its operator policy. before is nil for a new stream.
// It refuses nothing while a node runs release 0.10, which would accept the same request.
func (s *State) CheckCaps(topic string, before, after *Stream) error {
	if !after.IsCompact() || s.Agreed() < Release011 {
		return nil
	}
	caps := after.OperatorPolicy
	has := after.Retention()
	had := Retention{MaxLengthBytes: caps.MaxLengthBytes, MaxAge: caps.MaxAge}
	if before != nil {
		had = before.Retention()
	}
	var exceeded []string
	if lowerAge(caps.MaxAge, exemptingAge) && lowerAge(caps.MaxAge, has.MaxAge) && lowerAge(had.MaxAge, has.MaxAge) {
		exceeded = append(exceeded, keyMaxAge+" "+caps.MaxAge)
	}
	if lower(caps.MaxLengthBytes, has.MaxLengthBytes) && lower(had.MaxLengthBytes, has.MaxLengthBytes) {
		exceeded = append(exceeded, fmt.Sprint(keyMaxLengthBytes, " ", caps.MaxLengthBytes))
	}
	if exceeded == nil {
		return nil
	}
	priority := int64(0)
	if p := s.PoliciesOf(after.VHost).Find(PolicyName{Operator: true, Name: caps.Name}); p != nil {
		priority = p.Priority
	}
	return refuse(ErrLimit, "the compact topic %q would exceed the %s of operator policy %q; use compact,delete with a limit within that, "+
		`or ask an operator to exempt it by an operator policy with the pattern ^%s(-\d+)?$, the priority %d and the max-age %s`,
		topic, strings.Join(exceeded, " and the "), caps.Name, regexp.QuoteMeta(topic), max(priority, priority+1), strings.ToLower(exemptingAge))
}
