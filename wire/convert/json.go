package convert

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/millrace/millrace/wire/amqp091"
)

// Arguments returns a table with JSON values. The first field of a name counts.
func Arguments(t amqp091.Table) map[string]json.RawMessage {
	arguments := map[string]json.RawMessage{}
	for name, v := range t.All() {
		if arguments[string(name)] == nil {
			arguments[string(name)], _ = json.Marshal(plain(v)) // plain returns only what JSON has
		}
	}
	return arguments
}

func plain(v amqp091.Value) any {
	if n, ok := v.Int(); ok {
		return n
	}
	switch v.Type {
	case amqp091.Bool:
		return v.Bits() != 0
	case amqp091.Timestamp:
		return v.Bits()
	case amqp091.String, amqp091.Bytes:
		return string(v.Data)
	case amqp091.Decimal:
		return json.Number(decimalText(v))
	case amqp091.Float32, amqp091.Float64:
		f, _ := v.Float()
		if math.IsNaN(f) || math.IsInf(f, 0) {
			return fmt.Sprint(f)
		}
		return f
	case amqp091.Nested:
		return Arguments(v.Table())
	case amqp091.Array:
		list := []any{}
		for item := range v.Items() {
			list = append(list, plain(item))
		}
		return list
	}
	return nil
}

// PropertiesOf reads the properties that RabbitMQ's management API takes for a message. It ignores
// unknown names and nulls. Integers in headers become 64 bits wide.
func PropertiesOf(given map[string]json.RawMessage) (p amqp091.Properties, err error) {
	texts := map[string]*[]byte{
		"content_type": &p.ContentType, "content_encoding": &p.ContentEncoding, "correlation_id": &p.CorrelationID,
		"reply_to": &p.ReplyTo, "expiration": &p.Expiration, "message_id": &p.MessageID, "type": &p.Type,
		"user_id": &p.UserID, "app_id": &p.AppID, "cluster_id": &p.ClusterID,
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		var v any
		d := json.NewDecoder(bytes.NewReader(given[name]))
		d.UseNumber()
		if d.Decode(&v) != nil || v == nil {
			continue
		}
		var n uint64
		switch text := fmt.Sprint(v); {
		case texts[name] != nil && len(text) > amqp091.ShortMax:
			err = fmt.Errorf("it has more than %d bytes", amqp091.ShortMax)
		case texts[name] != nil:
			*texts[name] = append([]byte{}, text...)
		case name == "delivery_mode":
			n, err = wholeNumber(text, 8)
			p.DeliveryMode = uint8(n)
			p.HasDeliveryMode = true
		case name == "priority":
			n, err = wholeNumber(text, 8)
			p.Priority = uint8(n)
			p.HasPriority = true
		case name == "timestamp":
			p.Timestamp, err = wholeNumber(text, 63)
			p.HasTimestamp = true
		case name == "headers":
			fields, ok := v.(map[string]any)
			if p.Headers, err = appendTable(nil, fields, 0); !ok {
				err = fmt.Errorf("%.40q is not an object", text)
			}
		}
		if err != nil {
			return p, fmt.Errorf("property %s: %w", name, err)
		}
	}
	return p, nil
}

func wholeNumber(text string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, bits)
	if err != nil {
		return 0, fmt.Errorf("%.40q is not a whole number from 0 to %d", text, uint64(1)<<bits-1)
	}
	return n, nil
}

func appendTable(dst []byte, fields map[string]any, depth int) (_ []byte, err error) {
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if len(name) > amqp091.ShortMax {
			return nil, fmt.Errorf("the name %.40q has more than %d bytes", name, amqp091.ShortMax)
		}
		if dst, err = appendPlain(amqp091.AppendName(dst, name), fields[name], depth+1); err != nil {
			return nil, err
		}
	}
	return dst, nil
}

func appendPlain(dst []byte, v any, depth int) (_ []byte, err error) {
	if depth > amqp091.DepthMax {
		return nil, fmt.Errorf("values are nested more than %d deep", amqp091.DepthMax)
	}
	var start int
	switch v := v.(type) {
	case nil:
		return amqp091.AppendNumber(dst, amqp091.Void, 0), nil
	case bool:
		return amqp091.AppendValue(dst, amqp091.Flag(v)), nil
	case string:
		return amqp091.AppendValue(dst, amqp091.Text(v)), nil
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return amqp091.AppendNumber(dst, amqp091.Int64, uint64(n)), nil
		}
		f, err := v.Float64()
		return amqp091.AppendNumber(dst, amqp091.Float64, math.Float64bits(f)), err
	case []any:
		dst, start = amqp091.BeginValue(dst, amqp091.Array)
		for i := 0; i < len(v) && err == nil; i++ {
			dst, err = appendPlain(dst, v[i], depth+1)
		}
	case map[string]any:
		dst, start = amqp091.BeginValue(dst, amqp091.Nested)
		dst, err = appendTable(dst, v, depth)
	}
	if err != nil {
		return nil, err
	}
	return amqp091.EndValue(dst, start), nil
}
