package client

import (
	"errors"
	"testing"
	"testing/synctest"
)

// A member that has read a field before another one set it must not replace that value, even with a higher one.
func TestRelayRecord_firstWriterWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		record := relayRecord{client: newGroup(t).client(), stream: "s"}
		for _, c := range []struct {
			value uint64
			want  error
		}{{3, nil}, {5, errRecordChanged}, {2, errRecordChanged}, {3, nil}} {
			if err := record.swap(t.Context(), "field", 0, c.value); !errors.Is(err, c.want) {
				t.Errorf("a swap to %d gives %v", c.value, err)
			}
		}
		if got, err := record.setOnce(t.Context(), "field", 9); got != 3 {
			t.Errorf("the field is %d, %v", got, err)
		}
	})
}
