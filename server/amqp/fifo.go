package amqp

// fifo is a slice-backed queue that reuses its memory.
type fifo[T any] struct {
	buf  []T
	head int // the elements are buf[head:]
}

func (q *fifo[T]) list() []T { return q.buf[q.head:] }
func (q *fifo[T]) len() int  { return len(q.buf) - q.head }

func (q *fifo[T]) push(v T) {
	if len(q.buf) == cap(q.buf) && q.head > len(q.buf)/2 {
		n := copy(q.buf, q.buf[q.head:])
		clear(q.buf[n:])
		q.buf, q.head = q.buf[:n], 0
	}
	q.buf = append(q.buf, v)
}

// drop removes the first n elements. It frees a large buffer when the list becomes empty.
func (q *fifo[T]) drop(n int) {
	clear(q.buf[q.head : q.head+n])
	if q.head += n; q.head < len(q.buf) {
		return
	}
	if q.buf, q.head = q.buf[:0], 0; cap(q.buf) > 4096 {
		q.buf = nil
	}
}

// cut removes the last n elements.
func (q *fifo[T]) cut(n int) {
	clear(q.buf[len(q.buf)-n:])
	q.buf = q.buf[:len(q.buf)-n]
}
