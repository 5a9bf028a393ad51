package amqpconn

// FIFO is a slice-backed queue that reuses its memory.
type FIFO[T any] struct {
	buf  []T
	head int // the elements are buf[head:]
}

func (q *FIFO[T]) List() []T { return q.buf[q.head:] }
func (q *FIFO[T]) Len() int  { return len(q.buf) - q.head }

func (q *FIFO[T]) Push(v T) {
	if len(q.buf) == cap(q.buf) && q.head > len(q.buf)/2 {
		n := copy(q.buf, q.buf[q.head:])
		clear(q.buf[n:])
		q.buf, q.head = q.buf[:n], 0
	}
	q.buf = append(q.buf, v)
}

// Drop removes the first n elements. It frees a large buffer when the list becomes empty.
func (q *FIFO[T]) Drop(n int) {
	clear(q.buf[q.head : q.head+n])
	if q.head += n; q.head < len(q.buf) {
		return
	}
	if q.buf, q.head = q.buf[:0], 0; cap(q.buf) > 4096 {
		q.buf = nil
	}
}

// Cut removes the last n elements.
func (q *FIFO[T]) Cut(n int) {
	clear(q.buf[len(q.buf)-n:])
	q.buf = q.buf[:len(q.buf)-n]
}

// Cap returns how many elements the queue has memory for.
func (q *FIFO[T]) Cap() int { return cap(q.buf) }
