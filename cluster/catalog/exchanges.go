package catalog

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace/millrace/segstore/chunk"
)

// The types of exchanges.
const (
	Direct = "direct" // follows the bindings whose key equals the routing key
	Fanout = "fanout" // follows all bindings
	Topic  = "topic"  // follows the bindings whose key, as a pattern, matches the routing key
)

// Bounds of exchanges. The partitions of a super stream have PartitionsMax instead.
const (
	// BindingsMax bounds the bindings of one exchange, because each change copies their list.
	BindingsMax = 10_000
	// VHostBindingsMax bounds the bindings of a virtual host, because deleting a stream searches them.
	VHostBindingsMax = 100_000
)

// builtIn lists the exchanges that every virtual host has, by name. The catalog stores one
// only while it has bindings.
var builtIn = []string{reservedPrefix + Direct, reservedPrefix + Fanout, reservedPrefix + Topic}

// Exchange routes messages to streams and to other exchanges. IsSuperStream tells
// whether stream clients can use it too.
type Exchange struct {
	VHost   string          `json:"vhost"`
	Name    string          `json:"name"`
	Created chunk.Timestamp `json:"created"`
	// Partitions bind the streams of a super stream, and are sorted by Order. From Release02
	// on, each names a stream that exists.
	Partitions []Partition `json:"partitions"`
	Traits     Traits      `json:"traits,omitzero" since:"4"`
	// Bindings are all other bindings. Each names something that exists. Router needs them
	// sorted by Binding.compare.
	Bindings []Binding `json:"bindings,omitempty" since:"4"`
}

// Traits are what the declaration of an exchange has said. They are zero for a super stream
// that was created as one.
type Traits struct {
	Type string `json:"type,omitempty"` // read it with Kind
	// Transient has no effect: every exchange survives a restart.
	Transient bool `json:"transient,omitempty"`
	// AutoDelete deletes the exchange when it loses its last binding.
	AutoDelete bool `json:"auto-delete,omitempty"`
	// Internal lets only other exchanges publish to it.
	Internal bool `json:"internal,omitempty"`
	// Alternate names the exchange that gets the messages which match no binding.
	Alternate string `json:"alternate,omitempty"`
	// Others is a JSON object with the arguments that have no effect.
	Others string `json:"others,omitempty"`
}

// Kind returns Direct, Fanout or Topic.
func (t Traits) Kind() string { return cmp.Or(t.Type, Direct) }

// Plain reports whether the traits are those of a direct exchange that does nothing else.
func (t Traits) Plain() bool {
	return t.Kind() == Direct && !t.AutoDelete && !t.Internal && t.Alternate == ""
}

func (t Traits) check() *Refusal {
	switch {
	case t.Kind() != Direct && t.Kind() != Fanout && t.Kind() != Topic:
		return refuse(ErrBadArgument, "the type is %q, but Millrace has only streams, and direct, fanout and topic exchanges for them", t.Type)
	case len(t.Others) > otherBytesMax:
		return refuse(ErrBadArgument, "the arguments of an exchange may have %d bytes together, as JSON", otherBytesMax)
	case t.Alternate != "":
		return checkName("the alternate exchange's name", t.Alternate)
	}
	return nil
}

// Binding leads from an exchange to a stream, or to another exchange.
type Binding struct {
	Key        string `json:"key"`
	To         string `json:"to"`
	ToExchange bool   `json:"to-exchange,omitempty"`
}

func (b Binding) compare(c Binding) int {
	order := cmp.Or(strings.Compare(b.Key, c.Key), strings.Compare(b.To, c.To))
	switch {
	case order != 0 || b.ToExchange == c.ToExchange:
		return order
	case b.ToExchange:
		return 1
	}
	return -1
}

// BuiltIn reports whether every virtual host has this exchange.
func (x *Exchange) BuiltIn() bool { return strings.HasPrefix(x.Name, reservedPrefix) }

// IsSuperStream reports whether stream clients see the exchange. As in RabbitMQ, a direct
// exchange needs no mark for that.
func (x *Exchange) IsSuperStream() bool { return x.Traits.Plain() && !x.BuiltIn() }

// BindingCount returns the number of bindings that lead from the exchange, with partitions.
func (x *Exchange) BindingCount() int { return len(x.Partitions) + len(x.Bindings) }

// Binds reports whether the exchange has a binding, or such a partition.
func (x *Exchange) Binds(b Binding) bool {
	_, found := slices.BinarySearchFunc(x.Bindings, b, Binding.compare)
	return found || !b.ToExchange && x.Index(b.To, b.Key) >= 0
}

// Agrees returns an ErrExchangeDiffers unless a declaration with these traits means x.
func (x *Exchange) Agrees(t Traits) error {
	differs := func(what string, has, asked any) error {
		return refuse(ErrExchangeDiffers, "%s", Inequivalent(what, "exchange", x.VHost, x.Name, fmt.Sprint(asked), fmt.Sprint(has)))
	}
	switch has := x.Traits; {
	case has.Kind() != t.Kind():
		return differs("type", has.Kind(), t.Kind())
	case has.Transient != t.Transient && has != Traits{}: // zero traits may come from a release that kept none
		return differs("durable", !has.Transient, !t.Transient)
	case has.AutoDelete != t.AutoDelete:
		return differs("auto_delete", has.AutoDelete, t.AutoDelete)
	case has.Internal != t.Internal:
		return differs("internal", has.Internal, t.Internal)
	case has.Alternate != t.Alternate:
		return differs("alternate-exchange", has.Alternate, t.Alternate)
	}
	return nil
}

// Inequivalent says in RabbitMQ's words that a declaration differs, because frameworks look for them.
func Inequivalent(argument, kind, vhost, name, received, current string) string {
	value := func(text string) string {
		if text == "" {
			return "none"
		}
		return "'" + text + "'"
	}
	return fmt.Sprintf("inequivalent arg '%s' for %s '%s' in vhost '%s': received %s but current is %s", argument, kind, name, vhost, value(received), value(current))
}

// Exchange looks up an exchange of any type. The default exchange, whose name is empty, is not one.
func (s *State) Exchange(vhost, name string) (*Exchange, bool) {
	if x, ok := s.exchanges.get(vhost + keySeparator + name); ok || !slices.Contains(builtIn, name) {
		return x, ok
	}
	v, ok := s.vhosts.get(vhost)
	if !ok {
		return nil, false
	}
	return &Exchange{VHost: vhost, Name: name, Created: v.Created, Traits: Traits{Type: name[len(reservedPrefix):]}}, true
}

// ExchangesOf yields the built-in exchanges of a virtual host, and then the others by name.
func (s *State) ExchangesOf(vhost string) iter.Seq[*Exchange] {
	return func(yield func(*Exchange) bool) {
		for _, name := range builtIn {
			if x, ok := s.Exchange(vhost, name); ok && !yield(x) {
				return
			}
		}
		for _, x := range within(s.exchanges, vhost) {
			if !x.BuiltIn() && !yield(x) {
				return
			}
		}
	}
}

// MissingExchange returns the ErrExchangeMissing for a name.
func MissingExchange(vhost, name string) *Refusal {
	return refuse(ErrExchangeMissing, "%q in virtual host %q", name, vhost)
}

// DeclareExchange creates an exchange. It succeeds if one exists that agrees with the traits.
type DeclareExchange struct {
	VHost  string `json:"vhost"`
	Name   string `json:"name"`
	Traits Traits `json:"traits"`
}

func (*DeclareExchange) kind() string { return "exchange.declare" }

// Check returns an ErrBadArgument if no exchange can have this name or these traits.
func (c *DeclareExchange) Check() error {
	if r := cmp.Or(checkName("exchange name", c.Name), c.Traits.check()); r != nil {
		return r
	}
	if strings.HasPrefix(c.Name, reservedPrefix) {
		return refuse(ErrBadArgument, "exchange name %q begins with %q, which is reserved", c.Name, reservedPrefix)
	}
	return nil
}

func (c *DeclareExchange) apply(e *edit) []Outcome {
	err := c.Check()
	if old, ok := e.Exchange(c.VHost, c.Name); ok {
		err = old.Agrees(c.Traits)
	} else if _, ok := e.vhosts.get(c.VHost); !ok {
		err = refuse(ErrVHostMissing, "%q", c.VHost)
	} else if err == nil {
		e.putExchange(&Exchange{VHost: c.VHost, Name: c.Name, Created: e.at, Traits: c.Traits})
	}
	if err != nil {
		return singleResult(refusalOf(err))
	}
	return singleResult(nil)
}

// DeleteExchange deletes an exchange and all bindings from and to it. Its streams stay.
type DeleteExchange struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	// IfUnused spares an exchange from which a binding leads.
	IfUnused bool `json:"if-unused,omitempty"`
}

func (*DeleteExchange) kind() string { return "exchange.delete" }

// Check returns the refusal that the command would get in a state.
func (c *DeleteExchange) Check(s *State) error {
	switch x, ok := s.Exchange(c.VHost, c.Name); {
	case !ok:
		return MissingExchange(c.VHost, c.Name)
	case x.BuiltIn():
		return refuse(ErrBadArgument, "exchange %q is built in", c.Name)
	case c.IfUnused && x.BindingCount() > 0:
		return refuse(ErrBadArgument, "exchange %q has bindings", c.Name)
	}
	return nil
}

func (c *DeleteExchange) apply(e *edit) []Outcome {
	if err := c.Check(&e.State); err != nil {
		return singleResult(refusalOf(err))
	}
	e.dropExchange(c.VHost, c.Name)
	return singleResult(nil)
}

// Bind adds a binding to an exchange. It succeeds if the binding exists. A stream that is bound
// to a super stream becomes its last partition.
type Bind struct {
	VHost   string  `json:"vhost"`
	Source  string  `json:"source"`
	Binding Binding `json:"binding"`
}

func (*Bind) kind() string { return "exchange.bind" }

// Check returns a refusal if the binding's source or destination does not exist, or its key is
// invalid. The limits on the number of bindings are checked only when the command is applied.
func (c *Bind) Check(s *State) error {
	b := c.Binding
	x, ok := s.Exchange(c.VHost, c.Source)
	if !ok {
		return MissingExchange(c.VHost, c.Source)
	}
	if _, ok := s.Exchange(c.VHost, b.To); !ok && b.ToExchange {
		return MissingExchange(c.VHost, b.To)
	}
	switch _, ok := s.Stream(c.VHost, b.To); {
	case !ok && !b.ToExchange:
		return refuse(ErrStreamMissing, "%q in virtual host %q", b.To, c.VHost)
	case !utf8.ValidString(b.Key): // the command's JSON would turn it into another key
		return refuse(ErrBadArgument, "the binding key %q is not UTF-8", b.Key)
	case len(b.Key) > maxNameBytes && (b.ToExchange || !x.IsSuperStream()):
		return refuse(ErrBadArgument, "the binding key has %d bytes, but at most %d are allowed", len(b.Key), maxNameBytes)
	}
	return nil
}

func (c *Bind) apply(e *edit) []Outcome {
	if err := c.Check(&e.State); err != nil {
		return singleResult(refusalOf(err))
	}
	old, _ := e.Exchange(c.VHost, c.Source)
	at, found := slices.BinarySearchFunc(old.Bindings, c.Binding, Binding.compare)
	switch {
	case found:
		return singleResult(nil)
	case old.IsSuperStream() && !c.Binding.ToExchange:
		return (&BindPartition{VHost: c.VHost, Name: c.Source, Partition: Partition{Stream: c.Binding.To, Key: c.Binding.Key}}).apply(e)
	case len(old.Bindings) >= BindingsMax:
		return singleResult(refuse(ErrLimit, "exchange %q has %d bindings, which is the most", c.Source, BindingsMax))
	case e.bindingsIn(c.VHost) >= VHostBindingsMax:
		return singleResult(refuse(ErrLimit, "virtual host %q has %d bindings, which is the most", c.VHost, VHostBindingsMax))
	}
	x := *old
	x.Bindings = slices.Concat(old.Bindings[:at], []Binding{c.Binding}, old.Bindings[at:])
	e.putExchange(&x)
	return singleResult(nil)
}

func (s *State) bindingsIn(vhost string) (count int) {
	for _, x := range within(s.exchanges, vhost) {
		count += len(x.Bindings)
	}
	return count
}

// Unbind removes a binding or a partition. It succeeds if the exchange has no such binding.
type Unbind struct {
	VHost   string  `json:"vhost"`
	Source  string  `json:"source"`
	Binding Binding `json:"binding"`
}

func (*Unbind) kind() string { return "exchange.unbind" }

func (c *Unbind) apply(e *edit) []Outcome {
	x, ok := e.Exchange(c.VHost, c.Source)
	switch {
	case !ok:
		return singleResult(MissingExchange(c.VHost, c.Source))
	case x.IsSuperStream() && !c.Binding.ToExchange:
		e.unbind(x, func(p Partition) bool { return p.Stream == c.Binding.To && p.Key == c.Binding.Key })
	case e.dropBindings(x, func(b Binding) bool { return b == c.Binding }):
		e.dropExchange(c.VHost, c.Source)
	}
	return singleResult(nil)
}

// dropBindings removes the bindings that match. It reports whether the caller must delete the
// exchange, because that is auto-delete and has lost its last binding.
func (e *edit) dropBindings(old *Exchange, matches func(Binding) bool) (spent bool) {
	if !slices.ContainsFunc(old.Bindings, matches) {
		return false
	}
	x := *old
	x.Bindings = slices.DeleteFunc(slices.Clone(old.Bindings), matches)
	if len(x.Bindings) == 0 {
		x.Bindings = nil // nil, to equal a state that is restored from a snapshot
	}
	if x.BuiltIn() && x.Bindings == nil {
		e.removeExchange(x.VHost, x.Name)
	} else {
		e.putExchange(&x)
	}
	return x.Traits.AutoDelete && x.Bindings == nil
}

func (e *edit) dropExchange(vhost, name string) {
	e.removeExchange(vhost, name)
	e.dropBindingsTo(vhost, Binding{To: name, ToExchange: true})
}

// dropBindingsTo removes the bindings with the destination of gone, whatever their keys. It goes on
// with the bindings to each auto-delete exchange that this deletes.
func (e *edit) dropBindingsTo(vhost string, gone Binding) {
	var spent []string
	for _, x := range within(e.exchanges, vhost) {
		if e.dropBindings(x, func(b Binding) bool { return b.To == gone.To && b.ToExchange == gone.ToExchange }) {
			spent = append(spent, x.Name)
		}
	}
	if spent == nil {
		return
	}
	deleted := e.spentWith(vhost, spent)
	for _, x := range within(e.exchanges, vhost) {
		if deleted[x.Name] {
			e.removeExchange(vhost, x.Name)
		} else {
			e.dropBindings(x, func(b Binding) bool { return b.ToExchange && deleted[b.To] })
		}
	}
}

// spentWith returns the given exchanges, and the auto-delete exchanges that lose their last binding with
// them. It looks at each binding once, however long a chain is.
func (s *State) spentWith(vhost string, spent []string) map[string]bool {
	sources := map[string][]string{} // by destination, once for each binding
	left := map[string]int{}         // bindings by source
	for _, x := range within(s.exchanges, vhost) {
		left[x.Name] = len(x.Bindings)
		for _, b := range x.Bindings {
			if b.ToExchange && x.Traits.AutoDelete {
				sources[b.To] = append(sources[b.To], x.Name)
			}
		}
	}
	all := map[string]bool{}
	for ; len(spent) > 0; spent = spent[1:] {
		all[spent[0]] = true
		for _, source := range sources[spent[0]] {
			left[source]--
			if left[source] == 0 {
				spent = append(spent, source)
			}
		}
	}
	return all
}

func (e *edit) putExchange(x *Exchange) {
	e.exchanges = e.exchanges.put(key(x.VHost, x.Name), x)
	e.changes = append(e.changes, Change{Kind: ExchangeChanged})
}

func (e *edit) removeExchange(vhost, name string) {
	e.exchanges = e.exchanges.remove(key(vhost, name))
	e.changes = append(e.changes, Change{Kind: ExchangeChanged})
}
