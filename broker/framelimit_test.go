package broker_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/wire"
)

// A frame at the limit is confirmed within the memory for connections. One byte more ends the
// connection, and the log says why.
func TestFrames_limit(t *testing.T) {
	for _, row := range []struct {
		name           string
		setting, asked uint32
		memory         int64
		limit          int
		from           string
	}{
		{"no limit", 0, 0, 128 << 20, 16 << 20, "highest stream.frame_max"},
		{"no limit, little memory", 0, 0, 32 << 20, 4 << 20, "memory.limit"},
		{"no limit, but a setting", 1 << 20, 0, 128 << 20, 1 << 20, "(stream.frame_max)"},
		{"what was proposed", 0, 1 << 20, 32 << 20, 4 << 20, "memory.limit"},
		{"less than was proposed", 0, 9000, 32 << 20, 4 << 20, "memory.limit"},
		{"more than the setting", 1 << 20, 2 << 20, 128 << 20, 1 << 20, "(stream.frame_max)"},
		{"less than the setting", 1 << 20, 9000, 128 << 20, 1 << 20, "(stream.frame_max)"},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log, memory := new(logged), admission.NewBudget(row.memory)
				h := serve(t, func(c *broker.Config) {
					c.FrameMax = row.setting
					c.Memory = memory
					c.Log = log
				})
				p := h.openAs(t, "guest", "guest", &wire.Tune{FrameMax: row.asked})
				p.create("s")
				p.declare(1, "", "s")
				p.publish(1, 1, strings.Repeat("x", row.limit-wire.PublishOverhead))
				p.wantConfirms(1, 1, 1)
				size := binary.BigEndian.AppendUint32(nil, uint32(row.limit+1))
				synctest.Wait()
				p.write(size[:1]) // the broker takes a buffer for it
				synctest.Wait()
				if memory.Disconnects() > 0 || memory.Held() > 4<<20 {
					t.Errorf("%d connections were disconnected, and %d bytes are still held", memory.Disconnects(), memory.Held())
				}
				p.write(size[1:])
				p.wantClose(wire.CodeFrameTooLarge)
				log.wantLine(t, fmt.Sprintf("frame too large: it has %d bytes, and the limit is %d", row.limit+1, row.limit), row.from)
				if line := log.lines[0]; strings.Count(line, "frame too large") != 1 {
					t.Errorf("the log says %q", line)
				}
			})
		})
	}
}
