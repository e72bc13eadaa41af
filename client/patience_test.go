package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestClient_outageTimeoutCountsOnlyWhileMessagesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := newNode(t, "a")
		c := node.client()
		c.options.Reference = "ref"
		mustPublish(t, c, "s", 1)
		node.goDown()
		time.Sleep(3*timeoutDefault - time.Second)
		time.AfterFunc(timeoutDefault/2, func() { node.joinCluster("a") })
		mustPublish(t, c, "s", 2)

		node.goDown()
		time.Sleep(timeoutDefault / 2)
		began := time.Now()
		err := c.Publish(t.Context(), "s", Message{PublishingID: 3})
		if took := time.Since(began); !errors.Is(err, ErrNoBroker) || took != timeoutDefault {
			t.Errorf("got %v after %v", err, took)
		}
	})
}
