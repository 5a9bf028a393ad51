// Package refusals tracks recently rejected peers and the reasons. A rejected peer retries every second, so it is
// logged only once a minute, and the cluster status shows the latest reason.
package refusals

import (
	"maps"
	"sync"
	"time"
)

const (
	// MaxPeers limits the number of tracked peers.
	MaxPeers = 100
	logged   = time.Minute
	shown    = 30 * time.Second
)

// List tracks rejected peers. The zero value is ready to use, and it is safe for concurrent use.
type List struct {
	mu sync.Mutex
	m  map[string]refusal
}

type refusal struct {
	why        string
	last, news time.Time
}

// Add records that a peer was rejected. It returns true if the rejection should be logged, because the reason has
// changed or was last logged over a minute ago.
func (l *List) Add(who, why string) (news bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if l.m == nil {
		l.m = map[string]refusal{}
	}
	if len(l.m) >= MaxPeers {
		maps.DeleteFunc(l.m, func(_ string, r refusal) bool { return now.Sub(r.last) > logged })
	}
	r, known := l.m[who]
	if !known && len(l.m) >= MaxPeers {
		return false
	}
	if news = r.why != why || now.Sub(r.news) > logged; news {
		r.news = now
	}
	r.why, r.last = why, now
	l.m[who] = r
	return news
}

// Forget removes a peer that has since been admitted.
func (l *List) Forget(who string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.m, who)
}

// Recent maps the peers rejected in the last 30 seconds to the reason.
func (l *List) Recent() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := map[string]string{}
	for who, r := range l.m {
		if time.Since(r.last) < shown {
			out[who] = r.why
		}
	}
	return out
}
