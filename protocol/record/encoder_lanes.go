package record

import (
	"slices"
	"sync"
	"sync/atomic"
	"weak"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"github.com/balsa-broker/balsa/internal/memory"
)

// lane bounds the encoders of similar cost. A caller waits only for those of its own lane, so an expensive level on one
// topic does not delay the cheap compression of others.
type lane struct {
	bytes     int64         // the memory of its largest encoder
	expensive bool          // its levels are above the codecs' defaults
	slots     chan struct{} // a semaphore

	mu sync.Mutex // guards idle
	// idle has the encoders that can be reused until the next collection. A sync.Pool would keep one for each CPU, and
	// keep them alive.
	idle []weak.Pointer[encoder]
}

// laneSet has the lanes of the process.
type laneSet struct{ cheap, slow, large lane }

var lanes atomic.Pointer[laneSet]

func init() { FitEncoders(memory.Unlimited) }

// FitEncoders bounds the encoders of a process that may use heap bytes. Each lane gets a sixteenth, but at least one
// encoder. Calls that already wait are still served under the previous bound.
func FitEncoders(heap int64) {
	set := &laneSet{
		cheap: lane{bytes: 5 << 20},
		slow:  lane{bytes: 14 << 20, expensive: true},
		large: lane{bytes: 44 << 20, expensive: true},
	}
	for _, l := range []*lane{&set.cheap, &set.slow, &set.large} {
		fitting := max(heap/16/l.bytes, 1)
		l.slots = make(chan struct{}, min(fitting, int64(usefulCoders())))
	}
	lanes.Store(set)
}

func laneOf(k encoderKind) *lane {
	const defaultGzipLevel = 6
	set := lanes.Load()
	switch {
	case k.codec == CodecZstd && k.level >= int(zstd.SpeedBestCompression):
		return &set.large
	case k.codec == CodecZstd && k.level > int(zstd.SpeedDefault),
		k.codec == CodecGzip && k.level > defaultGzipLevel,
		k.codec == CodecLZ4 && k.level != int(lz4.Fast):
		return &set.slow
	default:
		return &set.cheap
	}
}

// acquire waits for a slot, and returns an idle encoder or a new one.
func (l *lane) acquire(kind encoderKind) (*encoder, error) {
	l.slots <- struct{}{}
	if e := l.takeIdle(kind); e != nil {
		return e, nil
	}

	if kind.codec == CodecZstd { // the others take about a megabyte
		memory.MakeRoom(int(l.bytes))
	}
	c, err := newCompressor(kind)
	if err != nil {
		<-l.slots
		return nil, err
	}
	return &encoder{compressor: c, kind: kind, lane: l}, nil
}

func (l *lane) takeIdle(kind encoderKind) *encoder {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, p := range slices.Backward(l.idle) {
		if e := p.Value(); e != nil && e.kind == kind {
			l.idle = slices.Delete(l.idle, i, i+1)
			return e
		}
	}

	// The caller makes a new encoder, so forget the collected ones that it replaces.
	l.idle = slices.DeleteFunc(l.idle, func(p weak.Pointer[encoder]) bool { return p.Value() == nil })
	return nil
}

func (l *lane) release(e *encoder) {
	l.mu.Lock()
	l.idle = append(l.idle, weak.Make(e))
	l.mu.Unlock()
	<-l.slots
}
