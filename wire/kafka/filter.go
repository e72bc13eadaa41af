package kafka

import (
	"fmt"
	"math"
)

const (
	// filterHeader gives a record its filter value, as on the AMQP port. Consumers that filter by value skip a record without one.
	filterHeader = "x-stream-filter-value"
	// filterValueMax is what a Publish frame can carry to another node.
	filterValueMax = math.MaxInt16
)

// FilterValues copies each record's filter value, which may be empty. It returns nil if all are. Call it only after
// AppendEntries has accepted the records.
func (b *Batch) FilterValues(records []byte) (values [][]byte, _ error) {
	all := reader{data: records}
	var r record
	var p properties
	for i := 0; i < b.Count && all.record(&r) && p.read(r.headers); i++ {
		value := p.value(filterHeader)
		switch {
		case len(value) == 0:
			continue
		case len(value) > filterValueMax:
			return nil, fmt.Errorf("%w: the header %s of record %d has %d bytes, and the limit is %d", ErrTooLarge, filterHeader, i, len(value), filterValueMax)
		case values == nil:
			values = make([][]byte, b.Count)
		}
		values[i] = append([]byte(nil), value...)
	}
	return values, nil
}
