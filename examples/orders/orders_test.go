//go:build unix

package main

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/millracetest"
)

const poison = `{"id": "none", "customer": "c1"}`

// orderLines returns the orders with the ids from first to last.
func orderLines(first, last int) string {
	var lines strings.Builder
	for id := first; id <= last; id++ {
		fmt.Fprintf(&lines, `{"id": %d, "customer": "c%d", "cents": 250}`+"\n", id, id%100)
	}
	return lines.String()
}

func TestOrders_exactlyOnceThroughFaults(t *testing.T) {
	t.Parallel()
	cluster := millracetest.StartCluster(t)
	s := newShop(t, cluster.URL)
	a, b := s.startWorker(), s.startWorker()
	importer := s.start("-import", "monday")

	t.Log("a worker joins")
	importer.write(orderLines(1, 2000))
	c := s.startWorker()
	s.awaitOrders(2000)

	t.Log("two workers and the publisher are killed at work")
	for i, victim := range []*process{a, b} {
		victim.awaitLog("saving a batch", func() { importer.write(orderLines(2001+1000*i, 3000+1000*i)) })
		victim.kill()
	}
	importer.write(orderLines(4001, 5000))
	importer.kill()
	importer = s.start("-import", "monday")
	importer.write(orderLines(1, 6000))
	a, b = s.startWorker(), s.startWorker()
	s.awaitOrders(6000)

	t.Log("a worker is paused with a batch in hand, and returns after another has saved it")
	unlock := s.lockDatabase()
	c.awaitLog("saving a batch", func() { importer.write(orderLines(6001, 7000)) })
	c.pause()
	unlock()
	s.awaitOrders(7000)
	c.awaitLog("saved already", func() { c.signal(syscall.SIGCONT) })

	t.Log("a node dies, and a poison message arrives")
	importer.write(orderLines(7001, 8000))
	cluster.Leader(t, "orders-0").Stop(t)
	importer.write(poison + "\n" + orderLines(8001, 9000))
	s.awaitOrders(9000)

	t.Log("a worker is stopped at work")
	importer.write(orderLines(9001, 10_000))
	a.stop()
	s.must(importer.input.Close())
	s.must(importer.cmd.Wait())
	s.awaitOrders(10_000)
	s.await("the lag is 0", func() bool { return s.lag(cluster.Leader(t, "orders-0")) == 0 })
	b.stop()
	c.stop()

	if rows := s.number(`SELECT count(*) FROM orders`); rows != 10_000 {
		t.Errorf("the table has %d rows", rows)
	}
	if late := s.number(`SELECT sum(id < previous) FROM (SELECT id, lag(id) OVER (PARTITION BY customer ORDER BY rowid) AS previous FROM orders)`); late > 0 {
		t.Errorf("%d orders were saved after a later one of their customer", late)
	}
	if letters := s.deadLetters(); len(letters) == 0 || strings.ReplaceAll(strings.Join(letters, ""), poison, "") != "" {
		t.Errorf("the dead letters are %q", letters)
	}
}

func TestOrders_deadLetterIsConfirmedBeforeTheOffsetMoves(t *testing.T) {
	t.Parallel()
	node := millracetest.Start(t)
	s := newShop(t, node.URL)
	worker := s.startWorker()
	conn, err := client.Dial(s.ctx, client.Config{Addr: node.Addr})
	s.must(err)
	defer conn.Close()
	s.must(conn.Delete(s.ctx, deadLetters))

	worker.awaitLog("will try again", func() { s.must(s.broker.Publish(s.ctx, "orders-0", client.Message{Body: []byte(poison)})) })
	worker.stop()
	next, _, err := conn.QueryPosition(s.ctx, group, "orders-0")
	if s.must(err); next > 0 || s.number(`SELECT count(*) FROM checkpoints`) > 0 {
		t.Fatal("an offset has passed the poison message")
	}

	s.startWorker() // it creates the stream again
	s.await("the checkpoint moves", func() bool { return s.number(`SELECT count(*) FROM checkpoints`) > 0 })
	if letters := s.deadLetters(); len(letters) != 1 || letters[0] != poison {
		t.Errorf("the dead letters are %q", letters)
	}
}

func TestOrders_databaseOutageMakesNoDeadLetter(t *testing.T) {
	t.Parallel()
	s := newShop(t, millracetest.Start(t).URL)
	worker := s.startWorker()
	s.exec(`CREATE TRIGGER outage BEFORE INSERT ON orders WHEN new.id > 50 BEGIN SELECT raise(FAIL, 'the disk is full'); END`)
	s.must(publish(s.ctx, s.url, "monday", strings.NewReader(orderLines(1, 100))))
	s.await("the batches fail many times", func() bool { return worker.logged("the disk is full") >= 5*partitions })
	s.exec(`DROP TRIGGER outage`)
	s.awaitOrders(100)
	if rows, letters := s.number(`SELECT count(*) FROM orders`), s.deadLetters(); rows != 100 || len(letters) > 0 {
		t.Errorf("%d rows, and the dead letters %q", rows, letters)
	}
}

// deadLetters returns their bodies. It marks the stream's end with a message of its own.
func (s *shop) deadLetters() (bodies []string) {
	s.must(s.broker.Publish(s.ctx, deadLetters, client.Message{ID: "end"}))
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	s.must(s.broker.Consume(ctx, deadLetters, "", func(_ context.Context, m client.Message) error {
		if m.ID == "end" {
			cancel()
		} else {
			bodies = append(bodies, string(m.Body))
		}
		return nil
	}))
	s.must(s.ctx.Err())
	return bodies
}

func TestOrders_databaseGoesBackUnderAWorker(t *testing.T) {
	t.Parallel()
	s := newShop(t, millracetest.Start(t).URL)
	s.startWorker()
	s.must(publish(s.ctx, s.url, "monday", strings.NewReader(orderLines(1, 100))))
	s.awaitOrders(100)
	s.exec(`CREATE TABLE backup AS SELECT * FROM checkpoints`)
	s.must(publish(s.ctx, s.url, "monday", strings.NewReader(orderLines(1, 200))))
	s.awaitOrders(200)
	s.exec(`BEGIN IMMEDIATE; DELETE FROM orders WHERE id > 100; REPLACE INTO checkpoints SELECT * FROM backup; COMMIT`)
	s.must(publish(s.ctx, s.url, "monday", strings.NewReader(orderLines(1, 300))))
	s.await("the new orders are saved", func() bool { return s.number(`SELECT count(*) FROM orders WHERE id > 200`) >= 100 })
	if rows := s.number(`SELECT count(*) FROM orders`); rows != 300 {
		t.Errorf("the table has %d rows", rows)
	}
}
