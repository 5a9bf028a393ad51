// Package traffic counts the messages of one broker's RocketMQ clients, over the spans of time that RocketMQ's tools
// show. It stores nothing, and runs no goroutine.
package traffic

import (
	"maps"
	"math"
	"sync"
	"time"
)

const (
	// maxKeys limits the keys that are counted. Each needs about 1 KiB.
	maxKeys = 30_000
	day     = 24 * time.Hour
)

// Kind is a kind of traffic.
type Kind int

const (
	Sends Kind = iota
	Pulls
	SendBacks
)

// Key selects traffic. Sends have no group. A key without a topic stands for all sends or pulls of the broker.
type Key struct {
	Kind         Kind
	Topic, Group string
}

// Stats is the recent traffic of a Key.
type Stats struct{ Minute, Hour, Day Sum }

// LatencyClasses are the classes in which RocketMQ counts how long sends take.
var LatencyClasses = [...]struct {
	Name        string
	belowMillis int64
}{
	{"<=0ms", 1},
	{"0~10ms", 10},
	{"10~50ms", 50},
	{"50~100ms", 100},
	{"100~200ms", 200},
	{"200~500ms", 500},
	{"500ms~1s", 1000},
	{"1~2s", 2000},
	{"2~3s", 3000},
	{"3~4s", 4000},
	{"4~5s", 5000},
	{"5~10s", 10_000},
	{"10s~", math.MaxInt64},
}

// Totals describes all sends or all pulls with messages.
type Totals struct {
	Total                        Sum    // since the start
	BeforeToday, BeforeYesterday int64  // Total.Messages at the last two midnights, in local time
	Recent                       [3]Sum // ten seconds, one minute and ten minutes
}

// Broker is the traffic of the whole broker.
type Broker struct {
	Started                  time.Time
	Sends, Pulls             Totals
	EmptyPulls               [3]Sum                     // like Totals.Recent, with one message for each pull
	Latencies                [len(LatencyClasses)]int64 // the sends of the last minute
	SlowestSend, SlowestRead time.Duration
}

// Meter counts traffic. Its methods may be called concurrently.
type Meter struct {
	mu                       sync.Mutex // guards the fields below
	broker                   Broker     // without the fields that come from windows
	midnight                 time.Time  // the next one
	sends, pulls, emptyPulls windows
	latencies                [len(LatencyClasses)]window
	keys                     map[Key]*windows
	overflow                 time.Time // when a key was last left out
}

func newSeries() *windows { return &windows{{length: time.Minute}, {length: time.Hour}, {length: day}} }

// New returns a Meter that starts now.
func New() *Meter {
	now, recent := time.Now(), windows{{length: 10 * time.Second}, {length: time.Minute}, {length: 10 * time.Minute}}
	m := &Meter{
		broker: Broker{Started: now}, sends: recent, pulls: recent, emptyPulls: recent,
		midnight: time.Date(now.Year(), now.Month(), now.Day()+1, 0, 0, 0, 0, now.Location()),
		keys:     map[Key]*windows{{Kind: Sends}: newSeries(), {Kind: Pulls}: newSeries()},
	}
	for i := range m.latencies {
		m.latencies[i].length = time.Minute
	}
	return m
}

// advanceLocked returns the time since the start. After midnight it begins a new day, and forgets the idle keys.
func (m *Meter) advanceLocked() time.Duration {
	clock := time.Now()
	now := clock.Sub(m.broker.Started)
	for ; !clock.Before(m.midnight); m.midnight = m.midnight.AddDate(0, 0, 1) {
		for _, t := range []*Totals{&m.broker.Sends, &m.broker.Pulls} {
			t.BeforeYesterday, t.BeforeToday = t.BeforeToday, t.Total.Messages
		}
		maps.DeleteFunc(m.keys, func(k Key, x *windows) bool { return k.Topic != "" && x[2].sum(now).Requests == 0 })
	}
	return now
}

func (m *Meter) addLocked(now time.Duration, key Key, c counts) {
	x := m.keys[key]
	if x == nil {
		if len(m.keys) >= maxKeys {
			m.overflow = time.Now()
			return
		}
		x = newSeries()
		m.keys[key] = x
	}
	x.add(now, c)
}

// Sweep forgets the traffic of deleted topics. Call it periodically.
func (m *Meter) Sweep(deleted func(topic string) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advanceLocked()
	maps.DeleteFunc(m.keys, func(k Key, _ *windows) bool { return k.Topic != "" && deleted(k.Topic) })
}

// Send describes a request that stores messages.
type Send struct {
	Topic           string
	Messages, Bytes int
	Began           time.Time
}

// Stored counts a send that has succeeded.
func (m *Meter) Stored(s Send) {
	c := counts{1, int64(s.Messages), int64(s.Bytes)}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advanceLocked()
	m.addLocked(now, Key{Kind: Sends}, c)
	m.addLocked(now, Key{Kind: Sends, Topic: s.Topic}, c)
	m.sends.add(now, c)
	m.broker.Sends.Total.add(c)
	took, class := now-s.Began.Sub(m.broker.Started), 0
	for took.Milliseconds() >= LatencyClasses[class].belowMillis {
		class++
	}
	m.latencies[class].add(now, c)
	m.broker.SlowestSend = max(m.broker.SlowestSend, took)
}

// Pulled counts the response to a pull, which may have no messages.
func (m *Meter) Pulled(topic, group string, messages, bytes int, readTime time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advanceLocked()
	m.broker.SlowestRead = max(m.broker.SlowestRead, readTime)
	if messages == 0 {
		m.emptyPulls.add(now, counts{1, 1, 0})
		return
	}
	c := counts{1, int64(messages), int64(bytes)}
	m.addLocked(now, Key{Kind: Pulls}, c)
	m.addLocked(now, Key{Pulls, topic, group}, c)
	m.pulls.add(now, c)
	m.broker.Pulls.Total.add(c)
}

// SentBack counts a message of a topic that a group has failed to process.
func (m *Meter) SentBack(topic, group string, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addLocked(m.advanceLocked(), Key{SendBacks, topic, group}, counts{1, 1, int64(bytes)})
}

// Read returns the traffic of a key. counted is false if the key may have been left out for lack of room.
func (m *Meter) Read(key Key) (stats Stats, counted bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advanceLocked()
	x := m.keys[key]
	if x == nil {
		return Stats{}, time.Since(m.overflow) > day
	}
	sums := x.sums(now)
	return Stats{sums[0], sums[1], sums[2]}, true
}

// Broker returns the traffic of the whole broker.
func (m *Meter) Broker() Broker {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.advanceLocked()
	b := m.broker
	b.Sends.Recent, b.Pulls.Recent, b.EmptyPulls = m.sends.sums(now), m.pulls.sums(now), m.emptyPulls.sums(now)
	for i := range m.latencies {
		b.Latencies[i] = m.latencies[i].sum(now).Requests
	}
	return b
}
