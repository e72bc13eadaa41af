// Package ring provides a queue that allocates only while it grows.
package ring

// Queue is a double-ended queue in a circular array. The zero value is empty. It keeps no
// reference to an item that has left it.
type Queue[T any] struct {
	items []T // the length is 0 or a power of two; unused slots are zero
	head  int
	n     int
}

// capacityMin is small, because every stream has several queues and most stay short.
const capacityMin = 4

// Len returns the number of items.
func (q *Queue[T]) Len() int { return q.n }

// Cap returns how many items fit without an allocation.
func (q *Queue[T]) Cap() int { return len(q.items) }

// At returns the item at index i, where 0 is the oldest. i must be below Len. The pointer is
// valid until the queue changes.
func (q *Queue[T]) At(i int) *T { return &q.items[(q.head+i)&(len(q.items)-1)] }

// Push adds an item at the end.
func (q *Queue[T]) Push(item T) { *q.Extend() = item }

// Extend adds a zero item at the end and returns it, so that a large item is built in place.
func (q *Queue[T]) Extend() *T {
	if q.n == len(q.items) {
		q.grow()
	}
	q.n++
	return q.At(q.n - 1)
}

func (q *Queue[T]) grow() {
	larger := make([]T, max(capacityMin, 2*q.n))
	moved := copy(larger, q.items[q.head:])
	copy(larger[moved:], q.items[:q.head])
	q.items = larger
	q.head = 0
}

// Pop removes and returns the oldest item. The queue must not be empty.
func (q *Queue[T]) Pop() (item T) {
	item, q.items[q.head] = q.items[q.head], item
	q.head = (q.head + 1) & (len(q.items) - 1)
	q.n--
	return item
}

// PopLast removes and returns the newest item. The queue must not be empty.
func (q *Queue[T]) PopLast() (item T) {
	last := q.At(q.n - 1)
	item, *last = *last, item
	q.n--
	return item
}

// DeleteFunc removes the items for which del returns true. The others keep their order.
func (q *Queue[T]) DeleteFunc(del func(T) bool) {
	for range q.n {
		if item := q.Pop(); !del(item) {
			q.Push(item)
		}
	}
}

// Clear removes all items and keeps the memory.
func (q *Queue[T]) Clear() {
	for q.n > 0 {
		q.PopLast()
	}
}

// Release frees the memory if the queue is empty.
func (q *Queue[T]) Release() {
	if q.n == 0 {
		*q = Queue[T]{}
	}
}
