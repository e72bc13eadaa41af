package mirror

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// storedOffsets holds a stream's stored offsets by reference.
type storedOffsets map[string]chunk.Offset

// checkReferences is the last check of a planned promotion. It fails if a consumer could not continue
// on a level mirror as it would on the source.
func (w *worker) checkReferences(ctx context.Context, m standing) (standing, error) {
	if !w.copies() {
		return m, errors.New("it has stopped copying")
	}
	replica, err := w.replica()
	if err != nil {
		return m, err
	}
	end, err := readEnd(ctx, replica)
	if err != nil {
		return m, err
	}
	here := storedOffsets{}
	for _, o := range end.Offsets {
		here[o.Ref] = o.Offset
	}
	w.mu.Lock()
	known := maps.Clone(w.offsets)
	w.mu.Unlock()
	maps.Copy(known, here)
	there, err := w.source.storedOffsets(ctx, w.stream.Name, known)
	if err != nil {
		return m, err
	}
	if sourceEnd := w.seen().end; sourceEnd > end.Next && w.endsInGap(end.Next, there) {
		return m, fmt.Errorf("it ends at offset %d and its source at %d, so new messages would reuse offsets; publish one message to the source", end.Next, sourceEnd)
	}
	return m, here.match(there)
}

// endsInGap reports whether a source that ends later than its level mirror has had messages in
// between. RabbitMQ also ends later if tracking chunks follow its last message.
func (w *worker) endsInGap(next chunk.Offset, there storedOffsets) bool {
	if w.source.rabbit == nil || w.stream.Mirror.Gap == catalog.Given(int64(next)) {
		return true
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(there)), func(o chunk.Offset) bool { return o > next })
}

// match names the source's references that have another value here. References that only the mirror
// has belong to its own consumers.
func (here storedOffsets) match(there storedOffsets) error {
	var list []string
	for _, reference := range slices.Sorted(maps.Keys(there)) {
		if offset, ok := here[reference]; !ok {
			list = append(list, fmt.Sprintf("%q has none here and %d there", reference, there[reference]))
		} else if offset != there[reference] {
			list = append(list, fmt.Sprintf("%q has %d here and %d there", reference, offset, there[reference]))
		}
	}
	if len(list) == 0 {
		return nil
	}
	return fmt.Errorf("its stored offsets differ from the source's (%s); make them equal with millrace tracking set", strings.Join(firstOf(list), ", "))
}

// storedOffsets asks the source for a stream's offsets. RabbitMQ answers only for the known references.
func (s *source) storedOffsets(ctx context.Context, name string, known storedOffsets) (storedOffsets, error) {
	if s.rabbit != nil {
		return s.rabbit.storedOffsets(ctx, name, known)
	}
	cut, err := s.cutByName(ctx, name)
	if err != nil {
		return nil, err
	}
	there := storedOffsets{}
	for _, o := range cut.Offsets {
		there[o.Reference] = o.Offset
	}
	return there, nil
}

func (p *pool) storedOffsets(ctx context.Context, stream string, known storedOffsets) (storedOffsets, error) {
	conn, err := p.leader(ctx, stream)
	if err != nil {
		return nil, err
	}
	defer p.release(conn)
	there := storedOffsets{}
	for reference := range known {
		if offset, err := conn.QueryOffset(ctx, reference, stream); err == nil {
			there[reference] = chunk.Offset(offset)
		} else if client.Code(err) != wire.CodeNoOffset {
			return nil, p.failed(conn, err)
		}
	}
	return there, nil
}
