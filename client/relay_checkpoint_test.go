package client

import (
	"reflect"
	"slices"
	"testing"
)

const goldenCheckpoint = `{"publisher":"app::in-0","input":29098624839881,"next":90,"last":[80,7,0]}`

func TestRelayCheckpoint_golden(t *testing.T) {
	c := &relayCheckpoint{Publisher: "app::in-0", Input: 29098624839881, Next: 90, Last: []uint64{80, 7, 0}}
	if got := c.encode(); string(got) != goldenCheckpoint {
		t.Errorf("got %s", got)
	}
}

func TestRelayCheckpoint_compare(t *testing.T) {
	for name, c := range map[string]struct {
		body     string
		last     []uint64
		complete uint64
		emptied  bool
	}{
		"nothing lost":      {goldenCheckpoint, []uint64{80, 7, 0}, 90, false},
		"output ahead":      {goldenCheckpoint, []uint64{120, 7, 100}, 90, false},
		"all of it ahead":   {goldenCheckpoint, []uint64{120, 110, 100}, 100, false},
		"busy one behind":   {goldenCheckpoint, []uint64{60, 7, 0}, 60, false},
		"quiet one behind":  {goldenCheckpoint, []uint64{80, 3, 0}, 3, false},
		"quiet one emptied": {goldenCheckpoint, []uint64{80, 0, 0}, 0, true},
		"other partitions":  {goldenCheckpoint, []uint64{80, 7}, 7, false},
		"truncated":         {goldenCheckpoint[:60], []uint64{80, 7, 0}, 0, true},
		"a field's message": {"app::in-0#start=5", []uint64{80, 7}, 7, false},
		"negative id":       {`{"publisher":"p","next":90,"last":[-1]}`, []uint64{0}, 0, true},
		"unknown key":       {`{"publisher":"p","next":90,"last":[0],"more":1}`, []uint64{0}, 90, false},
	} {
		if complete, emptied := decodeCheckpoint([]byte(c.body)).compare(c.last); complete != c.complete || emptied != c.emptied {
			t.Errorf("%s: got %d, %t", name, complete, emptied)
		}
	}
}

func FuzzRelayCheckpoint(f *testing.F) {
	f.Add([]byte(goldenCheckpoint))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, body []byte) {
		c := decodeCheckpoint(body)
		if c == nil {
			return
		}
		if again := decodeCheckpoint(c.encode()); !reflect.DeepEqual(again, c) {
			t.Errorf("%+v comes back as %+v", c, again)
		}
		if complete, emptied := c.compare(c.Last); complete != max(c.Next, slices.Min(c.Last)) || emptied {
			t.Errorf("%+v finds a loss in its own ids: %d, %t", c, complete, emptied)
		}
	})
}
