package broker

import (
	"strings"
	"testing"
)

func TestConfig_defaultsAreValid(t *testing.T) {
	if err := (Config{}).Validate(); err != nil {
		t.Fatal(err)
	}
	err := Config{FrameMax: 17 << 20, Publishers: 300, UnconfirmedBytes: 1}.Validate()
	for _, setting := range []string{"stream.frame_max", "stream.publishers_per_connection", "stream.unconfirmed_bytes"} {
		if err == nil || !strings.Contains(err.Error(), setting+" is") {
			t.Errorf("problems %v, want one about %s", err, setting)
		}
	}
}
