package auth

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// answerTime is how long a session outlasts its own change of credentials, so that the answer can be written.
const answerTime = 500 * time.Millisecond

// evidence is what a client has authenticated with: a password, a secret, a token or a certificate.
type evidence interface {
	// check returns the reason why the evidence is no longer valid. Otherwise it returns the time at which it expires,
	// which is zero if there is none. It must not block.
	check(img *meta.Image, now time.Time) (until time.Time, err error)
}

// proof is one authentication. All copies of an Identity share it. sessions.mu guards its fields.
type proof struct {
	evidence  evidence
	home      string         // of the client, once a session relies on the proof
	ends      []*func(error) // of the sessions that rely on it
	expiry    *time.Timer    // nil unless there are sessions and the evidence expires
	postponed int            // the number of calls of Postpone that are in effect

	memberships atomic.Pointer[knownMemberships] // needs no lock
}

// sessions ends the sessions whose evidence is no longer valid. Each is checked when it begins, when the users or the
// runtime parameters change, when an issuer's keys change, and when it expires.
type sessions struct {
	mu      sync.Mutex // guards the fields below, and all proofs
	watched map[*proof]struct{}
	// checked is the metadata against which all proofs were checked. It is nil if they differ in that.
	checked *revocable
}

// revocable is the part of the metadata on which evidence depends.
type revocable struct {
	users      *meta.Users
	parameters *meta.Parameters
	vhosts     int
}

func revocableOf(img *meta.Image) revocable {
	return revocable{img.Users, img.Parameters, len(img.VHosts)}
}

// Watch calls end with the reason when the credential of a client is revoked or expires, or immediately if that has
// happened. A client that has shown no credential lasts as long as its user. end is called at most once, and must
// not block. Call forget when the session has ended.
func (g *Guard) Watch(id Identity, end func(reason error)) (forget func()) {
	p := id.proof
	if p == nil {
		p = &proof{evidence: &storedUser{name: id.name()}}
	}

	s := &g.sessions
	g.review(p, func() {
		if s.watched == nil {
			s.watched = map[*proof]struct{}{}
		}
		s.watched[p] = struct{}{}
		p.home = id.Home()
		p.ends = append(p.ends, &end)
	})
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if p.ends = slices.DeleteFunc(p.ends, func(e *func(error)) bool { return e == &end }); len(p.ends) == 0 {
			s.drop(p)
		}
	}
}

// Renew makes the sessions of id depend on the credential of next, with which the same client has authenticated again.
// If the groups differ, the sessions end instead.
func (g *Guard) Renew(id, next Identity) {
	switch {
	case id.proof == nil || next.proof == nil:
	case id.Groups != next.Groups || id.NeedsRules != next.NeedsRules:
		g.review(id.proof, func() { id.proof.evidence = otherGroups{} })
	default:
		g.review(id.proof, func() { id.proof.evidence = next.proof.evidence })
	}
}

// Postpone keeps a client's sessions open while it changes credentials, so that it receives the answer even if it
// revokes its own. Call done when the change has returned. A credential that is already invalid gains no time.
func (g *Guard) Postpone(id Identity) (done func()) {
	p := id.proof
	if p == nil {
		return func() {}
	}

	g.sessions.mu.Lock()
	defer g.sessions.mu.Unlock()
	if _, err := p.evidence.check(g.o.Image(), time.Now()); err != nil {
		return func() {}
	}
	p.postponed++
	return func() {
		time.AfterFunc(answerTime, func() { g.review(p, func() { p.postponed-- }) })
	}
}

// Follow ends the sessions whose credentials are revoked, until ctx ends. changed returns a channel that is closed when
// there is newer metadata.
func (g *Guard) Follow(ctx context.Context, changed func() <-chan struct{}) {
	for {
		next := changed() // get the channel before reading the metadata, so that no change is missed
		g.reviewAll(false)
		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}

// review calls change with the lock, and then checks one proof.
func (g *Guard) review(p *proof, change func()) {
	s := &g.sessions
	s.mu.Lock()
	change()
	img := g.o.Image()
	if s.checked != nil && *s.checked != revocableOf(img) {
		s.checked = nil
	}
	end := g.judge(p, img, time.Now())
	s.mu.Unlock()

	if end != nil {
		end()
	}
}

// reviewAll checks all proofs. Unless always is set, it does nothing if the relevant metadata is unchanged.
func (g *Guard) reviewAll(always bool) {
	s := &g.sessions
	var ends []func()
	s.mu.Lock()
	img := g.o.Image() // Metadata from before the lock could lack a new user who has logged in since.
	if current := revocableOf(img); always || s.checked == nil || *s.checked != current {
		s.checked = &current
		now := time.Now()
		for p := range s.watched {
			if end := g.judge(p, img, now); end != nil {
				ends = append(ends, end)
			}
		}
	}
	s.mu.Unlock()

	for _, end := range ends {
		end()
	}
}

// judge checks a proof, and sets its timer. If its sessions must end, it returns the function that ends them, which the
// caller runs after releasing the lock.
func (g *Guard) judge(p *proof, img *meta.Image, now time.Time) (end func()) {
	if len(p.ends) == 0 || p.postponed > 0 {
		return nil
	}

	until, reason := p.evidence.check(img, now)
	reason = cmp.Or(reason, checkSuspension(img, p.home))
	if reason == nil {
		p.stopTimer()
		if !until.IsZero() {
			p.expiry = time.AfterFunc(until.Sub(now), func() { g.review(p, func() {}) })
		}
		return nil
	}

	ends := p.ends
	g.sessions.drop(p)
	return func() {
		for _, end := range ends {
			(*end)(reason)
		}
	}
}

func (s *sessions) drop(p *proof) {
	p.ends = nil
	p.stopTimer()
	delete(s.watched, p)
}

func (p *proof) stopTimer() {
	if p.expiry != nil {
		p.expiry.Stop()
		p.expiry = nil
	}
}
