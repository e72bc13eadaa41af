package convert

import (
	"strconv"

	"github.com/millrace/millrace/wire/amqp091"
	"github.com/millrace/millrace/wire/internal/amqp10"
)

// RabbitMQ stores the history of a dead letter in the annotation keyDeaths, and delivers it in the
// header deathHeader. Only streams that were copied from RabbitMQ have it.
const (
	keyDeaths   = "x-opt-deaths"
	deathHeader = "x-death"
)

// putDeaths converts that history. An annotation of another form stays as it is.
func (d *Delivery) putDeaths(name []byte, v amqp10.Value) {
	if first := v.Items(); !v.Is(amqp10.Array) || !first.More() || !first.Next().Is(amqp10.Map) {
		d.putHeader(name, v)
		return
	}
	start := 0
	deaths := v.Items()
	d.headers, start = amqp091.BeginValue(amqp091.AppendName(d.headers, deathHeader), amqp091.Array)
	for deaths.More() && d.goesOn() {
		d.values--
		d.putDeath(deaths.Next().Items())
	}
	d.headers = amqp091.EndValue(d.headers, start)
	d.done(&deaths)
}

func (d *Delivery) putDeath(pairs amqp10.Items) {
	const depth = 3 // a field of a table in an array
	var start int
	d.headers, start = amqp091.BeginValue(d.headers, amqp091.Nested)
	for pairs.More() && d.goesOn() {
		name := pairs.Next().Text()
		v := pairs.Next()
		d.values--
		switch millis, isNumber := v.Unsigned(); {
		case string(name) == "last-time":
		case string(name) == "first-time":
			d.headers = amqp091.AppendName(d.headers, "time")
			d.putValue(v, depth)
		case string(name) == "ttl" && isNumber:
			text := d.keep(strconv.AppendUint(d.texts, millis, 10))
			d.headers = amqp091.AppendValue(amqp091.AppendName(d.headers, "original-expiration"), amqp091.Value{Type: amqp091.String, Data: text})
		default:
			d.putField(name, v, depth)
		}
	}
	d.headers = amqp091.EndValue(d.headers, start)
	d.done(&pairs)
}
