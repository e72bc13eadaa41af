//go:build cases

package limits

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// long is a text of n bytes that begins with its limit's own letter, so that names of
// rows differ.
func long(first string, n int64) string { return first + strings.Repeat("x", int(n)-len(first)) }

var limitsOfNames = map[string]func(*limit){
	"name of a stream, user or virtual host": func(l *limit) {
		for path, body := range map[string]func(name string) any{
			"/api/v1/streams": func(name string) any { return admin.CreateStream{Name: name} },
			"/api/v1/vhosts":  func(name string) any { return admin.NewVHost{Name: name} },
			"/api/v1/users":   func(name string) any { return admin.NewUser{Name: name, Secret: admin.Secret{Password: "p"}} },
		} {
			l.answered(201, "POST", path, body(long("n", l.value)), "")
			l.answered(400, "POST", path, body(long("n", l.value+1)), strconv.FormatInt(l.value, 10))
		}
		conn := rig.Dial(l.T, l.common)
		l.refused(wire.CodePreconditionFailed, func() error { return conn.Create(l.Context(), long("o", l.value+1), nil) })
	},
	"name of a publisher or consumer": func(l *limit) {
		conn := rig.Dial(l.T, l.common)
		l.below(conn.Create(l.Context(), "references", nil))
		declare := func(length int64) error {
			_, err := conn.DeclarePublisher(l.Context(), client.PublisherConfig{Stream: "references", Reference: long("r", length)})
			return err
		}
		l.below(declare(l.value))
		l.refused(wire.CodePreconditionFailed, func() error { return declare(l.value + 1) })
		path := "/api/v1/streams/%2F/references/tracking/"
		l.answered(200, "PUT", path+long("s", l.value), admin.SetOffset{Offset: new(uint64)}, "")
		l.answered(400, "PUT", path+long("s", l.value+1), admin.SetOffset{Offset: new(uint64)}, strconv.FormatInt(l.value, 10))
	},
	"password": func(l *limit) {
		user := func(name string, length int64) any {
			return admin.NewUser{Name: name, Secret: admin.Secret{Password: long("p", length)}}
		}
		l.answered(201, "POST", "/api/v1/users", user("long", l.value), "")
		l.answered(400, "POST", "/api/v1/users", user("longer", l.value+1), strconv.FormatInt(l.value, 10))
	},
	"arguments of a new stream": func(l *limit) {
		conn := rig.Dial(l.T, l.common)
		create := func(n int64) error {
			arguments := map[string]string{}
			for i := range n {
				arguments[fmt.Sprint("x-", i)] = ""
			}
			return conn.Create(l.Context(), fmt.Sprint("arguments-", n), arguments)
		}
		l.below(create(l.value))
		l.refused(wire.CodePreconditionFailed, func() error { return create(l.value + 1) })
	},
	"properties of a subscription": func(l *limit) {
		conn := rig.Dial(l.T, l.common)
		l.below(conn.Create(l.Context(), "properties", nil))
		subscribe := func(n int64) error {
			properties := map[string]string{}
			for i := range n {
				properties[fmt.Sprint("x-", i)] = ""
			}
			_, err := conn.Subscribe(l.Context(), client.ConsumerConfig{Stream: "properties", Offset: wire.OffsetSpec{Type: wire.OffsetNext},
				Deliver: func(*client.Delivery) {}, Properties: properties})
			return err
		}
		l.below(subscribe(l.value))
		l.refused(wire.CodePreconditionFailed, func() error { return subscribe(l.value + 1) })
	},
	"partitions of a super stream": func(l *limit) {
		const waitTimeout = time.Minute // a thousand streams take seconds on a busy machine
		conn := rig.Dial(l.T, harness.Start(l, "MILLRACE_STREAM__REQUEST_TIMEOUT="+waitTimeout.String()))
		create := func(n int64) error {
			var partitions, keys []string
			for i := range n {
				partitions = append(partitions, fmt.Sprint("part-", n, "-", i))
				keys = append(keys, strconv.FormatInt(i, 10))
			}
			ctx, cancel := context.WithTimeout(l.Context(), waitTimeout)
			defer cancel()
			return conn.CreateSuperStream(ctx, fmt.Sprint("parts-", n), partitions, keys, nil)
		}
		l.below(create(l.value))
		l.refused(wire.CodePreconditionFailed, func() error { return create(l.value + 1) })
	},
	"segment of a stream (`stream-max-segment-size-bytes`)": argumentLimit("stream-max-segment-size-bytes"),
	"filter of a chunk (`stream-filter-size-bytes`)":        argumentLimit("stream-filter-size-bytes"),
}

// argumentLimit tries the largest number that an argument of a stream may be.
func argumentLimit(argument string) func(*limit) {
	return func(l *limit) {
		conn := rig.Dial(l.T, l.common)
		arguments := func(n int64) map[string]string { return map[string]string{argument: strconv.FormatInt(n, 10)} }
		l.below(conn.Create(l.Context(), argument, arguments(l.value)))
		l.refused(wire.CodePreconditionFailed, func() error { return conn.Create(l.Context(), argument+"-2", arguments(l.value+1)) })
		l.answered(400, "POST", "/api/v1/streams", admin.CreateStream{Name: argument + "-2", Arguments: arguments(l.value + 1)}, strconv.FormatInt(l.value, 10))
	}
}
