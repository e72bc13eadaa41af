// Package declare decides what a client's declaration of a queue, an exchange or a binding does.
//
// The AMQP port and the management API share these rules, and the import of definitions shares the
// reading of arguments. The package changes nothing: Rules checks rights, names, arguments and quotas
// against one view of the catalog, and returns what the caller must create or propose.
//
// Rights are checked first, so that a refusal tells nothing about a name that the user may not see.
//
//	to                   a user needs
//	declare or delete    configure on the name
//	declare passively    any right on the name
//	bind or unbind       read on the source, and write on the destination
//	name an alternate    read on the exchange, and write on the alternate
package declare

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
)

// ErrRefused says that the user lacks a right, or that nobody may do this.
var ErrRefused = errors.New("access refused")

// codes maps errors to AMQP's reply codes. The first matching row counts.
var codes = []struct {
	err  error
	code int
}{
	{ErrRefused, 403},
	{catalog.ErrExchangeInternal, 403},
	{catalog.ErrStandby, 403}, // as for a message to a mirror
	{catalog.ErrMoved, 403},
	{catalog.ErrStreamMissing, 404},
	{catalog.ErrExchangeMissing, 404},
	{catalog.ErrSuperStreamMissing, 404},
	{catalog.ErrVHostMissing, 404},
	{catalog.ErrBadArgument, 406},
	{catalog.ErrStreamDiffers, 406},
	{catalog.ErrExchangeDiffers, 406},
	{catalog.ErrOldMember, 406},
	{catalog.ErrLimit, 406},
	{admission.ErrQuota, 406},
	{admission.ErrStreamsFull, 406},
}

// Code returns 403, 404 or 406 for an error of Rules or of the catalog. It returns 0 for an error
// that is not the request's fault.
func Code(err error) int {
	for _, row := range codes {
		if errors.Is(err, row.err) {
			return row.code
		}
	}
	return 0
}

// Rules decides the requests of one user in one virtual host.
type Rules struct {
	View        *catalog.State
	VHost, User string
	// May reports whether the user has a right on a name.
	May func(catalog.Action, string) bool
	// MayRoute, if set, reports whether the user may use a key of a topic exchange.
	MayRoute func(view *catalog.State, vhost string, action catalog.Action, exchange, key string) bool
	// StreamsPerNode bounds the streams and the exchanges. With 0, no quota applies.
	StreamsPerNode int
}

// Require returns an ErrRefused unless the user has a right on all names.
func (r Rules) Require(action catalog.Action, names ...string) error {
	for _, name := range names {
		if !r.May(action, name) {
			return fmt.Errorf("%w: user %q has no %s permission for %q in virtual host %q", ErrRefused, r.User, action, name, r.VHost)
		}
	}
	return nil
}

// RequireKey checks routing keys with Write, or binding keys with Read. Only those of topic
// exchanges can be refused.
func (r Rules) RequireKey(action catalog.Action, exchange string, keys ...string) error {
	if x, ok := r.View.Exchange(r.VHost, exchange); !ok || x.Traits.Kind() != catalog.Topic || r.MayRoute == nil {
		return nil
	}
	for _, key := range keys {
		if !r.MayRoute(r.View, r.VHost, action, exchange, key) {
			return fmt.Errorf("%w: user %q has no %s permission for topic %q of exchange %q in virtual host %q", ErrRefused, r.User, action, key, exchange, r.VHost)
		}
	}
	return nil
}

// RequireNew checks a name that is to be created. The cluster drops line breaks from a
// name, and the result might be one for which the user has no permission.
func (r Rules) RequireNew(name string) error {
	if strings.HasPrefix(name, "amq.") {
		return fmt.Errorf("%w: the name %q begins with \"amq.\", which is reserved", ErrRefused, name)
	}
	if stored, err := catalog.StreamName(name); stored != name || err != nil {
		return cmp.Or(err, fmt.Errorf("%w: the name %q holds a line break", catalog.ErrBadArgument, name))
	}
	return r.Require(catalog.Configure, name)
}

func (r Rules) requireAny(name string) error {
	if r.May(catalog.Read, name) || r.May(catalog.Write, name) {
		return nil
	}
	return r.Require(catalog.Configure, name)
}

// Arguments are those of a declaration, with JSON values.
type Arguments = map[string]json.RawMessage

// Text returns a JSON string without its quotes, another value as written, and "" for null or nothing.
func Text(value json.RawMessage) (text string) {
	if json.Unmarshal(value, &text) != nil {
		return string(value)
	}
	return text
}
