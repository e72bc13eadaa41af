//go:build cases

package limits

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// few is a small value for a setting, so that the test reaches the limit quickly.
const few = 3

var limitsOfClients = map[string]func(*limit){
	"frame before Open": func(l *limit) {
		say := func(size int64) error {
			conn, err := net.Dial("tcp", l.common.Stream)
			if err != nil {
				l.Fatal(err)
			}
			defer conn.Close()
			q := &wire.PeerProperties{Correlation: 1, Properties: wire.PropertiesOf("k", "")}
			frame := wire.Append(nil, &wire.PeerProperties{Correlation: 1, Properties: wire.PropertiesOf("k", strings.Repeat("v", int(size)-len(wire.Append(nil, q))+4))})
			_ = conn.SetDeadline(time.Now().Add(10 * refusedWithin)) // a socket takes deadlines
			if _, err := conn.Write(frame); err != nil {
				return err
			}
			_, err = bufio.NewReader(conn).ReadByte()
			return err
		}
		l.below(say(l.value))
		_ = l.beyond(func() string { return errorText(say(l.value + 1)) })
	},
	"connections of a node": func(l *limit) {
		n := l.at(fmt.Sprint(few))
		for range few {
			rig.Dial(l.T, n)
		}
		_ = l.beyond(func() string {
			conn, err := client.Dial(l.Context(), client.Config{Addr: n.Stream})
			if err == nil {
				conn.Abort()
			}
			return errorText(err)
		})
		rig.Eventually(l.T, "the log names the setting", func() bool { return strings.Contains(n.Log(), l.setting) })
	},
	"publishers of a connection": func(l *limit) {
		conn := rig.Dial(l.T, l.at(fmt.Sprint(few)))
		l.below(conn.Create(l.Context(), "orders", nil))
		declare := func() error {
			_, err := conn.DeclarePublisher(l.Context(), client.PublisherConfig{Stream: "orders"})
			return err
		}
		for range few {
			l.below(declare())
		}
		l.refused(wire.CodePreconditionFailed, declare)
	},
	"subscriptions of a connection": func(l *limit) {
		conn := rig.Dial(l.T, l.at(fmt.Sprint(few)))
		l.below(conn.Create(l.Context(), "orders", nil))
		subscribe := func() error {
			_, err := conn.Subscribe(l.Context(), client.ConsumerConfig{Stream: "orders", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Deliver: func(*client.Delivery) {}})
			return err
		}
		for range few {
			l.below(subscribe())
		}
		l.refused(wire.CodePreconditionFailed, subscribe)
	},
	"streams for each node": func(l *limit) {
		n := l.at(fmt.Sprint(few))
		conn := rig.Dial(l.T, n)
		for i := range few {
			l.below(conn.Create(l.Context(), fmt.Sprint("s", i), nil))
		}
		l.refused(wire.CodePreconditionFailed, func() error { return conn.Create(l.Context(), "more", nil) })
		n.Request("POST", "/api/v1/streams", admin.CreateStream{Name: "more"}).Want(l.T, 201)
	},
	"stored offsets of a stream": func(l *limit) {
		n := l.at(fmt.Sprint(few))
		conn := rig.Dial(l.T, n)
		l.below(conn.Create(l.Context(), "orders", nil))
		pub, err := conn.DeclarePublisher(l.Context(), client.PublisherConfig{Stream: "orders"})
		l.below(err)
		_, err = pub.Publish([]byte("x"))
		l.below(err)
		l.below(pub.Drain(l.Context()))
		kept := func() (names []string) {
			var list []admin.TrackingEntry
			text, err := n.Get("/api/v1/streams/%2F/orders/tracking")
			l.below(errors.Join(err, json.Unmarshal(text, &list)))
			for _, r := range list {
				names = append(names, r.Name)
			}
			slices.Sort(names)
			return names
		}
		for i := range few + 1 {
			l.below(conn.StoreOffset(fmt.Sprint("r", i), "orders", 0))
			want := []string{"r0", "r1", "r2"}
			if i == few {
				want = []string{"r1", "r2", "r3"}
			}
			rig.Eventually(l.T, fmt.Sprintf("V13: %d stored offsets are kept", min(i+1, few)), func() bool { return slices.Equal(kept(), want[:min(i+1, few)]) })
		}
	},
	"publishers that a stream remembers": func(l *limit) {
		n := l.at(fmt.Sprint(few))
		conn := rig.Dial(l.T, n)
		l.below(conn.Create(l.Context(), "orders", nil))
		publish := func(i int) {
			pub, err := conn.DeclarePublisher(l.Context(), client.PublisherConfig{Stream: "orders", Reference: fmt.Sprint("p", i)})
			l.below(err)
			l.below(pub.Send(7, []byte("x")))
			l.below(errors.Join(pub.Flush(), pub.Drain(l.Context()), pub.Close(l.Context())))
		}
		sequence := func() uint64 {
			last, err := conn.QuerySequence(l.Context(), "p0", "orders")
			l.below(err)
			return last
		}
		for i := range few {
			publish(i)
		}
		if last := sequence(); last != 7 {
			l.Errorf("V15: within the limit the first publisher's sequence is %d, want 7", last)
		}
		publish(few)
		rig.Eventually(l.T, "the publisher that has been silent longest goes", func() bool { return sequence() == 0 })
		rig.Eventually(l.T, "the log names the setting", func() bool { return strings.Contains(n.Log(), l.setting) })
	},
}
