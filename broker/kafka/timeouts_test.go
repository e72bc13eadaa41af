package kafka

import (
	"math"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/broker/socket"
)

func TestHeader_waitsTenMinutesForASilentClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, _ := net.Pipe()
		in := input{frames: socket.NewReader(conn, requestBytesMax), frameTimeout: time.Second}
		began := time.Now()
		in.header(requestBytesMax)
		if waited := time.Since(began); waited != 10*time.Minute || !socket.TimedOut(in.err) {
			t.Errorf("after %v: %v", waited, in.err)
		}
	})
}

func TestFetch_waitsAtMostFiveMinutes(t *testing.T) {
	topics := []kmsg.FetchRequestTopic{{Topic: "orders", Partitions: make([]kmsg.FetchRequestTopicPartition, 1)}}
	f, _ := fetchOf(&kmsg.FetchRequest{Version: 4, MaxWaitMillis: math.MaxInt32, MinBytes: 1, Topics: topics})
	began := time.Now()
	if wait := (fetchState{}).answerAt(f, began).Sub(began); wait != 5*time.Minute {
		t.Errorf("it waits for %v", wait)
	}
}
