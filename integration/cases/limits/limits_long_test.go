//go:build cases

package limits

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A multitude is many things of one kind on a node.
type multitude struct {
	of    string
	usual int
	list  string // the path that lists them all
	// add makes those from one number up to another.
	add func(t *testing.T, n *harness.Node, from, to int)
}

// hashOfNobody is a password hash in RabbitMQ's format. Creating a user from a hash is quick, while
// hashing a password is slow on purpose.
const hashOfNobody = "AQIDBPDcHrFdghwZj2ivFqPDGec699aizJka6I3fNdD1fDrJ"

var multitudes = []multitude{
	{"streams", 1000, "/api/v1/streams", func(t *testing.T, n *harness.Node, from, to int) {
		together(t, n, from, to, func(conn *client.Conn, i int) error { return conn.Create(t.Context(), fmt.Sprint("s", i), nil) })
	}},
	{"users", 300, "/api/v1/users", func(t *testing.T, n *harness.Node, from, to int) {
		together(t, n, from, to, func(_ *client.Conn, i int) error {
			return n.Call("POST", "/api/v1/users", admin.NewUser{Name: fmt.Sprint("u", i), Secret: admin.Secret{Hash: hashOfNobody}}, nil)
		})
	}},
	{"stored offsets of a stream", 1000, "/api/v1/streams/%2F/orders/tracking", func(t *testing.T, n *harness.Node, from, to int) {
		if from == 0 {
			if err := rig.Dial(t, n).Create(t.Context(), "orders", nil); err != nil {
				t.Fatal(err)
			}
		}
		together(t, n, from, to, func(conn *client.Conn, i int) error { return conn.StoreOffset(fmt.Sprint("r", i), "orders", 0) })
	}},
	{"connections", 300, "/api/v1/connections", func(t *testing.T, n *harness.Node, from, to int) {
		for range to - from {
			rig.Dial(t, n)
		}
	}},
}

// together does something for each number, by several connections at once.
func together(t *testing.T, n *harness.Node, from, to int, do func(conn *client.Conn, i int) error) {
	t.Helper()
	numbers := make(chan int)
	var all sync.WaitGroup
	for range creatorConns {
		conn := rig.Dial(t, n)
		all.Go(func() {
			for i := range numbers {
				if err := do(conn, i); err != nil {
					t.Errorf("number %d: %v", i, err)
				}
			}
		})
	}
	for i := from; i < to; i++ {
		numbers <- i
	}
	close(numbers)
	all.Wait()
}

// fastest returns the shortest time of several calls of a path.
func fastest(t *testing.T, n *harness.Node, path string) time.Duration {
	t.Helper()
	best := time.Hour
	for range 5 {
		begin := time.Now()
		if _, err := n.Get(path); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		best = min(best, time.Since(begin))
	}
	return best
}

// A node gets many times the usual number of things, one kind after the other. The time for a list
// grows linearly, the memory for each thing stays the same, and the node can restart.
func TestLimits_manyTimes(t *testing.T) {
	times := rig.EnvNumber(t, "LIMITS", 0)
	if times == 0 {
		t.Skip("this takes minutes; make long STEP=limits has it")
	}
	for _, c := range multitudes {
		t.Run(c.of, func(t *testing.T) {
			n := harness.Start(t)
			empty := n.Heap()
			c.add(t, n, 0, c.usual)
			usual, usualHeap := fastest(t, n, c.list), n.Heap()-empty
			begin := time.Now()
			c.add(t, n, c.usual, c.usual*times)
			made := time.Since(begin)
			many, manyHeap := fastest(t, n, c.list), n.Heap()-empty
			n.Stop()
			n.Restart()
			t.Logf("FIGURE %d %s: made in %.1f s, listed in %d ms (%d: %d ms), %d KB of heap each (%d: %d KB), ready again after %d ms", c.usual*times, c.of, made.Seconds(),
				many.Milliseconds(), c.usual, usual.Milliseconds(), manyHeap/int64(c.usual*times)/1000, c.usual, usualHeap/int64(c.usual)/1000, n.Ready.Milliseconds())
			if most := time.Duration(times) * 5 * max(usual, time.Millisecond); many > most {
				t.Errorf("the list takes %v, %d times as long as that of %d; want about %d times", many, many/usual, c.usual, times)
			}
			if most := 5 * int64(times) * max(usualHeap, 1<<20); manyHeap > most {
				t.Errorf("the heap has %d MB more, want less than %d", manyHeap>>20, most>>20)
			}
		})
	}
}
