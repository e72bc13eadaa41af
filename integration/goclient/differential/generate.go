package differential

import (
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
)

// Few names and keys make the steps meet.
var (
	streamNames   = []string{"orders", "orders-eu", "logs", "eu.a", "bills-0"}
	superNames    = []string{"bills", "sales"}
	exchangeNames = []string{"events", "orders", "logs-in", "rest"}
	builtIn       = []string{"amq.direct", "amq.fanout", "amq.topic"}
	partitionKeys = [][]string{{"0", "1", "2"}, {"us", "eu"}}
	routingKeys   = []string{"", "0", "1", "eu", "eu.a", "eu.a.b", "us.a", "eu.", "app.a", "orders", "logs"}
	topicKeys     = []string{"#", "*", "eu.*", "eu.#", "*.a", "#.b", "#.a.#", "*.*", "app.#"}
	namePatterns  = []string{".*", "^orders", "^(logs|events|rest)", "s$", `^(?!logs).*`, `^(amq\.|bills|eu)`, "^$", ""}
	keyPatterns   = []string{".*", `^eu\.`, `^{username}\.`, "a$", "^$", ""}
	policyNames   = []string{"p", "q", "r"}
	references    = []string{"billing", "audit"}
	lists         = []string{"queues", "exchanges", "bindings", "policies", "operator-policies", "permissions", "topic-permissions"}
)

// guarded lists the exchanges that get topic permissions. Only RabbitMQ deletes those with their
// exchange, so these exchanges are never auto-delete, and lose the permissions before a deletion.
// askForMore shows that difference.
var guarded = []string{"amq.topic", "events", "orders"}

// randomSteps is the length of a program's middle part.
const randomSteps = 40

// Generate returns the program of a seed. It builds a topology, uses and changes it at random, and
// then reads everything back. Its last steps ask for something on which the brokers differ.
func Generate(seed uint64) []Step {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0)), declared: map[string]object{}}
	g.priorities = g.Perm(len(policyNames))
	for _, draw := range []func(){
		g.declareStream, g.declareStream, g.declareStream, g.declareExchange, g.declareExchange, g.declareExchange,
		g.bind, g.bind, g.bind, g.bind, g.setPolicy,
	} {
		draw()
	}
	g.wild = true
	moves := g.moves()
	for range randomSteps {
		pick(g, moves...)()
	}
	g.readBack()
	g.askForMore()
	return g.steps
}

// A generator remembers what it has asked for, to aim most steps at things that exist. It does not
// know the answers, so some steps miss. That is how refusals are compared.
type generator struct {
	*rand.Rand
	steps                      []Step
	wild                       bool // the tenant and bad requests may appear
	streams, exchanges, supers []string
	bindings                   []Step
	declared                   map[string]object // the last parameters, by action and name
	priorities                 []int             // by the index in policyNames
}

// moves lists each kind of step as often as its weight says.
func (g *generator) moves() (all []func()) {
	for _, move := range []struct {
		weight int
		draw   func()
	}{
		{4, g.declareStream}, {2, g.deleteStream}, {3, g.declareSuperStream}, {1, g.deleteSuperStream},
		{4, g.declareExchange}, {2, g.deleteExchange}, {7, g.bind}, {3, g.unbind}, {6, g.inspect},
		{4, g.setPolicy}, {1, g.deletePolicy}, {3, g.setPermission}, {3, g.setTopicPermission},
		{20, g.publish}, {6, g.publishToStream}, {7, g.consume}, {4, g.trackOffset},
	} {
		all = append(all, slices.Repeat([]func(){move.draw}, move.weight)...)
	}
	return all
}

func pick[T any](g *generator, among ...T) T { return among[g.IntN(len(among))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// rarely is for requests that are likely to be refused.
func (g *generator) rarely() bool { return g.wild && g.oneIn(12) }

// maybe sets a key to one of the values, once in n calls.
func (g *generator) maybe(n int, o object, key string, values ...any) {
	if g.oneIn(n) {
		o[key] = pick(g, values...)
	}
}

// add appends a step of either user, on one of the ports.
func (g *generator) add(action, name string, with object, ports ...string) Step {
	s := Step{owner, pick(g, ports...), action, name, with}
	if g.wild && g.oneIn(2) {
		s.User = tenant
	}
	g.steps = append(g.steps, s)
	return s
}

// administer appends a call of the owner to the management API.
func (g *generator) administer(action, name string, with object) {
	g.steps = append(g.steps, Step{owner, httpPort, action, name, with})
}

func (g *generator) among(known, all []string) string {
	if len(known) == 0 || g.rarely() {
		return pick(g, all...)
	}
	return pick(g, known...)
}

func (g *generator) stream() string { return g.among(g.streams, streamNames) }

func (g *generator) exchange() string {
	switch {
	case g.oneIn(5):
		return pick(g, "amq.topic", pick(g, builtIn...))
	case g.rarely():
		return pick(g, "", "amq.other")
	}
	return g.among(g.exchanges, exchangeNames)
}

func without(names []string, name string) []string {
	return slices.DeleteFunc(names, func(other string) bool { return other == name })
}

// again mostly repeats the last declaration of a name, as an application does at each start.
func (g *generator) again(what string, fresh object) object {
	old, known := g.declared[what]
	if !known {
		g.declared[what] = fresh
	} else if !g.oneIn(3) {
		return old
	}
	return fresh
}

func (g *generator) streamArguments() object {
	a := object{"x-queue-type": "stream"}
	g.maybe(3, a, "x-max-age", "1h", "60m", "7D")
	g.maybe(4, a, "x-max-length-bytes", 2_000_000, 5_000_000_000)
	g.maybe(6, a, "x-stream-max-segment-size-bytes", 500_000, 1_000_000)
	g.maybe(8, a, "x-stream-filter-size-bytes", 16, 32)
	g.maybe(8, a, "x-initial-cluster-size", 1, 3)
	g.maybe(8, a, "x-queue-leader-locator", "client-local", "balanced")
	g.maybe(12, a, "x-owner", "shop", "bank")
	if g.rarely() {
		maps.Copy(a, pick(g,
			object{"x-stream-filter-size-bytes": 256},
			object{"x-initial-cluster-size": 0}, object{"x-queue-leader-locator": "nearest"},
		))
	}
	return a
}

func (g *generator) declareStream() {
	name := pick(g, streamNames...)
	with := g.again("stream "+name, object{"durable": true, "arguments": g.streamArguments()})
	switch {
	case !g.rarely():
		g.streams = append(g.streams, name)
		g.add("declare-stream", name, with, amqpPort, streamPort, httpPort)
	case g.oneIn(2):
		g.add("declare-stream", "amq.orders", with, amqpPort, streamPort, httpPort)
	default:
		g.add("declare-stream", name, object{"durable": g.oneIn(2), "auto_delete": true, "arguments": with["arguments"]}, amqpPort, httpPort)
	}
}

func (g *generator) deleteStream() {
	name := g.stream()
	g.streams = without(g.streams, name)
	delete(g.declared, "stream "+name)
	g.add("delete-stream", name, nil, amqpPort, streamPort, httpPort)
}

func (g *generator) declareSuperStream() {
	name := g.among(superNames, exchangeNames)
	keys := pick(g, partitionKeys...)
	keys = keys[:1+g.IntN(len(keys))]
	for _, key := range keys {
		g.streams = append(g.streams, name+"-"+key)
	}
	g.supers = append(g.supers, name)
	g.exchanges = append(g.exchanges, name)
	g.add("declare-super-stream", name, object{"keys": keys, "arguments": g.streamArguments()}, streamPort, streamPort, streamPort, httpPort)
}

func (g *generator) deleteSuperStream() {
	name := g.among(g.supers, superNames)
	g.unguard(name)
	g.add("delete-super-stream", name, nil, streamPort)
}

func (g *generator) unguard(exchange string) {
	if slices.Contains(guarded, exchange) {
		g.administer("delete-topic-permissions", tenant, nil)
	}
}

func (g *generator) declareExchange() {
	name := pick(g, exchangeNames...)
	arguments := object{}
	if g.rarely() {
		name = g.exchange()
	} else {
		g.exchanges = append(g.exchanges, name)
	}
	g.maybe(4, arguments, "alternate-exchange", g.exchange(), pick(g, exchangeNames...))
	g.maybe(10, arguments, "x-super-stream", true)
	g.maybe(10, arguments, "x-owner", "shop", "bank")
	with := g.again("exchange "+name, object{
		"type": pick(g, "direct", "fanout", "topic", "topic"), "durable": !g.oneIn(6), "internal": g.oneIn(10), "arguments": arguments,
		"auto_delete": g.oneIn(3) && !slices.Contains(guarded, name),
	})
	g.add("declare-exchange", name, with, amqpPort, httpPort)
}

func (g *generator) deleteExchange() {
	name := g.exchange()
	g.exchanges = without(g.exchanges, name)
	delete(g.declared, "exchange "+name)
	g.unguard(name)
	g.add("delete-exchange", name, object{"if-unused": g.oneIn(3)}, amqpPort, httpPort)
}

func (g *generator) binding() (source string, with object) {
	source = g.exchange()
	kind := "queue"
	destination := g.stream()
	key := pick(g, pick(g, routingKeys, topicKeys)...)
	if g.oneIn(4) {
		kind = "exchange"
		destination = g.exchange()
	}
	with = object{"routing_key": key, kind: destination}
	if arguments := bindingArguments(source, destination, key); arguments != nil {
		with["arguments"] = arguments
	}
	return source, with
}

// bindingArguments always gives a binding the same arguments, because only RabbitMQ tells two
// bindings apart by them. askForMore shows that difference.
func bindingArguments(source, destination, key string) object {
	for _, keys := range partitionKeys {
		if at := slices.Index(keys, key); at >= 0 && destination == source+"-"+key {
			return object{partitionOrder: at}
		}
	}
	switch sum := int(crc32.ChecksumIEEE([]byte(source+destination+key)) % 1000); sum % 10 {
	case 0:
		return object{"x-owner": "shop"}
	case 1, 2:
		return object{partitionOrder: sum}
	}
	return nil
}

const partitionOrder = "x-stream-partition-order"

func (g *generator) bind() {
	source, with := g.binding()
	g.bindings = append(g.bindings, g.add("bind", source, with, amqpPort, httpPort))
}

func (g *generator) unbind() {
	source, with := g.binding()
	if b := pick(g, g.bindings...); !g.oneIn(4) {
		source = b.Name
		with = b.With
	}
	g.add("unbind", source, with, amqpPort, httpPort)
}

func (g *generator) inspect() {
	switch g.IntN(6) {
	case 0, 1:
		g.add("find-stream", g.stream(), nil, amqpPort, streamPort, httpPort)
	case 2:
		g.add("find-exchange", g.exchange(), nil, amqpPort, httpPort)
	case 3:
		g.add("partitions", g.among(g.supers, exchangeNames), nil, streamPort)
	case 4:
		g.add("route", g.among(g.supers, exchangeNames), object{"routing_key": pick(g, "0", "1", "eu", "us")}, streamPort)
	case 5:
		g.add("list", pick(g, lists...), nil, httpPort)
	}
}

func (g *generator) setPolicy() {
	at := g.IntN(len(policyNames))
	definition := object{}
	with := object{"pattern": pick(g, ".*", pick(g, namePatterns...)), "priority": g.priorities[at] - 1, "definition": definition}
	action := pick(g, "set-policy", "set-policy", "set-policy", "set-operator-policy")
	switch {
	case action == "set-operator-policy":
		definition["max-length-bytes"] = pick(g, 3_000_000, 6_000_000)
		with["apply-to"] = pick(g, "queues", "streams")
	case g.oneIn(2):
		definition["alternate-exchange"] = g.exchange()
		with["apply-to"] = pick(g, "exchanges", "exchanges", "all", "queues")
	default:
		definition["max-age"] = pick(g, "12h", "1Y")
		g.maybe(2, definition, "max-length-bytes", 1_000_000, 4_000_000)
		g.maybe(4, definition, "stream-max-segment-size-bytes", 500_000)
		g.maybe(8, definition, pick(g, "max-length", "message-ttl"), 100_000)
		g.maybe(1, with, "apply-to", "all", "queues", "streams", "quorum_queues", "exchanges")
	}
	if g.rarely() {
		maps.Copy(definition, pick(g, object{"maxage": "1h"}, object{"max-age": "7d"}, object{"max-length-bytes": "much"}, object{"alternate-exchange": 1}))
	}
	g.add(action, policyNames[at], with, httpPort)
}

func (g *generator) deletePolicy() {
	g.add(pick(g, "delete-policy", "delete-policy", "delete-operator-policy"), pick(g, policyNames...), nil, httpPort)
}

func (g *generator) setPermission() {
	if g.rarely() {
		g.administer("delete-permission", tenant, nil)
		return
	}
	with := object{}
	for _, right := range []string{"configure", "write", "read"} {
		with[right] = pick(g, ".*", pick(g, namePatterns...))
	}
	g.administer("set-permission", tenant, with)
}

func (g *generator) setTopicPermission() {
	if g.oneIn(6) {
		g.administer("delete-topic-permissions", tenant, nil)
		return
	}
	g.administer("set-topic-permission", tenant, object{"exchange": pick(g, guarded...), "write": pick(g, keyPatterns...), "read": pick(g, keyPatterns...)})
}

// body names a message by its step.
func (g *generator) body() string { return fmt.Sprint("m", len(g.steps)) }

func (g *generator) publish() {
	exchange := g.exchange()
	key := func() string { return pick(g, routingKeys...) }
	if g.oneIn(5) {
		exchange = ""
		key = g.stream
	} else if g.oneIn(2) {
		exchange = pick(g, g.bindings...).Name
	}
	headers := object{}
	g.maybe(4, headers, "CC", []any{key()}, []any{key(), key()}, []any{}, []any{7, key()})
	g.maybe(5, headers, "BCC", []any{key()}, []any{key(), key()})
	g.maybe(3, headers, pick(g, "region", "x-region"), "eu", 7, true)
	g.maybe(4, headers, "x-stream-filter-value", "red", "blue")
	properties := object{"headers": headers}
	g.maybe(4, properties, "message_id", "id")
	g.maybe(4, properties, "delivery_mode", 1, 2)
	g.maybe(20, properties, "user_id", owner, tenant)
	g.maybe(20, properties, "expiration", "3600000")
	if g.rarely() && g.oneIn(2) {
		headers[pick(g, "CC", "BCC")] = key()
	}
	g.add("publish", exchange, object{"routing_key": key(), "payload": g.body(), "mandatory": g.oneIn(2), "properties": properties}, amqpPort, amqpPort, httpPort)
}

func (g *generator) publishToStream() {
	with := object{"payload": g.body(), "id": 1 + g.IntN(4)}
	g.maybe(2, with, "reference", "writer")
	if g.oneIn(4) {
		with["sub-batch"] = 3
	} else {
		g.maybe(3, with, "filter", "red", "blue")
	}
	g.add("publish", g.stream(), with, streamPort)
}

func (g *generator) consume() {
	with := object{"from": pick(g, "first", "last", "next", "message", "message", "end", "beyond", "past", "future")}
	if with["from"] == "message" {
		with["message"] = g.IntN(8)
	}
	g.maybe(5, with, "filter", "red")
	if with["filter"] != nil {
		with["unfiltered"] = g.oneIn(2)
	}
	if g.add("consume", g.stream(), with, amqpPort, streamPort).Port == amqpPort && with["from"] != "message" {
		g.maybe(6, with, "from", "1h", "default", "negative", "yesterday")
	}
}

func (g *generator) trackOffset() {
	with := object{"reference": pick(g, references...)}
	if g.oneIn(3) {
		g.add("query-offset", g.stream(), with, streamPort)
		return
	}
	with["offset"] = g.IntN(10)
	g.add("store-offset", g.stream(), with, streamPort)
}

// readBack compares all that the program has left.
func (g *generator) readBack() {
	for _, list := range lists {
		g.administer("list", list, nil)
	}
	var names []string
	for _, s := range g.steps {
		switch s.Action {
		case "declare-stream":
			names = append(names, s.Name)
		case "declare-super-stream":
			names = append(names, s.partitions()...)
		case "store-offset":
			g.steps = append(g.steps, Step{owner, streamPort, "query-offset", s.Name, object{"reference": s.With["reference"]}})
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		g.steps = append(g.steps, Step{owner, pick(g, amqpPort, streamPort), "consume", name, object{"from": "first"}})
	}
}

// askForMore ends the program with a request after which the brokers are expected to differ.
func (g *generator) askForMore() {
	g.wild = false
	ask := func(action, name string, with object) { g.add(action, name, with, amqpPort, httpPort) }
	queue := func(arguments object) { ask("declare-stream", "new", object{"durable": true, "arguments": arguments}) }
	policy := func(action string, definition object) {
		g.administer(action, "new", object{"pattern": ".*", "apply-to": "queues", "priority": 9, "definition": definition})
	}
	switch g.IntN(11) {
	case 0:
		queue(pick(g, object{}, object{"x-queue-type": "classic"}))
	case 1:
		queue(object{"x-queue-type": "stream", pick(g, "x-message-ttl", "x-max-length", "x-expires"): 100_000})
	case 2:
		ask("declare-exchange", "new", object{"type": "headers", "durable": true})
	case 3:
		ask("bind", pick(g, "amq.match", "amq.headers"), object{"queue": g.stream()})
	case 4:
		ask("delete-stream", g.stream(), object{"if-empty": true})
	case 5:
		ask("publish", "", object{"routing_key": g.stream(), "payload": g.body(), "properties": object{"expiration": "soon"}})
	case 6:
		policy("set-operator-policy", object{"max-age": "7D"})
	case 7:
		policy("set-policy", object{"max-length-bytes": 0})
	case 8:
		for _, team := range []string{"shop", "bank"} {
			ask("bind", "amq.fanout", object{"exchange": "amq.direct", "routing_key": "twice", "arguments": object{"x-owner": team}})
		}
		g.administer("list", "bindings", nil)
	case 9:
		ask("declare-exchange", "new", object{"type": "topic", "durable": true})
		g.administer("set-topic-permission", tenant, object{"exchange": "new", "write": "^eu", "read": "^eu"})
		ask("delete-exchange", "new", nil)
		g.administer("list", "topic-permissions", nil)
	case 10:
		arguments := pick(g, object{"x-max-age": "7d"}, object{"x-max-length-bytes": -1})
		arguments["x-queue-type"] = "stream"
		if g.oneIn(2) {
			g.add("declare-stream", "new", object{"durable": true, "arguments": arguments}, amqpPort, streamPort, httpPort)
		} else {
			g.add("declare-super-stream", "new", object{"keys": partitionKeys[0], "arguments": arguments}, streamPort, httpPort)
		}
	}
}
