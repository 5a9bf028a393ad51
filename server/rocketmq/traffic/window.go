package traffic

import "time"

// Sum is the traffic of a span of time.
type Sum struct {
	Requests, Messages, Bytes int64
	Span                      time.Duration
}

// PerSecond divides one of the counts by the span.
func (s Sum) PerSecond(count int64) float64 {
	return float64(count) / max(s.Span, time.Second).Seconds()
}

func (s *Sum) add(c counts) {
	s.Requests += c.requests
	s.Messages += c.messages
	s.Bytes += c.bytes
}

type counts struct{ requests, messages, bytes int64 }

// steps is the number of steps in which a window slides.
const steps = 12

// window counts the traffic of the last `length` of time, and of up to one step more. Times are durations since the
// start of the Meter, and must not decrease.
type window struct {
	length  time.Duration
	step    int64 // the number of the newest bucket
	buckets [steps + 1]counts
}

// slide drops the buckets that have left the window, and returns the newest one.
func (w *window) slide(now time.Duration) *counts {
	const size = int64(len(w.buckets))
	step := int64(now / (w.length / steps))
	for i := max(w.step, step-size) + 1; i <= step; i++ {
		w.buckets[i%size] = counts{}
	}
	w.step = step
	return &w.buckets[step%size]
}

func (w *window) add(now time.Duration, c counts) {
	b := w.slide(now)
	b.requests += c.requests
	b.messages += c.messages
	b.bytes += c.bytes
}

func (w *window) sum(now time.Duration) Sum {
	w.slide(now)
	s := Sum{Span: now - time.Duration(max(w.step-steps, 0))*(w.length/steps)}
	for _, b := range w.buckets {
		s.add(b)
	}
	return s
}

// windows are three windows over the same traffic.
type windows [3]window

func (x *windows) add(now time.Duration, c counts) {
	for i := range x {
		x[i].add(now, c)
	}
}

func (x *windows) sums(now time.Duration) [3]Sum {
	return [3]Sum{x[0].sum(now), x[1].sum(now), x[2].sum(now)}
}
