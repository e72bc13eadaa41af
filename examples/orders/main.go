// Orders is a service that saves each order of a super stream in SQLite, exactly once. Start as many workers as
// you like: they share the partitions. With -import it publishes orders instead.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	_ "modernc.org/sqlite"

	"github.com/millrace/millrace/client"
)

const (
	stream      = "orders"
	deadLetters = "orders-dead"
	group       = "billing"
	partitions  = 6
	schema      = `
		CREATE TABLE IF NOT EXISTS orders (id INTEGER, customer TEXT, cents INTEGER);
		CREATE TABLE IF NOT EXISTS checkpoints (stream TEXT PRIMARY KEY, next INTEGER, millis INTEGER)`
)

type order struct {
	ID       int64  `json:"id"`
	Customer string `json:"customer"`
	Cents    int64  `json:"cents"`
}

func main() {
	url := flag.String("url", "rabbitmq-stream://guest:guest@localhost:5552", "the brokers")
	file := flag.String("db", "orders.db", "the SQLite database")
	source := flag.String("import", "", "publish the lines of standard input; each input needs a `name` of its own")
	flag.Parse()
	var err error
	if *source != "" {
		err = publish(context.Background(), *url, *source, os.Stdin)
	} else {
		err = work(*url, *file)
	}
	if err != nil {
		log.Fatal(err)
	}
}

// work consumes until a signal arrives, and then finishes the running batches.
func work(url, file string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// Each transaction takes the write lock at once. In PostgreSQL, read the checkpoint with FOR UPDATE.
	db, err := sql.Open("sqlite", file+"?_txlock=immediate&_pragma=busy_timeout(10000)")
	if err != nil {
		return err
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, schema); err != nil {
		return err
	}
	broker, err := connect(ctx, url, client.Options{})
	if err != nil {
		return err
	}
	defer broker.Close()
	w := &worker{db: db, broker: broker}
	return broker.ConsumeBatch(ctx, stream, group, client.BatchOptions{
		Size:   100,
		Linger: 20 * time.Millisecond,
		Retry:  true, // outlasts an outage of the database
		Resume: func(ctx context.Context, partition string) (client.Checkpoint, error) {
			return scanCheckpoint(db.QueryRowContext(ctx, selectCheckpoint, partition))
		},
		Rebalanced: func(partition string, assigned bool) {
			slog.Info("rebalanced", "partition", partition, "assigned", assigned)
		},
	}, w.saveBatch)
}

const selectCheckpoint = `SELECT next, millis FROM checkpoints WHERE stream = ?`

func scanCheckpoint(row *sql.Row) (client.Checkpoint, error) {
	var next uint64
	var millis int64
	err := row.Scan(&next, &millis)
	if errors.Is(err, sql.ErrNoRows) {
		return client.Checkpoint{}, nil
	}
	return client.Checkpoint{Next: next, Timestamp: time.UnixMilli(millis)}, err
}

type worker struct {
	db     *sql.DB
	broker *client.Client
}

// saveBatch commits the orders together with their checkpoint, so a crash keeps both or neither.
func (w *worker) saveBatch(ctx context.Context, batch []client.Message) error {
	last := batch[len(batch)-1]
	slog.Debug("saving a batch", "partition", last.Stream, "orders", len(batch))
	tx, err := w.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	// A worker that was paused may hold a batch that its successor has saved. Only the database can tell.
	saved, err := scanCheckpoint(tx.QueryRowContext(ctx, selectCheckpoint, last.Stream))
	if err != nil {
		return err
	}
	unsaved, err := saved.Unsaved(ctx, batch) // fails if the database has lost earlier batches, which then come again
	if err != nil {
		return err
	}
	if len(unsaved) == 0 {
		slog.Info("the batch is saved already", "partition", last.Stream)
		return nil
	}
	for _, m := range unsaved {
		if err := w.saveOrder(ctx, tx, m); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, `REPLACE INTO checkpoints VALUES (?, ?, ?)`, last.Stream, last.Offset+1, last.Timestamp.UnixMilli()); err != nil {
		return err
	}
	return tx.Commit()
}

// saveOrder makes a dead letter only if the message itself is wrong. Any other error repeats the batch.
func (w *worker) saveOrder(ctx context.Context, tx *sql.Tx, m client.Message) error {
	var o order
	if err := json.Unmarshal(m.Body, &o); err != nil {
		return w.broker.DeadLetter(ctx, deadLetters, m, err)
	}
	_, err := tx.ExecContext(ctx, `INSERT INTO orders VALUES (?, ?, ?)`, o.ID, o.Customer, o.Cents)
	return err
}
