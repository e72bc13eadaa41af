package terminal

import (
	"fmt"
	"io"
	"math"
	"reflect"
	"time"

	"github.com/hashicorp/go-hclog"
)

// JSONLog returns a logger that writes each entry as a JSON object on one line.
//
// hclog's own JSON mode marshals values as they are. It then prints durations as nanoseconds and
// raft's states as {}, and drops an entry that holds NaN. So a sink converts the values first.
func JSONLog(name string, level hclog.Level, to io.Writer) hclog.Logger {
	log := hclog.NewInterceptLogger(&hclog.LoggerOptions{
		Name: name, Level: level, Output: io.Discard, Exclude: func(hclog.Level, string, ...any) bool { return true },
	})
	log.RegisterSink(jsonSink{hclog.New(&hclog.LoggerOptions{Level: level, Output: to, JSONFormat: true, JSONEscapeDisabled: true})})
	return log
}

type jsonSink struct{ log hclog.Logger }

func (s jsonSink) Accept(name string, level hclog.Level, message string, pairs ...any) {
	if level < s.log.GetLevel() {
		return
	}
	plain := make([]any, len(pairs))
	for i, v := range pairs {
		plain[i] = jsonValue(v)
	}
	s.log.ResetNamed(name).Log(level, message, plain...)
}

// jsonValue keeps plain numbers, booleans and lists of strings. Other values become text.
func jsonValue(value any) any {
	switch v := value.(type) {
	case nil, bool, []string, hclog.Format:
		return v
	case time.Time:
		return v.Format(time.RFC3339Nano)
	case error, fmt.Stringer:
		return fmt.Sprint(v)
	}
	if v := reflect.ValueOf(value); v.CanInt() || v.CanUint() || v.CanFloat() && !math.IsNaN(v.Float()) && !math.IsInf(v.Float(), 0) {
		return value
	}
	return fmt.Sprint(value)
}
