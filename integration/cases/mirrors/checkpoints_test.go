//go:build cases

package mirrors

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A running service keeps its own checkpoint, and chooses its publishing ids. A restore loses its last two messages.
func TestRunning_checkpointsAndIDsAfterARestore(t *testing.T) {
	t.Parallel()
	t.Run("with a gap", func(t *testing.T) { restoreUnderAService(t, "restore", nil) })
	t.Run("without", func(t *testing.T) { restoreUnderAService(t, "restore --no-gap", client.ErrCheckpoint) })
}

func restoreUnderAService(t *testing.T, restore string, wantErr error) {
	a, b := twoSites(t)
	a.Run("stream create s")
	p := behindOneAddress(a)
	publish := func(c *client.Client, letters string) (err error) {
		for _, letter := range []byte(letters) {
			err = errors.Join(err, c.Publish(t.Context(), "s", client.Message{Body: []byte{letter}, PublishingID: uint64(letter)}))
		}
		return err
	}
	harness.Must(t, publish(p.client, "ab"))
	folder := filepath.Join(t.TempDir(), "backup")
	a.Run("backup", folder)
	harness.Must(t, publish(p.client, "cd"))

	var mu sync.Mutex
	var got string
	var saved client.Checkpoint
	ended := make(chan error, 1)
	go func() {
		ended <- p.client.ConsumeBatch(t.Context(), "s", "app", client.BatchOptions{
			Resume: func(context.Context, string) (client.Checkpoint, error) { return saved, nil },
		}, func(_ context.Context, batch []client.Message) error {
			mu.Lock()
			defer mu.Unlock()
			for _, m := range batch {
				got += string(m.Body)
				saved = client.Checkpoint{Next: m.Offset + 1, Timestamp: m.Timestamp}
			}
			return nil
		})
	}()
	want := func(letters string) {
		t.Helper()
		rig.Retry(t, 30*time.Second, func() error {
			mu.Lock()
			defer mu.Unlock()
			if got != letters {
				return fmt.Errorf("M4: the consumer has %q, want %q", got, letters)
			}
			return nil
		})
	}
	want("abcd")

	b.Run(restore, folder)
	p.leadTo(b)
	a.Kill()
	conn := b.Connect()
	rig.Eventually(t, "the consumer resumes or ends", func() bool {
		next, _, _ := conn.QueryPosition(t.Context(), "app", "s")
		return next == 4 || len(ended) > 0
	})
	var err error
	if len(ended) > 0 {
		err = <-ended
	}
	if !errors.Is(err, wantErr) {
		t.Fatalf("the consumer has ended with %v, want %v", err, wantErr)
	}

	for _, letter := range []string{"e", "f"} {
		if err := publish(p.client, letter); !errors.Is(err, client.ErrMessagesLost) {
			t.Fatalf("publish %s: %v", letter, err)
		}
	}
	harness.Must(t, publish(behindOneAddress(b).client, "abcde"))
	if wantErr == nil {
		want("abcd" + "cde")
	}
}
