package console

import (
	"math"
	"runtime"
	"strings"
	"testing"

	"github.com/millrace/millrace/wire/amqp"
)

// A tree of a JSON body takes 45 times its size, and the JSON of a control character six times.
func TestLargeMessages_takeLittleMemory(t *testing.T) {
	points := []byte(`{"points":[` + strings.Repeat(`{"v":10},`, 100_000) + `{"w":11}],"device":"a"}`)
	controls := strings.Repeat("\x01", 1<<20)
	const sectionValue = 0x77
	for name, tt := range map[string]struct {
		message            []byte
		fields, properties string
	}{
		"JSON":     {message: amqp.AppendData(nil, points), fields: "device=a points.w=11 points.100000.w"},
		"not AMQP": {message: points, fields: "device=a"},
		"value":    {message: amqp.AppendSection(nil, sectionValue, amqp.Map{"blob", amqp.List{controls}, "device", "a"}), fields: "device=a"},
		"property": {message: amqp.AppendProperties(nil, [][2]string{{"blob", controls}, {"device", "a"}}), properties: "device=a"},
		"key":      {message: amqp.AppendProperties(nil, [][2]string{{controls, ""}, {"device", "a"}}), properties: "device=a"},
		"subject":  {message: amqp.AppendProperties(nil, [][2]string{{"subject", controls}, {"to", "a"}}), properties: "to=a"},
	} {
		f, err := NewFilter(Search{Fields: tt.fields, Properties: tt.properties})
		if err != nil {
			t.Fatal(err)
		}
		for step, succeeds := range map[string]func() bool{
			"search":  func() bool { return f.Matches(tt.message, 0) },
			"display": func() bool { return messageOf(0, 0, tt.message, shownBytesMax).Truncated },
		} {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			ok := succeeds()
			runtime.ReadMemStats(&after)
			if times := int(after.TotalAlloc-before.TotalAlloc) / len(tt.message); !ok || times > 4 {
				t.Errorf("%s: the %s gives %v, and allocates %d times the message", name, step, ok, times)
			}
		}
	}
}

func TestDownload_boundsProperties(t *testing.T) {
	const fitting = encodedBytesMax / len(`\u0001`)
	for _, size := range []int{fitting, fitting + 1} {
		m := messageOf(0, 0, amqp.AppendProperties(nil, [][2]string{{"subject", strings.Repeat("\x01", size)}}), math.MaxInt)
		if kept := strings.Count(m.Properties, `\u0001`); kept != fitting || m.Truncated != (size > fitting) {
			t.Errorf("%d of %d characters are kept, and truncated is %v", kept, size, m.Truncated)
		}
	}
}
